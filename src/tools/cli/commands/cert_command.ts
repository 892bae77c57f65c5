import { existsSync } from 'node:fs';
import { Command, InvalidArgumentError } from 'commander';
import { splitList } from '../../../base/config/config_schema.js';
import { userNamePattern } from '../../../model/identity.js';
import {
  certificatePaths,
  loopbackNames,
  readCertificateHosts,
  writeCertificates,
} from '../../certificates/certificates.js';
import { normalizeHost } from '../../certificates/host_names.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { wholeNumber } from '../command_context.js';
import { certificateDaysMax } from '../limits.js';
import { message, printLines } from '../output.js';

interface CertFlags {
  readonly dir: string;
  readonly hosts?: string[];
  readonly replaceHosts?: boolean;
  readonly users?: string[];
  readonly days: number;
}

export function certCommand(): Command {
  return new Command('cert')
    .description('create server and user certificates, signed by a development CA')
    .option('--dir <dir>', 'output directory; if it already contains a CA, that CA signs the certificates', 'certs')
    .option(
      '--hosts <names>',
      'create the server certificates for these host names and addresses (default on the first run: this machine)',
      parseHosts,
    )
    .option('--replace-hosts', 'with --hosts: drop the hosts that the existing certificates name')
    .option('--users <names>', 'create certificates for these users (default on the first run: admin)', parseUsers)
    .option('--days <count>', 'validity period in days', wholeNumber(1), 365)
    .action(async ({ dir, hosts, replaceHosts = false, users, days }: CertFlags) => {
      if (days > certificateDaysMax) {
        throw new CommandError(exitCodes.usage, `--days must be at most ${certificateDaysMax}`);
      }
      const first = hosts === undefined && users === undefined;
      if (first && existsSync(certificatePaths(dir, 'ca').cert)) {
        const remedy = 'pass --hosts or --users to renew them';
        throw new CommandError(exitCodes.usage, `${dir} already contains certificates: ${remedy}`);
      }
      // Running servers reload the certificates, so a new host must not displace theirs.
      const earlier = hosts === undefined || replaceHosts ? [] : await readCertificateHosts(dir);
      const kept = earlier.filter((host) => hosts?.some((one) => normalizeHost(one) === host) !== true);
      if (kept.length > 0) message(`the certificates also keep ${kept.join(', ')}; --replace-hosts drops them`);
      const files = await writeCertificates({
        directory: dir,
        hosts: first ? loopbackNames : [...(hosts ?? []), ...kept],
        users: users ?? (first ? ['admin'] : []),
        days,
      });
      await printLines({ files }, files);
    });
}

export function parseUsers(text: string): string[] {
  const names = splitList(text);
  const invalid = names.find((name) => !userNamePattern.test(name));
  if (invalid === undefined) return names;
  throw new InvalidArgumentError(
    `"${invalid}" is not a valid user name: only letters, digits and . _ @ - are allowed.`,
  );
}

function parseHosts(text: string): string[] {
  const hosts = splitList(text);
  const invalid = hosts.find((host) => normalizeHost(host) === null);
  if (invalid === undefined) return hosts;
  throw new InvalidArgumentError(`"${invalid}" is neither a host name nor an IP address: omit any scheme and port.`);
}
