import type { OperatorPlan } from '../../operators/operator.js';
import { moveSteps } from '../../operators/plans.js';
import { isPolicyMove } from '../../operators/policy_moves.js';
import type { ShardRecord } from '../../state/state_records.js';
import { limitReached } from '../move_limits.js';
import type { PlanningContext } from '../planning_context.js';
import { block, type ChangeVerdict, decline, planUnless } from './balancer.js';
import { wouldOverload } from './scheduler.js';

type BalancingMove = { readonly from: number; readonly to: number } & Pick<OperatorPlan, 'kind' | 'reason'>;

/** Decides on a move that evens out the stores, by the limits and by the load that it would shift. */
export function decideBalancingMove(
  context: PlanningContext,
  shard: ShardRecord,
  { from, to, kind, reason }: BalancingMove,
): ChangeVerdict {
  const { view, loads, limits, isPaused } = context;
  const steps = moveSteps(view, shard, from, to, loads);
  const plan: OperatorPlan = { shardId: shard.shardId, kind, source: 'scheduler', steps, reason };
  if (wouldOverload(context, plan)) return decline({ kind: 'hot' });
  if (isPaused('policyMoves') && isPolicyMove(plan, view)) return block({ kind: 'paused', activity: 'policyMoves' });
  return planUnless(limitReached(plan, loads, limits), plan);
}
