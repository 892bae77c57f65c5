import { type Kv, type KvEntryMaybe } from '@deno/kv';
import t from 'tap';
import { denoKvFor } from './support.js';

/** Tests the KV Connect listener with Deno's own client for Node.js. */
const kv = await (await denoKvFor(t)).connect();

t.test('an entry has a versionstamp, which grows with each write', async (t) => {
  t.strictSame(await kv.get(['a']), { key: ['a'], value: null, versionstamp: null });
  const { versionstamp } = await kv.set(['a'], { n: 1, at: new Date(0) });
  t.strictSame(await kv.get(['a']), { key: ['a'], value: { n: 1, at: new Date(0) }, versionstamp });
  const later = await kv.set(['a'], 'x');
  t.ok(later.versionstamp > versionstamp);
  await kv.delete(['a']);
  t.strictSame(await kv.get(['a'], { consistency: 'eventual' }), { key: ['a'], value: null, versionstamp: null });
});

t.test('getMany() returns entries in the order of the requested keys', async (t) => {
  await kv.set(['many', 1], 'one');
  await kv.set(['many', 2], new Uint8Array([1, 2]));
  const found = await kv.getMany([
    ['many', 2],
    ['many', 3],
    ['many', 1],
  ]);
  t.strictSame(
    found.map(({ value }) => value),
    [new Uint8Array([1, 2]), null, 'one'],
  );
});

t.test('list() supports a prefix or bounds, both directions, a limit and a cursor', async (t) => {
  for (const n of [1, 2, 3, 4, 5]) await kv.set(['list', n], n);
  await kv.set(['lisu'], 'after');
  const all = { prefix: ['list'] };
  t.strictSame(await valuesOf(kv, all), [1, 2, 3, 4, 5]);
  t.strictSame(await valuesOf(kv, all, { reverse: true, limit: 2 }), [5, 4]);
  t.strictSame(await valuesOf(kv, all, { batchSize: 2 }), [1, 2, 3, 4, 5]);
  t.strictSame(await valuesOf(kv, all, { batchSize: 2, reverse: true }), [5, 4, 3, 2, 1]);
  t.strictSame(await valuesOf(kv, { prefix: ['list'], start: ['list', 4] }), [4, 5]);
  t.strictSame(await valuesOf(kv, { start: ['list', 2], end: ['list', 4] }), [2, 3]);
  for (const reverse of [false, true]) {
    const list = kv.list(all, { limit: 2, reverse });
    while ((await list.next()).done !== true);
    t.strictSame(await valuesOf(kv, all, { cursor: list.cursor, reverse }), reverse ? [3, 2, 1] : [3, 4, 5]);
  }
});

async function valuesOf(from: Kv, ...[selector, options]: Parameters<Kv['list']>): Promise<unknown[]> {
  const values = [];
  for await (const { value } of from.list(selector, options)) values.push(value);
  return values;
}

t.test('an atomic write is applied only if all its checks pass', async (t) => {
  const absent = { key: ['atomic', 1], versionstamp: null };
  const first = await kv.atomic().check(absent).set(['atomic', 1], 'a').set(['atomic', 2], 'b').commit();
  t.ok(first.ok);
  t.strictSame(await kv.atomic().check(absent).set(['atomic', 2], 'c').commit(), { ok: false });
  const entries = await kv.getMany([
    ['atomic', 1],
    ['atomic', 2],
  ]);
  t.strictSame(
    entries.map(({ value }) => value),
    ['a', 'b'],
  );
  t.equal(entries[0].versionstamp, entries[1].versionstamp, 'all of a write has one versionstamp');
  const [one, two] = entries;
  t.ok((await kv.atomic().check(one, two).delete(['atomic', 1]).set(['atomic', 2], 'd').commit()).ok);
  t.strictSame(await valuesOf(kv, { prefix: ['atomic'] }), ['d']);
});

t.test('sum, min and max work on unsigned integers', async (t) => {
  const key = ['number'];
  const value = async (): Promise<unknown> => (await kv.get<{ value: bigint }>(key)).value?.value;
  await kv
    .atomic()
    .sum(key, 2n ** 63n)
    .commit();
  await kv
    .atomic()
    .sum(key, 2n ** 63n - 1n)
    .commit();
  t.equal(await value(), 2n ** 64n - 1n);
  await kv.atomic().sum(key, 3n).commit();
  t.equal(await value(), 2n, 'a sum wraps around on overflow');
  await kv
    .atomic()
    .max(key, 2n ** 63n)
    .commit();
  t.equal(await value(), 2n ** 63n);
  await kv.atomic().min(key, 7n).sum(key, 1n).commit();
  t.equal(await value(), 8n);
  await kv.set(key, 'text');
  await t.rejects(kv.atomic().sum(key, 1n).commit(), /non-U64 value in the database/);
});

t.test('a watch reports the current state and then the changes', async (t) => {
  const keys = [
    ['watch', 1],
    ['watch', 2],
  ];
  await kv.set(['watch', 1], 'a');
  const reader = kv.watch(keys).getReader();
  const next = async (): Promise<unknown> => {
    const { value } = (await reader.read()) as { value: KvEntryMaybe<unknown>[] };
    return value.map((entry) => entry.value);
  };
  t.strictSame(await next(), ['a', null]);
  await kv.atomic().set(['watch', 1], 'b').set(['watch', 2], 'c').commit();
  t.strictSame(await next(), ['b', 'c']);
  await kv.delete(['watch', 1]);
  t.strictSame(await next(), [null, 'c']);
  await reader.cancel();
});
