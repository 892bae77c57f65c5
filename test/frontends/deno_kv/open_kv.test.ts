import { once } from 'node:events';
import type { Kv as KvOfDeno, KvEntryMaybe } from '@deno/kv';
import t from 'tap';
import { AtomicOperation, Kv, KvU64, openKv } from '../../../src/frontends/deno_kv/adapter.js';
import { SkerryClient } from '../../../src/client/index.js';
import { messageLeaseMs } from '../../../src/frontends/deno_kv/limits.js';
import { assertMatch, assertRejects, assertThrows } from '../../support/assertions.js';
import { denoKvFor } from './support.js';

/** Tests openKv(), the Deno KV API without HTTP, alongside clients that use KV Connect. */
const { cluster, connect } = await denoKvFor(t);
const open = (): Promise<Kv> => openKv(cluster.connection);
const kv = await open();
t.teardown(() => kv[Symbol.dispose]());

t.test('exports the classes that libraries test with instanceof', async (t) => {
  t.ok(kv instanceof Kv);
  t.ok(kv.atomic() instanceof AtomicOperation);
});

t.test('opens the database that stores serve to Deno, with the same API', async (t) => {
  const remote = await connect();
  const same: Pick<KvOfDeno, 'set' | 'delete' | 'enqueue' | 'listenQueue' | 'close'> = kv;
  const entry: KvEntryMaybe<string> = await kv.get<string>(['same']);
  assertMatch(t, [same, entry], [{}, { versionstamp: null }]);
  const value = {
    text: 'é☃',
    n: 1.5,
    big: -5n,
    at: new Date(0),
    bytes: new Uint8Array([1, 2]),
    map: new Map([[1, 2]]),
  };
  const keys = [
    [new Uint8Array([0, 255])],
    ['', 'a\0b'],
    [-(2n ** 70n)],
    [-1n],
    [0n],
    [255n, 256n],
    [2n ** 300n],
    [-1.5],
    [2 ** 70, Infinity],
    [false, true],
  ];
  for (const key of [...keys].reverse()) await kv.set(['same', ...key], value);
  const found = [];
  for await (const { key, value: theirs } of remote.list({ prefix: ['same'] })) {
    found.push(key.slice(1));
    t.strictSame(theirs, value);
  }
  t.strictSame(found, keys, 'keys are the same, and sort as those of Deno');
  const { versionstamp } = await remote.set(['same', 'n'], 1n);
  t.strictSame(await kv.get(['same', 'n']), { key: ['same', 'n'], value: 1n, versionstamp });
  await kv.atomic().sum(['same', 'u'], 5n).commit();
  t.strictSame((await kv.get(['same', 'u'])).value, new KvU64(5n));
});

async function valuesOf(list: AsyncIterable<{ readonly value: unknown }>): Promise<unknown[]> {
  const values = [];
  for await (const { value } of list) values.push(value);
  return values;
}

t.test('a list continues from its cursor, in batches', async (t) => {
  for (let n = 0; n < 5; n++) await kv.set(['list', n], n);
  const list = kv.list<number>({ prefix: ['list'] }, { batchSize: 2, limit: 3 });
  const first = await valuesOf(list);
  const rest = kv.list<number>({ prefix: ['list'], start: ['list', 1] }, { cursor: list.cursor, reverse: false });
  t.strictSame(
    [first, await valuesOf(rest)],
    [
      [0, 1, 2],
      [3, 4],
    ],
  );
  assertThrows(t, () => kv.list({ prefix: ['list'], start: ['other'] }), { name: 'TypeError' });
  assertThrows(t, () => kv.list({ prefix: ['list'] }, { batchSize: 1_001 }), { name: 'TypeError' });
  const resumed = kv.list<number>({ prefix: ['list'] }, { batchSize: 1_000, limit: 3 });
  const seen: number[] = [];
  for await (const { value } of resumed) if (seen.push(value) === 1) break;
  for await (const { value } of resumed) seen.push(value);
  t.equal(new Set(seen).size, 3, 'a list continues after a loop over it was left');
});

t.test('an exhausted list has an empty cursor, and an empty cursor starts at the beginning', async (t) => {
  for (let n = 0; n < 3; n++) await kv.set(['pages', n], n);
  const pages = [];
  for (let cursor = ''; pages.length === 0 || cursor !== '';) {
    const list = kv.list<number>({ prefix: ['pages'] }, { cursor, limit: 2 });
    pages.push(await valuesOf(list));
    cursor = list.cursor;
  }
  t.strictSame(pages, [[0, 1], [2]]);
  const empty = kv.list({ prefix: ['no pages'] });
  t.throws(() => empty.cursor, /not available before the first call of next/);
  t.strictSame([await valuesOf(empty), empty.cursor], [[], '']);
});

t.test('a message is delivered to one listener, and again until it is handled', async (t) => {
  const received: unknown[] = [];
  const listeners = await Promise.all([open(), open()]);
  const all = new Promise<void>((resolve) => {
    for (const listener of listeners) {
      void listener.listenQueue((message) => {
        received.push(message);
        if (message === 'twice' && received.filter((one) => one === 'twice').length === 1) throw new Error('not yet');
        if (received.length === 12) resolve();
      });
    }
  });
  const warned = once(process, 'warning');
  for (let n = 0; n < 10; n++) await kv.enqueue(n);
  await kv
    .atomic()
    .enqueue('twice', { backoffSchedule: [10] })
    .commit();
  await all;
  t.strictSame(received.map(String).sort(), [...Array(10).keys()].map(String).concat('twice', 'twice'));
  assertMatch(t, await warned, [{ message: 'a listener could not handle a message: not yet' }]);
  for (const listener of listeners) listener.close();
});

t.test('an undeliverable message is written to keysIfUndelivered', async (t) => {
  const listener = await open();
  const over = listener.listenQueue(() => {
    throw new Error('never');
  });
  const entries = kv.watch<[string]>([['undelivered']]).getReader();
  assertMatch(t, await entries.read(), { value: [{ value: null }] });
  await kv.enqueue('lost', { keysIfUndelivered: [['undelivered']], backoffSchedule: [1, 1] });
  assertMatch(t, await entries.read(), { value: [{ value: 'lost' }] });
  await entries.cancel();
  listener.close();
  await over;
});

t.test('a message is delivered when it is due, and again if its listener closes', async (t) => {
  const [first, second] = await Promise.all([open(), open()]);
  const taken = new Promise((resolve) => void first.listenQueue((message) => new Promise(() => resolve(message))));
  await kv.enqueue('late', { delay: 60_000 });
  await cluster.advance(60_000);
  t.equal(await taken, 'late');
  first.close();
  const again = new Promise((resolve) => void second.listenQueue(resolve));
  await cluster.advance(messageLeaseMs);
  t.equal(await again, 'late');
  second.close();
});

t.test('messages in the format of release 4643a14e are delivered', async (t) => {
  const raw = await SkerryClient.connect({ ...cluster.connection, keyspace: 'deno' });
  // The first is waiting. The second has an expired lease, and one attempt left. Their values are 1 and 2.
  for (const [at, value] of ['0a04ff0f4902', '0a04ff0f49041001220164'].entries()) {
    await raw.set(Buffer.from(`ff010000018000000000${`0${at}`.repeat(16)}`, 'hex'), Buffer.from(value, 'hex'));
  }
  raw.close();
  const listener = await open();
  const received: unknown[] = [];
  await new Promise<void>(
    (resolve) => void listener.listenQueue((value) => (received.push(value) === 2 ? resolve() : undefined)),
  );
  t.strictSame(received.sort(), [1, 2]);
  listener.close();
});

t.test('operations fail after close()', async (t) => {
  const closed = await open();
  closed.close();
  await assertRejects(t, closed.get(['a']), { name: 'TypeError', message: /closed/ });
  await assertRejects(t, closed.set(['a'], 1), { name: 'TypeError', message: /closed/ });
  t.throws(() => closed.close(), /closed/);
});
