import { existsSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { open } from '../../src/embedded/index.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { newPath, skerry } from './support.js';

t.test('a restore creates a missing database only after it has checked the backup', async (t) => {
  const [source, backup, restored] = [newPath(t), newPath(t), newPath(t)];
  const assertFails = async (what: string): Promise<void> => {
    const directory = newPath(t);
    const { code, stderr } = await runSkerry(['--database', directory, 'backup', 'restore', '--from', backup]);
    t.strictSame([code === 0, existsSync(directory)], [false, false], `${what}: ${stderr}`);
  };
  await assertFails('no backup');
  await using kv = await open(source);
  await kv.set('key', 'value');
  await skerry('--database', source, 'backup', 'create', '--to', backup);
  await skerry('--database', restored, 'backup', 'restore', '--from', backup);
  t.match(await skerry('--database', restored, 'kv', 'get', 'key'), /value/);
  for (const name of readdirSync(backup, { recursive: true, encoding: 'utf8' })) {
    if (!name.endsWith('.json') && statSync(join(backup, name)).isFile()) rmSync(join(backup, name));
  }
  await assertFails('a backup without its chunks');
});
