import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { endedMergesVersion, lifecycleVersion, versionHoldKey } from '../../../src/model/cluster_version.js';
import { proposeAdmin } from '../../../store/shard/own_proposals.js';
import { holdStoresAtVersion } from '../../support/held_version.js';
import { RecoveryCluster } from './recovery_cluster.js';

/** Starts an upgrade from lifecycleVersion, with a source whose older merge no list of merges can decide. */
async function startUpgrade(t: Test) {
  const cluster = await RecoveryCluster.start(1, 4, ['m']);
  const [left, right] = cluster.listShards();
  const { shardId, epoch, replicas } = must(right, 'the source');
  const kv = await cluster.newClient();
  await cluster.run(kv.set('z', 'kept'));
  const member = must(cluster.placement.member, 'a member');
  const { state, proposer } = member;
  const hold = { key: versionHoldKey, ifVersion: undefined };
  await cluster.run(proposer.propose({ kind: 'setMetadata', value: Buffer.alloc(0), ...hold }));
  state.restoreMeta({ ...state.metaRecord, clusterVersion: { active: lifecycleVersion, required: lifecycleVersion } });
  const release = holdStoresAtVersion(t, lifecycleVersion - 1);
  const groups = cluster.running().map(({ store }) => store.replicas.group(shardId));
  const group = must(
    groups.find((one) => one?.isLeader()),
    'its leader',
  );
  // The target has been merged away, and the list of the shard that has its keys no longer names it.
  const target = { ...must(left, 'the neighbour'), shardId: 999 };
  await cluster.run(
    new Promise((done) => proposeAdmin(group, { $case: 'prepareMerge', value: { epoch, target } }, done)),
  );
  release();
  await cluster.clock.advance(2_000);
  await cluster.run(proposer.propose({ kind: 'deleteMetadata', ...hold }));
  await cluster.clock.advance(5_000);
  t.strictSame(state.clusterVersion, { active: lifecycleVersion, required: lifecycleVersion }, 'the version waits');
  const checkEnded = async (): Promise<void> => {
    await cluster.clock.advance(75_000);
    const source = must(cluster.placement.member?.state.shards.get(shardId), 'the source');
    t.strictSame([source.merge?.into, source.replicas], [undefined, replicas], 'it keeps its replicas');
    t.strictSame(await cluster.read('z'), ['kept']);
    t.ok(must(cluster.placement.member, 'a member').state.clusterVersion.active >= endedMergesVersion);
    t.strictSame(cluster.failures, []);
  };
  const listBlockers = async (): Promise<string> =>
    (await cluster.run(cluster.operator.clusterStatus())).versionBlockers.join('\n');
  return { cluster, shardId, checkEnded, listBlockers };
}

t.test('placement ends an old merge that nothing can decide, and then raises the version', async (t) => {
  const { shardId, checkEnded, listBlockers } = await startUpgrade(t);
  t.equal(
    await listBlockers(),
    `shard ${shardId} is in a merge that began below cluster version 12, which placement is ending`,
  );
  await checkEnded();
});

t.test('it says why a merge cannot end yet, and continues when it can', async (t) => {
  const { cluster, checkEnded, listBlockers } = await startUpgrade(t);
  cluster.machine(4).kill();
  await cluster.clock.advance(75_000);
  t.match(await listBlockers(), /which cannot end yet: store 4 is not reachable/);
  await cluster.boot(cluster.machine(4));
  await checkEnded();
});
