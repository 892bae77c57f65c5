import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { connect, type Kv } from '../../../src/client/index.js';
import { assertMatch } from '../../support/assertions.js';
import { errorOf } from '../support/set_up.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.start({ splitKeys: ['m'] });
const shardId = must(world.shardIds()[0], 'the shard of the keys below m');
const longTimeout = { timeoutMs: 50_000 };

function times<T>(count: number, call: (at: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, at) => call(at)));
}

function upTo(count: number): bigint[] {
  return Array.from({ length: count }, (_, at) => BigInt(at + 1));
}

/** Runs `work`, and returns its result with the numbers of Raft entries and of writes that it took. */
async function measured<T>(work: () => Promise<T>): Promise<{ result: T; entries: number; writes: number }> {
  const machine = must(world.leaderOf(shardId).store?.replicas.machine(shardId), 'the shard');
  const before = { index: machine.applied.index, writes: machine.writeCount };
  const result = await work();
  return { result, entries: machine.applied.index - before.index, writes: machine.writeCount - before.writes };
}

/** One call of each kind on one key, among them some that fail. */
function mixedWrites(kv: Kv, key: string): Promise<unknown>[] {
  return [
    kv.increment(key, 5),
    kv.create(key, 'taken'),
    kv.delete(key),
    kv.delete(key),
    kv.set(key, 'text').then(() => 'set'),
    kv.increment(key).catch((error: unknown) => (error as { code: string }).code),
    kv.delete(key),
    kv.increment(key, 2),
  ];
}

await world.test(t, 'concurrent increments share Raft entries, and each returns its own value', async (t, kv) => {
  const { result, entries, writes } = await measured(() => times(3_000, () => kv.increment('a', 1, longTimeout)));
  t.strictSame(result, upTo(3_000));
  t.equal(writes, 3_000, 'every increment reaches the store');
  t.ok(entries <= 20, `${entries} entries`);
});

await world.test(t, 'a failed write in a run affects neither earlier nor later ones', async (t, kv) => {
  const { result, entries } = await measured(() => Promise.all(mixedWrites(kv, 'b')));
  t.strictSame(result, [5n, null, true, false, 'set', 'FAILED_PRECONDITION', true, 2n]);
  t.ok(entries <= 2, `${entries} entries`);
  await kv.set('b', 'text');
  const failing = errorOf(kv.increment('b'));
  t.strictSame(
    await Promise.all([kv.delete('b'), kv.increment('b')]),
    [true, 1n],
    'even if it is the first of the run',
  );
  assertMatch(t, await failing, { details: { reason: 'NOT_A_COUNTER' } });
});

await world.test(t, 'atomic writes to the same keys share Raft entries and keep their order', async (t, kv) => {
  const write = (): Promise<unknown> => kv.atomic().sum('c', 1).sum('d', 1).commit();
  const { result, entries } = await measured(() =>
    Promise.all([times(100, write), kv.increment('d', 0), times(100, write)]),
  );
  t.equal(result[1], 100n, 'a write to only the second key is not overtaken');
  t.equal(new Set([...result[0], ...result[2]].map((one) => JSON.stringify(one))).size, 200);
  t.equal((await kv.get('d')).value, 200n);
  t.ok(entries <= 6, `${entries} entries`);
});

await world.test(t, 'keepExpiry sets the expiry only when it creates the counter', async (t, kv) => {
  const window = { expireIn: 1_000, keepExpiry: true };
  // The second write spans shards.
  const hit = (): Promise<unknown> =>
    Promise.all([kv.increment('e', 1, window), kv.atomic().sum('f', 1, window).sum('x', 1, window).commit()]);
  const expiries = async (): Promise<unknown> => (await kv.getMany(['e', 'f', 'x'])).map((one) => one.expiresAt);
  await hit();
  const first = await expiries();
  await world.pass(600);
  await hit();
  t.strictSame(await expiries(), first);
  await world.pass(600);
  await hit();
  assertMatch(
    t,
    await kv.getMany(['e', 'f', 'x']),
    Array(3).fill({ value: 1n, expiresAt: Number }),
    'a new window begins',
  );
  await kv.increment('permanent');
  await kv.increment('permanent', 1, window);
  t.equal((await kv.get('permanent')).expiresAt, null);
  const lease = await kv.lease({ ttl: 1_000 });
  assertMatch(t, await errorOf(kv.increment('e', 1, { lease, keepExpiry: true })), {
    details: { reason: 'WITH_LEASE' },
  });
});

await world.test(t, 'the error for a value that is not a counter names the key', async (t, kv) => {
  const stats = kv.at('stats');
  await stats.set(['views', 7], 3);
  const expected = { code: 'FAILED_PRECONDITION', message: /at \["stats", "views", 7\]: the value is not a counter/ };
  assertMatch(t, await errorOf(stats.increment(['views', 7])), { ...expected, details: { key: ['views', 7] } });
  const acrossShards = kv.atomic().sum('g', 1).sum(['stats', 'views', 7], 1).commit();
  assertMatch(t, await errorOf(acrossShards), { details: { key: ['stats', 'views', 7] } });
});

await world.test(t, 'a retried run of increments is applied once, and returns its first results', async (t) => {
  await using kv = await connect(world.options(world.newProcess(), 'cut-off'));
  await kv.set('hh', 1);
  world.dropResponses('cut-off');
  const pending = times(200, () => kv.increment('h', 1, longTimeout));
  const mixed = Promise.all(mixedWrites(kv, 'i'));
  await world.pass(100);
  world.leaderOf(shardId).kill();
  world.cluster.net.healAll();
  t.strictSame(await pending, upTo(200));
  t.equal((await kv.get('h')).value, 200n);
  t.strictSame(await mixed, [5n, null, true, false, 'set', 'FAILED_PRECONDITION', true, 2n]);
  t.equal((await kv.get('i')).value, 2n);
});
