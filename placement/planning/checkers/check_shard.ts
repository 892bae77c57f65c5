import { isJointShard } from '../../../src/model/shard_rules.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { PlanningContext } from '../planning_context.js';
import { findRemovedMajority, hasLiveMajority, listMissingVoters } from '../../view/live_majority.js';
import { blocked, type CheckResult, chooseResult, repair, healthy } from './check_result.js';
import { checkLabels, checkLeaderLocation } from './label_checker.js';
import { checkDrainingLearners, checkLearnerRules, checkLearners } from './learner_checker.js';
import { checkMerge } from './merge_checker.js';
import { checkReplicas } from './replica_checker.js';
import { checkBoundary, checkSplit } from './split_checker.js';
import { ShardLayout } from '../shard_layout.js';

/** A check of a healthy shard costs about as much as this many visits to a shard. */
export const workPerCheck = 4;
/** More than the changes that replace every voter and learner of a shard. */
export const changesPerShardMax = 32;

type NamedChecker = readonly [name: string, check: (layout: ShardLayout) => CheckResult];

/** Learners are checked before voters, because an orphaned learner may become the missing voter. */
const layoutCheckers: readonly NamedChecker[] = [
  ['learners', checkLearners],
  ['replicas', checkReplicas],
  ['learner-drain', checkDrainingLearners],
  ['labels', checkLabels],
  ['learner-rules', checkLearnerRules],
];

/** The checkers in order of priority. Optimizations come last. */
const checkers: readonly NamedChecker[] = [
  ['joint', checkJoint],
  ['contradiction', checkContradiction],
  ...layoutCheckers,
  ['leader-place', checkLeaderLocation],
  ['split', ({ context, shard }) => checkSplit(context, shard)],
  ['merge', ({ context, shard }) => checkMerge(context, shard)],
];

/**
 * A shard that contains a boundary is split first, because no rules apply to all of its keys. While the split
 * must wait, only a lost or draining replica is replaced, by the rules of the shard's first keys.
 */
export function selectCheckers({ view }: PlanningContext, shard: ShardRecord): readonly NamedChecker[] {
  // Any other change could remove a contradicted replica.
  if (view.findContradicted(shard) !== undefined) return named('joint', 'contradiction', 'leader-place');
  const { boundary } = view.policyOf(shard);
  if (boundary === undefined) return checkers;
  const needsRepair = shard.replicas.some(
    ({ storeId, replicaId }) =>
      view.isDown(storeId) || view.isQuarantined(replicaId) || view.state.stores.get(storeId)?.state === 'draining',
  );
  const split: NamedChecker = ['split', ({ context }) => checkBoundary(context, shard, boundary)];
  return [
    ...named('joint', 'contradiction'),
    split,
    ...(needsRepair ? named('learners', 'replicas', 'learner-drain', 'leader-place') : []),
  ];
}

function named(...names: string[]): NamedChecker[] {
  return checkers.filter(([name]) => names.includes(name));
}

/** Checks one shard. A shard without a leader cannot be repaired: its group must elect one first. */
export function checkShard(context: PlanningContext, shard: ShardRecord): CheckResult {
  if (context.view.findLiveLeader(shard.shardId) === undefined) return checkElection(context, shard);
  // The stores reject any change until the merge has completed or been rolled back.
  if (shard.merge?.into !== undefined) return blocked('merge-shards', 'a merge is in progress', { kind: 'merging' });
  const layout = new ShardLayout(context, shard);
  return addShortage(layout, chooseResult(run(selectCheckers(context, shard), layout)));
}

/** Adds the cause that the blocked shards of a policy share, so that it can be reported once. */
function addShortage({ context, shard: { keyspaceId }, slots }: ShardLayout, result: CheckResult): CheckResult {
  if (result.kind !== 'blocked' || (result.blocker.kind !== 'noCandidate' && result.blocker.kind !== 'label'))
    return result;
  const text =
    context.view.state.keyspaces.get(keyspaceId)?.rules === undefined ? null : context.findShortage(slots.rules);
  return text === null ? result : { ...result, shortage: { keyspaceId, text } };
}

/** Runs only the checkers that change replicas. The shard may be the preview of a change. */
export function checkLayout(layout: ShardLayout): CheckResult {
  return chooseResult(run(layoutCheckers, layout));
}

/** Returns a plan that copies no data, or `healthy`. */
export function checkWithoutMoves(context: PlanningContext, shard: ShardRecord): CheckResult {
  const result = chooseResult(run(named('leader-place', 'split'), new ShardLayout(context, shard)));
  return result.kind === 'plan' ? result : healthy;
}

function* run(some: readonly NamedChecker[], layout: ShardLayout): Iterable<CheckResult> {
  for (const [, check] of some) {
    const result = check(layout);
    if (result !== healthy) yield result;
  }
}

/** Says whether a shard without a leader can elect one. */
export function checkElection({ view }: PlanningContext, shard: ShardRecord): CheckResult {
  const removedStoreIds = findRemovedMajority(view, shard);
  if (removedStoreIds !== undefined)
    return blocked('elect-leader', 'its group cannot elect a leader', { kind: 'noLeader', removedStoreIds });
  const reason = 'its group has to elect a leader';
  // A new placement leader has not heard from all stores yet.
  if (!view.isWarmedUp() || hasLiveMajority(view, shard)) return blocked('elect-leader', reason, { kind: 'noLeader' });
  const missingStoreIds = listMissingVoters(view, shard).filter((storeId) => !view.state.wasRemoved(storeId));
  return blocked('elect-leader', reason, { kind: 'noLeader', missingStoreIds });
}

function checkContradiction({ context: { view }, shard }: ShardLayout): CheckResult {
  const replica = view.findContradicted(shard);
  if (replica === undefined) return healthy;
  const reason = `the replica on store ${replica.storeId} contradicts its group`;
  return blocked('replace-contradicted-replica', reason, { kind: 'contradiction' });
}

/** Leaves an abandoned joint configuration, which tolerates fewer failures than either of its halves. */
function checkJoint({ shard }: ShardLayout): CheckResult {
  if (!isJointShard(shard)) return healthy;
  return repair(shard, 'leave-joint', 'a joint configuration was left behind', [{ kind: 'leaveJoint' }]);
}
