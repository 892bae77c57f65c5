import { once } from 'node:events';
import t from 'tap';
import { createStorage, type Storage } from 'unstorage';
import { skerryDriver } from '../../../src/client/adapters/unstorage.js';
import { assertMatch } from '../../support/assertions.js';
import { kvFor } from './support.js';

/** Runs the real unstorage with the Skerry driver, against real servers. */

const kv = await kvFor(t);
let storages = 0;
const empty = (): Storage => createStorage({ driver: skerryDriver(kv.at('storage', storages++)) });

t.test('items keep their types', async (t) => {
  const storage = empty();
  t.equal(await storage.hasItem('a:b'), false);
  t.equal(await storage.getItem('a:b'), null);
  for (const value of ['text', 0, false, { a: [1] }]) {
    await storage.setItem('a:b', value);
    t.strictSame(await storage.getItem('a:b'), value);
  }
  const bytes = Buffer.from([0, 1, 255]);
  await storage.setItemRaw('raw', bytes);
  t.strictSame(await storage.getItemRaw('raw'), bytes);
  await storage.setItemRaw('raw', await new Response('a file').arrayBuffer());
  t.strictSame(await storage.getItemRaw('raw'), Buffer.from('a file'));
  await storage.removeItem('a:b');
  t.equal(await storage.hasItem('a:b'), false);
});

t.test('batch calls return items in the requested order', async (t) => {
  const storage = empty();
  await storage.setItems([
    { key: 'n:1', value: 'one' },
    { key: 'n:2', value: 'two' },
  ]);
  t.strictSame(await storage.getItems(['n:2', 'n:3', 'n:1']), [
    { key: 'n:2', value: 'two' },
    { key: 'n:3', value: null },
    { key: 'n:1', value: 'one' },
  ]);
});

t.test('lists keys by base and depth, only within the mount', async (t) => {
  const storage = empty();
  const other = skerryDriver(kv.at('storage', 'other'));
  storage.mount('other', other);
  for (const key of ['top', 'a:1', 'a:b:2', 'ab:3', 'other:4']) await storage.setItem(key, 'x');
  t.strictSame(await storage.getKeys('a'), ['a:1', 'a:b:2']);
  t.strictSame(await storage.getKeys('a', { maxDepth: 1 }), ['a:1']);
  t.strictSame((await storage.getKeys()).sort(), ['a:1', 'a:b:2', 'ab:3', 'other:4', 'top']);
  t.strictSame(await other.getKeys('', {}), ['4']);
  await storage.clear('other');
  t.strictSame((await storage.getKeys()).sort(), ['a:1', 'a:b:2', 'ab:3', 'top']);
  await storage.clear();
  t.strictSame(await storage.getKeys(), []);
});

t.test('an item expires after its own ttl, or that of the driver', async (t) => {
  const entries = kv.at('storage', 'ttl');
  const storage = createStorage({ driver: skerryDriver(entries, { ttl: 3_600 }) });
  const secondsLeft = async (key: string): Promise<number> =>
    Math.ceil((((await entries.get(key)).expiresAt ?? 0) - Date.now()) / 60_000) * 60;
  await storage.setItem('a', 'x');
  await storage.setItem('b', 'x', { ttl: 60 });
  t.strictSame([await secondsLeft('a'), await secondsLeft('b')], [3_600, 60]);
});

t.test('watch() reports writes by other clients, and nothing after unwatch()', async (t) => {
  const entries = kv.at('storage', 'watched');
  await entries.set('before', 'x');
  const storage = createStorage({ driver: skerryDriver(entries) });
  const events: string[] = [];
  let onEvent = (): void => undefined;
  const next = (): Promise<void> => new Promise((resolve) => (onEvent = resolve));
  const unwatch = await storage.watch((event, key) => {
    events.push(`${event} ${key}`);
    onEvent();
  });
  for (const write of [() => entries.set('a', 'x'), () => entries.delete('a')]) {
    const received = next();
    await write();
    await received;
  }
  t.strictSame(events, ['update a', 'remove a']);
  await unwatch();
  await entries.set('a', 'y');
  t.equal(events.length, 2);
});

t.test('a failed watch ends with a warning, and the application continues', async (t) => {
  const entries = kv.at('storage', 'unreadable');
  const storage = createStorage({ driver: skerryDriver(entries) });
  await storage.watch(() => undefined);
  const warned = once(process, 'warning');
  await entries.typed({ tag: 99, encode: () => Buffer.alloc(0), decode: () => 'x' }).set('a', 'x');
  assertMatch(t, await warned, [
    {
      code: 'UNREADABLE',
      message: /will report no more changes: cannot read the entry .*: the value has the unknown codec tag 99/,
    },
  ]);
});
