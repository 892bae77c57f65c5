import { failedPrecondition, type TypedError } from '../../src/model/wire_errors.js';
import { distinctHosts } from './isolation.js';
import type { PlanningContext } from './planning_context.js';
import { computeFit, requirements } from './rules/fit.js';
import { namePolicy } from './rules/shard_policy.js';
import { compileSlots } from './rules/slots.js';
import { type NewReplica, ShardLayout } from './shard_layout.js';

type DrainPurpose = 'rule' | 'forced';

/**
 * Returns an error if the store's replicas cannot leave without breaking a rule, and otherwise null. It tries
 * one of the shards that depend on the store in the same way. The checkers protect each of the others.
 */
export function findDrainError(
  context: PlanningContext,
  storeId: number,
  purpose: DrainPurpose = 'rule',
): TypedError | null {
  const { view } = context;
  const tried = new Set<string>();
  for (const shardId of view.state.shards.idsOn(storeId)) {
    const shard = view.state.shards.find(shardId);
    const { rules, range, policyVoters } = view.policyOf(shard);
    const problem = context.findShortage(rules, storeId);
    if (problem === null) continue;
    const layout = new ShardLayout(context, shard, compileSlots(rules));
    const left = computeFit(layout.slots, layout.without(storeId));
    const name = [
      layout.slots.id,
      layout.roleOn(storeId),
      ...requirements.flatMap((one) => [layout.fit[one], left[one]]),
    ].join();
    if (tried.has(name)) continue;
    tried.add(name);
    if (canLeave(layout, storeId, purpose)) continue;
    const what =
      rules.voters === policyVoters
        ? namePolicy({ range }, view.state.keyspaces.find(shard.keyspaceId).name)
        : `shard ${shardId}`;
    const remedy =
      view.state.keyspaces.find(shard.keyspaceId).rules === undefined ? '' : '; add a store or change the policy first';
    return failedPrecondition('TOO_FEW_STORES', `store ${storeId} cannot be drained: ${what} ${problem}${remedy}`);
  }
  return null;
}

/** Whether a replica can leave although the other stores cannot meet all rules of its shard. */
function canLeave(layout: ShardLayout, from: number, purpose: DrainPurpose): boolean {
  const isLost = !layout.context.view.isReachable(from);
  const role = layout.roleOn(from);
  const addition: NewReplica = { role, from, purpose: isLost ? 'repair' : role === 'voter' ? purpose : 'rule' };
  if (addition.role === 'learner')
    return (
      isLost ||
      layout.listSpareLearners().some(({ storeId }) => storeId === from) ||
      layout.findTarget(addition) !== null
    );
  // Voters that are leaving already need their own replacements.
  const { context, current, slots } = layout;
  const open = [...context.loads.values()].filter(
    ({ store, acceptsReplicas }) => acceptsReplicas && store.storeId !== from && layout.mayVoteOn(store),
  );
  if (distinctHosts(open.map(({ store }) => store)) < Math.min(current.voters.length, slots.rules.voters)) return false;
  return layout.findTarget(addition) !== null || current.learners.some((store) => layout.mayPromote(addition, store));
}
