import t from 'tap';
import { Consistency } from '../../../src/gen/skerry/v1/kv.js';
import type { Mutation } from '../../../src/net/wire/kv_codec.js';
import { encodeKeyList, encodeScanOp, OpKind } from '../../../src/net/wire/kv_codec.js';
import { existsBytesMax } from '../../../store/limits.js';
import { assertMatch } from '../../support/assertions.js';
import type { OpResult } from '../support/store_world.js';
import { StoreWorld } from '../support/store_world.js';

const none = Buffer.alloc(0);
const keyA = Buffer.from('a');
const setFor = (key: string, value: string, expireInMs: number): Mutation => ({
  kind: 'set',
  key: Buffer.from(key),
  value: Buffer.from(value),
  expireInMs,
});
const scan = encodeScanOp({ startKey: none, endKey: none, limit: 0, reverse: false, keysOnly: true, prefix: none });
const kinds: readonly (readonly [string, OpKind, Buffer, OpResult])[] = [
  ['get', OpKind.get, keyA, { value: null }],
  ['exists', OpKind.exists, keyA, { exists: false }],
  ['batchGet', OpKind.batchGet, encodeKeyList([keyA]), { rows: [], more: false, nextKey: none }],
  ['scan', OpKind.scan, scan, { rows: [], more: false, nextKey: none }],
];

async function oneShard(): Promise<StoreWorld> {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  await world.write(1, [setFor('a', '1', 1_000)]);
  return world;
}

for (const [name, kind, body, nothing] of kinds) {
  t.test(`${name}: an expired entry disappears immediately and does not return after a leader change`, async (t) => {
    const world = await oneShard();
    // The next leader's clock is a minute behind.
    world.store(2).runtime.stepWall(-60_000);
    await world.clock.advance(900);
    t.strictNotSame(await world.op(1, kind, body), nothing);
    await world.clock.advance(101);
    t.strictSame(await world.op(1, kind, body), nothing);
    world.store(1).store.multi.group(1)?.transferLeader(12);
    await world.clock.until(() => world.store(2).store.multi.group(1)?.isLeader() === true, 'store 2 leads');
    t.strictSame(await world.op(2, kind, body), nothing);
    t.strictSame(await world.op(3, kind, body, { consistency: Consistency.FOLLOWER }), nothing);
    await world.close();
  });
}

t.test('a large value that has expired does not exist', async (t) => {
  const world = await oneShard();
  await world.write(1, [setFor('a', 'x'.repeat(existsBytesMax + 1), 1_000)]);
  await world.clock.advance(500);
  t.strictSame(await world.op(1, OpKind.exists, keyA), { exists: true });
  await world.clock.advance(501);
  t.strictSame(await world.op(1, OpKind.exists, keyA), { exists: false });
  await world.close();
});

t.test('reads share the writes that advance the clock, and see a concurrent renewal', async (t) => {
  const world = await oneShard();
  await world.write(1, [setFor('b', '2', 1_000)]);
  const { store, runtime } = world.store(1);
  await world.clock.advance(800);
  // The leader's clock jumps ahead. Nothing was written since, so the entries have not expired.
  runtime.stepWall(10_000);
  const before = store.multi.stats().entriesProposed;
  const reads = Array.from({ length: 50 }, () => world.submit(1, OpKind.get, keyA));
  runtime.stepWall(-10_000);
  const renewed = world.write(1, [{ kind: 'touch', key: keyA, expireInMs: 60_000 }]);
  assertMatch(t, await renewed, { applied: true });
  for (const read of reads) t.strictSame(await read, { value: '1' }, 'the clock went back, so the entry never expired');
  const moves = store.multi.stats().entriesProposed - before;
  t.ok(moves <= 3, `${moves} entries for 50 reads`);
  await world.close();
});

t.test('a leader that cannot advance the clock fails the read of an expired entry', async (t) => {
  const world = await oneShard();
  await world.clock.advance(990);
  for (const other of [2, 3]) world.network.partition(1, other);
  await world.clock.advance(11);
  assertMatch(t, await world.get(1, 'a', { timeoutMs: 1_000 }), { error: /notLeader|deadlineExceeded/ });
  await world.close();
});
