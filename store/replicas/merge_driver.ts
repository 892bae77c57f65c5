import { markReached } from '../../src/base/coverage_marks.js';
import { isPastEpoch } from '../../src/model/shard_lifecycle.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import type { AdminCommand } from '../../src/gen/skerry/v1/kv.js';
import { type MergingInto, ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import type { Group } from '../../src/consensus/host/host.js';
import type { MultiRaft } from '../../src/consensus/host/multiraft.js';
import { sameEpoch } from '../shard/descriptor.js';
import { mergeTargetMissingMs, mergeRollbackAfterMs } from '../limits.js';
import { proposeAdmin } from '../shard/own_proposals.js';
import { sides } from './held_ranges.js';
import type { Replicas } from './replicas.js';
import { lookUpRecord, type RecordSource } from './shard_records.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';

/**
 * Drives prepared merges to completion on the store that leads the source (merge_rules.ts, INV-46). The next
 * step depends only on descriptors, so any store can take over:
 *
 *   a local replica or placement proves the abort    propose RollbackMerge to the source
 *   another store leads the target                   transfer the source's leadership to that store;
 *                                                    if the source's replica there cannot lead, request
 *                                                    the target's leadership
 *   every replica of the source has its last entry,  propose CommitMerge to the target
 *   and every replica of the target is initialized
 *   the merge timed out or placement cancelled it    propose ForbidMerge to the target
 *   this store has no replica of the target          transfer the source's leadership to the next store
 *
 * Only the target's log can abort a merge. If the target has no quorum, the source therefore waits until the
 * quorum returns or the target undergoes unsafe recovery (replica_recovery.ts). A cancellation is known only
 * to the leader that received it, so placement repeats it to the next leader.
 */
interface MergeDriverOptions extends RecordSource, Pick<StoreParts, 'runtime'> {
  readonly fatal: (error: unknown) => void;
  readonly replicas: Replicas;
  readonly multi: Pick<MultiRaft, 'retryBlocked'>;
}

/** A merge source that this store leads. */
interface Watched {
  readonly machine: ShardStateMachine;
  /** Log index at which the merge began. */
  readonly index: number;
  readonly sinceMs: number;
  /** When placement cancelled the merge, or null if it has not. */
  cancelledSinceMs: number | null;
  /** True while a proposal has no outcome yet. */
  proposing: boolean;
  transferredAtMs: number;
  /** When placement is asked next. Infinity while it is being asked. */
  queryAtMs: number;
  /** Placement's latest records of the target and of the source's neighbours. */
  records: readonly Shard[];
}

export class MergeDriver {
  readonly #options: MergeDriverOptions;
  readonly #watched = new Map<number, Watched>();

  constructor(options: MergeDriverOptions) {
    this.#options = options;
  }

  /** Aborts the merge of a source that this store leads, unless the target commits it first. */
  cancel(machine: ShardStateMachine): void {
    const into = machine.shard.merge?.into;
    if (into === undefined) return;
    this.#watch(machine, into).cancelledSinceMs ??= this.#options.runtime.nowMs();
    this.advance();
  }

  /** Advances all merges. Called periodically. */
  advance(): void {
    const { replicas } = this.#options;
    this.#options.multi.retryBlocked();
    for (const [shardId, { machine }] of this.#watched) {
      if (!machine.isMerging || replicas.group(shardId)?.isLeader() !== true) this.#watched.delete(shardId);
    }
    for (const machine of replicas.merges.sources()) {
      const group = replicas.group(machine.shardId);
      const into = machine.shard.merge?.into;
      if (into === undefined || machine.phase !== 'normal' || group?.isLeader() !== true) continue;
      this.#drive(this.#watch(machine, into), into, group);
    }
  }

  #watch(machine: ShardStateMachine, { index }: MergingInto): Watched {
    const known = this.#watched.get(machine.shardId);
    if (known?.machine === machine && known.index === index) return known;
    const sinceMs = this.#options.runtime.nowMs();
    const fresh = {
      machine,
      index,
      sinceMs,
      cancelledSinceMs: null,
      proposing: false,
      transferredAtMs: -Infinity,
      queryAtMs: sinceMs + mergeTargetMissingMs,
      records: [],
    };
    this.#watched.set(machine.shardId, fresh);
    return fresh;
  }

  #drive(source: Watched, into: MergingInto, group: Group): void {
    if (source.proposing) return;
    const { machine } = source;
    const { replicas, logger, runtime, fatal } = this.#options;
    const target = replicas.machine(into.shardId);
    const local = [target, ...sides.map((side) => replicas.findNeighbour(machine.shard, side))];
    const descriptors = [...local.flatMap((one) => one?.shard ?? []), ...source.records];
    const { isMergeAborted } = machine.selectRules();
    if (descriptors.some((evidence) => isMergeAborted(machine.shard, evidence))) {
      const fields = { shardId: machine.shardId, into: into.shardId };
      logger.info(fields, 'a merge was rolled back: its source shard is serving again');
      markReached('merge-rolled-back');
      this.#propose(source, group, { $case: 'rollbackMerge', value: { epoch: machine.shard.epoch } });
      return;
    }
    if (runtime.nowMs() >= source.queryAtMs) this.#queryPlacement(source, into).catch(fatal);
    if (target?.phase === 'normal') this.#push(source, into, group, target);
    // The merge may still be open, and only a store with a replica of the target can end it.
    else if (this.#ageMs(source) > 2 * mergeTargetMissingMs)
      this.#transferLeadership(source, group, findNextVoter(group, machine.shard));
  }

  /** The target's keys may have left this store, or their local replica may be stale. */
  async #queryPlacement(source: Watched, { shardId, isTargetLeft }: MergingInto): Promise<void> {
    source.queryAtMs = Infinity;
    const { keyspaceId, startKey, endKey } = source.machine.shard;
    const left = { shardId: 0, keyspaceId, startKey, isBefore: true };
    const right = { shardId: 0, keyspaceId, startKey: endKey };
    const queries = isTargetLeft === undefined ? [left, right, { ...right, shardId }] : [isTargetLeft ? left : right];
    // Any descriptor that a replica has applied can prove an abort.
    const found = await Promise.all(
      queries.map((query) => lookUpRecord(this.#options, { ...query, acceptsUnconfirmed: true })),
    );
    source.records = found.flatMap(({ shard }) => shard ?? []);
    source.queryAtMs = this.#options.runtime.nowMs() + mergeTargetMissingMs;
  }

  /** Advances a merge whose outcome is not known. */
  #push(source: Watched, into: MergingInto, group: Group, target: ShardStateMachine): void {
    const { replicas } = this.#options;
    const { machine } = source;
    const targetGroup = replicas.group(into.shardId);
    if (targetGroup === undefined || isPastEpoch(target.shard, into.epoch)) return;
    const { progress } = group.status();
    const hasLastEntry = ({ replicaId }: { replicaId: number }): boolean =>
      progress.some((p) => p.replicaId === replicaId && p.match >= into.index);
    if (!targetGroup.isLeader()) {
      const storeId = target.findHost(targetGroup.leaderId());
      const replica = replicaOn(machine.shard, storeId);
      if (replica === undefined || storeId === replicas.storeId) return;
      if (hasLastEntry(replica) && this.#mayLeadElsewhere(source)) {
        this.#transferLeadership(source, group, replica.replicaId);
      } else {
        markReached('merge-requests-target-leadership');
        this.#transferLeadership(source, targetGroup, target.replicaId);
      }
      return;
    }
    if (!sameEpoch(target.shard.epoch, into.epoch)) return;
    const isCancelled = source.cancelledSinceMs !== null;
    const isReplicated = machine.shard.replicas.every(hasLastEntry);
    const isTargetInitialized = targetGroup.status().progress.every(({ match }) => match > 0);
    if (!isCancelled && isReplicated && isTargetInitialized) {
      this.#propose(source, targetGroup, { $case: 'commitMerge', value: { source: machine.shard } });
    } else if (isCancelled || this.#ageMs(source) > mergeRollbackAfterMs) {
      const obstacle = isReplicated
        ? 'some replicas of its target are not known to have data'
        : 'some replicas did not receive its last entry in time';
      const reason = isCancelled ? 'placement cancelled it' : obstacle;
      this.#options.logger[isCancelled ? 'info' : 'warn']({ shardId: machine.shardId, reason }, 'aborting a merge');
      this.#propose(source, targetGroup, { $case: 'forbidMerge', value: { epoch: into.epoch } });
    }
  }

  /**
   * Whether the source's leadership may be transferred to the store that leads the target.
   *
   * - A replica that lags or has lost its log cannot become leader. After a timeout, this store stops trying
   *   and aborts the merge itself.
   * - If the merge was cancelled, this store first tries to abort it, because the next leader would complete
   *   the merge before it learns of the cancellation.
   */
  #mayLeadElsewhere(source: Watched): boolean {
    const { cancelledSinceMs } = source;
    if (cancelledSinceMs === null) return this.#ageMs(source) <= 2 * mergeRollbackAfterMs;
    return this.#options.runtime.nowMs() - cancelledSinceMs > 2 * mergeRollbackAfterMs;
  }

  #propose(source: Watched, group: Group, command: NonNullable<AdminCommand['command']>): void {
    source.proposing = true;
    const { shardId } = source.machine;
    proposeAdmin(group, command, ({ status }) => {
      // The next check reads the outcome from the descriptors.
      source.proposing = false;
      this.#options.logger.debug({ shardId, kind: command.$case, status }, 'proposed a merge step');
    });
  }

  #transferLeadership(source: Watched, group: Group, toReplicaId: number | null): void {
    const nowMs = this.#options.runtime.nowMs();
    if (toReplicaId === null || nowMs - source.transferredAtMs < mergeTargetMissingMs) return;
    source.transferredAtMs = nowMs;
    group.transferLeader(toReplicaId);
  }

  #ageMs(source: Watched): number {
    return this.#options.runtime.nowMs() - source.sinceMs;
  }
}

/** Returns the next current voter in a ring, so that the leadership visits each of them. */
function findNextVoter(group: Group, { replicas }: Shard): number | null {
  const { progress, commit } = group.status();
  const ids = progress
    .filter(({ replicaId, recentActive, match }) => replicaId !== group.replicaId && recentActive && match >= commit)
    .map(({ replicaId }) => replicaId)
    .filter((id) => replicas.some(({ replicaId, role }) => replicaId === id && role === ReplicaRole.VOTER))
    .sort((a, b) => a - b);
  return ids.find((id) => id > group.replicaId) ?? ids[0] ?? null;
}
