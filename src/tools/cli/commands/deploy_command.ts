import { isIP } from 'node:net';
import { Command, InvalidArgumentError } from 'commander';
import { normalizeHost } from '../../certificates/host_names.js';
import { installMachine } from '../../deploy/install_machine.js';
import { PreparationError, prepareCluster } from '../../deploy/prepare_cluster.js';
import { noun, wholeNumber } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { certificateDaysMax } from '../limits.js';
import { message, printLines, printRows } from '../output.js';
import { parseUsers } from './cert_command.js';

interface PrepareFlags {
  readonly dir: string;
  readonly users?: string[];
  readonly replace?: string;
  readonly renew?: boolean;
  readonly days: number;
}

export function deployCommand(): Command {
  return noun('deploy', 'deploy a cluster with TLS and systemd', [prepareCommand(), installCommand()]);
}

function prepareCommand(): Command {
  return new Command('prepare')
    .description('write a folder for each machine, and a profile for each user; it opens no connection')
    .argument('[addresses...]', 'the machines to add; the first three of a new cluster also run placement', addHost)
    .option('--dir <dir>', 'directory of the cluster, with its CA', 'cluster')
    .option('--users <names>', 'also write profiles for these users', parseUsers)
    .option('--replace <address>', "the new machine takes over this machine's placement member", parseHost)
    .option('--renew', 'renew all certificates, and keep their keys')
    .option('--days <count>', 'validity period of new certificates in days', wholeNumber(1, certificateDaysMax), 365)
    .action(async (hosts: string[], { dir, users = [], replace, renew = false, days }: PrepareFlags) => {
      reportInterruption();
      const request = { directory: dir, hosts, users, replace, renew, days };
      const folders = await prepareCluster(request).catch((error: unknown) => {
        throw error instanceof PreparationError ? new CommandError(exitCodes.usage, error.message) : error;
      });
      await printRows(folders, [
        { title: 'FOLDER', value: ({ path }) => path },
        { title: 'CONTENTS', value: ({ contents }) => contents },
        { title: 'STATE', value: ({ state }) => state },
      ]);
      if (folders.some(({ state, contents }) => state === 'written' && contents.includes('store'))) {
        message('copy each written folder to its machine, and run there as root: skerry deploy install FOLDER');
      }
    });
}

function installCommand(): Command {
  return new Command('install')
    .description("install this machine's folder, and start its servers with systemd")
    .argument('<directory>', 'the folder that `skerry deploy prepare` wrote for this machine')
    .action(async (directory: string) => {
      reportInterruption();
      const report = await installMachine(directory);
      await printLines({ report }, report);
    });
}

/** Both commands can stop at any point. */
function reportInterruption(): void {
  process.once('SIGINT', () => {
    message('interrupted; nothing is lost, and the same command completes the work');
    process.exit(exitCodes.interrupted);
  });
}

function parseHost(text: string): string {
  const host = normalizeHost(text);
  // A letter in place of a digit, as in 10.0.0.1o, would make a valid name.
  const isMistyped = host !== null && isIP(host) === 0 && /^(\*|(\d+\.){3}[^.]*$)/.test(host);
  if (host !== null && !isMistyped && host !== '0.0.0.0' && host !== '::') return host;
  throw new InvalidArgumentError('It must be the IP address or host name of one machine, without a port.');
}

function addHost(text: string, earlier: readonly string[] = []): string[] {
  const host = parseHost(text);
  if (earlier.includes(host)) throw new InvalidArgumentError('It is listed twice.');
  return [...earlier, host];
}
