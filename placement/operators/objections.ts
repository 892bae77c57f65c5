import { isJointShard, replicaOn } from '../../src/model/shard_rules.js';
import { diskBalanceRatioMax } from '../limits.js';
import { countKeptBytes } from '../view/store_space.js';
import { describeViolation } from '../planning/rules/describe_rules.js';
import {
  computeFit,
  findImprovement,
  findRegression,
  type Layout,
  readLayout,
  requirements,
} from '../planning/rules/fit.js';
import { leaderRank } from '../planning/rules/leader_rank.js';
import { compileSlots, mayHold, type Slots } from '../planning/rules/slots.js';
import { evictionReason } from '../planning/schedulers/evict_leaders.js';
import { findSlots } from '../planning/shard_layout.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { computePlanEffect, listOwnLearners, type Operator, type OperatorPlan, type PlanEffect } from './operator.js';
import { previewSteps } from './plans.js';

/*
 * Decides whether an operator should go on. The controller asks before every command and at every tick, so no
 * change of a store, a drain or a policy has to announce itself. There are four kinds of objections:
 *
 * - The operator's reason has ended. Its kind names the reason (`reasons` below), so every record in the journal
 *   has it, whichever release wrote it.
 * - A store that would get a replica or the leadership is being given up.
 * - The result would break a rule of the policy.
 * - A sole voter would come to depend on a second one, although no policy or request asks for two.
 *
 * An objection that exists when the operator is created is waived, because its author knew of it: a repair or a
 * forced change may break a rule. Any later one ends the operator.
 */

export interface Objection {
  /** Names the objection in an operator's waivers. The journal stores it. */
  readonly key: string;
  readonly text: string;
}

/** What is left of an operator. */
interface Change {
  readonly view: ClusterView;
  readonly shard: ShardRecord;
  readonly plan: OperatorPlan;
  readonly effect: PlanEffect;
  readonly slots: Slots;
  /** The layout if the operator ended now, and if it completed. */
  readonly before: Layout;
  readonly after: Layout;
}

/** Returns why the reason has ended, or null while it lasts. */
type Reason = (change: Change) => string | null;

const unless = (holds: boolean, text: string): string | null => (holds ? null : text);

/** Nothing that can happen later makes the change wrong, apart from the other objections. */
const lasting: Reason = () => null;

const lacksVoter: Reason = ({ before, slots }) =>
  unless(before.voters.length < slots.rules.voters, 'the shard no longer lacks a voter');

const improvesLayout: Reason = ({ slots, before, after }) =>
  unless(
    findImprovement(computeFit(slots, before), computeFit(slots, after)) !== null,
    'the policy no longer asks for this change',
  );

const keepsLayout: Reason = ({ slots, before, after }) =>
  unless(
    findRegression(computeFit(slots, before), computeFit(slots, after)) === null,
    'the change would now place the shard less well',
  );

const keepsLeaderRank: Reason = (change) =>
  unless(compareLeaderRanks(change) <= 0, `the policy now ranks store ${change.effect.leaderTo} below the leader's`);

/** The reason of each kind of operator that a checker or a scheduler plans. */
export const reasons: Readonly<Record<string, Reason>> = {
  'drain-replica': () => 'the drain has ended',
  'replace-down-replica': (change) => unless(change.effect.removes.some(isAway(change)), 'the store has returned'),
  'replace-damaged-replica': lasting,
  'renew-damaged-replica': lasting,
  'replace-damaged-learner': lasting,
  'add-replica': lacksVoter,
  'remove-extra-replica': ({ before, slots }) =>
    unless(before.voters.length > slots.rules.voters, 'the shard no longer has too many voters'),
  'move-misplaced-replica': improvesLayout,
  'add-learner': improvesLayout,
  'promote-learner': (change) => lacksVoter(change) && improvesLayout(change),
  'remove-learner': (change) => (change.effect.removes.some(mustLeave(change)) ? null : keepsLayout(change)),
  'leave-joint': lasting,
  'relieve-disk': (change) => unless(change.effect.removes.some(isFull(change)), 'the disk is no longer too full'),
  'balance-replica': keepsLayout,
  'scatter-replica': keepsLayout,
  'move-hot-replica': keepsLayout,
  'evict-leader': (change) => {
    const store = findLeaderStore(change);
    return unless(store === undefined || evictionReason(change.view, store) !== null, "the leader's store may keep it");
  },
  'place-leader': (change) => unless(compareLeaderRanks(change) < 0, 'the policy no longer prefers another leader'),
  'balance-leader': keepsLeaderRank,
  'move-hot-leader': keepsLeaderRank,
  'split-shard': lasting,
  'split-hot-shard': lasting,
  'split-at-boundary': ({ view, shard }) =>
    unless(view.policyOf(shard).boundary !== undefined, 'the shard no longer contains a boundary'),
  'merge-shards': ({ view, shard, plan }) => {
    const last = plan.steps.at(-1);
    const target = last?.kind === 'mergeShards' ? view.state.shards.get(last.targetShardId) : undefined;
    return unless(target === undefined || !view.areSeparated(shard, target), 'a boundary now separates the shards');
  },
};

/** The key of the objection that an operator's reason has ended. */
export const lapsedKey = 'reason';

/** Returns the first objection that the operator's author did not know of, or null. */
export function findNewObjection(view: ClusterView, shard: ShardRecord, operator: Operator): Objection | null {
  return listObjections(view, shard, operator).find(({ key }) => !operator.waivers.includes(key)) ?? null;
}

export function listObjections(view: ClusterView, shard: ShardRecord, operator: Operator): Objection[] {
  // A joint configuration can only be completed, and the stores decide a merge that they have begun.
  if (isJointShard(shard) || shard.merge?.into !== undefined) return [];
  const change = describeChange(view, shard, operator);
  const lapse = findLapse(change);
  return [
    ...(lapse === null ? [] : [{ key: lapsedKey, text: lapse }]),
    ...listLeaving(change),
    ...listBreaches(change),
    ...listTwoVoters(change),
  ];
}

/** The waivers of an operator whose record has none. It may have been meant to break the rules that it breaks. */
export function guessWaivers(view: ClusterView, shard: ShardRecord, operator: Operator): string[] {
  return listBreaches(describeChange(view, shard, operator)).map(({ key }) => key);
}

function describeChange(view: ClusterView, shard: ShardRecord, operator: Operator): Change {
  const { plan, currentStep } = operator;
  const own = listOwnLearners(operator, shard);
  return {
    view,
    shard,
    plan,
    effect: computePlanEffect(plan),
    slots: findSlots({ view, stores: view.state.stores }, shard),
    before: readLayout(view.state, { ...shard, replicas: shard.replicas.filter((replica) => !own.includes(replica)) }),
    after: readLayout(view.state, previewSteps(shard, plan.steps.slice(currentStep))),
  };
}

function findLapse(change: Change): string | null {
  const { plan, effect, before, after } = change;
  // An administrator's request lasts until it is canceled.
  if (plan.source === 'admin') return null;
  // Once the voters are in place, the remaining steps only tidy up.
  const changesVoters = plan.steps.some(({ kind }) => kind === 'enterJoint' || kind === 'promoteLearner');
  const isInPlace = before.voters.length === after.voters.length && listNew(before.voters, after.voters).length === 0;
  if (changesVoters && isInPlace) return null;
  // A replica that has to leave is a reason for any change that removes it, so its copy is not wasted.
  const isReplacing = effect.adds.length > 0 && effect.removes.some(mustLeave(change));
  return isReplacing ? null : (reasons[plan.kind] ?? lasting)(change);
}

function mustLeave({ view, shard }: Change): (storeId: number) => boolean {
  return (storeId) =>
    view.state.stores.get(storeId)?.state === 'draining' ||
    view.isDown(storeId) ||
    view.isQuarantined(replicaOn(shard, storeId)?.replicaId ?? 0);
}

/** A new placement leader does not know for how long a store has been silent, so any absence counts. */
function isAway({ view, shard }: Change): (storeId: number) => boolean {
  return (storeId) =>
    !view.isPresent(storeId) ||
    view.links.isUnreachable(storeId) ||
    view.findProgress(shard.shardId, replicaOn(shard, storeId)?.replicaId ?? 0)?.down !== false;
}

function isFull({ view }: Change): (storeId: number) => boolean {
  return (storeId) => {
    const report = view.report(storeId);
    return (
      report === undefined ||
      report.diskFull ||
      countKeptBytes(report) >= diskBalanceRatioMax * view.capacityBytes(storeId)
    );
  };
}

function findLeaderStore({ view, shard }: Change): StoreRecord | undefined {
  return view.state.stores.get(view.findLeader(shard.shardId)?.leaderStoreId ?? 0);
}

/** Negative if the policy prefers the new leader's store to the present one's, or if there is no leader. */
function compareLeaderRanks(change: Change): number {
  const [from, to] = [findLeaderStore(change), change.view.state.stores.get(change.effect.leaderTo)];
  if (from === undefined || to === undefined) return -1;
  const [fromRank, toRank] = [leaderRank(change.slots.rules, from), leaderRank(change.slots.rules, to)];
  return Number(toRank > fromRank) - Number(toRank < fromRank);
}

function listNew(before: readonly StoreRecord[], after: readonly StoreRecord[]): StoreRecord[] {
  return after.filter((store) => !before.includes(store));
}

function listLeaving({ view, effect, before, after }: Change): Objection[] {
  const isTransfer = effect.adds.length + effect.removes.length === 0;
  const heir = isTransfer ? view.state.stores.get(effect.leaderTo) : undefined;
  const gaining = [...listNew(before.voters, after.voters), ...listNew(before.learners, after.learners)];
  const leaving = gaining.filter(({ state }) => state === 'draining');
  if (heir !== undefined && heir.state !== 'up') leaving.push(heir);
  return leaving.map((store) => ({
    key: `store ${store.storeId}`,
    text: evictionReason(view, store) ?? `store ${store.storeId} was removed`,
  }));
}

/** The policy may have changed since the operator began. */
function listTwoVoters({ plan, slots, before }: Change): Objection[] {
  const isDue = plan.source !== 'admin' && before.voters.length === 1 && slots.rules.voters > 2;
  return isDue && plan.steps.some(({ kind }) => kind === 'promoteLearner')
    ? [{ key: 'two voters', text: 'the shard would depend on both of two voters' }]
    : [];
}

/** It leaves out the learners of overrides, which change with the operator that an administrator requests. */
function listBreaches({ slots: { rules }, before, after }: Change): Objection[] {
  const slots = compileSlots(rules);
  const [was, willBe] = [computeFit(slots, before), computeFit(slots, after)];
  const broken = requirements.filter((criterion) => willBe[criterion] > was[criterion]);
  const breaches = broken.map((criterion) => ({
    key: criterion,
    text: `the shard would not meet its policy: ${describeViolation(criterion, slots, after)}`,
  }));
  // The counts do not show a move from one wrong store to another.
  const misplaced = listNew(before.voters, after.voters).filter((store) => !mayHold(slots, 'voter', store));
  return [
    ...misplaced.map(({ storeId }) => ({
      key: `labels ${storeId}`,
      text: `the policy does not allow a voter on store ${storeId}`,
    })),
    ...breaches,
  ];
}
