import { randomInt, sleep } from '../../src/base/runtime.js';
import { type TypedError, failedPrecondition, shardNotFound } from '../../src/model/wire_errors.js';
import { timelineVersion } from '../../src/model/cluster_version.js';
import { timelineIdEnd } from '../../src/model/timeline.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import { replicaKey, sessionKey } from '../../src/storage/keys.js';
import { ReplicaState } from '../../src/gen/skerry/v1/kv.js';
import { type Epoch, type Shard, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ForceReplica, ReplicaSurvey, SurveyedReplica } from '../../src/gen/skerry/v1/placement.js';
import type { MultiRaft } from '../../src/consensus/host/multiraft.js';
import { ConfChangeType, decodeConfChange } from '../../src/raft/confchange/conf_change.js';
import { EntryType } from '../../src/raft/message.js';
import type { GroupLog } from '../../src/consensus/log/segmented_group.js';
import { startTimeline } from '../shard/apply_timeline.js';
import { getEpoch } from '../shard/descriptor.js';
import { forceApplyMs, pageBytesMax, pollMs, sessionFrameShardsMax } from '../limits.js';
import { encodeReplicaRecord, encodeSessionRecord } from '../shard/replica_records.js';
import type { Replicas } from './replicas.js';
import { ShardState } from '../shard/shard_state.js';
import { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import { restartLog } from '../history/shard_history.js';
import { markDamaged } from '../mirror/shard_mirror.js';

/**
 * Unsafe recovery: a shard that has permanently lost its quorum restarts from one surviving replica (`skerry
 * recover`, INV-47). This is the only place where a store gives up Raft's guarantees, and it happens only at
 * an administrator's request.
 *
 * 1. The whole log is treated as committed and is applied (Group.learnCommit).
 * 2. One engine record is written and synced. It makes this replica the shard's only member, with the epoch
 *    that placement chose, at position (last index + 1, the given term).
 * 3. The peer restarts from that record. Its log is reset to start there (prepareLog), as after a snapshot.
 *
 * Step 2 is the commit point. After a crash before it, the replica is unchanged and placement retries. After
 * a later crash, startup finds the record and performs step 3. To other replicas, it looks as if this one had
 * installed a snapshot at that position.
 *
 * The whole log is applied because its uncommitted suffix may contain writes that the lost majority had
 * committed and acknowledged. Entries that were never committed may thus be applied too, as after any
 * election that this replica could have won. Retries of them are deduplicated (INV-44).
 *
 * The old group cannot interfere with the new one, for these reasons:
 *
 * - The old replica ids are no longer members, so their messages are ignored. Members that are added later
 *   have new ids and start from a snapshot.
 * - The term is above every term that the old group can have reached, so no other log contains the position
 *   (last index + 1, term).
 * - The confVer is above every one that the old group can have had, so routes, reports and stale-replica
 *   checks can distinguish the two.
 *
 * This is unsafe if the old majority is still running somewhere. Its stores must therefore be down, and
 * placement first removes them from the cluster.
 */
interface ReplicaRecoveryOptions extends Pick<StoreParts, 'raftLog' | 'runtime' | 'logger'> {
  readonly replicas: Replicas;
  readonly multi: Pick<MultiRaft, 'stopGroup'>;
}

/** Why a replica cannot be recovered, by error reason. `skerry recover status` shows these texts. */
const blockerTexts = {
  FORCE_NOT_RUNNING: 'it is not running',
  FORCE_HAS_LEADER: 'its shard has a leader and needs no recovery',
  FORCE_MERGING: 'a merge of its shard is in progress',
  FORCE_TERM: 'its Raft term is not below the term that placement chose',
  FORCE_LOG_UNAVAILABLE: 'the end of its Raft log cannot be read',
  FORCE_NOT_APPLIED: 'it did not apply the rest of its Raft log in time',
  FORCE_REMOVED_BY_LOG: 'its Raft log contains its own removal from the shard',
} as const;

type Blocker = keyof typeof blockerTexts;

export class ReplicaRecovery {
  readonly #options: ReplicaRecoveryOptions;
  /** Shards that are being recovered. A command may be delivered twice. */
  readonly #inProgress = new Set<number>();

  constructor(options: ReplicaRecoveryOptions) {
    this.#options = options;
  }

  /** Lists, in parts, the local replicas of shards that have no leader or have a member on a dead store. */
  survey(surveyId: number, deadStoreIds: readonly number[]): ReplicaSurvey[] {
    const { replicas } = this.#options;
    const found: SurveyedReplica[] = [];
    for (const machine of replicas.machines()) {
      const group = replicas.group(machine.shardId);
      const leaderless = group === undefined || group.leaderId() === 0;
      if (leaderless || deadStoreIds.some((id) => replicaOn(machine.shard, id) !== undefined)) {
        found.push(this.#describeReplica(machine, machine.phase !== 'normal' || group === undefined));
      }
    }
    for (const machine of replicas.quarantined()) found.push(this.#describeReplica(machine, true));
    const parts: ReplicaSurvey[] = [];
    for (let at = 0; at === 0 || at < found.length; at += sessionFrameShardsMax) {
      const part = found.slice(at, at + sessionFrameShardsMax);
      parts.push({ surveyId, replicas: part, last: at + sessionFrameShardsMax >= found.length });
    }
    return parts;
  }

  #describeReplica({ shardId, replicaId, shard, applied }: ShardStateMachine, unusable: boolean): SurveyedReplica {
    const log = this.#options.raftLog.group(shardId);
    const lastIndex = log?.lastIndex() ?? 0;
    const lastTerm = log?.term(lastIndex) ?? 0;
    const hardState = log?.hardState;
    return {
      replicaId,
      shard,
      term: hardState?.term ?? 0,
      lastIndex,
      lastTerm: typeof lastTerm === 'number' ? lastTerm : 0,
      commitIndex: Math.max(hardState?.commit ?? 0, applied.index),
      appliedIndex: applied.index,
      unusable: unusable || typeof lastTerm !== 'number',
    };
  }

  /** Resolves with null if this replica is now the only member, or already has that epoch or a later one. */
  async force(command: ForceReplica): Promise<TypedError | null> {
    const { shardId } = command;
    if (this.#inProgress.has(shardId)) return failedPrecondition('FORCE_UNDER_WAY');
    this.#inProgress.add(shardId);
    try {
      return await this.#forceOnce(command);
    } finally {
      this.#inProgress.delete(shardId);
    }
  }

  async #forceOnce({ shardId, replicaId, epoch, term }: ForceReplica): Promise<TypedError | null> {
    const machine = this.#options.replicas.machine(shardId);
    const log = this.#options.raftLog.group(shardId);
    if (machine?.replicaId !== replicaId || epoch === undefined || log === undefined) return shardNotFound(shardId);
    if (getEpoch(machine.shard).confVer >= epoch.confVer) return null;
    const blocker = this.#findBlocker(machine, log, term) ?? (await this.#applyAll(machine, log));
    if (blocker !== null)
      return failedPrecondition(
        blocker,
        `replica ${replicaId} of shard ${shardId} cannot be recovered: ${blockerTexts[blocker]} (${blocker})`,
      );
    const { version } = getEpoch(machine.shard);
    if (version > epoch.version) return failedPrecondition('FORCE_VERSION', 'its log contained a split or a merge');
    await this.#forceSoleVoter(machine, log.lastIndex() + 1, term, { ...epoch });
    return null;
  }

  #findBlocker(machine: ShardStateMachine, log: GroupLog, term: number): Blocker | null {
    const group = this.#options.replicas.group(machine.shardId);
    if (machine.phase !== 'normal' || group === undefined) return 'FORCE_NOT_RUNNING';
    // A shard with a leader needs no recovery.
    if (group.leaderId() !== 0) return 'FORCE_HAS_LEADER';
    if (machine.isMerging) return 'FORCE_MERGING';
    return (log.hardState?.term ?? 0) < term ? null : 'FORCE_TERM';
  }

  /** Applies the rest of the log. Returns the reason for a failure, or null. */
  async #applyAll(machine: ShardStateMachine, log: GroupLog): Promise<Blocker | null> {
    const { runtime, replicas } = this.#options;
    const lastIndex = log.lastIndex();
    const lastTerm = log.term(lastIndex);
    if (typeof lastTerm !== 'number') return 'FORCE_LOG_UNAVAILABLE';
    const removed = await removesReplica(machine, log);
    if (removed !== null) return removed;
    const group = replicas.group(machine.shardId);
    group?.learnCommit(lastIndex, lastTerm);
    const untilMs = runtime.nowMs() + forceApplyMs;
    const isApplied = (): boolean =>
      machine.applied.index === lastIndex && group?.status().applied === lastIndex && log.lastIndex() === lastIndex;
    while (!isApplied() && runtime.nowMs() < untilMs) await sleep(runtime, pollMs);
    if (!isApplied()) return 'FORCE_NOT_APPLIED';
    return machine.phase === 'normal' && !machine.isMerging ? null : 'FORCE_NOT_RUNNING';
  }

  async #forceSoleVoter(machine: ShardStateMachine, index: number, term: number, epoch: Epoch): Promise<void> {
    const { replicas, multi, logger, runtime } = this.#options;
    const { shardId, replicaId } = machine;
    const soleVoter = { replicaId, storeId: replicas.storeId, role: ReplicaRole.VOTER };
    // The list of merged shards is kept. The earlier steps have checked that no merge is in progress.
    const shard: Shard = { ...machine.shard, epoch, replicas: [soleVoter] };
    const from = { shardId, replicaId, index, term, epoch };
    logger.warn(from, 'recovering a shard that lost its quorum from this replica alone');
    const state = new ShardState(machine.state.rows());
    state.locks.take(machine.locks);
    replicas.reserve(shardId, replicaId);
    const batch = replicas.engine.newBatch();
    const record = { replicaId, state: ReplicaState.NORMAL, shard, appliedIndex: index, appliedTerm: term };
    batch.put(replicaKey(shardId), encodeReplicaRecord(record));
    const hasTimelines = replicas.time.clusterVersion.current.active >= timelineVersion;
    if (hasTimelines || state.history !== null) {
      // The lost majority may have delivered changes that this replica lacks, so all cursors must expire.
      state.clock.advancePast(Math.max(state.clock.revision, Math.floor(replicas.time.clock.nowMs()) * 1000));
    }
    state.setMirror(markDamaged(state.mirror));
    if (hasTimelines) {
      const position = { version: epoch.version, term, index };
      startTimeline({ shard, state }, { id: randomInt(runtime, 1, timelineIdEnd), position });
    } else if (state.history !== null) state.setHistory(restartLog(state.history, state.clock.revision));
    if (state.history !== null || state.mirror !== null || state.timelines.length > 0) {
      for (const [id, row] of state.rows()) batch.put(sessionKey(shardId, id), encodeSessionRecord(row));
    }
    await replicas.engine.write(batch);
    await replicas.engine.sync();
    await multi.stopGroup(shardId);
    const next = { replicaId, shard, phase: 'normal', applied: { index, term }, state } as const;
    await replicas.start(new ShardStateMachine(replicas, next), { campaign: true });
  }
}

/** Whether the unapplied end of the log would remove this replica, perhaps the last copy, from its shard. */
async function removesReplica(
  { applied, replicaId, shard }: ShardStateMachine,
  log: GroupLog,
): Promise<Blocker | null> {
  const isLeaving = shard.replicas.some((r) => r.replicaId === replicaId && r.role === ReplicaRole.OUTGOING_VOTER);
  const end = log.lastIndex() + 1;
  for (let at = applied.index + 1; at < end;) {
    await log.load(at, end, pageBytesMax);
    const entries = log.entries(at, end, pageBytesMax);
    if (typeof entries === 'string') return 'FORCE_LOG_UNAVAILABLE';
    for (const { type, data } of entries) {
      const change = type === EntryType.EntryNormal ? null : decodeConfChange(data);
      if (change === null) continue;
      const isRemoved = change.changes.some((c) => c.replicaId === replicaId && c.type === ConfChangeType.RemoveNode);
      if (isRemoved || (isLeaving && change.changes.length === 0)) return 'FORCE_REMOVED_BY_LOG';
    }
    at += entries.length;
  }
  return null;
}
