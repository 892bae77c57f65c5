import type { Operator } from '../../../placement/operators/operator.js';
import type { ShardRecord } from '../../../placement/state/state_records.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type { ChangeReplicas } from '../../../src/gen/skerry/v1/placement.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { describeShard, type FickleCluster, listHolders } from './fickle_cluster.js';

/** How long after its start a store may still count as absent: it must report, and its leaders must notice it. */
const returnMs = 8_000;

/**
 * No voter is added to a store that drains, or removed for a reason that has ended. The rule is checked as
 * placement sends a command, because one that is on its way cannot be called back.
 */
export function checkVoterChange(cluster: FickleCluster, { shardId, changes }: ChangeReplicas): void {
  const { view, planner } = cluster.work;
  const shard = view.state.shards.find(shardId);
  const operator = planner.table.onShard(shardId);
  const added = changes.filter(({ role }) => role === ReplicaRole.VOTER).map(({ storeId }) => storeId);
  const removed = changes
    .filter(
      ({ role, storeId }) => role === ReplicaRole.UNSPECIFIED && replicaOn(shard, storeId)?.role === ReplicaRole.VOTER,
    )
    .map(({ storeId }) => storeId);
  if (added.length + removed.length === 0) return;
  const what = `${operator?.plan.kind ?? 'no operator'} of ${describeShard(shard)}: +${added.join()} -${removed.join()}`;
  cluster.log(what);
  if (added.some((storeId) => cluster.stateOf(storeId) === 'draining'))
    cluster.report(`a draining store gets a voter: ${what}`);
  if (removed.length > 0 && (operator === undefined || !isRemovalWanted(cluster, shard, operator, { added, removed })))
    cluster.report(`a voter is removed without a reason: ${what}`);
}

function isRemovalWanted(
  cluster: FickleCluster,
  shard: ShardRecord,
  { operatorId, plan, rollback }: Operator,
  { added, removed }: { readonly added: readonly number[]; readonly removed: readonly number[] },
): boolean {
  if (rollback !== null) return false;
  // The administrator's own record of the policy lags behind its commit.
  const { voters: wanted, votersOn } = cluster.work.view.effectiveRules(shard);
  const isMisplaced = (storeId: number): boolean => votersOn.length > 0 && cluster.labelOf(storeId, 'disk') !== 'ssd';
  const isAbsent = (storeId: number): boolean =>
    !cluster.isRunning(storeId) || cluster.clock.nowMs - (cluster.startedAtMs.get(storeId) ?? 0) < returnMs;
  const isLeaving = (storeId: number): boolean => cluster.stateOf(storeId) === 'draining' || isAbsent(storeId);
  const before = listHolders(shard, ReplicaRole.VOTER);
  const after = [...before.filter((storeId) => !removed.includes(storeId)), ...added];
  // One change can make room for the replacement of a learner.
  if (added.length > 0 && listHolders(shard).some(isLeaving) && plan.steps.length > 4) return true;
  if (added.length > 0 && removed.some(isLeaving)) return true;
  // An administrator may put a voter on an excluded store, but must be told (docs/ranges.md).
  if (after.filter(isMisplaced).length > before.filter(isMisplaced).length)
    return cluster.warnedOperatorIds.has(operatorId);
  if (after.length < before.length) return after.length >= wanted;
  if (plan.source !== 'checker' || plan.kind === 'merge-shards' || plan.kind === 'add-learner') return true;
  const crowding = (storeIds: readonly number[]): number =>
    storeIds.flatMap((one) => storeIds.filter((id) => cluster.labelOf(id, 'zone') === cluster.labelOf(one, 'zone')))
      .length;
  return after.length > before.length || removed.some(isMisplaced) || crowding(after) < crowding(before);
}
