import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { parseIdentity } from '../../../src/model/identity.js';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { normalizeHost } from '../../../src/tools/certificates/host_names.js';
import { assertMatch } from '../../support/assertions.js';
import { hosts, longName, users } from './support/unusual_names.js';
import { testDirectory } from '../../support/test_directory.js';

/* Checks the certificates of `skerry cert` with a verifier that is stricter than Node.js. */

function run(program: string, ...args: string[]): { status: number | null; output: string } {
  const { status, stdout, stderr, error } = spawnSync(program, args, { encoding: 'utf8' });
  return { status, output: error === undefined ? stdout + stderr : error.message };
}

const requiresOpenSsl = {
  skip: run('openssl', 'version').status !== 0 && 'CERTIFICATES ARE NOT VERIFIED STRICTLY: openssl is not installed',
};

const directory = testDirectory(t);
const ca = certificatePaths(directory, 'ca').cert;
const store = certificatePaths(directory, 'store').cert;
const userFile = (name: string): string => certificatePaths(directory, `user-${name}`).cert;
// The validity ends after 2049, where the encoding of dates changes.
await writeCertificates({ directory, hosts: [...hosts.keys()], users, days: 20_000 });

t.test('OpenSSL accepts them in strict mode', requiresOpenSsl, async (t) => {
  const verify = (...args: string[]): object => run('openssl', 'verify', '-x509_strict', '-CAfile', ca, ...args);
  for (const host of hosts.values()) {
    const flag = isIP(host) === 0 ? '-verify_hostname' : '-verify_ip';
    assertMatch(t, verify('-purpose', 'sslserver', flag, host, store), { status: 0 }, host);
  }
  for (const user of users) assertMatch(t, verify('-purpose', 'sslclient', userFile(user)), { status: 0 }, user);
  assertMatch(t, verify('-verify_hostname', 'other.example', store), { output: /hostname mismatch/i });
});

t.test('a long user name is complete in the identity, and cut in the common name', async (t) => {
  for (const name of users) {
    const { subject, subjectAltName } = new X509Certificate(readFileSync(userFile(name)));
    t.strictSame(parseIdentity(subjectAltName), { kind: 'user', name });
    t.equal(subject, `CN=${`user-${name}`.slice(0, 64)}`);
  }
});

t.test('an existing CA can have any name and key identifier', requiresOpenSsl, async (t) => {
  const own = join(directory, 'own');
  mkdirSync(own);
  const { cert, key } = certificatePaths(own, 'ca');
  copyFileSync(certificatePaths(directory, 'ca').key, key);
  const extensions = ['subjectKeyIdentifier=01020304', 'authorityKeyIdentifier=none', 'keyUsage=critical,keyCertSign'];
  const request = ['req', '-x509', '-utf8', '-subj', '/C=DE/O=Müller/CN=CA', '-key', key, '-out', cert];
  assertMatch(t, run('openssl', ...request, ...extensions.flatMap((one) => ['-addext', one])), { status: 0 });
  await writeCertificates({ directory: own, hosts: [], users: ['ada'], days: 1 });
  assertMatch(t, run('openssl', 'verify', '-x509_strict', '-CAfile', cert, certificatePaths(own, 'user-ada').cert), {
    status: 0,
  });
});

t.test('text that is not a host is rejected', async (t) => {
  const invalid = ['a:4000', 'https://a', 'a/b', 'a b', 'a..b', '-a', '*', 'a.*.b', '10.0.1', '10.0.0.256'];
  for (const text of [...invalid, 'a'.repeat(64), `${longName}.${longName}`]) t.equal(normalizeHost(text), null, text);
});
