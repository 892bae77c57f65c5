import t from 'tap';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { Partitioning, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { MemoryEngine } from '../../src/storage/memory/memory_engine.js';
import { storesMax } from '../../placement/limits.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { decodeCommand, encodeCommand } from '../../placement/state/command_codec.js';
import type { CommandOutcome, PlacementCommand } from '../../placement/state/commands.js';
import { ShardRanges } from '../../placement/state/shard_ranges.js';
import { changedRows, restoreRow } from '../../placement/state/rows.js';
import { resolvePolicy } from '../../placement/planning/rules/resolved_policy.js';
import { findShardPolicy } from '../../placement/planning/rules/shard_policy.js';
import { placementMigration } from '../../src/migration/placement/index.js';
import { supportedVersions } from '../../src/model/cluster_version.js';

type Registration = Extract<PlacementCommand, { kind: 'registerStore' }>;

function registration(directoryId: string, part: Partial<Registration> = {}): Registration {
  const address = `${directoryId}:1`;
  return { kind: 'registerStore', storeId: 0, address, labels: [], version: '1', engine: 'e', directoryId, ...part };
}

const creation: PlacementCommand = {
  kind: 'createKeyspace',
  name: 'ks',
  partitioning: Partitioning.RANGE,
  replicaCount: 2,
  initialShards: 3,
};

function plan(start: string, end: string): Extract<PlacementCommand, { kind: 'addShards' }>['shards'][number] {
  return { startKey: Buffer.from(start), endKey: Buffer.from(end), storeIds: [2, 1] };
}

/** Two stores and a keyspace with shards ['', f), [f, m), [m, '') that have the ids 1, 4 and 7. */
function populated(): ClusterState {
  const state = new ClusterState(placementMigration);
  const commands: PlacementCommand[] = [
    { kind: 'bootstrap', clusterId: 77 },
    registration('d1'),
    registration('d2', { labels: [{ key: 'zone', value: 'z' }] }),
    creation,
    { kind: 'addShards', keyspaceId: 1, shards: [plan('', 'f'), plan('f', 'm')] },
    { kind: 'addShards', keyspaceId: 1, shards: [plan('m', '')] },
    { kind: 'markKeyspaceReady', keyspaceId: 1 },
  ];
  for (const command of commands) ok(state.apply(command));
  return state;
}

function ok(outcome: CommandOutcome): number {
  if (outcome.ok) return outcome.value;
  throw new Error(outcome.error.message);
}

function rejection(outcome: CommandOutcome): string {
  if (outcome.ok) return 'none';
  const detail = outcome.error.detail;
  return detail?.$case === 'failedPrecondition' ? detail.value.reason : (detail?.$case ?? 'untyped');
}

function changed(state: ClusterState, shardId: number, part: Partial<Shard>): Shard {
  const shard = state.shards.get(shardId);
  if (shard === undefined) throw new Error('no such shard');
  return { ...shard, ...part };
}

/** An operator that changes the shard's target. */
function targeted(shardId: number, voters: number, learnerStoreIds: readonly number[]): PlacementCommand {
  const operator = {
    ...{ format: 1, operatorId: 1_000, shardId, kind: 'add-replica', source: 'admin', planReason: '', steps: [] },
    ...{ currentStep: 0, state: 'created', reason: '', createdAtWallMs: 1, endedAtWallMs: 0 },
  };
  return { kind: 'startOperator', operator, target: { voters, learnerStoreIds } };
}

t.test('the first bootstrap sets the cluster id, and later ones change nothing', async (t) => {
  const state = new ClusterState(placementMigration);
  t.equal(ok(state.apply({ kind: 'bootstrap', clusterId: 5 })), 5);
  t.equal(ok(state.apply({ kind: 'bootstrap', clusterId: 6 })), 5);
  t.equal(state.clusterId, 5);
});

t.test('a store is identified by its directory, and an address can be reassigned', async (t) => {
  const state = new ClusterState(placementMigration);
  t.equal(ok(state.apply(registration('d1'))), 1);
  t.equal(ok(state.apply(registration('d2'))), 2);
  t.equal(ok(state.apply(registration('d1', { address: 'd2:1' }))), 1);
  t.equal(state.stores.get(2)?.address, '', 'the address has one owner');
  t.equal(rejection(state.apply(registration('d1', { storeId: 2 }))), 'DIRECTORY_MISMATCH');
  t.equal(rejection(state.apply(registration('d9', { storeId: 9 }))), 'storeNotFound');
});

t.test('rejects new stores above the limit', async (t) => {
  const state = new ClusterState(placementMigration);
  for (let i = 0; i < storesMax; i++) ok(state.apply(registration(`d${i}`)));
  t.equal(rejection(state.apply(registration('one-more'))), 'TOO_MANY_STORES');
  t.equal(ok(state.apply(registration('d7'))), 8, 'known stores can still register');
});

t.test('a drain stays forced when its store registers again, and not after a change of state', async (t) => {
  const state = populated();
  ok(state.apply({ kind: 'setStoreState', storeId: 1, state: 'draining' }));
  ok(state.apply({ kind: 'setStoreState', storeId: 1, state: 'draining', isDrainForced: true }));
  ok(state.apply(registration('d1', { storeId: 1, version: '2' })));
  t.equal(state.stores.find(1).isDrainForced, true);
  ok(state.apply({ kind: 'setStoreState', storeId: 1, state: 'up' }));
  t.equal(state.stores.find(1).isDrainForced, undefined);
});

t.test('a store becomes a tombstone only when it is drained and empty, and stays one', async (t) => {
  const state = populated();
  t.equal(rejection(state.apply({ kind: 'setStoreState', storeId: 1, state: 'tombstone' })), 'STORE_NOT_EMPTY');
  ok(state.apply(registration('d3')));
  t.equal(rejection(state.apply({ kind: 'setStoreState', storeId: 3, state: 'tombstone' })), 'STORE_NOT_EMPTY');
  ok(state.apply({ kind: 'setStoreState', storeId: 3, state: 'draining' }));
  ok(state.apply({ kind: 'setStoreState', storeId: 3, state: 'tombstone' }));
  t.equal(rejection(state.apply({ kind: 'setStoreState', storeId: 3, state: 'up' })), 'STORE_TOMBSTONE');
  t.equal(rejection(state.apply(registration('d3'))), 'STORE_TOMBSTONE');
});

t.test('a store without replicas can be removed, and is rejected if it registers again', async (t) => {
  const state = populated();
  t.equal(rejection(state.apply({ kind: 'removeStore', storeId: 1 })), 'STORE_NOT_EMPTY');
  t.equal(rejection(state.apply({ kind: 'removeStore', storeId: 9 })), 'storeNotFound');
  ok(state.apply(registration('d3')));
  ok(state.apply({ kind: 'removeStore', storeId: 3 }));
  t.equal(state.stores.get(3), undefined);
  t.equal(rejection(state.apply(registration('d3', { storeId: 3 }))), 'STORE_TOMBSTONE');
  t.equal(rejection(state.apply({ kind: 'removeStore', storeId: 3 })), 'storeNotFound');
  t.equal(ok(state.apply(registration('d4', { address: 'd3:1' }))), 4, 'its id is not given to another one');
});

t.test('a keyspace is planned in chunks, created, and ready', async (t) => {
  const state = new ClusterState(placementMigration);
  ok(state.apply(registration('d1')));
  ok(state.apply(registration('d2')));
  ok(state.apply(creation));
  t.equal(rejection(state.apply(creation)), 'alreadyExists');
  t.equal(ok(state.apply({ kind: 'addShards', keyspaceId: 1, shards: [plan('', 'f')] })), 1);
  t.equal(state.keyspaces.get(1)?.phase, 'planning');
  t.equal(ok(state.apply({ kind: 'addShards', keyspaceId: 1, shards: [plan('f', 'm'), plan('m', '')] })), 3);
  t.equal(state.keyspaces.get(1)?.phase, 'creating');
  t.equal(rejection(state.apply({ kind: 'addShards', keyspaceId: 1, shards: [plan('z', '')] })), 'KEYSPACE_PLANNED');
  t.equal(rejection(state.apply({ kind: 'abandonKeyspace', keyspaceId: 1 })), 'KEYSPACE_PLANNED');
  ok(state.apply({ kind: 'markKeyspaceReady', keyspaceId: 1 }));
  t.equal(state.keyspaces.get(1)?.phase, 'ready');
  const ids = [...state.shards.all()].flatMap((s) => [s.shardId, ...s.replicas.map((r) => r.replicaId)]);
  t.strictSame(ids, [1, 2, 3, 4, 5, 6, 7, 8, 9], 'ids are allocated in the command, in order');
});

t.test('dropping a keyspace removes its shards, and a new keyspace of the same name gets a new id', async (t) => {
  const state = populated();
  const keyspaceId = state.keyspaces.named('ks')?.keyspaceId ?? 0;
  const [shard] = state.shards.all();
  ok(state.apply(targeted(shard?.shardId ?? 0, 2, [])));
  t.notOk(state.wasDropped(keyspaceId));
  ok(state.apply({ kind: 'dropKeyspace', keyspaceId }));
  t.strictSame([state.shards.size, [...state.targets.all()].length, state.shards.idsOn(1).size], [0, 0, 0]);
  t.ok(state.wasDropped(keyspaceId));
  t.notOk(state.wasDropped(keyspaceId + 1), 'an id that was never given');
  t.equal(rejection(state.apply({ kind: 'dropKeyspace', keyspaceId })), 'keyspaceNotFound');
  t.equal(
    ok(state.apply({ kind: 'updateShards', shards: shard === undefined ? [] : [changed(populated(), 1, {})] })),
    0,
  );
  t.equal(ok(state.apply(creation)), keyspaceId + 1);
});

t.test('an abandoned keyspace leaves nothing behind, and its name is free', async (t) => {
  const state = new ClusterState(placementMigration);
  ok(state.apply(registration('d1')));
  ok(state.apply(creation));
  ok(state.apply({ kind: 'addShards', keyspaceId: 1, shards: [plan('', 'f')] }));
  ok(state.apply({ kind: 'abandonKeyspace', keyspaceId: 1 }));
  t.equal(state.shards.size, 0);
  t.equal(state.shards.idsOn(1).size, 0);
  t.equal(state.keyspaces.named('ks'), undefined);
  t.equal(ok(state.apply(creation)), 2, 'ids are not used twice');
});

t.test('accepts a descriptor only if its epoch is newer', async (t) => {
  const cases: { confVer: number; version: number; taken: boolean }[] = [
    { confVer: 1, version: 1, taken: false },
    { confVer: 0, version: 1, taken: false },
    { confVer: 9, version: 0, taken: false },
    { confVer: 2, version: 1, taken: true },
    { confVer: 1, version: 2, taken: true },
    { confVer: 0, version: 2, taken: true },
  ];
  for (const { confVer, version, taken } of cases) {
    const state = populated();
    const shards = [changed(state, 1, { epoch: { confVer, version } })];
    t.equal(ok(state.apply({ kind: 'updateShards', shards })), taken ? 1 : 0, `epoch ${confVer}.${version}`);
  }
});

t.test('ignores a report with implausibly high ids, which would exhaust the id space', async (t) => {
  const state = populated();
  const shard = changed(state, 1, { epoch: { confVer: 9, version: 1 } });
  const replicas = [
    ...shard.replicas,
    { replicaId: Number.MAX_SAFE_INTEGER - 1, storeId: 1, role: ReplicaRole.LEARNER },
  ];
  t.strictSame(state.apply({ kind: 'updateShards', shards: [{ ...shard, replicas }] }), { ok: true, value: 0 });
  t.ok(ok(state.apply({ kind: 'allocateIds', count: 1 })) < 100);
});

t.test('a changed descriptor moves the shard between stores', async (t) => {
  const state = populated();
  ok(state.apply(registration('d3')));
  const replicas = [
    { replicaId: 2, storeId: 2, role: ReplicaRole.VOTER },
    { replicaId: 50, storeId: 3, role: ReplicaRole.LEARNER },
  ];
  ok(
    state.apply({ kind: 'updateShards', shards: [changed(state, 1, { epoch: { confVer: 2, version: 1 }, replicas })] }),
  );
  t.notOk(state.shards.idsOn(1).has(1));
  t.ok(state.shards.idsOn(3).has(1));
  t.ok(ok(state.apply({ kind: 'allocateIds', count: 1 })) > 50, 'the counter stays ahead of every id seen');
});

t.test('the halves of a split may be reported in either order', async (t) => {
  for (const parentFirst of [true, false]) {
    const state = populated();
    const epoch = { confVer: 1, version: 2 };
    const parent = changed(state, 4, { endKey: Buffer.from('h'), epoch });
    const child = changed(state, 4, { shardId: 20, startKey: Buffer.from('h'), epoch });
    const reports = parentFirst ? [parent, child] : [child, parent];
    for (const shard of reports) t.equal(ok(state.apply({ kind: 'updateShards', shards: [shard] })), 1);
    t.equal(state.shards.at(1, Buffer.from('g'))?.shardId, 4);
    t.equal(state.shards.at(1, Buffer.from('h'))?.shardId, 20);
    t.equal(state.shards.at(1, Buffer.from('m'))?.shardId, 7);
    const order = [...state.shards.in(1, Buffer.alloc(0), Buffer.alloc(0))].map((s) => s.shardId);
    t.strictSame(order, [1, 4, 20, 7]);
  }
});

t.test('lookups by key and by range find exactly the matching shards', async (t) => {
  const state = populated();
  const at = (key: string): number | undefined => state.shards.at(1, Buffer.from(key))?.shardId;
  t.strictSame(['', 'a', 'ezz', 'f', 'lzz', 'm', 'zzz'].map(at), [1, 1, 1, 4, 4, 7, 7]);
  const range = (from: string, to: string): number[] =>
    [...state.shards.in(1, Buffer.from(from), Buffer.from(to))].map((s) => s.shardId);
  t.strictSame(range('', ''), [1, 4, 7]);
  t.strictSame(range('f', 'm'), [4]);
  t.strictSame(range('e', 'f'), [1]);
  t.strictSame(range('e', 'g'), [1, 4]);
  t.strictSame(range('x', ''), [7]);
  t.equal(state.shards.at(9, Buffer.from('a')), undefined);
});

t.test('a shard target from before a raise overrides the keyspace until it is cleared', async (t) => {
  const state = populated();
  state.apply({ kind: 'skipToVersion', version: supportedVersions.max });
  const countVoters = (): number =>
    findShardPolicy(state, resolvePolicy(state.keyspaces.find(1)), state.shards.find(1)).rules.voters;
  t.equal(countVoters(), 2);
  ok(state.apply(targeted(1, 4, [2])));
  t.equal(countVoters(), 4);
  ok(state.apply(targeted(1, 0, [])));
  t.equal(countVoters(), 2);
  t.equal(rejection(state.apply(targeted(99, 1, []))), 'shardNotFound');
});

t.test('every command survives an encoding round trip', async (t) => {
  const state = populated();
  const commands: PlacementCommand[] = [
    { kind: 'bootstrap', clusterId: 2 ** 52 - 1 },
    registration('d1', { labels: [{ key: 'host', value: 'ü' }] }),
    { kind: 'setStoreState', storeId: 3, state: 'draining', isDrainForced: true },
    creation,
    { kind: 'addShards', keyspaceId: 1, shards: [plan('', 'f'), plan('f', '\u0000')] },
    { kind: 'abandonKeyspace', keyspaceId: 1 },
    { kind: 'dropKeyspace', keyspaceId: 1 },
    { kind: 'markKeyspaceReady', keyspaceId: 1 },
    { kind: 'updateShards', shards: [changed(state, 1, {})] },
    { kind: 'allocateIds', count: 7 },
    targeted(1, 2, [4]),
  ];
  // A clone has no Buffers. The decoder returns a plain Uint8Array for empty bytes.
  for (const command of commands)
    t.strictSame(structuredClone(decodeCommand(encodeCommand(command))), structuredClone(command), command.kind);
  t.throws(() => decodeCommand(Buffer.from([9, 0, 0, 0, 0])), /version 9/);
});

t.test('loading the changed rows restores the same state', async (t) => {
  const engine = new MemoryEngine();
  const state = new ClusterState(placementMigration);
  const reference = populated();
  const commands: PlacementCommand[] = [
    { kind: 'bootstrap', clusterId: 77 },
    registration('d1'),
    registration('d2', { labels: [{ key: 'zone', value: 'z' }] }),
    creation,
    { kind: 'addShards', keyspaceId: 1, shards: [plan('', 'f')] },
    { kind: 'abandonKeyspace', keyspaceId: 1 },
    creation,
    { kind: 'addShards', keyspaceId: 2, shards: [plan('', 'f'), plan('f', 'm'), plan('m', '')] },
    targeted(4, 3, []),
  ];
  for (const command of commands) {
    ok(state.apply(command));
    const batch = engine.newBatch();
    for (const row of changedRows(state, state.takeChanges())) {
      if (row.value === null) batch.delete(row.key);
      else batch.put(row.key, row.value);
    }
    await engine.write(batch);
  }
  t.not(state.shards.size, 0);
  const loaded = new ClusterState(placementMigration);
  const everything = { start: Buffer.from('p'), end: Buffer.from('q') };
  const page = await engine.scan({ ...everything, limit: 100, maxBytes: 1e6, reverse: false });
  for (const { key, value } of page.rows) restoreRow(loaded, key, value);
  t.strictSame(loaded.metaRecord, state.metaRecord);
  t.strictSame([...loaded.stores.all()], [...state.stores.all()]);
  t.strictSame([...loaded.keyspaces.all()], [...state.keyspaces.all()]);
  t.strictSame([...loaded.targets.all()], [...state.targets.all()]);
  const sorted = (s: ClusterState): Shard[] => [...s.shards.all()].sort((a, b) => a.shardId - b.shardId);
  t.strictSame(sorted(loaded), sorted(state));
  t.strictSame(loaded.shards.idsOn(1), state.shards.idsOn(1));
  t.equal(ok(loaded.apply(registration('d1'))), 1, 'directories are known');
  t.equal(reference.shards.size, loaded.shards.size);
});

t.test('a keyspace of 16,384 shards is planned in chunks', async (t) => {
  const state = new ClusterState(placementMigration);
  ok(state.apply(registration('d1')));
  ok(state.apply({ ...creation, initialShards: 16_384 }));
  for (let first = 0; first < 16_384; first += 512) {
    const shards = Array.from({ length: 512 }, (_, i) => {
      const key = (n: number): Buffer =>
        n === 0 || n === 16_384 ? Buffer.alloc(0) : Buffer.from([n >> 6, (n & 63) << 2]);
      return { startKey: key(first + i), endKey: key(first + i + 1), storeIds: [1] };
    });
    ok(state.apply(decodeCommand(encodeCommand({ kind: 'addShards', keyspaceId: 1, shards }))));
  }
  t.equal(state.keyspaces.get(1)?.phase, 'creating');
  t.equal(state.shards.countShards(1), 16_384);
  t.equal(state.shards.at(1, Buffer.from([0x80, 0]))?.shardId, 1 + 8192 * 2);
});

t.test('the range index keeps one shard per start key', async (t) => {
  const index = new ShardRanges();
  index.insert(Buffer.from('b'), 2);
  index.insert(Buffer.from('a'), 1);
  t.throws(() => index.insert(Buffer.from('a'), 3), /one shard per start key/);
  t.equal(index.floor(Buffer.from('0')), undefined);
  t.equal(index.floor(Buffer.from('az')), 1);
  t.strictSame([...index.from(Buffer.from('b'))], [2]);
  index.remove(Buffer.from('a'), 1);
  t.equal(index.floor(Buffer.from('az')), undefined);
  t.equal(index.size, 1);
});

t.test('a merged shard replaces its source, and a delayed report does not bring the source back', async (t) => {
  const state = populated();
  const merge = { into: undefined, merged: [{ shardId: 4, version: 3 }] };
  const merged = changed(state, 7, { startKey: Buffer.from('f'), epoch: { confVer: 1, version: 3 }, merge });
  const late = changed(state, 4, { epoch: { confVer: 1, version: 2 } });
  t.equal(ok(state.apply({ kind: 'updateShards', shards: [merged] })), 1);
  t.equal(state.shards.get(4), undefined);
  t.equal(state.shards.at(1, Buffer.from('g'))?.shardId, 7);
  t.equal(ok(state.apply({ kind: 'updateShards', shards: [late] })), 0, 'a report from before the merge');
  t.equal(state.shards.get(4), undefined);
  t.equal(state.shards.findMergeTarget(4)?.shardId, 7, 'a store that still has its replica learns the merge target');
  t.equal(state.shards.findMergeTarget(1), undefined);
  t.ok(state.shards.idsOn(1).has(7));
  t.notOk(state.shards.idsOn(1).has(4));
});

t.test('a rebuilt record stays unconfirmed, also on disk, until a leader reports its epoch', async (t) => {
  const state = populated();
  const shard = { ...state.shards.find(1), epoch: { confVer: 3, version: 1 } };
  state.shards.put({ ...shard, isUnconfirmed: true });
  const changes = state.takeChanges();
  const isUnconfirmedOnDisk = (): boolean => {
    const loaded = new ClusterState(placementMigration);
    for (const { key, value } of changedRows(state, changes)) if (value !== null) restoreRow(loaded, key, value);
    return loaded.shards.find(1).isUnconfirmed === true;
  };
  const report = (confVer: number): CommandOutcome =>
    state.apply({ kind: 'updateShards', shards: [{ ...shard, epoch: { confVer, version: 1 } }] });
  t.strictSame([report(2), isUnconfirmedOnDisk()], [{ ok: true, value: 0 }, true]);
  t.strictSame([report(3), isUnconfirmedOnDisk()], [{ ok: true, value: 1 }, false]);
  t.strictSame(report(3), { ok: true, value: 0 });
});
