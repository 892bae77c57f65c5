import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { certificatePaths, writeCertificates } from '../../src/tools/certificates/certificates.js';
import { hosts, users } from '../net/tls/support/unusual_names.js';
import { testDirectory } from '../support/test_directory.js';

/* `npm run interop` checks Skerry's certificates with Go. */

const timeout = 1_800_000;
t.setTimeout(timeout);
const run = promisify(execFile);
const root = testDirectory(t);

await t.test('Go accepts the certificates of skerry cert', { timeout }, async (t) => {
  const directory = join(root, 'certs');
  await writeCertificates({ directory, hosts: [...hosts.keys()], users, days: 20_000 });
  const file = (name: string): string => certificatePaths(directory, name).cert;
  const servers = [...hosts.values(), 'other.example'].map((host) => `${file('store')}=${host}`);
  const program = join(packageRoot, 'test/interop/verify_certificates.go');
  const { stdout } = await run('go', [
    'run',
    program,
    file('ca'),
    ...servers,
    ...users.map((name) => file(`user-${name}`)),
  ]);
  t.match(stdout, /^\S+=other\.example x509: certificate is valid for [^\n]+\n$/, 'only the wrong host fails');
});
