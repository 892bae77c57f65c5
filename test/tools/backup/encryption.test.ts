import { randomBytes } from 'node:crypto';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { writeCheckedJson } from '../../../src/tools/backup/checked_json.js';
import { readKeyFile } from '../../../src/tools/backup/encrypted_target.js';
import { chunkName } from '../../../src/tools/backup/manifest.js';
import { openLocation, openTarget } from '../../../src/tools/backup/open_target.js';
import { assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

const key = randomBytes(32);
const keys = testDirectory(t, {
  hex: `${key.toString('hex')}\n`,
  base64: `${key.toString('base64')}\n`,
  raw: key,
  marked: `\ufeff${key.toString('hex')}\r\n`,
  utf16: Buffer.from(`\ufeff${key.toString('base64')}\r\n`, 'utf16le'),
  other: randomBytes(32).toString('hex'),
  short: randomBytes(16).toString('hex'),
  empty: '',
});
const withKey = (name: string): { encryptionKeyFile: string } => ({ encryptionKeyFile: join(keys, name) });
const secret = Buffer.from('{"card":"4111 1111 1111 1111"}');

t.test('a key file holds 256 bits as hex, base64 or bytes', async (t) => {
  for (const name of ['hex', 'base64', 'raw', 'marked', 'utf16'])
    t.strictSame(await readKeyFile(join(keys, name)), key, name);
  for (const name of ['short', 'empty']) {
    await assertRejects(t, readKeyFile(join(keys, name)), { code: 'KEY', message: /openssl rand -hex 32/ });
  }
  await assertRejects(t, readKeyFile(join(keys, 'none')), { code: 'KEY', message: /cannot be read/ });
});

t.test('files reveal neither their content nor its hash, and any modification is detected', async (t) => {
  const location = testDirectory(t);
  const target = await openLocation(location, {}, withKey('hex'));
  const [first, second] = [chunkName('a'.repeat(64)), chunkName('b'.repeat(64))];
  for (const name of [first, second]) await target.put(name, secret);
  t.strictSame(await target.list('chunks'), [first, second]);
  t.strictSame(await target.get(first), secret);
  await target.remove(second);
  const [stored = ''] = await openTarget(location, {}).list('chunks');
  t.notMatch(stored, /aaaaaaaa/);
  const path = join(location, stored);
  const file = readFileSync(path);
  t.notOk(file.includes('4111'));
  const flipped = [...file.keys()].map((at) => file.map((byte, i) => (i === at ? byte ^ 1 : byte)));
  for (const damaged of [...flipped, file.subarray(0, -1), file.subarray(0, 20), secret]) {
    writeFileSync(path, damaged);
    await assertRejects(t, target.get(first), { code: 'DAMAGED' });
  }
  await target.put('backups/1.json', secret);
  copyFileSync(join(location, 'backups/1.json'), join(location, 'backups/2.json'));
  await assertRejects(t, target.get('backups/2.json'), { code: 'DAMAGED' }, 'a file cannot replace another');
});

t.test('a missing, wrong or unnecessary key is reported as such', async (t) => {
  const root = testDirectory(t);
  const [encrypted, plain] = [join(root, 'encrypted'), join(root, 'plain')];
  await (await openLocation(encrypted, {}, withKey('hex'))).put('backups/1.json', secret);
  await writeCheckedJson(await openLocation(plain, {}), 'backups/1.json', 4, {});
  t.strictSame(await (await openLocation(encrypted, {}, withKey('base64'))).get('backups/1.json'), secret);
  await assertRejects(t, openLocation(encrypted, {}), {
    code: 'KEY',
    message: /are encrypted: .*--encryption-key-file/,
  });
  await assertRejects(t, openLocation(encrypted, {}, withKey('other')), { code: 'KEY', message: /a different key/ });
  await assertRejects(t, openLocation(plain, {}, withKey('hex')), { code: 'KEY', message: /are not encrypted/ });
});
