import t from 'tap';
import type * as Testing from '../../src/testing/index.js';
import { importEntry } from '../compat/support/releases.js';

const root = process.cwd();
const library = await importEntry(root);

t.test('skerry and skerry/testing share their classes, under their own names', async (t) => {
  const { startCluster } = await importEntry<typeof Testing>(root, './testing');
  await using cluster = await startCluster();
  await using kv = await cluster.connect();
  t.ok(kv.raw instanceof library.SkerryClient);
  t.equal(kv.constructor.name, 'Kv');
  t.ok((await kv.get('').catch((error: unknown) => error)) instanceof library.SkerryError);
});
