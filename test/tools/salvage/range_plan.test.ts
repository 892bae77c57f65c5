import t from 'tap';
import { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { sortByPreference } from '../../../src/tools/salvage/range_plan.js';
import type { ReplayedReplica } from '../../../src/tools/salvage/replay_shards.js';

/** A replica of version 2, whose id is that of its store followed by that of its shard. */
function replica(storeId: number, shardId: number, [start, end]: [string, string], term: number, rest = {}) {
  const [startKey, endKey] = [Buffer.from(start), Buffer.from(end)];
  const shard = Shard.create({ shardId, startKey, endKey, epoch: { version: 2, confVer: term } });
  const machine = { shard, replicaId: storeId * 10 + shardId, applied: { term, index: 20 } };
  const lag = 'a majority is absent';
  return { store: { source: { id: storeId } }, machine, corruption: null, lag, ...rest } as unknown as ReplayedReplica;
}

const order = (replicas: ReplayedReplica[], removedId = 0) =>
  sortByPreference(replicas, { wasRemoved: (id) => id === removedId }).map(({ machine }) => machine.replicaId);

await t.test('the half of a split that was never committed comes last, as in a recovery', (t) => {
  const abandoned = [replica(1, 1, ['', 'g'], 6), replica(1, 3, ['g', ''], 9)];
  const committed = [replica(2, 1, ['', 'p'], 7), replica(2, 2, ['p', ''], 7)];
  t.strictSame(order([...abandoned, ...committed]), [22, 21, 11, 13]);
  t.end();
});

await t.test('a complete replica wins, and corruption counts more than a removal', (t) => {
  const replicas = [
    replica(1, 1, ['', ''], 9, { corruption: 'a bad block' }),
    replica(2, 1, ['', ''], 8),
    replica(3, 1, ['', ''], 7, { isRemnant: true }),
    replica(4, 1, ['', ''], 7),
    replica(5, 1, ['', ''], 6, { lag: null }),
  ];
  t.strictSame(order(replicas, 2), [51, 41, 31, 21, 11]);
  t.end();
});
