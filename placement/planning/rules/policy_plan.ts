import type { PlanningContext } from '../planning_context.js';
import { checkShard } from '../checkers/check_shard.js';
import { describeBlockingReason } from '../blocking_reason.js';
import { computePlanEffect } from '../../operators/operator.js';
import { addInFlight } from '../../view/store_loads.js';
import type { PlacementRules } from './placement_rules.js';

/**
 * What a policy would change: the checkers look at each shard of the keyspace as if it were in force. Only
 * the first change of each is listed; what follows shows when that is done.
 */
export function planPolicy(context: PlanningContext, keyspaceId: number, rules: PlacementRules): string[] {
  const { view, loads } = context;
  const kinds = new Map<string, number>();
  const blocked = new Map<string, number>();
  const arrivals = new Map<number, number>();
  view.withRules(keyspaceId, rules, () => {
    for (const shard of view.state.shards.in(keyspaceId)) {
      const result = checkShard(context, shard);
      if (result.kind === 'blocked') {
        count(blocked, `${result.wants.reason}; ${describeBlockingReason(result.obstacle, view.nowMs)}`);
      } else if (result.kind === 'plan') {
        count(kinds, result.plan.kind);
        for (const storeId of computePlanEffect(result.plan).adds) count(arrivals, storeId);
        // Counted, so that the next shard's choice takes it into account.
        addInFlight(loads, view, result.plan);
      }
    }
  });
  return [
    ...[...kinds].map(([kind, n]) => `${n} shards: ${kind}`),
    ...[...arrivals].map(([storeId, n]) => `store ${storeId} gets ${n} replicas`),
    ...[...blocked].map(([reason, n]) => `${n} shards are blocked: ${reason}`),
  ];
}

function count<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
