import t from 'tap';
import { must } from '../../src/base/assert.js';
import { assertMatch } from '../support/assertions.js';
import { startWholeCluster } from './support/whole_cluster.js';

t.test('health, `shard why` and the store list agree on a shard with any number of lost stores', async (t) => {
  for (let stopped = 2; stopped <= 3; stopped++) {
    for (let removed = 0; removed <= stopped; removed++) {
      const { cluster, clock, admin } = await startWholeCluster(t, { stores: 3, placements: 1 }, { splitKeys: [] });
      await admin((client) => client.setSettings({ store_down_ms: 1_800_000 }));
      const { shardId } = must(cluster.shards()[0], 'a shard');
      const storeIds = (await admin((client) => client.listStores()))
        .sort((a, b) => b.leaderCount - a.leaderCount)
        .map(({ storeId }) => storeId);
      for (const store of cluster.stores) if (storeIds.slice(0, stopped).includes(store.storeId)) store.kill();
      await clock.advance(15_000);
      // A recovery removes the lost stores first, and can leave a shard without a replacement.
      const { proposer } = must(cluster.placementLeader(), 'a leader');
      await clock.resolve(proposer.propose({ kind: 'buryStores', storeIds: storeIds.slice(0, removed) }));
      await clock.advance(2_000);
      const { findings, stores } = await admin((client) => client.clusterStatus());
      const why = must((await admin((client) => client.whyShard(shardId))).at(-1), 'a decision');
      const title = `${stopped} stopped and ${removed} removed`;
      const missing = storeIds.slice(removed, stopped).sort().join(', ');
      const expected =
        removed < 2
          ? new RegExp(`has to elect a leader.* on stores? ${missing} (is|are) unreachable .* start the stopped`)
          : /cannot elect a leader.* stores \d(, \d)+ have been removed: see .*`skerry recover plan`.* restore a backup/;
      assertMatch(
        t,
        findings.find((finding) => finding.startsWith(`shard ${shardId}:`)),
        expected,
        title,
      );
      assertMatch(t, `${why.wants} ${why.detail}`, expected, title);
      t.notMatch(findings.join('\n'), /the repair starts/, 'no repair can start without a majority');
      const gone = stores.filter(({ storeId }) => storeIds.slice(0, removed).includes(storeId));
      t.strictSame(
        gone.map(({ leaderCount }) => leaderCount),
        Array(removed).fill(0),
        title,
      );
    }
  }
});
