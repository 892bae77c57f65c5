import t from 'tap';
import { newOperator, transition } from '../../../placement/operators/operator.js';
import { checkSplit } from '../../../placement/planning/checkers/split_checker.js';
import { growingCooldownMs, shardSizesDefault } from '../../../placement/planning/planning_settings.js';
import { must } from '../../../src/base/assert.js';
import { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { ShardReport } from '../../../src/gen/skerry/v1/placement.js';
import { fixedView, nowMs, type ShardSpec } from '../support/fixed_view.js';

const { splitBytes, splitKeys, splitWork } = shardSizesDefault;
const replicas = { 1: 'v', 2: 'v', 3: 'v' };

/** Returns what the checker decides for a shard whose last split ended `agoMs` ago. */
function decide(status: Omit<ShardSpec, 'replicas'>, agoMs: number, perStore = 0, succeeded = true): string {
  const view = fixedView({ stores: [{}, {}, {}], shards: [{ replicas, ...status }] });
  const context = view.context({ perStore });
  const shard = must(view.shards[0], 'a shard');
  const first = checkSplit(context, shard);
  if (first.kind !== 'plan') throw new Error('the shard must exceed a threshold');
  const operator = newOperator(1, first.plan, nowMs - agoMs);
  transition(operator, succeeded ? 'success' : 'timeout', '', nowMs - agoMs);
  context.operators.remember(operator, nowMs - agoMs);
  const result = checkSplit(context, shard);
  const isResting = result.kind === 'deferred' && result.blocker.kind === 'resting';
  return isResting ? `wait ${result.blocker.untilMs - nowMs}` : result.kind;
}

const oversized = [{ bytes: splitBytes + 1 }, { keys: splitKeys + 1 }];

t.test('a shard that outgrows its limits again, as with ascending keys, is split at once', async (t) => {
  for (const status of oversized) t.equal(decide(status, 0), 'plan');
});

t.test('a split by size waits briefly after a failure', async (t) => {
  for (const status of oversized) {
    t.equal(decide(status, growingCooldownMs - 1, 0, false), 'wait 1');
    t.equal(decide(status, growingCooldownMs, 0, false), 'plan');
  }
});

t.test('a shard whose last report predates its descriptor is not split', async (t) => {
  const { shards, context } = fixedView({ stores: [{}, {}, {}], shards: [{ replicas, bytes: 2 * splitBytes }] });
  const shard = must(shards[0], 'a shard');
  const epoch = { ...shard.epoch, version: shard.epoch.version + 1 };
  t.equal(checkSplit(context(), { ...shard, epoch }).kind, 'healthy');
});

t.test('a split for load waits briefly, and twice as long after a failure', async (t) => {
  const busy = { writes: splitWork };
  for (const succeeded of [true, false]) t.equal(decide(busy, growingCooldownMs - 1, 4, succeeded), 'wait 1');
  t.equal(decide(busy, growingCooldownMs, 4), 'plan');
  t.equal(decide(busy, 2 * growingCooldownMs - 1, 4, false), 'deferred');
  t.equal(decide(busy, 2 * growingCooldownMs, 4, false), 'plan');
});

t.test('a size from before a split causes no further split', async (t) => {
  const { view, shards, context } = fixedView({ stores: [{}, {}, {}], shards: [{ replicas, bytes: 2 * splitBytes }] });
  const shard = must(shards[0], 'a shard');
  const { progress } = must(view.status(shard.shardId), 'a status');
  const reportWithoutSize = (version: number) => {
    const descriptor = Shard.create({ shardId: shard.shardId, epoch: { ...shard.epoch, version } });
    const leader = must(view.findLeader(shard.shardId), 'a leader');
    view.shardReport(
      leader.leaderStoreId,
      ShardReport.create({ ...leader, shard: descriptor, progress: [...progress] }),
    );
    return checkSplit(context(), shard).kind;
  };
  t.equal(reportWithoutSize(shard.epoch.version), 'plan', 'the size outlasts a restart of the leader');
  t.equal(reportWithoutSize(shard.epoch.version + 1), 'healthy');
  t.equal(reportWithoutSize(shard.epoch.version + 1), 'healthy');
});
