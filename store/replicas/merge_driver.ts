import type { AdminCommand } from '../../src/gen/skerry/v1/kv.js';
import type { MergingInto } from '../../src/gen/skerry/v1/meta.js';
import { chooseTransferTarget, type Group } from '../../src/multiraft/host.js';
import type { MultiRaft } from '../../src/multiraft/multiraft.js';
import { replicaOn, sameEpoch } from '../shard/descriptor.js';
import { mergeBlindMs, mergeRollbackAfterMs } from '../limits.js';
import { findMergeOutcome } from '../shard/merge_rules.js';
import { proposeAdmin } from '../shard/own_proposals.js';
import type { Replicas } from './replicas.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';

/**
 * Carries merges that have begun to their end, from the store on which the source leads (merge_rules.ts,
 * INV-46). The next step follows only from what this store has applied, so any store can go on with it:
 *
 *   the target cannot take the source in any more    RollbackMerge, to the source
 *   the target leads elsewhere                       hand the source's leadership over to that store;
 *                                                    if the source's replica there cannot lead, ask
 *                                                    for the target's leadership
 *   every replica of the source has its last entry   CommitMerge, to the target
 *   it takes too long, or placement cancelled it     ForbidMerge, to the target
 *   this store has no target to look at              hand the source's leadership over
 *
 * Only the target's log can rule a merge out. So while the target has no majority, the source waits until the
 * target has one again, or until it was made to go on without one (replica_recovery.ts). Only the leader that
 * was told knows that placement cancelled a merge: placement tells the next one.
 */
interface MergeDriverOptions extends Pick<StoreParts, 'runtime' | 'logger'> {
  readonly replicas: Replicas;
  readonly multi: Pick<MultiRaft, 'retryHeld'>;
}

/** A source that leads on this store. */
interface Watched {
  readonly machine: ShardStateMachine;
  /** Log index at which the merge began. */
  readonly index: number;
  readonly sinceMs: number;
  /** When placement cancelled the merge; null: it has not. */
  cancelledSinceMs: number | null;
  /** True while a proposal has no outcome yet. */
  proposing: boolean;
  transferredAtMs: number;
}

export class MergeDriver {
  private readonly options: MergeDriverOptions;
  private readonly watched = new Map<number, Watched>();

  constructor(options: MergeDriverOptions) {
    this.options = options;
  }

  /** Rules out the merge that a shard led here waits for, unless the target has taken it in by then. */
  cancel(machine: ShardStateMachine): void {
    const into = machine.shard.merge?.into;
    if (into === undefined) return;
    this.watch(machine, into).cancelledSinceMs ??= this.options.runtime.nowMs();
    this.look();
  }

  /** Called again and again. */
  look(): void {
    const { replicas } = this.options;
    this.options.multi.retryHeld();
    for (const [shardId, { machine }] of this.watched) {
      if (!machine.isMerging || replicas.group(shardId)?.isLeader() !== true) this.watched.delete(shardId);
    }
    for (const machine of replicas.merges.sources()) {
      const group = replicas.group(machine.shardId);
      const into = machine.shard.merge?.into;
      if (into === undefined || machine.phase !== 'normal' || group?.isLeader() !== true) continue;
      this.drive(this.watch(machine, into), into, group);
    }
  }

  private watch(machine: ShardStateMachine, { index }: MergingInto): Watched {
    const known = this.watched.get(machine.shardId);
    if (known?.machine === machine && known.index === index) return known;
    const sinceMs = this.options.runtime.nowMs();
    const fresh = { machine, index, sinceMs, cancelledSinceMs: null, proposing: false, transferredAtMs: -Infinity };
    this.watched.set(machine.shardId, fresh);
    return fresh;
  }

  private drive(source: Watched, into: MergingInto, group: Group): void {
    if (source.proposing) return;
    const { machine } = source;
    const { replicas, logger } = this.options;
    const target = replicas.merges.stateOfTarget(into.shardId);
    const fate = target === undefined ? 'unseen' : findMergeOutcome(machine.shardId, into, target);
    switch (fate) {
      case 'ruledOut':
        logger.info(
          { shardId: machine.shardId, into: into.shardId },
          'a merge was rolled back: its source shard is serving again',
        );
        this.propose(source, group, { $case: 'rollbackMerge', value: { epoch: machine.shard.epoch } });
        return;
      case 'open':
        this.push(source, into, group);
        return;
      case 'unseen':
      // Either this store is about to hear that this replica is gone, or only another store remembers what
      // became of it.
      case 'merged':
      case 'forgotten':
        if (this.ageMs(source) > mergeBlindMs) this.handOver(source, group, chooseTransferTarget(group.status()));
    }
  }

  /** The target has the epoch that the merge is for, or an older one. */
  private push(source: Watched, into: MergingInto, group: Group): void {
    const { replicas } = this.options;
    const { machine } = source;
    const target = replicas.machine(into.shardId);
    const targetGroup = replicas.group(into.shardId);
    if (target === undefined || targetGroup === undefined) return;
    const { progress } = group.status();
    const hasLastEntry = ({ replicaId }: { replicaId: number }): boolean =>
      progress.some((p) => p.replicaId === replicaId && p.match >= into.index);
    if (!targetGroup.isLeader()) {
      const storeId = target.hostOf(targetGroup.leaderId());
      const there = replicaOn(machine.shard, storeId);
      if (there === undefined || storeId === replicas.storeId) return;
      if (hasLastEntry(there) && this.mayLeadElsewhere(source)) this.handOver(source, group, there.replicaId);
      else this.handOver(source, targetGroup, target.replicaId);
      return;
    }
    if (!sameEpoch(target.shard.epoch, into.epoch)) return;
    const isCancelled = source.cancelledSinceMs !== null;
    if (!isCancelled && machine.shard.replicas.every(hasLastEntry)) {
      this.propose(source, targetGroup, { $case: 'commitMerge', value: { source: machine.shard } });
    } else if (isCancelled || this.ageMs(source) > mergeRollbackAfterMs) {
      const reason = isCancelled ? 'placement cancelled it' : 'some replicas did not receive its last entry in time';
      this.options.logger[isCancelled ? 'info' : 'warn']({ shardId: machine.shardId, reason }, 'aborting a merge');
      this.propose(source, targetGroup, { $case: 'forbidMerge', value: { epoch: into.epoch } });
    }
  }

  /**
   * Whether the source's leadership may go to the target's store.
   *
   * - A replica that is behind or lost its log does not become leader. After a while this store stops trying,
   *   and rules the merge out itself.
   * - When the merge is cancelled, this store tries that first: the next leader would complete the merge
   *   before placement has told it.
   */
  private mayLeadElsewhere(source: Watched): boolean {
    const { cancelledSinceMs } = source;
    if (cancelledSinceMs === null) return this.ageMs(source) <= 2 * mergeRollbackAfterMs;
    return this.options.runtime.nowMs() - cancelledSinceMs > 2 * mergeRollbackAfterMs;
  }

  private propose(source: Watched, group: Group, command: NonNullable<AdminCommand['command']>): void {
    source.proposing = true;
    const { shardId } = source.machine;
    proposeAdmin(group, command, ({ status }) => {
      // The outcome shows in the descriptors, and the next look begins with them.
      source.proposing = false;
      this.options.logger.debug({ shardId, kind: command.$case, status }, 'proposed a merge step');
    });
  }

  private handOver(source: Watched, group: Group, toReplicaId: number | null): void {
    const nowMs = this.options.runtime.nowMs();
    if (toReplicaId === null || nowMs - source.transferredAtMs < mergeBlindMs) return;
    source.transferredAtMs = nowMs;
    group.transferLeader(toReplicaId);
  }

  private ageMs(source: Watched): number {
    return this.options.runtime.nowMs() - source.sinceMs;
  }
}
