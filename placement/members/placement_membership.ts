import { markReached } from '../../src/base/coverage_marks.js';
import type { Logger } from '../../src/base/logger.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import type { Group, ProposalOutcome } from '../../src/consensus/host/host.js';
import { ConfChangeTransition, ConfChangeType } from '../../src/raft/confchange/conf_change.js';
import { memberCheckMs, memberPartnerWaitMs } from '../limits.js';
import { type MemberChange, nextMemberChange } from './member_changes.js';
import type { MemberAddress } from '../../src/gen/skerry/v1/members.js';
import type { Proposer } from '../group/proposer.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';
import { TypedFailure } from '../typed_failure.js';

export interface MembershipOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly group: Group;
  readonly proposer: Proposer;
  readonly state: () => ClusterState;
  /** The members at their actual addresses, including initial members that are not recorded yet. */
  readonly located: () => readonly MemberAddress[];
  readonly ownId: number;
  /** Whether another member's host is connected. Raft's own view may be a second out of date. */
  readonly isConnected: (memberId: number) => boolean;
  /** Called when the condition of a waiting request may have changed. */
  readonly notifyWaiters: () => void;
}

/** Before this cluster version, members that have each other's addresses work with outdated records. */
const moveMemberVersion = 14;
const noContext = Buffer.alloc(0);
const confChangeTypes = {
  addLearner: ConfChangeType.AddLearnerNode,
  promote: ConfChangeType.AddNode,
  remove: ConfChangeType.RemoveNode,
} as const;

/**
 * Manages the membership of the placement group on the leader. It records the initial members, and changes
 * the Raft configuration to match the records, one change at a time. A lost change is computed again.
 */
export class Membership {
  readonly #options: MembershipOptions;
  readonly #timer: TimerHandle;
  #busy = false;
  #closed = false;
  #currentChange: MemberChange | null = null;
  /** Since when a member that has caught up has waited for another one. */
  #partnerAwaitedSinceMs: number | null = null;

  constructor(options: MembershipOptions) {
    this.#options = options;
    this.#timer = options.runtime.every(memberCheckMs, () => this.check());
  }

  /** The most recently computed change, which may be a wait. */
  get change(): MemberChange | null {
    return this.#currentChange;
  }

  check(): void {
    if (this.#busy || this.#closed || this.#options.state().clusterId === 0) return;
    const nextRecordCommand = this.#nextRecordCommand();
    if (nextRecordCommand !== null) {
      this.#propose(nextRecordCommand);
      return;
    }
    const { group, state, isConnected, runtime } = this.#options;
    const isMembershipCommitted = (): boolean => group.isMembershipCommitted();
    const status = group.status();
    const progress = status.progress.map((p) => ({ ...p, recentActive: p.recentActive && isConnected(p.replicaId) }));
    const sinceMs = this.#partnerAwaitedSinceMs ?? runtime.nowMs();
    const waits = runtime.nowMs() - sinceMs < memberPartnerWaitMs;
    const change = nextMemberChange(state().members.all(), { ...status, progress }, isMembershipCommitted, waits);
    this.#partnerAwaitedSinceMs = change?.kind === 'wait' && change.isForPartner === true ? sinceMs : null;
    this.#currentChange = change;
    if (change !== null) this.#execute(change);
  }

  close(): void {
    this.#closed = true;
    this.#timer.cancel();
  }

  /** Returns the next record to write: that of an unrecorded initial member, or a member's new address. */
  #nextRecordCommand(): PlacementCommand | null {
    const { members, metaRecord, clusterVersion } = this.#options.state();
    const { voters } = this.#options.group.status().confState;
    const located = [...this.#options.located()].sort((a, b) => a.memberId - b.memberId);
    for (const { memberId, address } of located) {
      const record = members.get(memberId);
      const isNew = record === undefined && voters.includes(memberId) && memberId >= metaRecord.nextMemberId;
      if (!isNew && (record === undefined || record.address === address)) continue;
      const holder = members.atAddress(address);
      if (holder === undefined) return { kind: 'putMember', memberId, address };
      // Two running members with one address would take it from each other forever.
      const isRunning = holder.memberId === this.#options.ownId || this.#options.isConnected(holder.memberId);
      const isInUse = isRunning && located.some((m) => m.memberId === holder.memberId && m.address === address);
      if (!isInUse && clusterVersion.active >= moveMemberVersion) return { kind: 'moveMember', memberId, address };
      // The record of a higher id would mark this one as removed.
      if (isNew) return null;
    }
    return null;
  }

  #execute(change: MemberChange): void {
    const { group, logger } = this.#options;
    const { memberId } = change;
    switch (change.kind) {
      case 'wait':
        logger.debug({ memberId, why: change.reason }, 'a placement membership change is blocked');
        return;
      case 'handOver':
        markReached('leaving-member-hands-over');
        logger.info({ memberId }, 'transferring leadership before leaving the placement group');
        group.transferLeader(memberId);
        return;
      case 'forget':
        this.#propose({ kind: 'forgetMember', memberId, wallMs: this.#options.runtime.wallMs() });
        return;
      case 'addLearner':
      case 'promote':
      case 'remove':
        logger.info({ memberId, change: change.kind }, 'changing the placement members');
        this.#changeGroup(
          confChangeTypes[change.kind],
          change.kind === 'promote' && change.partnerId !== undefined ? [memberId, change.partnerId] : [memberId],
        );
    }
  }

  #changeGroup(type: ConfChangeType, memberIds: readonly number[]): void {
    this.#busy = true;
    const changes = memberIds.map((replicaId) => ({ type, replicaId }));
    const change = { transition: ConfChangeTransition.Auto, changes, context: noContext };
    this.#options.group.proposeConfChange(change, (outcome) => this.#onConfChangeOutcome(outcome));
  }

  #onConfChangeOutcome(outcome: ProposalOutcome): void {
    this.#busy = false;
    this.#options.notifyWaiters();
    if (outcome.status === 'applied') this.check();
    else this.#options.logger.debug({ outcome }, 'a placement membership change was not committed');
  }

  #propose(command: PlacementCommand): void {
    const { proposer, logger, notifyWaiters } = this.#options;
    this.#busy = true;
    proposer.tryPropose(command).then(
      (outcome) => {
        this.#busy = false;
        notifyWaiters();
        if (outcome.ok) this.check();
        else logger.warn({ command, error: outcome.error }, 'a placement membership change was rejected');
      },
      (error: unknown) => {
        // Any error other than a TypedFailure is a violated invariant and must terminate the process.
        if (!(error instanceof TypedFailure)) throw error;
        this.#busy = false;
        logger.debug({ err: error }, 'could not propose a placement membership change');
      },
    );
  }
}
