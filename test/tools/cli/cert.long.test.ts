import { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { exitCodes } from '../../../src/base/config/exit_codes.js';
import { assertMatch } from '../../support/assertions.js';
import { runSkerry } from './support/run_skerry.js';
import { testDirectory } from '../../support/test_directory.js';

t.test('skerry cert creates missing certificates, and renews only the named ones', async (t) => {
  const dir = join(testDirectory(t), 'certs');
  const cert = async (...args: string[]): Promise<{ code: number | null; output: string }> => {
    const { code, stdout, stderr } = await runSkerry(['cert', '--dir', dir, ...args]);
    return { code, output: stdout.toString() + stderr };
  };
  const files = (...names: string[]): string => names.map((name) => `${join(dir, name)}.pem\n`).join('');
  const read = (name: string): Promise<string> => readFile(join(dir, name), 'utf8');
  t.strictSame(await cert(), { code: 0, output: files('ca', 'store', 'placement', 'user-admin') });
  const before = await Promise.all(['ca.pem', 'store.pem', 'user-admin.pem', 'user-admin-key.pem'].map(read));
  assertMatch(t, await cert(), {
    code: exitCodes.usage,
    output: /already contains certificates: pass --hosts or --users/,
  });
  t.strictSame(await cert('--users', 'ada,admin'), { code: 0, output: files('ca', 'user-ada', 'user-admin') });
  const after = await Promise.all(['ca.pem', 'store.pem', 'user-admin.pem', 'user-admin-key.pem'].map(read));
  t.strictSame(
    after.map((text, i) => text === before[i]),
    [true, true, false, true],
  );
  const names = async (): Promise<string> => new X509Certificate(await read('store.pem')).subjectAltName ?? '';
  assertMatch(t, await cert('--hosts', '10.0.0.4'), { code: 0, output: /also keep .*127\.0\.0\.1/ });
  t.match(await names(), /^(?=.*10\.0\.0\.4)(?=.*127\.0\.0\.1)/, 'a new host is added');
  await cert('--hosts', '10.0.0.4', '--replace-hosts');
  t.notMatch(await names(), /127\.0\.0\.1/);
  assertMatch(t, await cert('--users', 'a/b'), { code: exitCodes.usage, output: /"a\/b" is not a valid user name/ });
});
