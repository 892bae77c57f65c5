import t from 'tap';
import { partitioningHash } from '../../src/model/encoded_key.js';
import { keyBytesMax, valueBytesMax } from '../../src/base/limits.js';
import { Consistency } from '../../src/gen/skerry/v1/kv.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ReplicaChange } from '../../src/gen/skerry/v1/placement.js';
import { MsgType, newMessage } from '../../src/raft/message.js';
import {
  encodeKeyList,
  encodeScanOp,
  encodeWriteCommand,
  type Mutation,
  OpKind,
  type ScanOp,
} from '../../src/net/wire/kv_codec.js';
import { opOverheadBytes, sessionSequencesMax, shardBytesMax } from '../../store/limits.js';
import { assertMatch } from '../support/assertions.js';
import { del, set, swap } from './support/machine_driver.js';
import { type OpResult, StoreWorld } from './support/store_world.js';
import { anyKeys } from './support/watching_client.js';

const applied = { applied: true, current: null };
const noSession = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [] };

/** Requests a membership change of shard 1 and waits for it. */
async function changeReplicas(world: StoreWorld, changes: ReplicaChange[], joint = false): Promise<void> {
  await world.changeReplicas(changes, joint);
  await world.clock.advance(3_000);
}

const scan = (change: Partial<ScanOp> = {}): Buffer => encodeScanOp({ ...anyKeys, ...change });

t.test('a write on the leader is read back by every kind of read', async (t) => {
  const world = await StoreWorld.withShard();
  t.equal(await world.leaderOf(1), 1, 'the replica that placement chose leads first');
  t.strictSame(await world.write(1, [set('a', '1'), set('b', '2')]), applied);
  t.strictSame(await world.get(1, 'a'), { value: '1' });
  t.strictSame(await world.get(1, 'none'), { value: null });
  t.strictSame(await world.op(1, OpKind.exists, Buffer.from('b')), { exists: true });
  assertMatch(
    t,
    await world.op(1, OpKind.batchGet, encodeKeyList([Buffer.from('b'), Buffer.from('x'), Buffer.from('a')])),
    {
      rows: [
        ['b', '2'],
        ['a', '1'],
      ],
    },
  );
  assertMatch(t, await world.op(1, OpKind.scan, scan()), {
    rows: [
      ['a', '1'],
      ['b', '2'],
    ],
    more: false,
  });
  t.strictSame(await world.write(1, [swap('a', '1', '3')]), applied);
  t.strictSame(await world.write(1, [swap('a', '1', '4')]), { applied: false, current: '3' });
  t.strictSame(await world.write(1, [del('a')]), applied);
  t.strictSame(await world.get(1, 'a'), { value: null });
  await world.close();
});

t.test('a follower returns the leader, or forwards the operation if that is allowed', async (t) => {
  const world = await StoreWorld.withShard();
  t.strictSame(await world.write(2, [set('a', '1')]), { error: 'notLeader 1' });
  t.strictSame(await world.get(2, 'a'), { error: 'notLeader 1' });
  t.strictSame(await world.write(2, [set('a', '1')], {}, { allowForward: true }), applied);
  t.strictSame(await world.get(3, 'a', { allowForward: true }), { value: '1' });
  t.equal(world.store(2).store.kv.counters.forwards, 1);
  await world.close();
});

t.test('a follower rejects a write above the limits itself, so its outcome is never undetermined', async (t) => {
  const world = await StoreWorld.withShard();
  const forwarded = async (mutations: Mutation[]): Promise<OpResult> => {
    world.network.partition(1, 2);
    const result = await world.write(2, mutations, {}, { allowForward: true });
    world.network.healAll();
    await world.clock.advance(5_000);
    return result;
  };
  assertMatch(t, await forwarded([set('a', '1')]), { error: /^undetermined/ });
  t.strictSame(await forwarded([set('a', 'x'.repeat(valueBytesMax + 1))]), {
    error: 'invalidArgument VALUE_TOO_LARGE',
  });
  t.strictSame(await forwarded([set('a'.repeat(keyBytesMax + 1), '1')]), { error: 'invalidArgument KEY_TOO_LARGE' });
  t.strictSame(await forwarded([]), { error: 'invalidArgument BATCH_EMPTY' });
  await world.close();
});

t.test('a follower read sees every acknowledged write, and a stale read sees the local state', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [set('a', '1')]);
  t.strictSame(await world.get(3, 'a', { consistency: Consistency.FOLLOWER }), { value: '1' });
  world.network.partition(1, 3);
  world.network.partition(2, 3);
  await world.write(1, [set('a', '2')]);
  t.strictSame(await world.get(3, 'a', { consistency: Consistency.STALE }), { value: '1' });
  assertMatch(t, await world.get(3, 'a', { consistency: Consistency.FOLLOWER, timeoutMs: 1_000 }), {
    error: /notLeader|deadlineExceeded/,
  });
  world.network.healAll();
  await world.clock.advance(5_000);
  t.strictSame(await world.get(3, 'a', { consistency: Consistency.FOLLOWER }), { value: '2' });
  await world.close();
});

t.test('every bad request gets its own typed error', async (t) => {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3], { startKey: Buffer.from('b'), endKey: Buffer.from('m') }));
  const longKey = 'b'.repeat(keyBytesMax + 1);
  const table: [string, Promise<OpResult> | (() => Promise<OpResult>), string][] = [
    ['unknown shard', () => world.get(1, 'c', { shardId: 99 }), 'shardNotFound'],
    ['old epoch', () => world.get(1, 'c', { confVer: 1, version: 9 }), 'epochNotMatch 1'],
    ['old members', () => world.get(1, 'c', { confVer: 0, version: 1 }), 'epochNotMatch 1'],
    ['key outside', () => world.get(1, 'z'), 'keyNotInShard'],
    ['write outside', () => world.write(1, [set('c', '1'), set('m', '1')]), 'keyNotInShard'],
    ['long key', () => world.get(1, longKey), 'invalidArgument KEY_TOO_LARGE'],
    ['long key written', () => world.write(1, [set(longKey, '1')]), 'invalidArgument KEY_TOO_LARGE'],
    ['long value', () => world.write(1, [set('c', 'x'.repeat(valueBytesMax + 1))]), 'invalidArgument VALUE_TOO_LARGE'],
    ['no mutation', () => world.write(1, []), 'invalidArgument BATCH_EMPTY'],
    ['malformed', () => world.op(1, OpKind.write, Buffer.from([0xff])), 'invalidArgument MALFORMED'],
    ['no kind', () => world.op(1, OpKind.unknown, Buffer.alloc(0)), 'invalidArgument MALFORMED'],
    ['administrative bytes', () => world.op(1, OpKind.write, Buffer.from([0x0a, 0x00])), 'invalidArgument BATCH_EMPTY'],
  ];
  for (const [what, run, expected] of table) {
    t.strictSame(await (typeof run === 'function' ? run() : run), { error: expected }, what);
  }
  await world.close();
});

t.test('an oversized write is rejected and does not block replication', async (t) => {
  const world = await StoreWorld.withShard();
  const write = encodeWriteCommand({ ...noSession, mutations: [set('a', '1')] });
  // A field that no version knows, so that the length does not come from keys and values.
  const rest = shardBytesMax - opOverheadBytes - write.length - 5;
  const unknown = Buffer.concat([
    Buffer.from([(15 << 3) | 2, ...[0, 7, 14].map((at) => ((rest >> at) & 0x7f) | 0x80), rest >> 21]),
    Buffer.alloc(rest),
  ]);
  t.strictSame(await world.op(1, OpKind.write, Buffer.concat([write, unknown])), {
    error: 'invalidArgument BATCH_TOO_LARGE',
  });
  t.strictSame(await world.write(1, [set('a', '2')]), applied);
  await world.close();
});

t.test('a write may change a counter or expiry only once, and its partOf list is limited', async (t) => {
  const world = await StoreWorld.withShard();
  const touch = { kind: 'touch', key: Buffer.from('a'), expireInMs: 9_000 } as const;
  const twice = { error: 'invalidArgument KEY_TWICE' };
  t.strictSame(await world.write(1, [touch, set('b', '1'), touch]), twice);
  t.strictSame(await world.write(1, [touch, set('a', '1')]), twice);
  t.strictSame(await world.write(1, [set('a', '1'), set('b', '1'), touch]), twice);
  t.strictSame(await world.write(1, [set('a', '1'), set('a', '2'), { ...touch, key: Buffer.from('b') }]), applied);
  const partOf = Array.from({ length: sessionSequencesMax + 1 }, (_, at) => at + 1);
  const part = encodeWriteCommand({ ...noSession, partOf, mutations: [set('a', '3')] });
  t.strictSame(await world.op(1, OpKind.write, part), { error: 'invalidArgument BATCH_TOO_LARGE' });
  await world.close();
});

t.test('an empty key is rejected in a keyspace that could hold it', async (t) => {
  const world = await StoreWorld.withShard();
  t.strictSame(await world.get(1, ''), { error: 'invalidArgument KEY_EMPTY' });
  t.strictSame(await world.write(1, [set('', '1')]), { error: 'invalidArgument KEY_EMPTY' });
  await world.close();
});

t.test('scans are paged, clipped to the shard, in both directions, by prefix, and without values', async (t) => {
  const world = await StoreWorld.start();
  await world.create(
    world.shard(1, [1, 2, 3], { endKey: Buffer.from('m') }),
    world.shard(2, [1, 2, 3], { startKey: Buffer.from('m') }),
  );
  await world.write(
    1,
    ['a', 'b1', 'b2', 'b3', 'c'].map((key) => set(key, key.toUpperCase())),
  );
  await world.write(1, [set('x', 'X')], {}, { shardId: 2 });
  const page = (change: Parameters<typeof scan>[0]): Promise<OpResult> => world.op(1, OpKind.scan, scan(change));
  const keys = (result: OpResult): string[] =>
    'rows' in result ? result.rows.map(([key]) => key) : [JSON.stringify(result)];
  t.strictSame(keys(await page({})), ['a', 'b1', 'b2', 'b3', 'c']);
  t.strictSame(keys(await page({ startKey: Buffer.from('b'), endKey: Buffer.from('c') })), ['b1', 'b2', 'b3']);
  t.strictSame(keys(await page({ prefix: Buffer.from('b') })), ['b1', 'b2', 'b3']);
  t.strictSame(keys(await page({ reverse: true, endKey: Buffer.from('b3') })), ['b2', 'b1', 'a']);
  assertMatch(t, await page({ keysOnly: true, limit: 1 }), {
    rows: [['a', '']],
    more: true,
    nextKey: Buffer.from('a\0'),
  });
  const first = await page({ limit: 2 });
  assertMatch(t, first, { more: true });
  const next = 'rows' in first ? first.nextKey : Buffer.alloc(0);
  t.strictSame(keys(await page({ startKey: next })), ['b2', 'b3', 'c']);
  const back = await page({ limit: 2, reverse: true });
  t.strictSame(keys(back), ['c', 'b3']);
  t.strictSame(keys(await page({ reverse: true, endKey: 'rows' in back ? back.nextKey : Buffer.alloc(0) })), [
    'b2',
    'b1',
    'a',
  ]);
  assertMatch(t, await page({ limit: 5 }), { more: false }, 'a full page at the end of the shard has nothing after it');
  t.strictSame(keys(await page({ startKey: Buffer.from('p') })), []);
  await world.close();
});

t.test('a hash keyspace finds keys by token and filters a prefix', async (t) => {
  const world = await StoreWorld.start();
  await world.create(...world.hashShards(4, [1, 2, 3], partitioningHash));
  const { kv } = world.store(1).store;
  const keys = Array.from({ length: 40 }, (_, at) => `key-${at}`).concat('other');
  for (const key of keys)
    t.strictSame(await world.write(1, [set(key, key)], {}, { shardId: kv.findShard(1, Buffer.from(key)) }), applied);
  const found: string[] = [];
  for (const shardId of [1, 2, 3, 4]) {
    const result = await world.op(1, OpKind.scan, scan({ prefix: Buffer.from('key-') }), { shardId });
    if ('rows' in result) found.push(...result.rows.map(([key]) => key));
  }
  t.strictSame(found.sort(), keys.filter((key) => key !== 'other').sort());
  t.equal(kv.findShard(9, Buffer.from('a')), 0, 'no shard of an unknown keyspace');
  await world.close();
});

t.test('a retried write takes effect once, also across a split and a change of leader', async (t) => {
  const world = await StoreWorld.withShard();
  const once = { sessionId: 5, sequence: 1 };
  t.strictSame(await world.write(1, [set('x', '1')], once), applied);
  await world.write(1, [set('x', '2')]);
  t.strictSame(await world.write(1, [set('x', '1')], { ...once, retry: true }), applied);
  t.strictSame(await world.get(1, 'x'), { value: '2' });
  await split(world, 'm');
  const leader = await world.leaderOf(2);
  t.strictSame(await world.write(leader, [set('x', '1')], { ...once, retry: true }, { shardId: 2 }), applied);
  t.strictSame(await world.get(leader, 'x', { shardId: 2 }), { value: '2' });
  await world.crashStore(leader);
  const later = await world.leaderOf(2);
  t.strictSame(await world.write(later, [set('x', '1')], { ...once, retry: true }, { shardId: 2 }), applied);
  t.strictSame(await world.get(later, 'x', { shardId: 2 }), { value: '2' });
  await world.close();
});

/** Splits shard 1 into itself and shard 2. */
async function split(world: StoreWorld, key: string, byLoad = false): Promise<number> {
  const leader = await world.leaderOf(1);
  const epoch = world.store(leader).store.replicas.machine(1)?.shard.epoch;
  const into = { shardId: 2, replicaIds: [21, 22, 23] };
  const value = { shardId: 1, epoch, splitKey: Buffer.from(key), into, byLoad };
  const commandId = world.placement.command(leader, { $case: 'splitShard', value });
  await world.clock.advance(1_000);
  return commandId;
}

t.test('the new shard of a split is led by the same store, and old routes get errors', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [set('a', '1'), set('x', '2')]);
  await split(world, 'm');
  t.equal(await world.leaderOf(2), 1);
  t.strictSame(await world.get(1, 'x', { shardId: 2 }), { value: '2' });
  t.strictSame(await world.get(1, 'x'), { error: 'keyNotInShard' });
  t.strictSame(await world.get(1, 'x', { confVer: 1, version: 1 }), { error: 'epochNotMatch 1,2' });
  assertMatch(t, world.placement.reports.get(2)?.shard, { startKey: Buffer.from('m'), epoch: { version: 2 } });
  assertMatch(t, world.placement.reports.get(1)?.shard, { endKey: Buffer.from('m'), epoch: { version: 2 } });
  await world.close();
});

t.test('a split without a key chooses the median, and one with a stale epoch is rejected', async (t) => {
  const world = await StoreWorld.withShard();
  t.equal(world.placement.failures.get(await split(world, '')), 'failedPrecondition', 'an empty shard has no middle');
  await world.write(
    1,
    Array.from({ length: 100 }, (_, at) => set(`k${String(at).padStart(3, '0')}`, 'v')),
  );
  await split(world, '');
  t.equal(Buffer.from(world.store(1).store.replicas.machine(2)?.shard.startKey ?? []).toString(), 'k050');
  const stale = {
    shardId: 1,
    epoch: { confVer: 1, version: 1 },
    splitKey: Buffer.from('c'),
    into: { shardId: 3, replicaIds: [31, 32, 33] },
  };
  const commandId = world.placement.command(1, { $case: 'splitShard', value: stale });
  await world.clock.advance(200);
  t.equal(world.placement.failures.get(commandId), 'epochNotMatch');
  await world.close();
});

t.test('a split for load divides the requests, and is refused for one hot key', async (t) => {
  const world = await StoreWorld.withShard();
  const read = (keyAt: (at: number) => string): Promise<unknown> =>
    Promise.all(Array.from({ length: 64 }, (_, at) => world.get(1, keyAt(at))));
  await read(() => 'hot');
  t.equal(world.placement.failures.get(await split(world, '', true)), 'failedPrecondition');
  await world.clock.advance(4_000);
  await read((at) => `k${at % 4}`);
  await split(world, '', true);
  t.equal(Buffer.from(world.store(1).store.replicas.machine(2)?.shard.startKey ?? []).toString(), 'k2');
  await world.close();
});

t.test('a replica is added by snapshot and replaces another, which is destroyed', async (t) => {
  const world = await StoreWorld.withShard(4);
  await world.write(
    1,
    Array.from({ length: 200 }, (_, at) => set(`k${at}`, `v${at}`)),
    { sessionId: 5, sequence: 1 },
  );
  await changeReplicas(world, [{ role: ReplicaRole.LEARNER, replicaId: 14, storeId: 4 }]);
  t.equal(world.store(4).store.replicas.machine(1)?.phase, 'normal');
  await changeReplicas(
    world,
    [
      { role: ReplicaRole.VOTER, replicaId: 14, storeId: 4 },
      { role: ReplicaRole.UNSPECIFIED, replicaId: 13, storeId: 3 },
    ],
    true,
  );
  await changeReplicas(world, []);
  t.strictSame([...world.placement.failures], []);
  assertMatch(t, world.placement.reports.get(1)?.shard?.epoch, { confVer: 4 });
  await world.clock.until(() => world.store(3).store.replicas.machine(1) === undefined, 'the old replica is destroyed');
  t.strictSame(await world.get(4, 'k7', { consistency: Consistency.FOLLOWER }), { value: 'v7' });
  const leader = await world.leaderOf(1);
  t.strictSame(await world.write(leader, [set('k0', 'again')], { sessionId: 5, sequence: 1, retry: true }), applied);
  t.strictSame(await world.get(leader, 'k0'), { value: 'v0' });
  t.strictSame(await world.get(3, 'k7', { consistency: Consistency.STALE }), { error: 'shardNotFound' });
  await world.close();
});

t.test('a replica can return to a store, and delayed messages to the old replica do not affect it', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [set('a', '1')]);
  const replicas = world.store(3).store.replicas;
  await changeReplicas(world, [{ role: ReplicaRole.UNSPECIFIED, replicaId: 13, storeId: 3 }]);
  await world.clock.until(() => replicas.machine(1) === undefined, 'the replica is destroyed');
  const learner = (replicaId: number): ReplicaChange => ({ role: ReplicaRole.LEARNER, replicaId, storeId: 3 });
  await changeReplicas(world, [learner(5)]);
  assertMatch(t, world.placement.reports.get(1)?.shard?.replicas, { length: 2 }, 'no later replica has a lower id');
  await changeReplicas(world, [learner(14)]);
  assertMatch(t, replicas.machine(1), { phase: 'normal', replicaId: 14 });
  for (const type of [MsgType.MsgApp, MsgType.MsgHeartbeat, MsgType.MsgSnap]) {
    replicas.arrivals.unknownGroup(1, 1, newMessage(type, 11, 13));
  }
  await world.clock.advance(3_000);
  assertMatch(t, replicas.machine(1), { phase: 'normal', replicaId: 14 });
  t.strictSame(await world.get(3, 'a', { consistency: Consistency.FOLLOWER }), { value: '1' });
  await world.close();
});

t.test('a simultaneous crash of all stores loses no acknowledged write', async (t) => {
  const world = await StoreWorld.withShard();
  for (let at = 0; at < 30; at++)
    t.strictSame(await world.write(1, [set(`k${at}`, `v${at}`)], { sessionId: 5, sequence: at + 1 }), applied);
  await split(world, 'k5');
  t.strictSame(await world.write(await world.leaderOf(2), [set('k9', 'new')], {}, { shardId: 2 }), applied);
  for (const storeId of [1, 2, 3]) await world.crashStore(storeId);
  for (const storeId of [1, 2, 3]) await world.startStore(storeId);
  const [left, right] = [await world.leaderOf(1), await world.leaderOf(2)];
  for (let at = 0; at < 30; at++) {
    const key = `k${at}`;
    const onRight = key >= 'k5';
    const expected = at === 9 ? 'new' : `v${at}`;
    t.strictSame(await world.get(onRight ? right : left, key, { shardId: onRight ? 2 : 1 }), { value: expected });
  }
  t.strictSame(await world.write(left, [set('k0', 'x')], { sessionId: 5, sequence: 1, retry: true }), applied);
  t.strictSame(await world.get(left, 'k0'), { value: 'v0' });
  await world.close();
});

t.test('a store keeps all data across a graceful restart', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [set('a', '1')]);
  for (const storeId of [1, 2, 3]) await world.stopStore(storeId);
  for (const storeId of [1, 2, 3]) await world.startStore(storeId);
  t.strictSame(await world.get(await world.leaderOf(1), 'a'), { value: '1' });
  await world.close();
});

t.test('without a quorum, a write times out as undetermined and a read as deadline exceeded', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [set('a', '1')]);
  await world.crashStore(2);
  await world.crashStore(3);
  const [write, read] = await Promise.all([
    world.write(1, [set('a', '2')], {}, { timeoutMs: 300 }),
    world.get(1, 'a', { timeoutMs: 300 }),
  ]);
  t.strictSame(write, { error: 'undetermined' });
  t.strictSame(read, { error: 'deadlineExceeded' });
  await world.close();
});

t.test('a session first reports all replicas and led shards, and then only changes', async (t) => {
  const world = await StoreWorld.withShard();
  await world.clock.advance(10_000);
  const first = world.placement.frames.length;
  await world.clock.advance(5_000);
  const idle = world.placement.frames.slice(first);
  t.ok(
    idle.length >= 12 && idle.every((frame) => frame.store !== undefined && frame.shards.length === 0),
    'only store reports',
  );
  world.placement.command(1, { $case: 'transferLeader', value: { shardId: 1, toReplicaId: 12 } });
  await world.clock.advance(1_000);
  const newFrames = world.placement.frames.slice(first + idle.length);
  assertMatch(
    t,
    newFrames.filter((frame) => frame.noLongerLed.includes(1)).map((frame) => frame.storeId),
    [1],
  );
  assertMatch(t, world.placement.reports.get(1), { leaderReplicaId: 12 });
  await world.stopStore(3);
  await world.startStore(3);
  await world.clock.advance(500);
  const held = world.placement.frames.filter((frame) => frame.storeId === 3 && frame.held.length > 0).at(-1);
  assertMatch(t, held?.held, [{ shardId: 1, replicaId: 13, epoch: { confVer: 1, version: 1 } }]);
  await world.close();
});

t.test('a replica that is down is reported as such, and as up again', async (t) => {
  const world = await StoreWorld.withShard();
  await world.crashStore(3);
  const isDown = (): boolean | undefined =>
    world.placement.reports.get(1)?.progress.find((p) => p.replicaId === 13)?.down;
  await world.clock.until(() => isDown() === true, 'the replica is reported as down');
  await world.startStore(3);
  await world.clock.until(() => isDown() === false, 'the replica is reported as up');
  t.equal(isDown(), false);
  await world.close();
});

t.test('a replica that was removed while its store was down asks placement and destroys itself', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [set('a', '1')]);
  await world.crashStore(3);
  await changeReplicas(world, [{ role: ReplicaRole.UNSPECIFIED, replicaId: 13, storeId: 3 }]);
  await world.startStore(3);
  t.not(world.store(3).store.replicas.machine(1), undefined, 'it does not know yet');
  await world.clock.until(() => world.store(3).store.replicas.machine(1) === undefined, 'it is destroyed');
  t.ok(world.placement.shardQueries.includes(1));
  await world.stopStore(3);
  await world.startStore(3);
  await world.clock.advance(1_000);
  t.equal(world.store(3).store.replicas.machine(1), undefined, 'its tombstone stays');
  await world.close();
});

t.test('repeated commands are harmless, and invalid ones report an error', async (t) => {
  const world = await StoreWorld.withShard();
  await world.create(world.shard(1, [1, 2, 3]));
  t.strictSame([...world.placement.failures], [], 'creating an existing shard succeeds');
  const overlapping = world.shard(7, [1], { startKey: Buffer.from('q') });
  const expected: [number, string][] = [
    [
      world.placement.command(1, { $case: 'createShards', value: { shards: [overlapping], firstLeaders: [] } }),
      'failedPrecondition',
    ],
    [
      world.placement.command(1, { $case: 'createShards', value: { shards: [world.shard(8, [2])], firstLeaders: [] } }),
      'failedPrecondition',
    ],
    [world.placement.command(2, { $case: 'transferLeader', value: { shardId: 1, toReplicaId: 12 } }), 'notLeader'],
    [
      world.placement.command(1, { $case: 'transferLeader', value: { shardId: 1, toReplicaId: 99 } }),
      'failedPrecondition',
    ],
    [world.placement.command(1, { $case: 'transferLeader', value: { shardId: 5, toReplicaId: 12 } }), 'shardNotFound'],
    [
      world.placement.command(1, {
        $case: 'changeReplicas',
        value: { shardId: 1, epoch: { confVer: 9, version: 1 }, changes: [], joint: false },
      }),
      'epochNotMatch',
    ],
    [
      world.placement.command(1, {
        $case: 'changeReplicas',
        value: { shardId: 1, epoch: { confVer: 1, version: 1 }, changes: [], joint: false },
      }),
      'failedPrecondition',
    ],
  ];
  await world.clock.advance(500);
  for (const [commandId, error] of expected) t.equal(world.placement.failures.get(commandId), error);
  await world.close();
});

t.test('a store serves while placement is down, and reports everything when it returns', async (t) => {
  const world = await StoreWorld.withShard();
  world.placement.reachable = false;
  for (const session of [...world.placement.sessions.values()]) session.closed('gone');
  await world.clock.advance(5_000);
  t.strictSame(await world.write(1, [set('a', '1')]), applied);
  world.placement.reports.clear();
  world.placement.reachable = true;
  await world.clock.until(() => world.placement.reports.has(1), 'the shard is reported again');
  await world.close();
});

t.test('operations above a shard’s limit are rejected until capacity is released', async (t) => {
  const world = await StoreWorld.withShard();
  const { admission } = world.store(1).store.kv;
  t.equal(admission.admit(null, 1, shardBytesMax - 1_000), null);
  t.strictSame(await world.write(1, [set('a', 'x'.repeat(2_000))]), { error: 'serverIsBusy shard_in_flight' });
  admission.release(null, 1, shardBytesMax - 1_000);
  t.strictSame(await world.write(1, [set('a', 'x'.repeat(2_000))]), applied);
  t.strictSame([admission.store.count, admission.store.bytes], [0, 0], 'nothing is left in flight');
  await world.close();
});

t.test('a store with a nearly full disk rejects writes that need space but accepts deletes', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [set('a', '1')]);
  world.store(1).store.kv.diskFull = true;
  t.strictSame(await world.write(1, [set('b', '2')]), { error: 'diskFull' });
  t.strictSame(await world.write(1, [del('a')]), applied);
  t.strictSame(await world.get(1, 'a'), { value: null });
  await world.close();
});

t.test('a stopping store rejects new operations', async (t) => {
  const world = await StoreWorld.withShard();
  world.store(1).store.kv.stopping = true;
  t.strictSame(await world.get(1, 'a'), { error: 'serverIsBusy stopping' });
  await world.close();
});

t.test('a store transfers its leaderships before it stops', async (t) => {
  const world = await StoreWorld.withShard();
  await world.clock.resolve(world.store(1).store.leave());
  t.not(await world.leaderOf(1), 1);
  await world.close();
});
