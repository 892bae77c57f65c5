import { isJointShard } from '../../../src/model/shard_rules.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { PlanningContext } from '../planning_context.js';
import { blocked, type Checker, type CheckResult, repair, healthy } from './check_result.js';
import { checkLabels, checkLeaderLocation } from './label_checker.js';
import { checkLearnerRules, checkLearners } from './learner_checker.js';
import { checkMerge } from './merge_checker.js';
import { checkReplicas } from './replica_checker.js';
import { checkBoundary, checkSplit } from './split_checker.js';

type NamedChecker = readonly [name: string, check: Checker];

/**
 * The checkers in order of priority. Learners are checked before voters, because an orphaned learner may
 * become the missing voter. Optimizations come last.
 */
const checkers: readonly NamedChecker[] = [
  ['joint', checkJoint],
  ['contradiction', checkContradiction],
  ['learners', checkLearners],
  ['replicas', checkReplicas],
  ['labels', checkLabels],
  ['learner-rules', checkLearnerRules],
  ['leader-place', checkLeaderLocation],
  ['split', checkSplit],
  ['merge', checkMerge],
];

/**
 * A shard that contains a boundary is split first, because no rules apply to all of its keys. While the split
 * must wait, only a lost or draining replica is replaced, by the rules of the shard's first keys.
 */
export function selectCheckers({ view }: PlanningContext, shard: ShardRecord): readonly NamedChecker[] {
  const { boundary } = view.policyOf(shard);
  if (boundary === undefined) return checkers;
  const needsRepair = shard.replicas.some(
    ({ storeId, replicaId }) =>
      view.isDown(storeId) || view.isQuarantined(replicaId) || view.state.stores.get(storeId)?.state === 'draining',
  );
  const named = (...names: string[]): NamedChecker[] => checkers.filter(([name]) => names.includes(name));
  const split: NamedChecker = ['split', (context) => checkBoundary(context, shard, boundary)];
  return [...named('joint', 'contradiction'), split, ...(needsRepair ? named('learners', 'replicas') : [])];
}

/** Checks one shard. A shard without a leader cannot be repaired: its group must elect one first. */
export function checkShard(context: PlanningContext, shard: ShardRecord): CheckResult {
  if (context.view.findLiveLeader(shard.shardId) === undefined) return leaderless;
  // The stores reject any change until the merge has completed or been rolled back.
  if (shard.merge?.into !== undefined) return blocked('merge-shards', 'a merge is in progress', { kind: 'merging' });
  let deferred = healthy;
  for (const [, check] of selectCheckers(context, shard)) {
    const result = check(context, shard);
    if (result.kind === 'plan') return result;
    if (result.kind === 'blocked') {
      // Repairs stay blocked for as long as a zone is down, which is when the leader's fallbacks matter.
      const transfer = checkLeaderLocation(context, shard);
      return transfer.kind === 'plan' ? transfer : result;
    }
    if (result.kind === 'deferred') deferred = result;
  }
  return deferred;
}

/** The result for every shard without a leader. */
export const leaderless: CheckResult = blocked('elect-leader', 'its group has to elect a leader', { kind: 'noLeader' });

/** Blocks all later checkers, because any of their repairs could remove the contradicted replica. */
function checkContradiction({ view }: PlanningContext, shard: ShardRecord): CheckResult {
  const replica = view.findContradicted(shard);
  if (replica === undefined) return healthy;
  const reason = `the replica on store ${replica.storeId} contradicts its group`;
  return blocked('replace-contradicted-replica', reason, { kind: 'contradiction' });
}

/** Leaves an abandoned joint configuration, which tolerates fewer failures than either of its halves. */
function checkJoint(_context: PlanningContext, shard: ShardRecord): CheckResult {
  if (!isJointShard(shard)) return healthy;
  return repair(shard, 'leave-joint', 'a joint configuration was left behind', [{ kind: 'leaveJoint' }]);
}
