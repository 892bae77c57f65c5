import t from 'tap';
import { EventLog } from '../../placement/leader/event_log.js';
import { EventWatch } from '../../placement/leader/event_watch.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { fixedView } from './support/fixed_view.js';
import { startWholeCluster } from './support/whole_cluster.js';

t.test('a new cluster lists no upgrade, and health says when the repair of a stopped store starts', async (t) => {
  const { cluster, clock } = await startWholeCluster(t, { stores: 3, placements: 1 }, { splitKeys: [] });
  const admin = await clock.resolve(cluster.admin());
  await clock.resolve(admin.setSettings({ store_down_ms: 1_800_000 }));
  await clock.advance(10_000);
  t.equal((await clock.resolve(admin.clusterStatus())).clusterVersion?.active, supportedVersions.max);
  t.strictSame((await clock.resolve(admin.listEvents({ kind: 'upgrade' }))).events, []);
  cluster.stores.find(({ storeId }) => storeId === 3)?.kill();
  await clock.advance(70_000);
  const { findings, cures } = await clock.resolve(admin.clusterStatus());
  t.match(findings.at(-1), /than required: the repair starts in 29 min, unless store 3 returns$/);
  t.equal(cures.at(-1), 'skerry store list');
});

for (const [cluster, isNew, hasUpgradedStore, expected] of [
  ['that an earlier release created', false, false, 1],
  ['that is new', true, false, 0],
  ['that is new and had an older store', true, true, 1],
] as const) {
  t.test(`a cluster ${cluster} logs ${expected} events for a new cluster version`, async (t) => {
    const { view, state } = fixedView({ stores: [{}], shards: [] });
    const toLog = { propose: () => Promise.resolve(), failed: (error: unknown) => void t.error(error) };
    const log = new EventLog(state.metadata, () => 0, toLog);
    const startLeader = (): EventWatch => new EventWatch(view, log, (command) => void state.apply(command));
    state.restoreMeta({ ...state.metaRecord, clusterId: isNew ? 0 : 7 });
    const first = startLeader();
    state.restoreMeta({ ...state.metaRecord, clusterId: 7 });
    first.stateChanged(state.takeChanges());
    if (hasUpgradedStore) log.add('upgrade', 'store 1 runs a new release');
    const next = startLeader();
    const { max } = supportedVersions;
    state.restoreMeta({ ...state.metaRecord, clusterVersion: { active: max, required: max } });
    next.stateChanged(state.takeChanges());
    t.equal(log.list({}).events.filter(({ text }) => text === `the cluster version is ${max}`).length, expected);
  });
}
