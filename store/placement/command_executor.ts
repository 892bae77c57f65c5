import {
  epochNotMatch,
  failedPrecondition,
  invalidArgument,
  shardNotFound,
  type TypedError,
  undetermined,
} from '../../src/model/wire_errors.js';
import { isJointShard } from '../../src/model/shard_rules.js';
import { EngineError, isCorruptionError } from '../../src/storage/engine.js';
import { type AdminCommand, ConfChangeContext } from '../../src/gen/skerry/v1/kv.js';
import { type Shard, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type {
  ForceReplica,
  CancelMerge,
  ChangeReplicas,
  DestroyReplica,
  DropKeyspace,
  MergeShard,
  ReplicaChange,
  ReplicaSurvey,
  SplitShard,
  StoreCommand,
  TransferLeader,
} from '../../src/gen/skerry/v1/placement.js';
import type { ProposalOutcome } from '../../src/consensus/host/host.js';
import { type ConfChange, ConfChangeTransition, ConfChangeType } from '../../src/raft/confchange/conf_change.js';
import { acceptableChange, getEpoch, sameEpoch } from '../shard/descriptor.js';
import { pendingEntries } from '../limits.js';
import { type MergeRejection, findMergeRejection } from '../shard/merge_rules.js';
import type { MergeDriver } from '../replicas/merge_driver.js';
import { proposeAdmin } from '../shard/own_proposals.js';
import type { ReplicaRecovery } from '../replicas/replica_recovery.js';
import type { Replicas } from '../replicas/replicas.js';
import type { StaleReplicas } from '../replicas/stale_replicas.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { leaderError } from '../kv/wrong_replica.js';
import { MiddleKeyFinder } from '../shard/middle_key.js';
import type { KeySampler } from '../activity/key_sampler.js';
import { findLoadSplitKey } from '../shard/load_split_key.js';
import { isSplitKey, splitShard } from '../shard/split_shard.js';
import type { ShardGroup, WriteOutcome } from '../shard/write_outcome.js';
import { clockAgreementMs } from '../clock/limits.js';
import type { TimeRepair } from '../clock/time_repair.js';
import type { ReadSnapshots } from '../history/read_snapshots.js';
import { shardTimeAhead } from '../kv/time_checks.js';

/** The components that execute the longer commands. */
interface CommandHelpers {
  readonly recovery: Pick<ReplicaRecovery, 'survey' | 'restart' | 'renew' | 'discard'>;
  readonly forceReplica: (command: ForceReplica) => Promise<TypedError | null>;
  readonly merges: Pick<MergeDriver, 'cancel'>;
  readonly timeRepair: Pick<TimeRepair, 'run'>;
  readonly staleReplicas: Pick<StaleReplicas, 'dropKeyspace' | 'applyVerdicts'>;
  readonly readSnapshots: Pick<ReadSnapshots, 'closeKeyspace'>;
  readonly keySampler: Pick<KeySampler, 'recentSamples'>;
  /** Receives the parts of the response to SurveyReplicas. */
  readonly surveyed: (parts: readonly ReplicaSurvey[]) => void;
}

/**
 * Executes placement's commands on this store. Any command may be delivered twice. A repeated command
 * succeeds if the store can tell that it is already done, and otherwise fails its epoch check.
 */
export class CommandExecutor {
  readonly #replicas: Replicas;
  readonly #helpers: CommandHelpers;
  readonly #middleKeys: MiddleKeyFinder;

  constructor(replicas: Replicas, helpers: CommandHelpers) {
    this.#replicas = replicas;
    this.#helpers = helpers;
    this.#middleKeys = new MiddleKeyFinder(replicas.engine);
  }

  /** Resolves with null on success. Rejects only if the store itself has failed. */
  async execute({ command }: StoreCommand): Promise<TypedError | null> {
    if (command === undefined)
      return invalidArgument('command', 'UNKNOWN_COMMAND', 'this store does not support the command');
    switch (command.$case) {
      case 'createShards':
        return this.#replicas.create(command.value.shards, command.value.firstLeaders);
      case 'destroyReplica':
        return this.#destroyReplica(command.value);
      case 'dropKeyspace':
        return this.#dropKeyspace(command.value);
      case 'replicaVerdicts':
        await this.#helpers.staleReplicas.applyVerdicts(command.value);
        return null;
      case 'dropRemnants':
        await this.#replicas.remnants.drop(command.value.remnantIds);
        return null;
      case 'surveyReplicas':
        this.#helpers.surveyed(await this.#helpers.recovery.survey(command.value));
        return null;
      case 'keepFences':
        await this.#replicas.fences.keep(command.value.shardIds);
        return null;
      case 'repairTime':
        await this.#helpers.timeRepair.run(command.value);
        return null;
      case 'forceReplica':
        return this.#helpers.forceReplica(command.value);
      case 'restartReplica':
        return this.#helpers.recovery.restart(command.value);
      case 'renewShard':
        return this.#helpers.recovery.renew(command.value);
      case 'discardReplica':
        return this.#helpers.recovery.discard(command.value);
      default:
        return this.#executeAsLeader(command);
    }
  }

  /** Executes a command that is addressed to the leader of a shard. */
  async #executeAsLeader(command: LeaderCommand): Promise<TypedError | null> {
    const { shardId } = command.value;
    const machine = this.#replicas.machine(shardId);
    const group = this.#replicas.group(shardId);
    if (machine?.phase !== 'normal' || group === undefined) return shardNotFound(shardId);
    if (!group.isLeader()) return leaderError(machine, group);
    const leader = { machine, group };
    switch (command.$case) {
      case 'changeReplicas':
        return changeReplicas(leader, command.value);
      case 'transferLeader':
        return transferLeader(leader, command.value);
      case 'splitShard':
        return this.#splitShard(leader, command.value);
      case 'verifyShard': {
        const { checkId, bytesPerSecond } = command.value;
        return proposeCommand(leader, { $case: 'checksum', value: { checkId, bytesPerSecond } });
      }
      case 'mergeShard':
        return this.#mergeShard(leader, command.value);
      case 'cancelMerge':
        return this.#cancelMerge(leader, command.value);
    }
  }

  async #splitShard(leader: LeaderReplica, request: SplitShard): Promise<TypedError | null> {
    const { shardId, epoch, splitKey, into, byLoad } = request;
    const { machine } = leader;
    const { shard } = machine;
    if (!sameEpoch(shard.epoch, epoch)) return epochNotMatch([shard]);
    let key: Buffer | null = splitKey.length > 0 ? Buffer.from(splitKey) : null;
    if (byLoad === true) {
      key ??= findLoadSplitKey(shard, this.#helpers.keySampler.recentSamples());
      if (key === null) return failedPrecondition('LOAD_NOT_DIVISIBLE', `no key divides the load of shard ${shardId}`);
    }
    try {
      key ??= await this.#middleKeys.find(shard);
    } catch (error) {
      return this.#unreadable(machine, error);
    }
    if (key === null) return failedPrecondition('TOO_FEW_KEYS', `shard ${shardId} has too few keys to be split`);
    if (!isSplitKey(shard, key))
      return invalidArgument('split_key', 'SPLIT_KEY', 'the key is not a valid split key inside the shard');
    const replicas = shard.replicas.map((old, at) => ({ ...old, replicaId: into?.replicaIds[at] ?? 0 }));
    const command = { epoch, splitKey: key, newShard: { ...shard, shardId: into?.shardId ?? 0, replicas } };
    const dryRun = splitShard(shard, command);
    if (dryRun.kind === 'refused') return failedPrecondition(`SPLIT_${dryRun.reason.toUpperCase()}`);
    return proposeCommand(leader, { $case: 'split', value: command });
  }

  /**
   * Returns the error for an unreadable shard. Corruption quarantines this replica without stopping the
   * store.
   */
  #unreadable({ shardId, replicaId }: ShardStateMachine, error: unknown): TypedError {
    if (!(error instanceof EngineError)) throw error;
    const isLost = isCorruptionError(error);
    if (!isLost && error.code !== 'busy' && error.code !== 'closed') throw error;
    if (isLost) this.#replicas.reportCorruption(shardId, replicaId);
    return failedPrecondition('SHARD_UNREADABLE', `the rows of shard ${shardId} cannot be read: ${error.message}`);
  }

  async #dropKeyspace({ keyspaceId, shardIds }: DropKeyspace): Promise<TypedError | null> {
    const isGone = await this.#helpers.staleReplicas.dropKeyspace(keyspaceId, shardIds);
    await this.#helpers.readSnapshots.closeKeyspace(keyspaceId);
    if (isGone) return null;
    return failedPrecondition('REPLICA_BUSY', `a replica of keyspace ${keyspaceId} cannot be destroyed right now`);
  }

  async #destroyReplica({ shardId, replicaId, epoch }: DestroyReplica): Promise<TypedError | null> {
    const held = this.#replicas.findLocalMachine(shardId, replicaId)?.shard;
    if (held === undefined) return null;
    if (epoch === undefined || getEpoch(held).confVer > epoch.confVer) return epochNotMatch([held]);
    const done = await this.#replicas.destroy([{ shardId, replicaId }], { kind: 'removed', epoch });
    // A contradicted replica stays, and the store's reports say so.
    if (this.#replicas.mustKeep(replicaId)) return null;
    return done ? null : failedPrecondition('REPLICA_BUSY', `replica ${replicaId} cannot be destroyed right now`);
  }

  /** Starts a merge. merge_driver.ts completes it. */
  async #mergeShard(leader: LeaderReplica, { shardId, epoch, targetShardId }: MergeShard): Promise<TypedError | null> {
    const { machine, group } = leader;
    if (!sameEpoch(machine.shard.epoch, epoch)) return epochNotMatch([machine.shard]);
    const target = this.#replicas.machine(targetShardId);
    if (target?.phase !== 'normal')
      return failedPrecondition('MERGE_NO_TARGET', `this store has no shard ${targetShardId}`);
    const rejection = findMergeRejection(machine.shard, target.shard);
    if (rejection !== null)
      return failedPrecondition(
        mergeReasons[rejection],
        `shard ${shardId} cannot be merged into shard ${targetShardId}`,
      );
    // The merged shard gets the later time, which would expire the entries of the other one early.
    if (!this.#replicas.time.clock.isVerified) {
      return failedPrecondition('CLOCK_UNVERIFIED', 'the store cannot merge shards until it has verified its clock');
    }
    const shardAhead = [machine, target].find((one) => one.aheadMs() > clockAgreementMs);
    if (shardAhead !== undefined) return shardTimeAhead(shardAhead.shardId, shardAhead.aheadMs());
    const { progress, lastIndex } = group.status();
    if (progress.some(({ match, recentActive }) => !recentActive || lastIndex - match > pendingEntries)) {
      return failedPrecondition('MERGE_REPLICA_BEHIND', `a replica of shard ${shardId} is not up to date`);
    }
    return proposeCommand(leader, { $case: 'prepareMerge', value: { epoch, target: target.shard } });
  }

  /** Aborts a merge as described in merge_rules.ts (INV-46). merge_driver.ts aborts one that has started. */
  async #cancelMerge(leader: LeaderReplica, { epoch }: CancelMerge): Promise<TypedError | null> {
    const { machine } = leader;
    const { version } = getEpoch(machine.shard);
    const requestedVersion = epoch?.version ?? 0;
    if (machine.isMerging) {
      // The merge raised the version by one. Any later merge has a higher one, because ending this merge
      // raised the version, too.
      if (version !== requestedVersion && version !== requestedVersion + 1) return epochNotMatch([machine.shard]);
      this.#helpers.merges.cancel(machine);
      return null;
    }
    // The merge has already completed or been aborted.
    if (version > requestedVersion) return null;
    if (!sameEpoch(machine.shard.epoch, epoch)) return epochNotMatch([machine.shard]);
    return proposeCommand(leader, { $case: 'forbidMerge', value: { epoch } });
  }
}

type LeaderCommand = Extract<
  NonNullable<StoreCommand['command']>,
  { $case: 'changeReplicas' | 'transferLeader' | 'splitShard' | 'verifyShard' | 'mergeShard' | 'cancelMerge' }
>;

/** A shard that this store leads, with its Raft group. */
interface LeaderReplica {
  readonly machine: ShardStateMachine;
  readonly group: ShardGroup;
}

async function changeReplicas(
  { machine, group }: LeaderReplica,
  { shardId, epoch, changes, joint, yields }: ChangeReplicas,
): Promise<TypedError | null> {
  if (!sameEpoch(machine.shard.epoch, epoch)) return epochNotMatch([machine.shard]);
  const change = toConfChange(machine.shard, changes, joint);
  if (!acceptableChange(machine.shard, change)) {
    const reason = isJointShard(machine.shard) ? 'JOINT_STATE' : 'CHANGE_NOT_ACCEPTABLE';
    return failedPrecondition(reason, `shard ${shardId} cannot make this membership change`);
  }
  const learner = changes.find(({ role }) => role === ReplicaRole.LEARNER);
  if (yields === true && learner !== undefined) group.allowYielding(learner.replicaId);
  const outcome = await new Promise<ProposalOutcome<WriteOutcome>>((resolve) =>
    group.proposeConfChange(change, resolve),
  );
  return proposalError(machine, group, outcome);
}

function transferLeader({ machine, group }: LeaderReplica, { toReplicaId }: TransferLeader): TypedError | null {
  if (toReplicaId === machine.replicaId) return null;
  if (machine.findHost(toReplicaId) === 0)
    return failedPrecondition('NOT_A_MEMBER', `replica ${toReplicaId} is not a member`);
  if (group.transferLeader(toReplicaId)) return null;
  return failedPrecondition(
    'REPLICA_AWAY',
    `the store of replica ${toReplicaId} is unreachable, or its disk is stalled`,
  );
}

async function proposeCommand(
  { machine, group }: LeaderReplica,
  command: NonNullable<AdminCommand['command']>,
): Promise<TypedError | null> {
  const outcome = await new Promise<ProposalOutcome<WriteOutcome>>((resolve) => proposeAdmin(group, command, resolve));
  return proposalError(machine, group, outcome);
}

const mergeReasons: Readonly<Record<MergeRejection, string>> = {
  epoch: 'MERGE_EPOCH',
  merging: 'MERGE_UNDER_WAY',
  notNeighbours: 'MERGE_NOT_NEIGHBOURS',
  notAligned: 'MERGE_NOT_ALIGNED',
};

function toConfChange(shard: Shard, changes: readonly ReplicaChange[], joint: boolean): ConfChange {
  const replicas = changes.filter((change) => change.role !== ReplicaRole.UNSPECIFIED);
  const context = Buffer.from(ConfChangeContext.encode({ epoch: shard.epoch, replicas }).finish());
  return {
    transition: joint && changes.length > 0 ? ConfChangeTransition.JointExplicit : ConfChangeTransition.Auto,
    changes: changes.map(({ replicaId, role }) => ({ replicaId, type: changeType(role) })),
    context,
  };
}

function changeType(role: ReplicaRole): ConfChangeType {
  if (role === ReplicaRole.UNSPECIFIED) return ConfChangeType.RemoveNode;
  return role === ReplicaRole.LEARNER ? ConfChangeType.AddLearnerNode : ConfChangeType.AddNode;
}

function proposalError(
  machine: ShardStateMachine,
  group: ShardGroup,
  outcome: ProposalOutcome<WriteOutcome>,
): TypedError | null {
  switch (outcome.status) {
    case 'applied': {
      const { result } = outcome;
      const done = result.kind === 'split' || result.kind === 'changed' || result.kind === 'checksum';
      return done ? null : epochNotMatch([machine.shard]);
    }
    case 'undetermined':
      return undetermined(machine.shardId, machine.findHost(outcome.leaderId));
    case 'dropped':
      if (outcome.reason === 'notLeader' || outcome.reason === 'stopped') {
        return leaderError(machine, group, outcome.leaderId);
      }
      if (outcome.reason === 'rejected') return epochNotMatch([machine.shard]);
      return failedPrecondition(`PROPOSAL_${outcome.reason.toUpperCase()}`);
  }
}
