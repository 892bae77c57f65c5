import * as fc from 'fast-check';
import t from 'tap';
import { SkerryLevel } from '../../../src/client/adapters/abstract_level.js';
import { keyBytesMax } from '../../../src/base/limits.js';
import { type Key, type KeyRange, type Kv, type ListOptions, MetaClient } from '../../../src/client/index.js';
import { errorOf } from '../support/set_up.js';
import { SimWorld } from '../support/sim_world.js';
import { rounds } from '../../support/rounds.js';

const ordered = await SimWorld.start({ splitKeys: ['b', 'm'] });
const hashed = await SimWorld.start({ shards: 4 });

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

async function paged(kv: Kv, range: KeyRange, options: ListOptions): Promise<Key[]> {
  const keys: Key[] = [];
  for (let after: string | undefined; ;) {
    const list = kv.list(range, { ...options, after });
    const page = await all(list.keys());
    if (page.length === 0) return keys;
    keys.push(...page);
    after = list.cursor;
  }
}

async function reasonOf(call: () => unknown): Promise<unknown> {
  return (await errorOf(Promise.resolve().then(call))).details['reason'];
}

await ordered.test(t, 'deleteRange() rejects empty and null bounds, and deletes nothing', async (t, kv) => {
  const keys = ['a', 'log/1', 'user/1', ['order', 7]];
  for (const key of keys) await kv.set(key, 1);
  await using lock = await kv.lock('migrate');
  const ranges: [range: unknown, reason: string][] = [
    [{ start: 'log/', end: '' }, 'KEY_EMPTY'],
    [{ prefix: 'log/', end: '' }, 'KEY_EMPTY'],
    [{ end: '' }, 'KEY_EMPTY'],
    [{ start: '' }, 'RANGE_UNBOUNDED'],
    [{}, 'RANGE_UNBOUNDED'],
    [{ start: 'log/', end: null }, 'WRONG_TYPE'],
    [{ start: null, end: 'z' }, 'WRONG_TYPE'],
    [{ prefix: null, end: 'z' }, 'WRONG_TYPE'],
    [null, 'WRONG_TYPE'],
  ];
  for (const [range, reason] of ranges) {
    t.equal(await reasonOf(() => kv.deleteRange(range as never)), reason, JSON.stringify(range));
    t.equal(await reasonOf(() => kv.raw.deleteRange(range as never)), reason, `raw ${JSON.stringify(range)}`);
  }
  for (const range of [Promise.resolve({ prefix: [8] }), new Uint8Array(), new Map()]) {
    t.equal(await reasonOf(() => kv.at('order').deleteRange(range as never)), 'WRONG_TYPE');
  }
  await kv.deleteRange({ start: 'z', end: 'a' });
  t.strictSame(await all(kv.list({}).keys()), keys);
  t.ok((await kv.atomic().holding(lock).delete('a').commit()).ok, 'the lock is still held');
  await kv.deleteRange({ start: 'a' });
  t.strictSame(await all(kv.locks.list({}).keys()), [['migrate']], 'an open end spares the locks');
});

await ordered.test(t, 'reads and watches reject an empty end and malformed arguments', async (t, kv) => {
  const range = { start: 'log/', end: '' };
  t.equal(await reasonOf(() => all(kv.list(range))), 'KEY_EMPTY');
  t.equal(await reasonOf(() => all(kv.raw.scan({ ...range, end: Buffer.alloc(0) }))), 'KEY_EMPTY');
  t.equal(await reasonOf(() => kv.watch(range)), 'KEY_EMPTY');
  t.equal(await reasonOf(() => kv.raw.watch(range)), 'KEY_EMPTY');
  t.equal(await reasonOf(() => kv.watch({ start: 'z', end: 'a' })), 'RANGE_EMPTY');
  t.equal(await reasonOf(() => kv.watch(null as never)), 'WRONG_TYPE');
  t.equal(await reasonOf(() => kv.watch({ keys: null } as never)), 'WRONG_TYPE');
  for (const after of ['!!!', 'A', 7]) t.equal(await reasonOf(() => all(kv.list({}, { after } as never))), 'MALFORMED');
  const { placement, runtime, dial } = ordered.options();
  const meta = await MetaClient.connect({ placement, runtime, dial });
  t.equal(await reasonOf(() => all(meta.list(null as never))), 'WRONG_TYPE');
  meta.close();
});

await ordered.test(t, 'a list and a deletion cover exactly their range, for any bounds and cursor', async (t, kv) => {
  const keys = ['a', 'a\0', 'aa', 'ab', 'b', 'ba', 'm', 'mz', 'z'];
  const text = fc.constantFrom(...keys, 'c', 'zz');
  const cases = fc.record({
    prefix: fc.option(text, { nil: undefined, freq: 2 }),
    start: fc.option(fc.oneof(text, fc.constant('')), { nil: undefined }),
    end: fc.option(text, { nil: undefined }),
    last: fc.constantFrom(...keys, '', 'zz'),
    reverse: fc.boolean(),
  });
  for (const { last, reverse, ...range } of await fc.sample(cases, { numRuns: rounds(150), seed: 1 })) {
    await kv.raw.batchWrite(keys.map((key) => ({ type: 'set', key, value: '' })));
    const { prefix = '', start = '', end } = range;
    const inside = keys.filter((key) => key.startsWith(prefix) && key >= start && (end === undefined || key < end));
    const rest = inside.filter((key) => last === '' || (reverse ? key < last : key > last));
    const after = Buffer.from(last).toString('base64url');
    const name = JSON.stringify({ ...range, last, reverse });
    t.strictSame(await all(kv.list(range, { after, reverse }).keys()), reverse ? rest.toReversed() : rest, name);
    const bounds = Object.fromEntries(Object.entries(range).filter(([, key]) => key !== undefined && key !== ''));
    if (range.start === '') t.equal(await reasonOf(() => kv.deleteRange({ ...bounds, start })), 'RANGE_UNBOUNDED');
    if (prefix === '' && start === '' && end === undefined) continue;
    await kv.deleteRange(bounds);
    t.strictSame(
      await all(kv.list({}).keys()),
      keys.filter((key) => !inside.includes(key)),
      name,
    );
  }
});

await ordered.test(t, 'a cursor continues after a key of the maximum length', async (t, kv) => {
  const keys = ['long/a'.padEnd(keyBytesMax, 'x'), 'long/b'];
  for (const key of keys) await kv.set(key, 1);
  t.strictSame(await paged(kv, { prefix: 'long/' }, { limit: 1 }), keys);
  t.strictSame(await all(kv.list({ prefix: 'long/' }, { after: null }).keys()), keys, 'null means the first page');
});

await ordered.test(t, 'a Level database reads and clears only its own keys', async (t, kv) => {
  for (const view of [kv, kv.at('level')]) {
    const db = new SkerryLevel(view);
    await view.set(['other', 1], 1);
    await db.put('own', 'value');
    t.strictSame(await db.keys().all(), ['own']);
    await db.clear();
    t.strictSame(await db.keys().all(), []);
    t.equal((await view.get(['other', 1])).value, 1);
  }
});

await hashed.test(t, 'a cursor pages through a hash keyspace in both directions', async (t, kv) => {
  for (let i = 0; i < 7; i++) await kv.atomic().set(['{orders}', i], i).set(`user/${i}`, i).commit();
  await kv.lock('migrate');
  const lists = [
    [kv.at('{orders}'), {}, 7],
    [kv, { prefix: 'user/', fullScan: true }, 7],
    [kv, {}, 14],
  ] as const;
  for (const [view, range, count] of lists) {
    const keys = await all(view.list(range).keys());
    t.equal(keys.length, count);
    t.strictSame(await paged(view, range, { limit: 2 }), keys);
    t.strictSame(await paged(view, range, { limit: 2, reverse: true }), keys.toReversed());
  }
  const foreign = kv.list({ prefix: 'user/', fullScan: true });
  for await (const { key } of foreign) {
    for (const reverse of [false, true]) {
      const found = await all(kv.at('{orders}').list({}, { after: foreign.cursor, reverse }).keys());
      t.ok([0, 7].includes(found.length), `the cursor after ${String(key)} does not widen another range`);
    }
  }
});
