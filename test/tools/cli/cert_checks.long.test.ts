import { X509Certificate } from 'node:crypto';
import { copyFileSync, cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

const root = testDirectory(t);
const request = { hosts: ['localhost'], users: ['ada'], days: 1 };
const good = join(root, 'good');
const other = join(root, 'other');
await writeCertificates({ ...request, directory: good });
await writeCertificates({ directory: other, hosts: [], users: [], days: 1 });

const read = (directory: string, file: string): string => readFileSync(join(directory, file), 'utf8');
const readAll = (directory: string): string[][] => readdirSync(directory).map((file) => [file, read(directory, file)]);

function copyGood(name: string): string {
  cpSync(good, join(root, name), { recursive: true });
  return join(root, name);
}

t.test('a directory that cannot yield valid certificates is left unchanged', async (t) => {
  const cases: [RegExp, (directory: string) => void][] = [
    [/ca-key.pem is missing/, (at) => rmSync(join(at, 'ca-key.pem'))],
    [/ca.pem is missing/, (at) => rmSync(join(at, 'ca.pem'))],
    [/is not the key of/, (at) => copyFileSync(join(other, 'ca-key.pem'), join(at, 'ca-key.pem'))],
    [
      /is not a CA/,
      (at) => ['.pem', '-key.pem'].forEach((end) => copyFileSync(join(at, `store${end}`), join(at, `ca${end}`))),
    ],
    // The certificates of the servers are issued before this key is read.
    [/user-ada-key.pem is not an unencrypted private key/, (at) => writeFileSync(join(at, 'user-ada-key.pem'), 'text')],
  ];
  for (const [index, [message, damage]] of cases.entries()) {
    const directory = copyGood(`case-${index}`);
    damage(directory);
    const before = readAll(directory);
    await assertRejects(t, writeCertificates({ ...request, directory }), { message });
    t.strictSame(readAll(directory), before, String(message));
  }
});

t.test("one user's certificate never replaces another user's key", async (t) => {
  const directory = copyGood('collision');
  await assertRejects(t, writeCertificates({ ...request, directory, users: ['ada-key'] }), { message: /another user/ });
  t.strictSame(readAll(directory), readAll(good));
});

t.test('during a rotation, the CA that has the key signs', async (t) => {
  const directory = copyGood('rotation');
  writeFileSync(join(directory, 'ca.pem'), read(other, 'ca.pem') + read(good, 'ca.pem'));
  await writeCertificates({ ...request, directory });
  t.ok(new X509Certificate(read(directory, 'store.pem')).checkIssued(new X509Certificate(read(good, 'ca.pem'))));
});
