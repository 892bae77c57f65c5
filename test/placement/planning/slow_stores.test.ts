import t from 'tap';
import { slowAfterMs, slowSyncUs, healthyAfterMs } from '../../../placement/limits.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { ClusterView } from '../../../placement/view/cluster_view.js';
import { LeaderTable } from '../../../placement/view/leader_table.js';
import { SlowStores } from '../../../placement/view/slow_stores.js';
import { StoreReport } from '../../../src/net/gen/skerry/v1/placement.js';

/** Reports a high sync latency for `slowIds` and zero for the others, for long enough to take effect. */
function report(slow: SlowStores, slowIds: readonly number[], stores: number, fromMs: number): number {
  const untilMs = fromMs + Math.max(slowAfterMs, healthyAfterMs);
  for (const nowMs of [fromMs, untilMs]) {
    for (let storeId = 1; storeId <= stores; storeId++)
      slow.record(storeId, slowIds.includes(storeId) ? slowSyncUs : 0, nowMs);
  }
  return untilMs;
}

const found = (slow: SlowStores, stores: number): number[] =>
  Array.from({ length: stores }, (_, i) => i + 1).filter((storeId) => slow.has(storeId));

t.test('a store is slow after a period of high sync latency, and healthy after a longer period of low latency', (t) => {
  const slow = new SlowStores();
  const nowMs = report(slow, [2], 3, 0);
  t.strictSame(found(slow, 3), [2]);
  report(slow, [], 3, nowMs);
  t.strictSame(found(slow, 3), []);
  t.end();
});

t.test('if many stores are slow, none counts as slow, so that leaders do not concentrate on the others', (t) => {
  const slow = new SlowStores();
  let nowMs = report(slow, [1, 2, 3], 4, 0);
  t.strictSame(found(slow, 4), [], 'three of four');
  nowMs = report(slow, [1, 2], 4, nowMs);
  t.strictSame(found(slow, 4), [], 'two of four');
  report(slow, [1], 4, nowMs);
  t.strictSame(found(slow, 4), [1], 'one is worth leaving');
  const six = new SlowStores();
  report(six, [1, 2], 6, 0);
  t.strictSame(found(six, 6), [1, 2], 'and so are two of six');
  t.end();
});

t.test('with one or two stores, one may be slow', (t) => {
  const slow = new SlowStores();
  report(slow, [1], 2, 0);
  t.strictSame(found(slow, 2), [1]);
  t.end();
});

t.test('a slow store that was removed does not keep the next one from counting as slow', (t) => {
  const state = new ClusterState();
  const times = { storeDisconnectMs: 1_000, storeDownMs: 10_000 };
  const view = new ClusterView({ state: () => state, leaders: new LeaderTable(), times, sinceMs: 0 });
  for (const address of ['a:1', 'b:1', 'c:1', 'd:1']) {
    const rest = { labels: [], version: '1', engine: 'memory', directoryId: address };
    t.ok(state.apply({ kind: 'registerStore', storeId: 0, address, ...rest }).ok);
  }
  const reportSlow = (storeId: number): void => {
    for (const waitMs of [0, slowAfterMs]) {
      view.setTime(view.nowMs + waitMs);
      view.storeHeartbeat(storeId, StoreReport.create({ fsyncP99Us: slowSyncUs }));
    }
  };
  reportSlow(1);
  t.ok(view.isSlow(1));
  t.ok(state.apply({ kind: 'removeStore', storeId: 1 }).ok);
  view.trackStore(1);
  reportSlow(2);
  t.ok(view.isSlow(2));
  t.end();
});
