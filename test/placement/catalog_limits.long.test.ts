import t, { type Test } from 'tap';
import { catalogBytesMax, labelBytesMax, labelsPerStoreMax } from '../../placement/limits.js';
import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { catalogRows } from '../../placement/state/rows.js';
import { frameBytesMax, keyBytesMax } from '../../src/base/limits.js';
import { AccessChange, AccessService } from '../../src/gen/skerry/v1/access.js';
import { AdminService, type LabelRule, RangePolicy, ReplicaOverride } from '../../src/gen/skerry/v1/admin.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { PlacementService, StoreSessionResponse } from '../../src/gen/skerry/v1/placement.js';
import { MembersService } from '../../src/gen/skerry/v1/members.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { engineValueBytesMax } from '../../src/storage/limits.js';
import { reasonOf, ScriptedCluster, withoutBalance } from './support/scripted_cluster.js';

const full = 'failedPrecondition CATALOG_FULL';

/** Returns a rule of just below 2 MiB. */
function excludeHosts(filler: string): LabelRule[] {
  const values = Array.from(
    { length: 8_000 },
    (_, at) => `${at}`.padEnd(4) + filler.repeat(252 / Buffer.byteLength(filler)),
  );
  return [{ key: 'host', values: [], excluded: { values } }];
}

async function checkNewServers(t: Test, cluster: ScriptedCluster): Promise<void> {
  const { group } = cluster;
  const joining = group.newMachine();
  await cluster.call(MembersService.add, { address: joining.name });
  joining.boot();
  await group.clock.until(() => joining.member !== null, 'a new member starts');
  await group.untilVoters(group.running);
  const { responses } = await cluster.addStore('new');
  await cluster.until('a new store has the catalog', () => responses.some(({ catalog }) => catalog?.full === true));
  t.ok(responses.every((frame) => StoreSessionResponse.encode(frame).finish().length < frameBytesMax));
}

t.test('a full catalog rejects growth, and still reaches a new member and a new store', async (t) => {
  const cluster = await ScriptedCluster.start(1, withoutBalance);
  const { group } = cluster;
  const { state } = group.memberOf(group.leader);
  const create = async (name: string, part: object = {}): Promise<string> =>
    reasonOf(
      (await cluster.call(AdminService.createKeyspace, { name, replicaCount: 1, isRestore: false, ...part })).error,
    );
  const names = Array.from({ length: 14 }, (_, at) => `k${at}`);
  for (const name of ['wide', ...names]) await create(name);

  const ranges: string[] = [];
  for (const [at, filler] of ['語', '言', '字', '文', '本'].entries()) {
    const range = RangePolicy.fromPartial({ prefix: Buffer.from(`${at}`), votersOn: { on: excludeHosts(filler) } });
    ranges.push(reasonOf((await cluster.call(AdminService.setKeyspaceRange, { keyspace: 'wide', range })).error));
  }
  t.strictSame(ranges, ['none', 'none', 'none', 'none', 'invalidArgument POLICY_TOO_LARGE'], 'the limit of a row');

  const policy = { ...plainRules(1), votersOn: excludeHosts('h') };
  const setPolicy = async (keyspace: string, part: object = {}): Promise<string> =>
    reasonOf((await cluster.begin(AdminService.setKeyspacePolicy, { keyspace, policy, ...part })).error);
  const outcomes = await group.clock.resolve(Promise.all(names.map((name) => setPolicy(name))));
  t.strictSame(new Set(outcomes), new Set(['none', full]));
  const bytes = catalogRows(state).reduce((sum, { value }) => sum + (value?.length ?? 0), 0);
  t.ok(bytes <= catalogBytesMax.keyspaces, 'concurrent changes share the limit');
  const [accepted = '', rejected = ''] = ['none', full].map((outcome) => names[outcomes.indexOf(outcome)]);
  t.equal(await group.clock.resolve(setPolicy(accepted)), 'none', 'a policy can be set again');
  t.equal(await group.clock.resolve(setPolicy(rejected, { plan: true })), full, 'a dry run');
  t.equal(await create('more', { policy, plan: true }), full);
  t.equal(await create('more', { policy }), full);

  const key = (at: number): Buffer => Buffer.from(`${1_000 + at}`.padEnd(keyBytesMax));
  const overrides = Array.from({ length: 250 }, (_, at) =>
    ReplicaOverride.fromPartial({ startKey: key(2 * at), endKey: key(2 * at + 1), voters: 1 }),
  );
  const withOverrides: string[] = [];
  for (const name of 'abcde') withOverrides.push(await create(name, { overrides: { overrides } }));
  t.strictSame(withOverrides, ['none', 'none', 'none', 'none', full], 'the limit of overrides');

  const labels = Array.from({ length: labelsPerStoreMax }, (_, at) => ({
    key: `${at}`.padEnd(labelBytesMax, '"'),
    value: '"'.repeat(labelBytesMax),
  }));
  let outcome = 'none';
  for (let at = 0; outcome === 'none' && at < 200; at++) {
    const store = { address: `s${at}:1`, directoryId: `s${at}`, labels, supportedVersions };
    outcome = reasonOf((await cluster.call(PlacementService.registerStore, store)).error);
  }
  t.equal(outcome, full, 'the limit of labels');

  await checkNewServers(t, cluster);
});

t.test('restored policies can fill the catalog only as far as it reaches a new member and a new store', async (t) => {
  const cluster = await ScriptedCluster.start(1, withoutBalance);
  const restore = async (name: string, mebibytes: number, part: object = {}): Promise<string> => {
    // JSON writes six bytes for each of these characters.
    const values = Array.from({ length: 690 * mebibytes }, (_, at) => `${at}`.padEnd(256, '\u0001'));
    const policy = { ...plainRules(1), votersOn: [{ key: 'host', values: [], excluded: { values } }] };
    return reasonOf((await cluster.call(AdminService.createKeyspace, { name, policy, ...part })).error);
  };
  t.equal(await restore('a', 40, { isRestore: true }), 'none');
  t.equal(await restore('b', 15, { isRestore: true }), 'none');
  t.equal(await restore('c', 2, { isRestore: true }), full);
  t.equal(await restore('c', 2, { isRestore: true, plan: true }), full);

  const key = (at: number): Buffer => Buffer.from(`${1_000 + at}`.padEnd(keyBytesMax));
  const overrides = Array.from({ length: 250 }, (_, at) =>
    ReplicaOverride.fromPartial({ startKey: key(2 * at), endKey: key(2 * at + 1), voters: 1 }),
  );
  const withOverrides = { name: 'c', replicaCount: 1, isRestore: true, overrides: { overrides } };
  t.equal(reasonOf((await cluster.call(AdminService.createKeyspace, withOverrides)).error), full, 'all parts count');
  await checkNewServers(t, cluster);
});

t.test('an access change that can never fit does not enter the log', async (t) => {
  const cluster = await ScriptedCluster.start(0);
  const change = AccessChange.fromPartial({ change: { $case: 'deleteRole', value: 'r'.repeat(2 ** 21) } });
  t.equal(reasonOf((await cluster.call(AccessService.change, { change })).error), 'failedPrecondition ACCESS_FULL');
});

t.test('applying a command rejects exactly the rows that the engine cannot store', async (t) => {
  const state = new ClusterState();
  const keyspace = { name: 'k', partitioning: Partitioning.RANGE, replicaCount: 1, initialShards: 1 };
  const rules = (bytes: number) => ({ ...plainRules(1), spread: 's'.repeat(bytes) });
  const apply: (...command: Parameters<ClusterState['apply']>) => string = (command) => {
    const outcome = state.apply(command);
    return reasonOf(outcome.ok ? undefined : outcome.error);
  };
  const tooLarge = 'failedPrecondition ROW_TOO_LARGE';
  t.equal(apply({ kind: 'createKeyspace', ...keyspace, rules: rules(engineValueBytesMax) }), tooLarge);
  t.equal(state.metaRecord.nextKeyspaceId, 1, 'nothing has changed');
  apply({ kind: 'createKeyspace', ...keyspace, rules: rules(0) });
  const room = engineValueBytesMax - JSON.stringify(state.keyspaces.find(1)).length;
  t.equal(apply({ kind: 'setKeyspaceRules', keyspaceId: 1, rules: rules(room + 1) }), tooLarge);
  t.equal(apply({ kind: 'setKeyspaceRules', keyspaceId: 1, rules: rules(room) }), 'none', 'as in earlier releases');
  t.equal(apply({ kind: 'setKeyspaceLimits', keyspaceId: 1, storageBytes: 1, requestsPerSecond: 1 }), tooLarge);
  const response = 'r'.repeat(engineValueBytesMax);
  const claim = { generation: 0, afterSequence: 0, key: 'k', path: '', fingerprint: '', response };
  t.equal(apply({ kind: 'recordRequest', claim }), tooLarge);
});
