import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { StoreActivity } from '../../../src/gen/skerry/v1/activity.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { buildKeyMap } from '../../../placement/dashboard/key_map.js';
import {
  keyBandsMax,
  keyColumnsMax,
  keyRowsShownMax,
  loadSampleMs,
  loadSamplesMax,
} from '../../../placement/limits.js';
import { finish } from '../../../placement/paced_work.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { ClusterView } from '../../../placement/view/cluster_view.js';
import { type Bands, project } from '../../../placement/view/activity/key_columns.js';
import { LeaderTable } from '../../../placement/view/leader_table.js';
import { LoadHistory } from '../../../placement/view/activity/load_history.js';
import { RecentActivity } from '../../../placement/view/activity/recent_activity.js';
import { fixedView } from '../support/fixed_view.js';
import { furtherTest } from '../../support/rounds.js';

const replicas = { 1: 'v', 2: 'v', 3: 'v' };

function bands(starts: readonly string[], writes: readonly number[]): Bands {
  const none = new Float32Array(starts.length);
  return {
    starts: starts.map((start) => Buffer.from(start)),
    writes: Float32Array.from(writes),
    reads: none,
    bytes: none,
  };
}

t.test('projects load from before a split or merge onto the current ranges', async (t) => {
  const rows = ['', 'c', 'f', 'k'].map((start) => Buffer.from(start));
  const projected = (...given: Parameters<typeof bands>): number[] => project(bands(...given), 'writes', rows);
  t.strictSame(projected(['', 'c', 'f', 'k'], [1, 2, 3, 4]), [1, 2, 3, 4], 'nothing has changed');
  t.strictSame(projected([''], [8]), [2, 2, 2, 2], 'it was one shard');
  t.strictSame(projected(['', 'c', 'd', 'e', 'f', 'k'], [1, 2, 3, 4, 5, 6]), [1, 9, 5, 6], 'three were merged');
  t.strictSame(projected(['', 'd'], [4, 6]), [2, 4, 2, 2], 'the ranges overlap');
});

t.test('lists the hottest shard first, and names it in its row', async (t) => {
  const { view } = fixedView({
    stores: [{}, {}, {}],
    shards: [
      { replicas, writes: 5 },
      { replicas, writes: 700, reads: 1 },
      { replicas },
      { replicas, writes: 6, keyspace: 2 },
    ],
  });
  const activity = new RecentActivity(view);
  const history = new LoadHistory(view, activity);
  finish(history.keys.sample(1_000));
  const map = finish(buildKeyMap({ view, history, activity }, { keyspace: 'ks1' }));
  t.strictSame(
    map.rows.map(({ hottestShardId, values }) => [hottestShardId, ...values]),
    [
      [1, 5],
      [2, 700],
      [3, 0],
    ],
  );
  t.strictSame(
    map.hottest.map(({ shardId }) => shardId),
    [2, 1, 3],
  );
  t.equal(finish(buildKeyMap({ view, history, activity }, {})).keyspace, 'ks1', 'the largest keyspace comes first');
  t.throws(() => finish(buildKeyMap({ view, history, activity }, { keyspace: 'other' })), /other/);
  t.throws(() => finish(buildKeyMap({ view, history, activity }, { by: 'constructor' })), /constructor/);
});

t.test('a burst of writes counts in one column, whenever it happens', async (t) => {
  const { view } = fixedView({ stores: [{}, {}, {}], shards: [{ replicas }] });
  const activity = new RecentActivity(view);
  for (let burstS = 1; burstS <= 10; burstS++) {
    const history = new LoadHistory(view, activity);
    for (let second = 0; second <= 20; second++) {
      const counts = { writes: second === burstS ? 600 : 0 };
      const shards = [{ keyspaceId: 1, shardId: 1, counts }];
      const report = StoreActivity.fromPartial({ intervalMs: 1_000, total: counts, shards });
      activity.record(1, report, undefined);
      history.keys.record(1, report);
      if ((second * 1_000) % loadSampleMs === 0) finish(history.keys.sample(second * 1_000));
    }
    t.strictSame(finish(buildKeyMap({ view, history, activity }, {})).rows[0]?.values, [0, 60, 0], `at ${burstS} s`);
  }
});

t.test('the load history is bounded regardless of how long the leader runs', async (t) => {
  const { view } = fixedView({ stores: [{}, {}, {}], shards: [{ replicas, writes: 5 }] });
  const activity = new RecentActivity(view);
  const history = new LoadHistory(view, activity);
  for (let at = 0; at < 2 * keyColumnsMax + 10; at++) {
    finish(history.sample(at));
    finish(history.keys.sample(at));
  }
  t.equal(history.cluster.samples(15).length, loadSamplesMax);
  t.equal(history.keys.all.length, keyColumnsMax);
  const { columnsAtS } = finish(buildKeyMap({ view, history, activity }, {}));
  t.equal(columnsAtS.length, keyColumnsMax);
});

furtherTest(t, 'the history and the response stay small with 100,000 shards', async (t) => {
  const state = new ClusterState();
  const view = new ClusterView({
    state: () => state,
    leaders: new LeaderTable(),
    times: { storeDisconnectMs: 1_000, storeDownMs: 2_000 },
    sinceMs: 0,
  });
  const keyspace = { partitioning: Partitioning.RANGE, replicaCount: 3, initialShards: 1, phase: 'ready' } as const;
  state.keyspaces.put({ ...keyspace, keyspaceId: 1, name: 'large' });
  const count = 100_000;
  const keyAt = (at: number): Buffer => {
    const key = Buffer.alloc(4_000, 'k');
    key.writeUInt32BE(at);
    return at % count === 0 ? Buffer.alloc(0) : key;
  };
  // A few long keys are enough. Allocating long keys for all shards would only slow the test down.
  const short = (at: number): Buffer => (at % 1_000 === 0 ? keyAt(at) : keyAt(at).subarray(0, 4));
  for (let at = 0; at < count; at++) {
    const epoch = { confVer: 1, version: 1 };
    const range = { startKey: short(at), endKey: short(at + 1) };
    const about = { keyspaceId: 1, partitioning: Partitioning.RANGE, replicas: [], merge: undefined };
    const shard = { shardId: at + 1, epoch, ...range, ...about };
    state.shards.put(shard);
    const load = {
      approximateBytes: 1e9,
      approximateKeys: 1e6,
      sizeKnown: true,
      readsPerS: 1,
      writesPerS: at === 77_777 ? 9_000 : 1,
    };
    view.shardReport(1, { shard, leaderReplicaId: 1, term: 1, progress: [], ...load });
  }
  const activity = new RecentActivity(view);
  const history = new LoadHistory(view, activity);
  for (let at = 0; at < 4; at++) {
    finish(history.keys.sample(at * 5_000));
  }
  t.equal(history.keys.all.length, 2);
  const { starts } = must(history.keys.all.at(-1)?.keyspaces.get(1), 'the keyspace');
  t.ok(starts.length <= keyBandsMax, `${starts.length} bands`);
  t.equal(history.keys.all[0]?.keyspaces.get(1)?.starts, starts, 'all columns share them');
  const map = finish(buildKeyMap({ view, history, activity }, { by: 'bytes' }));
  t.ok(map.rows.length <= keyRowsShownMax);
  t.ok(JSON.stringify(map).length < 300_000, `${JSON.stringify(map).length} bytes`);
  const [hottest] = finish(buildKeyMap({ view, history, activity }, { by: 'writes' })).hottest;
  t.equal(hottest?.shardId, 77_778);
});
