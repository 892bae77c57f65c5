import type { PlanningContext } from '../planning_context.js';
import { checkShard } from '../checkers/check_shard.js';
import { describeBlockingReason } from '../blocking_reason.js';
import { computePlanEffect } from '../../operators/operator.js';
import type { Steps } from '../../paced_work.js';
import { checkWork } from '../checkers/check_result.js';
import { addInFlight } from '../../view/store_loads.js';
import type { PlacementRules } from './placement_rules.js';
import { plural } from '../../../src/base/plural.js';

/** A check of a healthy shard costs about as much as this many visits to a shard. */
const workPerCheck = 4;

/**
 * Previews a policy by running the checkers on each shard of the keyspace as if the policy were set. Only the
 * first change of each shard is listed, because later changes depend on its result.
 */
export function* planPolicy(context: PlanningContext, keyspaceId: number, rules: PlacementRules): Steps<string[]> {
  const { view, loads } = context;
  const kinds = new Map<string, number>();
  const blocked = new Map<string, number>();
  const arrivals = new Map<number, number>();
  for (const shard of view.state.shards.in(keyspaceId)) {
    const result = view.withRules(keyspaceId, rules, () => checkShard(context, shard));
    if (result.kind === 'blocked') {
      count(blocked, `${result.desired.reason}; ${describeBlockingReason(result.blocker, view.nowMs)}`);
    } else if (result.kind === 'plan') {
      count(kinds, result.plan.kind);
      for (const storeId of computePlanEffect(result.plan).adds) count(arrivals, storeId);
      // Count the plan as in flight, so that the choice for the next shard takes it into account.
      addInFlight(loads, view, result.plan);
    }
    yield workPerCheck * checkWork(result, loads.size);
  }
  return [
    ...[...kinds].map(([kind, n]) => `${plural(n, 'shard')}: ${kind}`),
    ...[...arrivals].map(([storeId, n]) => `store ${storeId} gets ${plural(n, 'replica')}`),
    ...[...blocked].map(([reason, n]) => `${plural(n, 'shard is', 'shards are')} blocked: ${reason}`),
  ];
}

function count<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
