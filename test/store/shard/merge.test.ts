import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { AdminCommand, ReplicaState } from '../../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { ReplicaRole, Shard as ShardMessage } from '../../../src/gen/skerry/v1/meta.js';
import type { Command } from '../../../src/net/wire/entry_codec.js';
import type { Mutation } from '../../../src/net/wire/kv_codec.js';
import { mergedShardsMax } from '../../../store/limits.js';
import { presentRules } from '../../../store/shard/apply_rules.js';
import { commitMerge, isMergeAborted, prepareMerge } from '../../../store/shard/merge_rules.js';
import { assertMatch } from '../../support/assertions.js';
import { MachineDriver, recordOf, stateOf, delRange, set, testShard, write } from '../support/machine_driver.js';
import { rulesOf } from '../support/old_rules.js';
import { sessionsIn } from '../support/session_writes.js';

/** Shard 1 has the keys below 'm', shard 2 the others; both on stores 1, 2, 3. */
const left = testShard({ endKey: Buffer.from('m') });
const right = testShard({
  shardId: 2,
  startKey: Buffer.from('m'),
  replicas: [1, 2, 3].map((storeId) => ({ replicaId: 20 + storeId, storeId, role: ReplicaRole.VOTER })),
});

function prepared(source: Shard, target: Shard, rules = presentRules): Shard {
  const verdict = rules.prepareMerge(source, { epoch: source.epoch, target }, 7, 6);
  if (typeof verdict === 'string') throw new Error(verdict);
  return verdict;
}

function admin(command: NonNullable<AdminCommand['command']>): Command {
  return { kind: 'admin', bytes: Buffer.from(AdminCommand.encode({ command }).finish()) };
}

t.test('two neighbours become one shard with the union of their ranges and a version above both', async (t) => {
  for (const [source, target] of [
    [left, right],
    [right, left],
  ] as const) {
    const verdict = commitMerge(target, { source: prepared({ ...source, epoch: { confVer: 1, version: 8 } }, target) });
    assertMatch(t, verdict, { shard: { shardId: target.shardId, epoch: { confVer: 1, version: 10 } } });
    const shard = typeof verdict === 'string' ? null : verdict.shard;
    t.strictSame([shard?.startKey.length, shard?.endKey.length], [0, 0]);
    t.strictSame(shard?.merge?.merged, [{ shardId: source.shardId, version: 10 }]);
  }
});

t.test('incompatible shards are not merged, and each rejection has its reason', async (t) => {
  const cases: [Partial<Shard>, Partial<Shard>, string][] = [
    [{ epoch: { confVer: 2, version: 1 } }, {}, 'epoch'],
    [{}, { startKey: Buffer.from('n') }, 'notNeighbours'],
    [{}, { keyspaceId: 2 }, 'notNeighbours'],
    [{}, { replicas: right.replicas.slice(1) }, 'notAligned'],
    [{}, { replicas: right.replicas.map((r) => ({ ...r, role: ReplicaRole.LEARNER })) }, 'notAligned'],
    [{}, { replicas: right.replicas.map((r) => ({ ...r, storeId: r.storeId + 1 })) }, 'notAligned'],
    [{}, { merge: prepared(right, left).merge }, 'merging'],
  ];
  for (const [ours, theirs, reason] of cases) {
    const verdict = prepareMerge({ ...left, ...ours }, { epoch: left.epoch, target: { ...right, ...theirs } }, 7, 6);
    t.equal(verdict, reason);
  }
  const later = { ...right, epoch: { confVer: 1, version: 2 } };
  t.equal(commitMerge(later, { source: prepared(left, right) }), 'epoch');
});

t.test('the target’s list of merges proves the abort of a merge from before the marks', async (t) => {
  const source = prepared(left, right, rulesOf(11));
  t.throws(() => isMergeAborted(source, right), /a merge without marks: start it with the `migration`/);
  const rules = rulesOf(supportedVersions.max);
  const state = (version: number, confVer: number, merged: number[]): Shard => ({
    ...right,
    epoch: { confVer, version },
    merge: { into: undefined, merged: merged.map((shardId) => ({ shardId, version: shardId + 2 })) },
  });
  t.equal(rules.isMergeAborted(source, state(1, 1, [])), false);
  t.equal(rules.isMergeAborted(source, state(2, 1, [])), true, 'a split came first');
  t.equal(rules.isMergeAborted(source, state(1, 2, [])), true, 'a membership change came first');
  t.equal(rules.isMergeAborted(source, state(9, 1, [1])), false, 'later changes of the target do not matter');
  const absorber = { ...state(9, 0, [2]), shardId: 3 };
  t.equal(rules.isMergeAborted(source, absorber), true, 'a shard with a lower confVer absorbed the target');
  const many = Array.from({ length: mergedShardsMax }, (_, at) => 100 + at);
  t.equal(
    rules.isMergeAborted(source, state(200, 1, many)),
    false,
    'the outcome is unknown once the merge is forgotten',
  );
});

t.test('a prepared source rejects writes and splits until it is rolled back', async (t) => {
  const driver = new MachineDriver(new MemoryEngine(), left);
  const epoch = { confVer: 1, version: 1 };
  await driver.entry(admin({ $case: 'prepareMerge', value: { epoch, target: right } }));
  t.equal(driver.machine.isMerging, true);
  const { revision: clock } = driver.machine;
  driver.stampMs = 1_000;
  assertMatch(t, await driver.entry(write([set('a', '1')])), [{ kind: 'keyNotInShard' }]);
  t.equal(driver.machine.revision, clock, 'stores take it in at different points of its log, and must find the same');
  const value = { epoch: { confVer: 1, version: 2 }, splitKey: Buffer.from('c'), newShard: { ...left, shardId: 9 } };
  assertMatch(t, await driver.entry(admin({ $case: 'split', value })), [{ kind: 'refused', reason: 'merging' }]);
  const restarted = await driver.restarted();
  t.equal(restarted.machine.isMerging, true, 'a restart finds it waiting');
  assertMatch(t, await restarted.entry(admin({ $case: 'rollbackMerge', value: { epoch } })), [{ kind: 'refused' }]);
  const back = { epoch: { confVer: 1, version: 2 } };
  assertMatch(t, await restarted.entry(admin({ $case: 'rollbackMerge', value: back })), [{ kind: 'changed' }]);
  assertMatch(t, await restarted.entry(write([set('a', '1')])), [{ kind: 'written' }]);
});

t.test('the target absorbs the rows and sessions and writes the source’s tombstone in one batch', async (t) => {
  const engine = new MemoryEngine();
  const source = new MachineDriver(engine, left);
  const target = new MachineDriver(engine, { ...right, replicas: right.replicas });
  const once = { sessionId: 5, sequence: 3, ackedBelow: 3 };
  await source.entry(write([set('a', '1')], once));
  await target.entry(write([set('x', '1')], { sessionId: 5, sequence: 9, ackedBelow: 2 }));
  const epoch = { confVer: 1, version: 1 };
  await source.entry(admin({ $case: 'prepareMerge', value: { epoch, target: right } }));
  target.host.merges.source = source.machine;
  const commit = admin({ $case: 'commitMerge', value: { source: source.machine.shard } });
  t.equal(target.machine.readiness([commit]), 'ownPass');
  assertMatch(t, await target.entry(commit), [{ kind: 'changed' }]);
  t.strictSame(target.host.merges.ended, [1]);
  t.equal((await recordOf(engine, 1))?.state, ReplicaState.TOMBSTONE);
  t.equal(sessionsIn((await stateOf(engine, 1)).sessions), 0);
  t.equal(await target.get('a'), '1');
  await target.entry(write([set('a', '2')]));
  const restarted = await target.restarted();
  for (const driver of [target, restarted]) {
    assertMatch(t, await driver.entry(write([set('a', '1')], { ...once, retry: true })), [{ kind: 'written' }]);
    t.equal(await driver.get('a'), '2', 'the retried write did not take effect again');
  }
  assertMatch(
    t,
    await target.entry(commit),
    [{ kind: 'refused', reason: 'epoch' }],
    'a second one finds another epoch',
  );
});

/** The right shard, with the watermark 60, absorbs the left one, which has applied only write 40. */
async function mergedWithSessions(clusterVersion: number): Promise<MachineDriver> {
  const engine = new MemoryEngine();
  const source = new MachineDriver(engine, left);
  const target = Object.assign(new MachineDriver(engine, right), { clusterVersion });
  await source.entry(write([set('a', '40')], { sessionId: 5, sequence: 40, ackedBelow: 40 }));
  await target.entry(write([set('x', '60')], { sessionId: 5, sequence: 60, ackedBelow: 60 }));
  await source.entry(admin({ $case: 'prepareMerge', value: { epoch: left.epoch, target: right } }));
  target.host.merges.source = source.machine;
  await target.entry(admin({ $case: 'commitMerge', value: { source: source.machine.shard } }));
  return Object.assign(await target.restarted(), { clusterVersion });
}

function retried(sequence: number, ...mutations: Mutation[]): Command {
  return write(mutations, { sessionId: 5, sequence, ackedBelow: 40, retry: true });
}

t.test('a retry after a merge is compared with the low watermark of its former shard', async (t) => {
  const merged = await mergedWithSessions(5);
  const outcomes = await merged.entry(
    retried(40, set('a', 'again')),
    retried(50, set('b', '50')),
    retried(51, delRange('c', 'm')),
    retried(39, set('a', 'late')),
    retried(55, set('m', 'late')),
    retried(56, set('a', 'late'), set('x', 'late')),
    retried(57, delRange('c', '')),
  );
  t.strictSame(
    outcomes.map(({ kind }) => kind),
    [...Array<string>(3).fill('written'), ...Array<string>(4).fill('sessionExpired')],
  );
  t.strictSame(await Promise.all(['a', 'b', 'm', 'x'].map((key) => merged.get(key))), ['40', '50', null, '60']);
});

t.test('a write that was routed before a merge does not raise the watermark of the absorbed keys', async (t) => {
  const merged = await mergedWithSessions(5);
  const next = { sessionId: 5, sequence: 61, ackedBelow: 61 };
  const shardVersion = must(merged.machine.shard.epoch, 'an epoch').version;
  assertMatch(t, await merged.entry(write([set('x', '61')], { ...next, shardVersion: 1 })), [
    { kind: 'keyNotInShard' },
  ]);
  assertMatch(t, await merged.entry(retried(50, set('b', '50'))), [{ kind: 'written' }]);
  assertMatch(t, await merged.entry(write([set('x', '61')], { ...next, shardVersion })), [{ kind: 'written' }]);
  assertMatch(t, await merged.entry(retried(52, set('b', 'late'))), [{ kind: 'sessionExpired' }]);
  t.strictSame(new Map(merged.machine.state.sessions.rows()).get(5)?.keyWatermarks, []);
});

t.test('before cluster version 5, a merge and later writes are applied as earlier releases do', async (t) => {
  const merged = await mergedWithSessions(4);
  assertMatch(t, await merged.entry(retried(50, set('b', '50'))), [{ kind: 'sessionExpired' }]);
  const routedEarlier = write([set('x', '61')], { sessionId: 5, sequence: 61, shardVersion: 1 });
  assertMatch(t, await merged.entry(routedEarlier), [{ kind: 'written' }]);
});

/** The state as it appears in a snapshot of the shard. */
function snapshotOf({ machine }: MachineDriver): Shard {
  return ShardMessage.decode(ShardMessage.encode(machine.shard).finish());
}

/** A source that waits for a target, on one engine. */
async function waiting(): Promise<{ source: MachineDriver; target: MachineDriver; commit: Command; forbid: Command }> {
  const engine = new MemoryEngine();
  const source = new MachineDriver(engine, left);
  const target = new MachineDriver(engine, right);
  const { epoch } = right;
  await source.entry(admin({ $case: 'prepareMerge', value: { epoch: left.epoch, target: right } }));
  target.host.merges.source = source.machine;
  const commit = admin({ $case: 'commitMerge', value: { source: source.machine.shard } });
  return { source, target, commit, forbid: admin({ $case: 'forbidMerge', value: { epoch } }) };
}

t.test('if ForbidMerge comes first, the target never absorbs the source, which serves again', async (t) => {
  const { source, target, commit, forbid } = await waiting();
  const waiter = source.machine.shard;
  t.equal(isMergeAborted(waiter, snapshotOf(target)), false, 'a snapshot of before leaves it open');
  // Apply both in one batch, as a lagging replica does.
  const [first, second] = await target.batch([[forbid], [commit]]);
  assertMatch(t, [first, second], [[{ kind: 'changed' }], [{ kind: 'refused', reason: 'epoch' }]]);
  t.equal(target.machine.readiness([commit]), 'ownPass', 'a replica without the source need not wait for it');
  t.strictSame(target.host.merges.ended, [], 'the source was not absorbed');
  t.equal(isMergeAborted(waiter, snapshotOf(target)), true);
  const restarted = await target.restarted();
  assertMatch(t, await restarted.entry(commit), [{ kind: 'refused', reason: 'epoch' }], 'not after a restart either');
  t.equal(isMergeAborted(waiter, snapshotOf(restarted)), true);
  const back = admin({ $case: 'rollbackMerge', value: { epoch: source.machine.shard.epoch } });
  assertMatch(t, await source.batch([[back], [back]]), [[{ kind: 'changed' }], [{ kind: 'refused' }]], 'once');
  assertMatch(t, await source.entry(write([set('a', '2')])), [{ kind: 'written' }]);
  t.equal((await recordOf(target.engine, 1))?.state, ReplicaState.NORMAL);
});

t.test('if CommitMerge comes first, the merge can no longer be aborted', async (t) => {
  const { source, target, commit, forbid } = await waiting();
  const waiter = source.machine.shard;
  const [first, second] = await target.batch([[commit], [forbid]]);
  assertMatch(t, [first, second], [[{ kind: 'changed' }], [{ kind: 'refused', reason: 'epoch' }]]);
  t.equal(isMergeAborted(waiter, snapshotOf(target)), false);
  const restarted = await target.restarted();
  assertMatch(t, await restarted.entry(forbid), [{ kind: 'refused' }]);
  t.equal(isMergeAborted(waiter, snapshotOf(restarted)), false);
  t.equal((await recordOf(target.engine, 1))?.state, ReplicaState.TOMBSTONE);
});

t.test('the rollback of one merge does not affect the next merge of the same shards', async (t) => {
  const { source, target, commit, forbid } = await waiting();
  const old = admin({ $case: 'rollbackMerge', value: { epoch: source.machine.shard.epoch } });
  await target.entry(forbid);
  await source.entry(old);
  const { epoch } = source.machine.shard;
  await source.entry(admin({ $case: 'prepareMerge', value: { epoch, target: target.machine.shard } }));
  t.equal(source.machine.isMerging, true);
  assertMatch(t, await source.entry(old), [{ kind: 'refused', reason: 'epoch' }]);
  assertMatch(
    t,
    await target.entry(commit),
    [{ kind: 'refused', reason: 'epoch' }],
    'the old commit does not absorb it either',
  );
  assertMatch(t, await target.entry(forbid), [{ kind: 'refused', reason: 'epoch' }]);
  t.equal(source.machine.isMerging, true);
});

t.test('ForbidMerge in the source’s log aborts a merge only before it is prepared', async (t) => {
  const { epoch } = left;
  const prepare = admin({ $case: 'prepareMerge', value: { epoch, target: right } });
  const forbid = admin({ $case: 'forbidMerge', value: { epoch } });
  const inTime = new MachineDriver(new MemoryEngine(), left);
  assertMatch(t, await inTime.batch([[forbid], [prepare]]), [
    [{ kind: 'changed' }],
    [{ kind: 'refused', reason: 'epoch' }],
  ]);
  t.equal(inTime.machine.isMerging, false);
  const late = new MachineDriver(new MemoryEngine(), left);
  assertMatch(t, await late.batch([[prepare], [forbid]]), [
    [{ kind: 'changed' }],
    [{ kind: 'refused', reason: 'epoch' }],
  ]);
  t.equal(late.machine.isMerging, true);
});
