import { layoutSteps } from '../../operators/plans.js';
import type { Layout } from '../rules/fit.js';
import type { NewReplica, ShardLayout } from '../shard_layout.js';
import { blocked, type CheckResult, type DesiredChange, repair } from './check_result.js';

/** Plans one operator that gives the shard another layout. */
export function planLayout(
  { context, shard }: ShardLayout,
  { kind, reason }: DesiredChange,
  next: Layout,
): CheckResult {
  return repair(shard, kind, reason, layoutSteps(context.view, shard, next, context.loads));
}

/**
 * Plans a new replica on the best store. If no store can take it, other replicas may make room. As a last
 * resort, a learner that a rule requires takes the place of a lost or missing voter.
 */
export function planAddition(layout: ShardLayout, desired: DesiredChange, addition: NewReplica): CheckResult {
  const target = layout.findTarget(addition);
  if (target !== null) return planLayout(layout, desired, layout.with(addition, target.store));
  const found = layout.search(addition.role === 'learner' && addition.from === 0 ? 'learners' : 'voters');
  if (found !== null) return planLayout(layout, desired, found);
  const learner = layout.findLearnerToPromote(addition);
  if (learner !== undefined) return planLayout(layout, desired, layout.with(addition, learner));
  return blocked(desired.kind, desired.reason, { kind: 'noCandidate', rejected: layout.listRejections(addition) });
}
