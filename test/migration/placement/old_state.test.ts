import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { rebuildState } from '../../../placement/rebuild/rebuilt_state.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { setRecord } from '../../../placement/state/cluster_records.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { decodeCommand } from '../../../placement/state/command_codec.js';
import { rowsWithoutOperators } from '../../../placement/state/rows.js';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { RegisterStoreRequest } from '../../../src/gen/skerry/v1/placement.js';
import { placementMigration } from '../../../src/migration/placement/index.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { PlacementGroup } from '../../placement/support/placement_group.js';
import { reasonOf, ScriptedCluster } from '../../placement/support/scripted_cluster.js';
import { readLog } from './recorded_log.js';

const latest = { active: supportedVersions.max, required: supportedVersions.max };

/** Returns the state of a recorded log before its raise to 13. */
function loadOldState(version: number): ClusterState {
  const state = new ClusterState(placementMigration);
  for (const bytes of readLog(`mixed_${version}_13`).parts.slice(0, 3).flat()) state.apply(decodeCommand(bytes));
  return state;
}

t.test('without the old rules, a state of an older version applies no command', async (t) => {
  for (let active = 1; active < latest.active; active++) {
    const state = new ClusterState();
    state.restoreMeta({ ...state.metaRecord, clusterId: 7, clusterVersion: { active, required: active } });
    t.throws(() => state.apply({ kind: 'allocateIds', count: 1 }), /src\/migration\/placement/);
  }
});

t.test('a skip to the latest version converts what a raise to 13 converts', async (t) => {
  for (let version = 1; version < 13; version++) {
    const [skipped, raised] = [loadOldState(version), loadOldState(version)];
    t.equal(skipped.clusterVersion.active, version);
    for (const bytes of readLog(`mixed_${version}_13`).parts[3] ?? []) raised.apply(decodeCommand(bytes));
    t.equal(raised.clusterVersion.active, 13);
    for (const state of [skipped, raised]) state.apply({ kind: 'skipToVersion', version: latest.active });
    t.strictSame(rowsWithoutOperators(skipped), rowsWithoutOperators(raised));
    t.strictSame(skipped.operators.ended(), raised.operators.ended());
  }
});

t.test('a rebuild converts records that are older than the version of the stores', async (t) => {
  const [old, skipped] = [loadOldState(9), loadOldState(9)];
  skipped.apply({ kind: 'skipToVersion', version: latest.active });
  const described = { clusterVersion: latest, memberList: undefined, connected: false, replicas: [] };
  const { state } = rebuildState({
    migration: placementMigration,
    survivor: { state: old, position: { term: 6, index: 9 }, committedShards: [] },
    survey: {
      clusterId: old.clusterId,
      stores: [{ ...RegisterStoreRequest.create({ storeId: 1 }), ...described }],
      catalog: null,
      failures: new Map(),
    },
    member: { memberId: 1, address: 'member:1' },
    generation: 1,
    wallMs: 0,
  });
  const listHidden = ({ keyspaces }: ClusterState): string[] =>
    [...keyspaces.all(), ...keyspaces.reservations()].flatMap(({ name, isRestoring }) => (isRestoring ? name : []));
  t.ok(old.targets.size > 0 && listHidden(skipped).length > 0, 'the log has something to convert');
  t.strictSame([state.targets.size, state.overrides.size > 0], [0, true]);
  t.strictSame(listHidden(state).sort(), listHidden(skipped).sort());
});

t.test('a drain that a list has forced stays forced until it ends', async (t) => {
  const group = await PlacementGroup.start(1);
  const cluster = new ScriptedCluster(group);
  for (const [at, value] of ['a', 'a', 'a', 'b'].entries()) await cluster.addStore(`s${at}`, [{ key: 'zone', value }]);
  await group.clock.advance(5_000);
  await cluster.createKeyspace('orders', { shards: 1, policy: { ...plainRules(3), spreadOver: 2 } });
  const { storeId } = must(cluster.stores.at(-1), 'the store in zone b');
  const { state, proposer } = group.memberOf(group.leader);
  const holds = (): boolean => state.shards.idsOn(storeId).size > 0;
  const drain = async (part: object): Promise<string> =>
    reasonOf((await cluster.call(AdminService.drainStore, { storeId, ...part })).error);
  const rejected = 'failedPrecondition TOO_FEW_STORES';
  t.equal(await drain({}), rejected, 'an absent force is false');

  await group.clock.resolve(proposer.propose(setRecord('forced-drains', [storeId])));
  await group.clock.resolve(proposer.propose({ kind: 'setStoreState', storeId, state: 'draining' }));
  await cluster.until('the store is empty', () => !holds());
  await drain({ cancel: true });
  await cluster.until('the rule is met again', holds);
  await group.clock.advance(30_000);
  t.equal(await drain({}), rejected, 'the force has ended with its drain');
  const draining = { ...state.stores.find(storeId), state: 'draining' } as const;
  t.notOk(placementMigration.withListedForce(state, draining).isDrainForced, 'a later drain is not forced');
});
