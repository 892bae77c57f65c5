import t from 'tap';
import { partitioningHash } from '../../../src/model/encoded_key.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { ConfChangeContext, ReplicaState } from '../../../src/gen/skerry/v1/kv.js';
import type { Epoch } from '../../../src/gen/skerry/v1/meta.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type { ConfChange } from '../../../src/raft/confchange/conf_change.js';
import { ConfChangeTransition, ConfChangeType } from '../../../src/raft/confchange/conf_change.js';
import type { ConfState } from '../../../src/raft/message.js';
import { revisionLeadUsMax, clockLeadUsMax } from '../../../store/limits.js';
import { toConfState } from '../../../store/shard/descriptor.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import {
  del,
  delRange,
  MachineDriver,
  recordOf,
  stateOf,
  set,
  split,
  swap,
  testShard,
  write,
} from '../support/machine_driver.js';
import { retry } from '../support/session_writes.js';

const written = { kind: 'written' };

t.test('an entry’s commands take effect in order, with the applied position in the same batch', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  assertMatch(t, await driver.entry(write([set('a', '1'), set('b', '2')]), write([del('a')])), [written, written]);
  t.equal(await driver.get('a'), null);
  t.equal(await driver.get('b'), '2');
  assertMatch(t, await recordOf(driver.engine, 1), { state: ReplicaState.NORMAL, appliedIndex: 6, appliedTerm: 6 });
});

t.test('an empty entry moves the applied position', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  t.strictSame(await driver.entry(), []);
  assertMatch(t, await recordOf(driver.engine, 1), { appliedIndex: 6 });
});

t.test('a swap sees the writes of earlier entries and commands of its batch', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const results = await driver.batch([
    [write([swap('a', null, '1')]), write([swap('a', '1', '2')])],
    [write([swap('a', '2', '3')])],
    [write([swap('a', '2', '9')])],
  ]);
  assertMatch(t, results.flat().slice(0, 3), [written, written, written]);
  assertMatch(t, results.flat()[3], { kind: 'conflict', current: Buffer.from('3') });
  t.equal(await driver.get('a'), '3');
});

t.test('one failed swap fails the whole command and returns the current value', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(write([set('a', '1')]));
  const [outcome] = await driver.entry(write([set('b', '2'), swap('a', '7', '8'), del('a')]));
  assertMatch(t, outcome, { kind: 'conflict', current: Buffer.from('1') });
  t.equal(await driver.get('a'), '1');
  t.equal(await driver.get('b'), null);
});

t.test('a swap can expect a missing key or delete one, and an empty value differs from a missing key', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  assertMatch(t, await driver.entry(write([swap('a', null, '')])), [written]);
  assertMatch(t, (await driver.entry(write([swap('a', null, '1')])))[0], {
    kind: 'conflict',
    current: Buffer.alloc(0),
  });
  assertMatch(t, await driver.entry(write([swap('a', '', null)])), [written]);
  t.equal(await driver.get('a'), null);
});

t.test('a key outside the shard’s current range fails the whole command', async (t) => {
  const driver = new MachineDriver(
    new MemoryEngine(),
    testShard({ startKey: Buffer.from('b'), endKey: Buffer.from('m') }),
  );
  const [outcome] = await driver.entry(write([set('c', '1'), set('m', '2')]));
  assertMatch(t, outcome, { kind: 'keyNotInShard', key: Buffer.from('m') });
  t.equal(await driver.get('c'), null);
});

t.test('a replica stops at a command that it does not know, and writes nothing of that entry', async (t) => {
  const junk = Buffer.from([0x2a, 0xff]);
  const laterAdminCommand = Buffer.from([0xc2, 0x3e, 1, 0]); // Field 1000, with one byte.
  const unknown = [
    { kind: 'write', bytes: junk },
    { kind: 'admin', bytes: junk },
    { kind: 'admin', bytes: laterAdminCommand },
  ] as const;
  for (const command of unknown) {
    const driver = new MachineDriver(new MemoryEngine());
    await assertRejects(t, driver.entry(write([set('a', '1')]), command), {
      name: 'UnknownCommandError',
      message:
        command.kind === 'admin'
          ? /the Raft log has an unknown administrative command: upgrade the store$/
          : /the Raft log has a write that it cannot decode/,
    });
    t.equal(await driver.get('a'), null);
  }
});

t.test('a replica stops at an entry of a later cluster version', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  driver.clusterVersion = 15;
  await t.rejects(driver.entry(write([set('a', '1')])), /cluster version 15, and it supports cluster versions 1 to 14/);
});

t.test('a revision is raised above `after`, unless that is far ahead of the shard', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  driver.clusterVersion = 1;
  const revisionAfter = async (after: number): Promise<number> => {
    const [outcome] = await driver.entry(write([set('a', '1')], { after }));
    return outcome?.kind === 'written' ? outcome.revision : 0;
  };
  t.equal(await revisionAfter(1_000_000), 1_000_001);
  t.equal(await revisionAfter(5), 1_000_002, 'clocks never go back');
  t.equal(await revisionAfter(1_000_003 + clockLeadUsMax + 1), 1_000_003);
  t.equal(await revisionAfter(1_000_004 + clockLeadUsMax), 1_000_005 + clockLeadUsMax);
  driver.clusterVersion = 2;
  t.equal(await revisionAfter(revisionLeadUsMax), revisionLeadUsMax + 1, 'revisions no longer decide expiry');
  t.equal(await revisionAfter(2 * revisionLeadUsMax), revisionLeadUsMax + 2);
});

t.test('a retried write takes effect once, in memory and after a restart', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const first = { sessionId: 5, sequence: 1 };
  await driver.entry(write([set('a', '1')], first));
  await driver.entry(write([set('a', '2')]));
  assertMatch(t, await driver.entry(write([set('a', '1')], { ...first, retry: true })), [written]);
  t.equal(await driver.get('a'), '2');
  const restarted = await driver.restarted();
  assertMatch(t, await restarted.entry(write([set('a', '1')], { ...first, retry: true })), [written]);
  t.equal(await restarted.get('a'), '2');
});

t.test('a retried range delete is applied once and keeps later writes', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const deletion = { sessionId: 7, sequence: 1 };
  await driver.entry(write([set('a', '1'), set('b', '1'), set('c', '1')]));
  assertMatch(t, await driver.entry(write([delRange('a', 'c')], deletion), write([set('a', '2')])), [written, written]);
  assertMatch(t, await driver.entry(write([delRange('a', 'c')], { ...deletion, retry: true })), [written]);
  t.strictSame([await driver.get('a'), await driver.get('b'), await driver.get('c')], ['2', null, '1']);
});

t.test('a range that extends beyond the shard is not deleted at all', async (t) => {
  const driver = new MachineDriver(new MemoryEngine(), testShard({ endKey: Buffer.from('m') }));
  await driver.entry(write([set('a', '1')]));
  assertMatch(t, await driver.entry(write([delRange('a', 'n')])), [{ kind: 'keyNotInShard' }]);
  assertMatch(t, await driver.entry(write([delRange('', '')])), [{ kind: 'keyNotInShard' }]);
  t.equal(await driver.get('a'), '1');
  assertMatch(t, await driver.entry(write([delRange('', 'm')])), [written]);
  t.equal(await driver.get('a'), null);
});

t.test('a retried swap that took effect reports success, one that failed never succeeds later', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const one = { sessionId: 5, sequence: 1 };
  const two = { sessionId: 5, sequence: 2 };
  assertMatch(t, await driver.entry(write([swap('a', null, '1')], one)), [written]);
  assertMatch(t, (await driver.entry(write([swap('b', 'x', 'y')], two)))[0], { kind: 'conflict', current: null });
  await driver.entry(write([set('b', 'x')]));
  assertMatch(t, await driver.entry(write([swap('a', null, '1')], { ...one, retry: true })), [written]);
  // The client may have seen its swap fail, so a delayed attempt must not succeed now.
  const late = { kind: 'sessionExpired', sessionId: 5 };
  t.strictSame(await driver.entry(write([swap('b', 'x', 'y')], { ...two, retry: true })), [late]);
  t.strictSame(await driver.entry(write([swap('b', 'x', 'y')], two)), [late]);
  t.equal(await driver.get('b'), 'x');
  await driver.entry(write([set('b', 'z')]));
  assertMatch(t, (await driver.entry(write([swap('b', 'x', 'y')], { ...two, retry: true })))[0], { kind: 'conflict' });
});

t.test('a retry below the low watermark is expired', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(write([set('a', '1')], { sessionId: 5, sequence: 9, ackedBelow: 9 }));
  const [outcome] = await driver.entry(write([set('a', '0')], { sessionId: 5, sequence: 3, retry: true }));
  t.strictSame(outcome, { kind: 'sessionExpired', sessionId: 5 });
  t.equal(await driver.get('a'), '1');
});

t.test('a session is written once per batch, however many writes it has in it', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const writes = [1, 2, 3].map((sequence) => [write([set(`k${sequence}`, 'v')], { sessionId: 5, sequence })]);
  await driver.batch(writes);
  const state = await stateOf(driver.engine, 1);
  assertMatch(
    t,
    [...state.rows()],
    [
      [0, { clock: 1_002 }],
      [5, { ackedBelow: 0, applied: [1, 2, 3], revisions: [1_000, 1_001, 1_002], refused: [], lastIndex: 8 }],
    ],
  );
});

const splitAtM = {
  epoch: { confVer: 1, version: 1 },
  splitKey: Buffer.from('m'),
  newShard: testShard({
    shardId: 2,
    replicas: [1, 2, 3].map((storeId) => ({ replicaId: 20 + storeId, storeId, role: ReplicaRole.VOTER })),
  }),
};

t.test(
  'a split divides the range, raises both versions, copies sessions and writes both records atomically',
  async (t) => {
    const driver = new MachineDriver(new MemoryEngine());
    await driver.entry(write([set('a', '1'), set('x', '2')], { sessionId: 5, sequence: 1 }));
    const [outcome, late] = (await driver.batch([[split(splitAtM)], [write([set('x', '3')])]])).flat();
    assertMatch(t, outcome, {
      kind: 'split',
      left: { shardId: 1, endKey: Buffer.from('m'), epoch: { confVer: 1, version: 2 } },
      right: { shardId: 2, startKey: Buffer.from('m'), epoch: { confVer: 1, version: 2 } },
    });
    assertMatch(t, late, { kind: 'keyNotInShard' }, 'the write behind it in the same batch finds the new range');
    assertMatch(t, await recordOf(driver.engine, 1), { appliedIndex: 8, shard: { epoch: { version: 2 } } });
    assertMatch(t, await recordOf(driver.engine, 2), {
      replicaId: 21,
      appliedIndex: 5,
      appliedTerm: 5,
      state: ReplicaState.NORMAL,
    });
    assertMatch(t, driver.host.children, [{ parentShardId: 1, replicaId: 21 }]);
    t.equal((await stateOf(driver.engine, 2)).sessions.deduplicate(retry(5, 1)), 'duplicate');
    t.equal(driver.host.children[0]?.state.sessions.deduplicate(retry(5, 1)), 'duplicate');
    t.equal(await driver.get('x'), '2', 'no row moves');
  },
);

t.test('a snapshot has a known cost only if it skips no split', async (t) => {
  const driver = new MachineDriver(new MemoryEngine(), testShard({ startKey: Buffer.from('c') }));
  const { machine } = driver;
  await driver.entry(write([set('d', '1')]));
  const beforeSplit = machine.applied.index;
  t.equal(machine.estimateSnapshotBytes(beforeSplit), Infinity, 'the shard was not measured');
  machine.measuredBytes = 100;
  t.equal(machine.estimateSnapshotBytes(beforeSplit), 100);
  await driver.entry(split(splitAtM));
  await driver.entry(write([set('d', '2')]));
  t.equal(machine.estimateSnapshotBytes(beforeSplit), Infinity);
  t.equal(machine.estimateSnapshotBytes(machine.applied.index), 100);
});

t.test('a split is rejected at another epoch, outside of the range, and without an id for every replica', async (t) => {
  const driver = new MachineDriver(new MemoryEngine(), testShard({ startKey: Buffer.from('c') }));
  const refused = async (change: object): Promise<unknown> =>
    (await driver.entry(split({ ...splitAtM, ...change })))[0];
  t.strictSame(await refused({ epoch: { confVer: 1, version: 2 } }), { kind: 'refused', reason: 'epoch' });
  t.strictSame(await refused({ epoch: { confVer: 2, version: 1 } }), { kind: 'refused', reason: 'epoch' });
  t.strictSame(await refused({ splitKey: Buffer.from('c') }), { kind: 'refused', reason: 'splitKey' });
  t.strictSame(await refused({ splitKey: Buffer.from('a') }), { kind: 'refused', reason: 'splitKey' });
  t.strictSame(await refused({ newShard: testShard({ shardId: 2, replicas: [] }) }), {
    kind: 'refused',
    reason: 'replicas',
  });
  t.strictSame(driver.machine.shard.epoch, { confVer: 1, version: 1 });
});

t.test('a split drops the right-hand rows if this store has already removed the new replica', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(write([set('a', '1'), set('x', '2')]));
  driver.host.allowChildren = false;
  await driver.entry(split(splitAtM));
  t.equal(await driver.get('a'), '1');
  t.equal(await driver.get('x'), null);
  t.equal(await recordOf(driver.engine, 2), null);
  t.strictSame(driver.host.children, []);
});

t.test('a hash keyspace keeps keys with one hash tag on one side of a split', async (t) => {
  const shard = testShard({ partitioning: partitioningHash });
  const driver = new MachineDriver(new MemoryEngine(), shard);
  await driver.entry(write([set('{tag}a', '1'), set('{tag}b', '2')]));
  await driver.entry(split({ ...splitAtM, splitKey: Buffer.from([0x80, 0x00]) }));
  const inside = ['{tag}a', '{tag}b'].map((key) =>
    driver.machine.shardKeys.contains(driver.machine.shardKeys.engineKey(Buffer.from(key))),
  );
  t.equal(inside[0], inside[1]);
});

const confState = (voters: number[], change: Partial<ConfState> = {}): ConfState => ({
  voters,
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
  ...change,
});

function change(
  epoch: Epoch,
  changes: ConfChange['changes'],
  options: { joint?: boolean; adds?: readonly (readonly [replicaId: number, storeId: number])[] } = {},
): ConfChange {
  const replicas = (options.adds ?? []).map(([replicaId, storeId]) => ({
    replicaId,
    storeId,
    role: ReplicaRole.VOTER,
  }));
  const context = Buffer.from(ConfChangeContext.encode({ epoch, replicas }).finish());
  const transition = options.joint === true ? ConfChangeTransition.JointExplicit : ConfChangeTransition.Auto;
  return { transition, changes, context };
}

t.test('adding a learner and swapping a voter by joint consensus update the roles and the epoch', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const add = change({ confVer: 1, version: 1 }, [{ type: ConfChangeType.AddLearnerNode, replicaId: 14 }], {
    adds: [[14, 4]],
  });
  await driver.confChange(add, confState([11, 12, 13], { learners: [14] }));
  assertMatch(t, driver.machine.shard, { epoch: { confVer: 2, version: 1 } });
  t.equal(driver.machine.findHost(14), 4);
  const enter = change(
    { confVer: 2, version: 1 },
    [
      { type: ConfChangeType.AddNode, replicaId: 14 },
      { type: ConfChangeType.RemoveNode, replicaId: 13 },
    ],
    { joint: true },
  );
  const joint = confState([11, 12, 14], { votersOutgoing: [11, 12, 13] });
  await driver.confChange(enter, joint);
  t.strictSame(
    driver.machine.shard.replicas.map((r) => [r.replicaId, r.role]),
    [
      [11, ReplicaRole.VOTER],
      [12, ReplicaRole.VOTER],
      [13, ReplicaRole.OUTGOING_VOTER],
      [14, ReplicaRole.INCOMING_VOTER],
    ],
  );
  t.strictSame(toConfState(driver.machine.shard), joint, 'the descriptor alone restores the configuration');
  t.strictSame(await driver.entry(split({ ...splitAtM, epoch: { confVer: 3, version: 1 } })), [
    { kind: 'refused', reason: 'joint' },
  ]);
  await driver.confChange(change({ confVer: 3, version: 1 }, []), confState([11, 12, 14]));
  t.strictSame(
    driver.machine.shard.replicas.map((r) => r.replicaId),
    [11, 12, 14],
  );
  assertMatch(t, await recordOf(driver.engine, 1), { shard: { epoch: { confVer: 4, version: 1 } } });
});

t.test('a membership change of another epoch, or one that roles cannot express, is rejected', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  const add = [{ type: ConfChangeType.AddLearnerNode, replicaId: 14 }];
  const refused = (c: ConfChange): boolean => !driver.machine.acceptConfChange(c);
  t.ok(refused(change({ confVer: 2, version: 1 }, add)), 'confVer');
  t.ok(refused(change({ confVer: 1, version: 2 }, add)), 'version');
  t.ok(refused(change({ confVer: 1, version: 1 }, [])), 'nothing to leave');
  t.ok(refused(change({ confVer: 1, version: 1 }, add, { joint: true })), 'joint without another voter set');
  t.ok(
    refused({ ...change({ confVer: 1, version: 1 }, add), transition: ConfChangeTransition.JointImplicit }),
    'implicit',
  );
  t.ok(refused({ ...change({ confVer: 1, version: 1 }, add), context: Buffer.from([0xff]) }), 'no context');
  const early = [{ type: ConfChangeType.AddLearnerNode, replicaId: 10 }];
  t.ok(refused(change({ confVer: 1, version: 1 }, early)), 'a new replica with an id below one that is there');
  t.notOk(refused(change({ confVer: 1, version: 1 }, add)));
});

t.test('a replica that applies its own removal stops serving, and keeps its data until it is destroyed', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(write([set('a', '1')], { sessionId: 5, sequence: 1 }));
  const remove = change({ confVer: 1, version: 1 }, [{ type: ConfChangeType.RemoveNode, replicaId: 11 }]);
  assertMatch(t, await driver.confChange(remove, confState([12, 13])), { kind: 'changed' });
  t.equal(driver.machine.phase, 'leaving');
  assertMatch(t, await recordOf(driver.engine, 1), { state: ReplicaState.NORMAL, replicaId: 11 });
  t.not(await driver.get('a'), null, 'it keeps its data, because it may still have to vote');
  driver.machine.markRemoved();
  t.equal(driver.machine.phase, 'removed');
  t.strictSame(await driver.entry(write([set('b', '2')])), [{ kind: 'removed' }]);
});
