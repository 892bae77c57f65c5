import t from 'tap';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import type { RecoveryRecord } from '../../../placement/state/state_records.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

/* The records of recoveries of whole shards, which only old logs contain (INV-47). */

const first = { shardId: 1, replicaId: 2, storeId: 1, epoch: { confVer: 1_000_001, version: 1 }, term: 1_000_004 };
const other = { ...first, replicaId: 3, storeId: 2 };

function createState(): { state: ClusterState; choose: (record: RecoveryRecord) => boolean } {
  const state = new ClusterState(placementMigration);
  for (const address of ['a', 'b']) {
    const names = { address, directoryId: address, version: '', engine: '' };
    state.apply({ kind: 'registerStore', storeId: 0, labels: [], ...names });
  }
  const layout = { partitioning: Partitioning.RANGE, replicaCount: 2, initialShards: 1 };
  state.apply({ kind: 'createKeyspace', name: 'ks', ...layout });
  const shards = [{ startKey: Buffer.alloc(0), endKey: Buffer.alloc(0), storeIds: [1, 2] }];
  state.apply({ kind: 'addShards', keyspaceId: 1, shards });
  const choose = (record: RecoveryRecord): boolean => {
    state.apply({ kind: 'recoverShards', shards: [record] });
    return state.recoveries.get(record.shardId) === record;
  };
  return { state, choose };
}

t.test('a choice is kept while its store exists, and ends with the report of its shard', async (t) => {
  const { state, choose } = createState();
  t.strictSame([choose(first), choose(other)], [true, false]);
  state.apply({ kind: 'updateShards', shards: [{ ...state.shards.find(1), epoch: first.epoch }] });
  t.equal(state.recoveries.size, 0);
  t.notOk(choose(first), 'a late command does not begin it again');
});

t.test('another replica can be chosen if the chosen store is lost too', async (t) => {
  const { state, choose } = createState();
  choose(first);
  state.apply({ kind: 'buryStores', storeIds: [first.storeId] });
  t.ok(choose(other));
});

t.test('only the chosen replica can be chosen again after a split in the tail of its log', async (t) => {
  const { choose } = createState();
  choose(first);
  const epoch = { ...first.epoch, version: 2 };
  t.strictSame([choose({ ...other, epoch }), choose({ ...first, epoch })], [false, true]);
});
