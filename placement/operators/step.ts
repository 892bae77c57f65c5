import { isJointShard, replicaOn, unmetMergePrecondition } from '../../src/model/shard_rules.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import { type Replica, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import {
  mergeTimeoutMs,
  stepCopyMsPerMib,
  stepTimeoutMsCopy,
  stepTimeoutMsShort,
  stepTimeoutMsTransfer,
} from '../limits.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { ShardRecord } from '../state/state_records.js';
import { mayCopyYield } from './copy_urgency.js';
import { findQuorumLoss, type VoterChange } from './quorum_check.js';

/**
 * One step of an operator. A step describes a desired state of the shard rather than a command, and is
 * complete when the shard is in that state, regardless of the cause. Every step is therefore idempotent, and
 * another placement leader can resume it. Steps identify replicas by store, because a shard has at most one
 * replica per store.
 */
export type Step =
  /** Complete when the learner has caught up. A replicaId of 0 is replaced by a new id at admission. */
  | { readonly kind: 'addLearner'; readonly storeId: number; readonly replicaId: number }
  | ({ readonly kind: 'promoteLearner'; readonly storeId: number } & VoterStep)
  /** One joint change that promotes learners and removes voters together. */
  | ({
      readonly kind: 'enterJoint';
      readonly promote: readonly number[];
      readonly remove: readonly number[];
    } & VoterStep)
  | { readonly kind: 'leaveJoint' }
  | ({ readonly kind: 'removePeer'; readonly storeId: number; readonly replicaId: number } & VoterStep)
  | { readonly kind: 'transferLeader'; readonly storeId: number }
  | {
      readonly kind: 'splitShard';
      /** An empty key splits the shard near its middle. */
      readonly splitKey: Buffer;
      /** Makes an empty key split the shard where that divides its requests. */
      readonly byLoad?: true;
      readonly newShardId: number;
      readonly newReplicaIds: readonly number[];
      /** The step is complete when the shard's version exceeds this one. */
      readonly version: number;
    }
  | {
      /** Complete when the source shard no longer exists. */
      readonly kind: 'mergeShards';
      readonly targetShardId: number;
      /** The shard's version when the step was planned. */
      readonly version: number;
    };

interface VoterStep {
  /** Lets a forced change make the shard depend on a store in maintenance. */
  readonly ignoresMaintenance?: true;
}

export type StepState =
  | { readonly state: 'done' }
  /** A command must be sent to the shard's leader. */
  | { readonly state: 'send'; readonly command: NonNullable<StoreCommand['command']> }
  | { readonly state: 'wait'; readonly reason: string }
  /** The shard has changed, and the step no longer applies. */
  | { readonly state: 'broken'; readonly reason: string; readonly absentStoreId?: number };

const done: StepState = { state: 'done' };
const broken = (reason: string): StepState => ({ state: 'broken', reason });
const wait = (reason: string): StepState => ({ state: 'wait', reason });
const send = (command: NonNullable<StoreCommand['command']>): StepState => ({ state: 'send', command });

type StepKind = Step['kind'];
export type StepOf<K extends StepKind> = { [P in K]: Extract<Step, { kind: P }> }[K];

/** The changes that a step makes to the stores of its shard, by store id. */
export interface StepEffect {
  readonly adds?: readonly number[];
  readonly promotes?: readonly number[];
  readonly removes?: readonly number[];
  readonly leaderTo?: number;
}

/** Everything that depends on the kind of a step. */
interface StepRules<K extends StepKind> {
  readonly describe: (step: StepOf<K>, hasOldReplica: boolean) => string;
  readonly evaluate: (step: StepOf<K>, shard: ShardRecord, view: ClusterView) => StepState;
  /** The time without progress after which the step of an empty shard times out. */
  readonly timeoutMs: number;
  /** The additional time for each MiB of the shard, if the step's work grows with it. */
  readonly timeoutMsPerMib?: number;
  readonly effect?: (step: StepOf<K>) => StepEffect;
  /** Fills in the ids that the plan left open. */
  readonly assignIds?: (step: StepOf<K>, nextId: () => number) => StepOf<K>;
  /** The id of the replica that the step adds to its shard. */
  readonly addedReplicaId?: (step: StepOf<K>) => number;
  /** Whether a store's FailedPrecondition ends the operator. By default, the command is resent. */
  readonly isFinalReason?: (reason: string) => boolean;
}

const stepRules: { readonly [K in StepKind]: StepRules<K> } = {
  addLearner: {
    describe: ({ storeId }, hasOldReplica) => `${hasOldReplica ? 'wait for' : 'add'} learner on store ${storeId}`,
    evaluate: addLearner,
    timeoutMs: stepTimeoutMsCopy,
    timeoutMsPerMib: stepCopyMsPerMib,
    effect: ({ storeId }) => ({ adds: [storeId] }),
    assignIds: (step, nextId) => (step.replicaId === 0 ? { ...step, replicaId: nextId() } : step),
    addedReplicaId: ({ replicaId }) => replicaId,
  },
  promoteLearner: {
    describe: ({ storeId }) => `promote learner on store ${storeId}`,
    evaluate: promoteLearner,
    timeoutMs: stepTimeoutMsShort,
    effect: ({ storeId }) => ({ promotes: [storeId] }),
  },
  enterJoint: {
    describe: ({ promote, remove }) => `enter joint: promote ${storeList(promote)}, remove ${storeList(remove)}`,
    evaluate: enterJoint,
    timeoutMs: stepTimeoutMsShort,
    effect: ({ promote, remove }) => ({ promotes: promote, removes: remove }),
  },
  leaveJoint: {
    describe: () => 'leave joint',
    evaluate: (_step, shard) => (isJointShard(shard) ? changeReplicas(shard, [], true) : done),
    timeoutMs: stepTimeoutMsShort,
  },
  removePeer: {
    describe: ({ storeId }) => `remove replica on store ${storeId}`,
    evaluate: removePeer,
    timeoutMs: stepTimeoutMsShort,
    effect: ({ storeId }) => ({ removes: [storeId] }),
  },
  transferLeader: {
    describe: ({ storeId }) => `transfer leader to store ${storeId}`,
    evaluate: transferLeader,
    timeoutMs: stepTimeoutMsTransfer,
    effect: ({ storeId }) => ({ leaderTo: storeId }),
  },
  splitShard: {
    describe: ({ splitKey, byLoad }) => {
      if (splitKey.length > 0) return 'split at the given key';
      return byLoad ? 'split where the load divides' : 'split near the middle';
    },
    evaluate: splitShard,
    timeoutMs: stepTimeoutMsShort,
    assignIds: (step, nextId) =>
      step.newShardId === 0 ? { ...step, newShardId: nextId(), newReplicaIds: step.newReplicaIds.map(nextId) } : step,
    isFinalReason: isFinalForSplitOrMerge,
  },
  mergeShards: {
    describe: ({ targetShardId }) => `merge into shard ${targetShardId}`,
    evaluate: mergeShards,
    timeoutMs: mergeTimeoutMs,
    isFinalReason: isFinalForSplitOrMerge,
  },
};

/** Returns false for a kind of step that a later version added. */
export function isKnownStep({ kind }: Pick<Step, 'kind'>): boolean {
  return Object.hasOwn(stepRules, kind);
}

/** Returns a human-readable description of a step. `operator` is null for a plan that has not been admitted. */
export function describeStep<K extends StepKind>(
  step: StepOf<K>,
  operator: { readonly operatorId: number } | null,
): string {
  const rules = stepRules[step.kind];
  const hasOldReplica =
    operator === null ? (rules.addedReplicaId?.(step) ?? 0) !== 0 : namesOldReplica(step, operator.operatorId);
  return rules.describe(step, hasOldReplica);
}

/** Describes the steps of a plan that has not been admitted. */
export function describePlannedSteps(steps: readonly Step[]): string[] {
  return steps.map((step) => describeStep(step, null));
}

/** Evaluates a step against the shard's current state. */
export function evaluateStep<K extends StepKind>(step: StepOf<K>, shard: ShardRecord, view: ClusterView): StepState {
  return stepRules[step.kind].evaluate(step, shard, view);
}

export function stepTimeoutMs(step: Step, shardBytes: number): number {
  return stepRules[step.kind].timeoutMs + stepCopyMs(step, shardBytes);
}

/** The time that a step is allowed for the data that it copies. */
export function stepCopyMs({ kind }: Step, shardBytes: number): number {
  return Math.floor(shardBytes / 2 ** 20) * (stepRules[kind].timeoutMsPerMib ?? 0);
}

export function stepEffect<K extends StepKind>(step: StepOf<K>): StepEffect {
  return stepRules[step.kind].effect?.(step) ?? {};
}

/** Returns the step as part of a forced change, which does not wait for the end of a store's maintenance. */
export function ignoreMaintenance(step: Step): Step {
  const changesVoters = step.kind === 'promoteLearner' || step.kind === 'enterJoint' || step.kind === 'removePeer';
  return changesVoters ? { ...step, ignoresMaintenance: true } : step;
}

/** Returns the step with an id from `nextId` in each place that its plan left open. */
export function assignStepIds<K extends StepKind>(step: StepOf<K>, nextId: () => number): StepOf<K> {
  return stepRules[step.kind].assignIds?.(step, nextId) ?? step;
}

/**
 * Whether the replica that a step would add is older than the operator, which means that it existed and has
 * been removed. Its id must not be reused, because a removed replica cannot rejoin its group (INV-43).
 */
export function namesOldReplica<K extends StepKind>(step: StepOf<K>, operatorId: number): boolean {
  return (stepRules[step.kind].addedReplicaId?.(step) ?? Infinity) < operatorId;
}

/** Whether a store's error is permanent. Commands that must wait or were not committed are retried. */
export function isFinalError(step: Step | undefined, { detail }: TypedError): boolean {
  if (detail?.$case === 'invalidArgument') return true;
  if (detail?.$case !== 'failedPrecondition' || step === undefined) return false;
  return stepRules[step.kind].isFinalReason?.(detail.value.reason) ?? false;
}

function isFinalForSplitOrMerge(reason: string): boolean {
  return !reason.startsWith('PROPOSAL_') && reason !== 'MERGE_REPLICA_BEHIND' && reason !== 'MERGE_NO_TARGET';
}

function storeList(storeIds: readonly number[]): string {
  return storeIds.length === 0 ? 'none' : `store ${storeIds.join(', ')}`;
}

/** Returns the shard's highest replica id, or 0 without a shard. Later replicas have higher ids (INV-43). */
export function highestId(shard: ShardRecord | undefined): number {
  return Math.max(0, ...(shard?.replicas.map((r) => r.replicaId) ?? []));
}

function addLearner({ storeId, replicaId }: StepOf<'addLearner'>, shard: ShardRecord, view: ClusterView): StepState {
  const existing = replicaOn(shard, storeId);
  if (existing !== undefined) {
    if (replicaId !== 0 && existing.replicaId !== replicaId)
      return broken(`store ${storeId} already has another replica`);
    if (view.isQuarantined(existing.replicaId)) return broken('the learner lost data');
    if (view.isCaughtUp(shard.shardId, existing.replicaId)) return done;
    // If the operator is abandoned, the learner checker removes the learner.
    const hasResponded = (view.findProgress(shard.shardId, existing.replicaId)?.matchIndex ?? 0) > 0;
    const reason = hasResponded ? 'the learner is catching up' : "the learner has not received the shard's data yet";
    return checkStoresPresent([storeId], view) ?? wait(reason);
  }
  if (isJointShard(shard)) return broken('the shard is in a joint configuration');
  if (replicaId <= highestId(shard)) return broken('a newer replica has been added to the shard');
  const added = { role: ReplicaRole.LEARNER, replicaId, storeId };
  return checkStoresPresent([storeId], view) ?? changeReplicas(shard, [added], false, mayCopyYield(shard, view));
}

/** Returns null if all stores are present. Waits for a store that may be restarting, and otherwise fails. */
function checkStoresPresent(storeIds: readonly number[], view: ClusterView): StepState | null {
  const storeId = storeIds.find((id) => !view.isPresent(id));
  if (storeId === undefined) return null;
  return view.isConnected(storeId)
    ? wait(`store ${storeId} is temporarily unreachable`)
    : { state: 'broken', reason: `store ${storeId} is not connected`, absentStoreId: storeId };
}

/** Names the disconnected stores that hold replicas of the shard, or returns null if there are none. */
export function describeAbsentStores({ replicas }: ShardRecord, view: ClusterView): string | null {
  const absent = replicas.filter(({ storeId }) => !view.isConnected(storeId));
  return absent.length === 0 ? null : absent.map(({ storeId }) => `store ${storeId} is not connected`).join(', ');
}

function checkQuorum(shard: ShardRecord, view: ClusterView, change: VoterChange, step: VoterStep): StepState | null {
  const loss = findQuorumLoss(view, shard, change, step);
  return loss === null ? null : wait(loss.reason);
}

/** The shard's leader checks this again, and more strictly. */
function checkFirstVoters(storeIds: readonly number[], shard: ShardRecord, view: ClusterView): StepState | null {
  if (shard.replicas.filter(({ role }) => role === ReplicaRole.VOTER).length > 1) return null;
  const behind = storeIds.find((id) => !view.isCaughtUp(shard.shardId, replicaOn(shard, id)?.replicaId ?? 0));
  return behind === undefined ? null : wait(`the learner on store ${behind} is behind`);
}

function promoteLearner(step: StepOf<'promoteLearner'>, shard: ShardRecord, view: ClusterView): StepState {
  const { storeId } = step;
  const existing = replicaOn(shard, storeId);
  if (existing === undefined) return broken(`no replica on store ${storeId}`);
  if (existing.role === ReplicaRole.VOTER) return done;
  if (existing.role !== ReplicaRole.LEARNER) return broken('the shard is in a joint configuration');
  return (
    checkStoresPresent([storeId], view) ??
    checkFirstVoters([storeId], shard, view) ??
    checkQuorum(shard, view, { promote: [storeId], remove: [] }, step) ??
    changeReplicas(shard, [{ ...existing, role: ReplicaRole.VOTER }], false)
  );
}

function enterJoint(step: StepOf<'enterJoint'>, shard: ShardRecord, view: ClusterView): StepState {
  const { promote, remove } = step;
  const incoming = promote.map((storeId) => replicaOn(shard, storeId));
  const outgoing = remove.map((storeId) => replicaOn(shard, storeId));
  const entered =
    incoming.every((r) => r?.role === ReplicaRole.INCOMING_VOTER || r?.role === ReplicaRole.VOTER) &&
    outgoing.every((r) => r === undefined || r.role === ReplicaRole.OUTGOING_VOTER);
  if (entered) return done;
  if (isJointShard(shard)) return broken('the shard is in another joint configuration');
  const changes: Replica[] = [];
  for (const replica of incoming) {
    if (replica?.role !== ReplicaRole.LEARNER) return broken('a replica to promote is not a learner');
    changes.push({ ...replica, role: ReplicaRole.VOTER });
  }
  for (const replica of outgoing) {
    if (replica?.role !== ReplicaRole.VOTER) return broken('a replica to remove is not a voter');
    changes.push({ ...replica, role: ReplicaRole.UNSPECIFIED });
  }
  return (
    checkStoresPresent(promote, view) ??
    checkFirstVoters(promote, shard, view) ??
    checkQuorum(shard, view, { promote, remove }, step) ??
    transferFirst(remove, shard, view) ??
    changeReplicas(shard, changes, true)
  );
}

function removePeer(step: StepOf<'removePeer'>, shard: ShardRecord, view: ClusterView): StepState {
  const { storeId, replicaId } = step;
  const existing = replicaOn(shard, storeId);
  if (existing === undefined || existing.replicaId !== replicaId) return done;
  if (isJointShard(shard)) return broken('the shard is in a joint configuration');
  const removed = { ...existing, role: ReplicaRole.UNSPECIFIED };
  return (
    checkQuorum(shard, view, { promote: [], remove: [storeId] }, step) ??
    transferFirst([storeId], shard, view) ??
    changeReplicas(shard, [removed], false)
  );
}

/** Transfers leadership away from a replica that is about to be removed. It may have just been elected. */
function transferFirst(leaving: readonly number[], shard: ShardRecord, view: ClusterView): StepState | null {
  const leader = view.findLeader(shard.shardId);
  if (leader === undefined || !leaving.includes(leader.leaderStoreId)) return null;
  const successors = shard.replicas.filter(
    (r) =>
      r.role === ReplicaRole.VOTER &&
      !leaving.includes(r.storeId) &&
      view.isPresent(r.storeId) &&
      view.isCaughtUp(shard.shardId, r.replicaId),
  );
  const successor = successors.find(({ storeId }) => view.state.stores.get(storeId)?.state === 'up') ?? successors[0];
  // Without a successor the leader removes itself, which Raft allows (thesis §4.2.2).
  return successor === undefined ? null : transferTo(shard, successor);
}

function transferLeader({ storeId }: StepOf<'transferLeader'>, shard: ShardRecord, view: ClusterView): StepState {
  if (view.findLeader(shard.shardId)?.leaderStoreId === storeId) return done;
  const successor = replicaOn(shard, storeId);
  if (successor === undefined) return broken(`no replica on store ${storeId}`);
  if (successor.role !== ReplicaRole.VOTER && successor.role !== ReplicaRole.INCOMING_VOTER) {
    return broken(`the replica on store ${storeId} is not a voter`);
  }
  return checkStoresPresent([storeId], view) ?? transferTo(shard, successor);
}

function splitShard(step: StepOf<'splitShard'>, shard: ShardRecord): StepState {
  if (shard.epoch.version > step.version) return done;
  if (isJointShard(shard)) return broken('the shard is in a joint configuration');
  if (shard.replicas.length !== step.newReplicaIds.length) return broken('the replicas of the shard changed');
  const { shardId, epoch } = shard;
  const into = { shardId: step.newShardId, replicaIds: [...step.newReplicaIds] };
  return send({
    $case: 'splitShard',
    value: { shardId, epoch, splitKey: step.splitKey, into, ...(step.byLoad && { byLoad: true }) },
  });
}

/** Returns the id of the new shard of a completed split, if placement does not know its keys yet. */
export function findUnreportedShard(step: Step, shard: ShardRecord, view: ClusterView): number | null {
  if (step.kind !== 'splitShard' || shard.epoch.version <= step.version || shard.endKey.length === 0) return null;
  return view.state.shards.at(shard.keyspaceId, shard.endKey) === undefined ? step.newShardId : null;
}

/** A rollback is complete when the shard serves requests again and no delayed command can start the merge. */
export function evaluateRollback({ version }: StepOf<'mergeShards'>, shard: ShardRecord): StepState {
  if (shard.merge?.into === undefined && shard.epoch.version > version) return done;
  return send({ $case: 'cancelMerge', value: { shardId: shard.shardId, epoch: shard.epoch } });
}

/** Requests the merge only once both shards have their leaders on the same store, which completes it. */
function mergeShards(
  { targetShardId, version }: StepOf<'mergeShards'>,
  shard: ShardRecord,
  view: ClusterView,
): StepState {
  if (shard.merge?.into !== undefined) return wait('the stores are merging it');
  if (shard.epoch.version > version) return broken('the stores rolled the merge back, or the shard was split');
  const target = view.state.shards.get(targetShardId);
  if (target === undefined) return broken(`shard ${targetShardId} no longer exists`);
  const blocker = mergeBlocker(shard, target);
  if (blocker !== null) return broken(blocker);
  if (view.areSeparated(shard, target)) return broken('a boundary of a range or an override now separates the shards');
  const targetLeaderStoreId = view.findLiveLeader(targetShardId)?.leaderStoreId;
  const successor = targetLeaderStoreId === undefined ? undefined : replicaOn(shard, targetLeaderStoreId);
  if (successor === undefined) return wait(`shard ${targetShardId} has no leader`);
  const combined = view.findLeader(shard.shardId)?.leaderStoreId === targetLeaderStoreId;
  if (!combined) return checkStoresPresent([successor.storeId], view) ?? transferTo(shard, successor);
  return send({ $case: 'mergeShard', value: { shardId: shard.shardId, epoch: shard.epoch, targetShardId } });
}

/** Returns why two shards cannot be merged in their current state, or null if they can. */
export function mergeBlocker(shard: ShardRecord, target: ShardRecord): string | null {
  switch (unmetMergePrecondition(shard, target)) {
    case 'notMerging':
      return `shard ${(target.merge?.into === undefined ? shard : target).shardId} is already being merged`;
    case 'neighbours':
      return `shard ${target.shardId} is not a neighbour of shard ${shard.shardId}`;
    case 'notJoint':
      return 'a shard is in a joint configuration';
    case 'sameStores':
      return 'the replicas are not on the same stores, in the same roles';
    case null:
      return null;
  }
}

function transferTo({ shardId }: ShardRecord, successor: Replica): StepState {
  return send({ $case: 'transferLeader', value: { shardId, toReplicaId: successor.replicaId } });
}

function changeReplicas(
  { shardId, epoch }: ShardRecord,
  changes: Replica[],
  joint: boolean,
  yields = false,
): StepState {
  return send({ $case: 'changeReplicas', value: { shardId, epoch, changes, joint, ...(yields && { yields }) } });
}
