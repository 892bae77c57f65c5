import t from 'tap';
import { must } from '../../src/base/assert.js';
import { MemoryEngine } from '../../src/storage/memory/memory_engine.js';
import { startWholeCluster } from '../placement/support/whole_cluster.js';

for (const isOldCopy of [true, false]) {
  t.test(
    `a follower that starts ${isOldCopy ? 'from an old copy is replaced' : 'after a power cut is kept'}`,
    async (t) => {
      const { clock, cluster, connect } = await startWholeCluster(t, { stores: 3, placements: 1 }, { shards: 1 });
      const client = await connect();
      await clock.resolve(client.set('a', '1'));
      await clock.advance(2_000);
      const follower = must(
        cluster.stores.find(({ store }) => store?.multi.leaderCount === 0),
        'a follower',
      );
      const replica = () => [...(follower.store?.replicas.machines() ?? [])][0];
      const copy = { disk: follower.disk.clone(), engine: new MemoryEngine({}, follower.engine.contents.copy()) };
      await clock.resolve(client.set('b', '2'));
      await clock.advance(2_000);
      const {
        replicaId,
        applied: { index },
      } = must(replica(), 'a replica');

      follower.powerCut();
      if (isOldCopy) Object.assign(follower, copy);
      follower.boot();
      await clock.advance(20_000);
      t.ok((replica()?.applied.index ?? 0) >= index, 'it has the acknowledged write');
      t.equal(replica()?.replicaId !== replicaId, isOldCopy);
    },
  );
}
