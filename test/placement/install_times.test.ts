import t from 'tap';
import { measureOperator } from '../../placement/operators/copy_progress.js';
import { newOperator } from '../../placement/operators/operator.js';
import { InstallTimes } from '../../placement/view/install_times.js';
import { CopyState } from '../../src/gen/skerry/v1/admin.js';
import { ReplicaProgress, ShardReport, type SnapshotProgress } from '../../src/gen/skerry/v1/placement.js';
import { assertMatch } from '../support/assertions.js';
import { fixedView, nowMs } from './support/fixed_view.js';

const mib = 2 ** 20;

function install(times: InstallTimes, bytes: number, ms: number): void {
  const snapshot = { bytes, delivered: true };
  times.shardReported(9, [ReplicaProgress.create({ replicaId: 1, pending: true, snapshot })], 0);
  times.shardReported(9, [ReplicaProgress.create({ replicaId: 1, pending: false, snapshot })], ms);
}

t.test('the estimate follows the large installations, not the delay of the small ones', async (t) => {
  const times = new InstallTimes();
  t.equal(times.estimateMs(160 * mib), 2_000, 'the assumed rate');
  install(times, 128 * mib, 4_000);
  for (let count = 0; count < 100; count++) install(times, 1_000, 1_000);
  t.equal(times.estimateMs(256 * mib), 8_000);
  for (let count = 0; count < 30; count++) install(times, 128 * mib, 1_000);
  t.ok(times.estimateMs(256 * mib) < 2_100, 'old measurements fade');
});

t.test('the time left of a move includes its installation, until that is overdue', async (t) => {
  const bytes = 128 * mib;
  const { view, state } = fixedView({ stores: [{}, {}], shards: [{ replicas: { 1: 'v', 2: 'l!' }, bytes }] });
  install(view.installs, bytes, 500);
  const steps = [{ kind: 'addLearner', storeId: 2, replicaId: 102 }] as const;
  const operator = newOperator(1, { shardId: 1, kind: 'add-replica', source: 'admin', steps, reason: '' }, nowMs);
  const report = (snapshot: Partial<SnapshotProgress>): void => {
    const progress = [{ replicaId: 102, pending: true, snapshot }];
    const shard = state.shards.find(1);
    view.shardReport(1, ShardReport.create({ shard, leaderReplicaId: 101, term: 99, progress }));
  };
  report({ bytes: bytes / 2, bytesPerS: bytes / 4 });
  assertMatch(t, measureOperator(operator, view), { state: CopyState.COPYING, remainingMs: 2_500 });
  report({ bytes, delivered: true });
  view.setTime(nowMs + 200);
  assertMatch(t, measureOperator(operator, view), { state: CopyState.INSTALLING, remainingMs: 300 });
  view.setTime(nowMs + 600);
  assertMatch(t, measureOperator(operator, view), { state: CopyState.INSTALLING, remainingMs: undefined });
});
