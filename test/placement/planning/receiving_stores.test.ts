import t from 'tap';
import { EventLog } from '../../../placement/monitor/event_log.js';
import { SlowStoreWatch } from '../../../placement/monitor/slow_store_watch.js';
import { newOperator } from '../../../placement/operators/operator.js';
import { balanceLeaders } from '../../../placement/planning/schedulers/balance_leaders.js';
import { ShardReport } from '../../../src/gen/skerry/v1/placement.js';
import { fixedView, nowMs, type ShardSpec } from '../support/fixed_view.js';

const toLog = { propose: () => new Promise<never>(() => undefined), failed: () => undefined };

function reportSnapshot(watch: SlowStoreWatch, stalled: boolean): void {
  const shard = { replicas: [{ replicaId: 12, storeId: 2 }] };
  watch.shardReported(
    ShardReport.create({ shard, progress: [{ replicaId: 12, pending: true, snapshot: { stalled } }] }),
  );
}

function addLearner(watch: SlowStoreWatch): void {
  const steps = [{ kind: 'addLearner', storeId: 2, replicaId: 99 }] as const;
  watch.check([newOperator(1, { shardId: 1, kind: 'balance-replica', source: 'scheduler', steps, reason: '' }, nowMs)]);
}

/** Whether store 2, which leads nothing, is given leaders. */
function getsLeaders(begin: (watch: SlowStoreWatch) => void): boolean {
  const shard: ShardSpec = { replicas: { 1: 'v', 2: 'v' }, leader: 1 };
  const fixed = fixedView({ stores: [{}, {}], shards: Array.from({ length: 6 }, () => shard) });
  begin(new SlowStoreWatch(fixed.view, new EventLog(fixed.state.metadata, () => nowMs, toLog), toLog));
  return [...balanceLeaders(fixed.context())].length > 0;
}

t.test('balancing gives a store no leaders while it receives copies', async (t) => {
  t.ok(getsLeaders(() => undefined));
  t.notOk(getsLeaders(addLearner), 'a move');
  t.notOk(
    getsLeaders((watch) => reportSnapshot(watch, false)),
    'a follower that was far behind',
  );
  t.ok(
    getsLeaders((watch) => reportSnapshot(watch, true)),
    'a stalled snapshot is no work',
  );
});
