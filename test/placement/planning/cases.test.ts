import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { CheckResult } from '../../../placement/planning/checkers/check_result.js';
import { checkShard } from '../../../placement/planning/checkers/check_shard.js';
import { describeBlockingReason } from '../../../placement/planning/blocking_reason.js';
import { describePlannedSteps } from '../../../placement/operators/step.js';
import { balanceLeaders } from '../../../placement/planning/schedulers/balance_leaders.js';
import { balanceReplicas } from '../../../placement/planning/schedulers/balance_replicas.js';
import { evictLeaders } from '../../../placement/planning/schedulers/evict_leaders.js';
import { hotShards } from '../../../placement/planning/schedulers/hot_shards.js';
import { relieveDisks } from '../../../placement/planning/schedulers/relieve_disks.js';
import { scatterKeyspaces } from '../../../placement/planning/schedulers/scatter_keyspaces.js';
import type { Scheduler } from '../../../placement/planning/schedulers/scheduler.js';
import { fixedView, nowMs } from '../support/fixed_view.js';
import type { PlacementCase } from '../support/placement_cases.js';
import { readCaseFiles } from '../support/placement_cases.js';

const schedulers: Readonly<Record<string, Scheduler['plan']>> = {
  'balance-leaders': balanceLeaders,
  'balance-replicas': balanceReplicas,
  'evict-leaders': evictLeaders,
  'hot-shards': hotShards,
  'relieve-disks': relieveDisks,
  'scatter-keyspaces': scatterKeyspaces,
};

function described(result: CheckResult): string {
  if (result.kind === 'healthy') return 'healthy';
  if (result.kind === 'plan') return `${result.plan.kind}: ${describePlannedSteps(result.plan.steps).join('; ')}`;
  return `${result.kind}: ${result.desired.reason}; ${describeBlockingReason(result.blocker, nowMs)}`;
}

function checked({ view: spec, perStore }: PlacementCase): string {
  const { context, shards } = fixedView(spec);
  return described(checkShard(context({ perStore }), must(shards[0], 'a shard')));
}

for (const { file, of, cases } of readCaseFiles()) {
  t.test(file, async (t) => {
    for (const given of cases) {
      if (of === 'checkers') {
        t.equal(checked(given), given.finds, given.name);
        continue;
      }
      const schedule = must(schedulers[of], `a scheduler named ${of}`);
      const round = schedule(fixedView(given.view).context(given.limits));
      const plans = [...round].map((plan) => `${plan.shardId}: ${describePlannedSteps(plan.steps).join('; ')}`);
      t.strictSame(plans, given.plans, given.name);
    }
  });
}
