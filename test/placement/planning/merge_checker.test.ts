import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { checkMerge } from '../../../placement/planning/checkers/merge_checker.js';
import { shardSizesDefault } from '../../../placement/planning/planning_settings.js';
import { checkLimitReached } from '../../../placement/planning/move_limits.js';
import type { Operator, OperatorPlan } from '../../../placement/operators/operator.js';
import { newOperator, transition } from '../../../placement/operators/operator.js';
import { assertMatch } from '../../support/assertions.js';
import type { FixedView } from '../support/fixed_view.js';
import { fixedView, nowMs } from '../support/fixed_view.js';

const mebibyte = 1024 * 1024;

function smallShards(count: number, initialShards: number): FixedView {
  const shards = Array.from({ length: count }, () => ({ replicas: { 1: 'v', 2: 'v', 3: 'v' }, bytes: mebibyte }));
  return fixedView({ stores: [{}, {}, {}], shards, initialShards });
}

function checkResult({ context, shards }: FixedView, shardId: number) {
  const shard = must(
    shards.find((s) => s.shardId === shardId),
    'a shard',
  );
  return checkMerge(context({ perStore: 0 }), shard);
}

function planned(fixed: FixedView, shardId: number): OperatorPlan {
  const result = checkResult(fixed, shardId);
  if (result.kind !== 'plan') throw new Error(`${result.kind}, not a plan`);
  return result.plan;
}

function start(fixed: FixedView, plan: OperatorPlan, operatorId: number): Operator {
  const operator = newOperator(operatorId, plan, nowMs);
  fixed.operators.add(operator);
  return operator;
}

t.test('merges in progress count, so that a keyspace never drops below its initial number of shards', async (t) => {
  const fixed = smallShards(6, 4);
  start(fixed, planned(fixed, 1), 1);
  start(fixed, planned(fixed, 3), 2);
  t.equal(checkResult(fixed, 5).kind, 'healthy', 'the fifth and the sixth shard are the third and fourth from now on');
});

t.test('both shards of a merge get a cooldown, which is shorter after a failure', async (t) => {
  const fixed = smallShards(6, 1);
  const merged = start(fixed, planned(fixed, 1), 1);
  transition(merged, 'success', '', nowMs);
  fixed.operators.finish(merged, nowMs);
  const failed = start(fixed, planned(fixed, 5), 2);
  transition(failed, 'timeout', '', nowMs);
  fixed.operators.finish(failed, nowMs);
  const cooldownOf = (shardId: number): number => {
    const result = checkResult(fixed, shardId);
    return result.kind === 'deferred' && result.blocker.kind === 'resting' ? result.blocker.untilMs - nowMs : 0;
  };
  t.equal(cooldownOf(2), shardSizesDefault.restMs);
  t.equal(cooldownOf(5), 5 * 60_000);
  assertMatch(t, checkResult(fixed, 3), { kind: 'plan', plan: { steps: [{ targetShardId: 4 }] } }, 'others do not');
});

t.test('limits concurrent merges, except those of administrators', async (t) => {
  const fixed = smallShards(8, 1);
  start(fixed, planned(fixed, 1), 1);
  start(fixed, planned(fixed, 3), 2);
  const plan = planned(fixed, 5);
  const reached = (mergesInCluster: number, source: OperatorPlan['source']) =>
    checkLimitReached({ ...plan, source }, fixed.context({ mergesInCluster }));
  t.equal(reached(3, 'checker'), null);
  t.strictSame(reached(2, 'checker'), { kind: 'limit', limit: 'mergesInCluster', storeId: 0, max: 2 });
  t.equal(reached(2, 'admin'), null);
});
