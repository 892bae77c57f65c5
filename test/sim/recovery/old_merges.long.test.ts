import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { lifecycleVersion } from '../../support/old_versions.js';
import { proposeAdmin } from '../../../store/shard/own_proposals.js';
import { holdStoresAtVersion } from '../../support/held_version.js';
import { RecoveryCluster } from './recovery_cluster.js';

/** Starts a cluster with a source whose older merge no list of merges can decide. */
async function startOldMerge(t: Test) {
  const cluster = await RecoveryCluster.start(1, 4, ['m']);
  const [left, right] = cluster.listShards();
  const { shardId, epoch, replicas } = must(right, 'the source');
  const kv = await cluster.newClient();
  await cluster.run(kv.set('z', 'kept'));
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
  const checkEnded = async (): Promise<void> => {
    await cluster.clock.advance(75_000);
    const source = must(cluster.placement.member?.state.shards.get(shardId), 'the source');
    t.strictSame([source.merge?.into, source.replicas], [undefined, replicas], 'it keeps its replicas');
    t.strictSame(await cluster.read('z'), ['kept']);
    t.strictSame(cluster.failures, []);
  };
  const isMerging = (): boolean => cluster.placement.member?.state.shards.get(shardId)?.merge?.into !== undefined;
  t.ok(isMerging());
  return { cluster, checkEnded, isMerging };
}

t.test('placement ends an old merge that nothing can decide', async (t) => {
  await (await startOldMerge(t)).checkEnded();
});

t.test('it waits for a store that is down', async (t) => {
  const { cluster, checkEnded, isMerging } = await startOldMerge(t);
  cluster.machine(4).kill();
  await cluster.clock.advance(75_000);
  t.ok(isMerging());
  await cluster.boot(cluster.machine(4));
  await checkEnded();
});
