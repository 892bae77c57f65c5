import t from 'tap';
import { EventLog } from '../../placement/monitor/event_log.js';
import { EventWatch } from '../../placement/monitor/event_watch.js';
import { must } from '../../src/base/assert.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { fixedView } from './support/fixed_view.js';
import { SingleCopy } from './support/single_copy.js';
import { startWholeCluster } from './support/whole_cluster.js';

t.test('a new cluster lists no upgrade, and health says when the repair of a stopped store starts', async (t) => {
  const { cluster, clock } = await startWholeCluster(t, { stores: 4, placements: 1 }, { splitKeys: [] });
  const admin = await clock.resolve(cluster.admin());
  await clock.resolve(admin.setSettings({ store_down_ms: 1_800_000 }));
  await clock.advance(10_000);
  t.equal((await clock.resolve(admin.clusterStatus())).clusterVersion?.active, supportedVersions.max);
  t.strictSame((await clock.resolve(admin.listEvents({ kind: 'upgrade' }))).events, []);
  const stopped = must(cluster.shards()[0]?.replicas[0], 'a replica').storeId;
  cluster.stores.find(({ storeId }) => storeId === stopped)?.kill();
  await clock.advance(70_000);
  const { findings, cures } = await clock.resolve(admin.clusterStatus());
  t.match(findings.at(-1), new RegExp(`than required: the repair starts in 29 min, unless store ${stopped} returns$`));
  t.equal(cures.at(-1), 'skerry store list');
});

t.test('health names the next step after a drain, unless a repair needs the store', async (t) => {
  const { cluster, clock, admin } = await startWholeCluster(t, { stores: 4, placements: 1 });
  const machine = (id: number) =>
    must(
      cluster.stores.find(({ storeId }) => storeId === id),
      'a store',
    );
  const readAfter = async (ms: number): Promise<string[]> => {
    await clock.advance(ms);
    const { findings, cures, warnings } = await admin((client) => client.clusterStatus());
    return [...findings.map((problem, at) => ({ problem, command: cures[at] })), ...warnings].map(
      ({ problem, command }) => `${problem} | ${command}`,
    );
  };
  await admin((client) => client.setSettings({ store_down_ms: 1_800_000 }).then(() => client.drainStore(4)));
  t.ok((await readAfter(30_000)).includes('store 4 is drained: stop it, then remove it | skerry store remove 4'));
  const { events } = await admin((client) => client.listEvents({ kind: 'store' }));
  t.equal(events.filter(({ text }) => text === 'store 4 is drained').length, 1);

  machine(2).kill();
  const advice =
    '2 shards have fewer healthy voters than required: no store can take the replicas from store 2: ' +
    'cancel the drain of store 4, or add a store | skerry store drain 4 --cancel';
  const waiting = await readAfter(70_000);
  await admin((client) => client.setSettings({ store_down_ms: 30_000 }));
  for (const lines of [waiting, await readAfter(10_000)]) {
    t.ok(lines.includes(advice), lines.join('\n'));
    t.match(lines[0], /has not reported for 1 min \d+ s/);
    t.notMatch(lines.join('\n'), /repair starts|being replaced|is drained/);
  }
  await admin((client) => client.setSettings({ store_down_ms: 1_800_000 }));
  machine(2).boot();
  machine(4).kill();
  t.ok((await readAfter(30_000)).includes('store 4 is drained: remove it | skerry store remove 4'));
});

t.test('health promises no repair for a stopped store that has only learners', async (t) => {
  const copy = await SingleCopy.start({ stores: 2, running: 1, voters: 1, seed: 1 });
  copy.machine(2).boot();
  await copy.requireVoters(3);
  await copy.until(() => copy.storesWith(ReplicaRole.LEARNER).length === 1, 'the shard has a learner');
  await copy.clock.resolve(copy.admin.setSettings({ store_down_ms: 1_800_000 }));
  copy.machine(2).kill();
  await copy.clock.advance(70_000);
  const { findings } = await copy.clock.resolve(copy.admin.clusterStatus());
  t.strictSame(
    findings.filter((finding) => finding.includes('fewer healthy voters')),
    ['1 shard has fewer healthy voters than required'],
  );
  t.strictSame(await copy.finish(), []);
});

t.test('health suggests a shard that lacks voters, whichever others are blocked', async (t) => {
  const shape = { stores: 3, placements: 1 };
  const policies = { 'lacks a voter': { voters: 5 }, 'lacks a learner': { voters: 3, learners: [{ count: 1 }] } };
  for (const order of [Object.values(policies), Object.values(policies).reverse()]) {
    const { clock, admin } = await startWholeCluster(t, shape, { splitKeys: [] });
    let lacking = 0;
    for (const [at, policy] of order.entries()) {
      await admin(async (client) => {
        await client.createKeyspace(`app${at}`, { shards: 1, wait: true });
        await client.setKeyspacePolicy(`app${at}`, policy);
        for await (const { route } of client.listShards(`app${at}`))
          if (policy.voters === 5) lacking = must(route?.shard, 'a shard').shardId;
      });
      await clock.advance(5_000);
    }
    const { findings, cures } = await admin((client) => client.clusterStatus());
    t.equal(cures[findings.indexOf('1 shard has fewer healthy voters than required')], `skerry shard why ${lacking}`);
  }
});

for (const [cluster, isNew, expected] of [
  ['that an earlier release created', false, 1],
  ['that is new', true, 0],
] as const) {
  t.test(`a cluster ${cluster} logs ${expected} events for a new cluster version`, async (t) => {
    const { view, state } = fixedView({ stores: [{}], shards: [] });
    const toLog = { propose: () => Promise.resolve(), failed: (error: unknown) => void t.error(error) };
    const log = new EventLog(state.metadata, () => 0, toLog);
    state.restoreMeta({ ...state.metaRecord, clusterId: isNew ? 0 : 7, clusterVersion: { active: 13, required: 13 } });
    const watch = new EventWatch(view, log);
    const { max } = supportedVersions;
    state.restoreMeta({ ...state.metaRecord, clusterId: 7, clusterVersion: { active: max, required: max } });
    watch.stateChanged(state.takeChanges());
    t.equal(log.list({}).events.filter(({ text }) => text === `the cluster version is ${max}`).length, expected);
  });
}
