import t from 'tap';
import { must } from '../../src/base/assert.js';
import { mergedShardsMax } from '../../store/limits.js';
import { proposeAdmin } from '../../store/shard/own_proposals.js';
import { startWholeCluster } from './support/whole_cluster.js';

for (const fate of ['has absorbed', 'was absorbed by']) {
  t.test(`a source rolls back after a restart, although its target ${fate} many other shards`, async (t) => {
    const splitKeys = Array.from({ length: mergedShardsMax + 2 }, (_, at) => `k${10 + at}`);
    const { clock, cluster, admin, connect } = await startWholeCluster(t, { stores: 3, placements: 1 }, { splitKeys });
    const { shards } = must(cluster.placementLeader(), 'a leader').state;
    const [source, target, ...others] = shards.in(must([...shards.all()][0], 'a shard').keyspaceId);
    const { shardId: sourceId, epoch } = must(source, 'a source');
    await admin(async (client) => {
      let survivorId = must(target, 'a target').shardId;
      for (const other of others) {
        const [shardId, targetShardId] =
          fate === 'has absorbed' ? [other.shardId, survivorId] : [survivorId, other.shardId];
        await client.mergeShards({ shardId, targetShardId, wait: true });
        survivorId = targetShardId;
      }
    });
    for (const machine of cluster.stores) machine.kill();
    for (const machine of cluster.stores) machine.boot();
    const findLeader = () =>
      cluster.stores.map(({ store }) => store?.replicas.group(sourceId)).find((group) => group?.isLeader());
    await clock.until(() => findLeader() !== undefined, 'the source has a leader');
    // This entry commits late, as it does if the source loses its quorum just after the proposal.
    const prepare = { $case: 'prepareMerge', value: { epoch, target } } as const;
    await clock.resolve(new Promise((done) => proposeAdmin(must(findLeader(), 'a leader'), prepare, done)));
    await clock.until(() => shards.get(sourceId)?.epoch.version === epoch.version + 2, 'the source rolls back');
    const client = await connect();
    await clock.resolve(client.set('a', 'served'));
    t.equal(String(await clock.resolve(client.get('a'))), 'served');
  });
}
