import t from 'tap';
import { findGaps, reconcileShards, type ShardEvidence } from '../../../placement/rebuild/reconcile_shards.js';
import { Partitioning, ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';

/** A descriptor on a store. The range is written as `start-end`. */
function held(storeId: number, shardId: number, range: string, version: number, confVer = 1): ShardEvidence {
  const [start = '', end = ''] = range.split('-');
  const replicas = [1, 2, 3].map((id) => ({ replicaId: shardId * 10 + id, storeId: id, role: ReplicaRole.VOTER }));
  const keys = { startKey: Buffer.from(start), endKey: Buffer.from(end) };
  const about = { shardId, keyspaceId: 1, partitioning: Partitioning.RANGE, merge: undefined };
  return { storeId, shard: { ...about, ...keys, epoch: { version, confVer }, replicas } };
}

function reconciled(...evidence: ShardEvidence[]): string[] {
  const table = reconcileShards(evidence);
  const range = (r: { startKey: Buffer; endKey: Buffer }): string => `${r.startKey.toString()}-${r.endKey.toString()}`;
  const shards = [...table.in(1)].map((shard) => `${shard.shardId} ${range(shard)} conf ${shard.epoch.confVer}`);
  return [...shards, ...findGaps(table, 1).map((gap) => `gap ${range(gap)}`)];
}

t.test('a replica that missed a split or a merge does not override it', async (t) => {
  t.strictSame(reconciled(held(1, 1, '-', 1), held(2, 1, '-m', 2), held(2, 2, 'm-', 2)), [
    '1 -m conf 1',
    '2 m- conf 1',
  ]);
  t.strictSame(reconciled(held(1, 1, '-m', 2), held(1, 2, 'm-', 3), held(2, 1, '-', 4)), ['1 - conf 1']);
});

t.test('keys whose newest shard is missing are reported as a gap', async (t) => {
  t.strictSame(reconciled(held(1, 1, '-', 1), held(2, 1, '-m', 2)), ['1 -m conf 1', 'gap m-']);
  t.strictSame(reconciled(held(1, 2, 'c-m', 3)), ['2 c-m conf 1', 'gap -c', 'gap m-']);
  t.strictSame(reconciled(), ['gap -']);
});

t.test('a configuration is recorded only if a majority has applied it or placement knew it', async (t) => {
  t.strictSame(reconciled(held(1, 1, '-', 1, 5), held(2, 1, '-', 1, 4), held(3, 1, '-', 1, 3)), ['1 - conf 4']);
  t.strictSame(reconciled(held(1, 1, '-', 1, 5), held(0, 1, '-', 1, 5), held(3, 1, '-', 1, 3)), ['1 - conf 5']);
});

t.test('a shard that exists wins over one that was only planned', async (t) => {
  t.strictSame(reconciled(held(0, 1, '-', 1), held(1, 7, '-', 1)), ['7 - conf 1']);
});
