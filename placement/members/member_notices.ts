import { markReached } from '../../src/base/coverage_marks.js';
import type { Logger } from '../../src/base/logger.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { type MemberAddress, type MemberList, MembersService } from '../../src/gen/skerry/v1/members.js';
import { RpcError } from '../../src/net/rpc/channel.js';
import { formerMemberRetentionMs, formerMemberNoticeMs, memberNoticeMs } from '../limits.js';
import type { FormerMember } from '../state/state_records.js';
import { callOnce, type MemberConnections } from './member_connections.js';

export interface MemberNoticesOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly connections: MemberConnections;
  readonly ownId: number;
  readonly clusterId: () => number;
  readonly list: () => MemberList;
  /** The removed members that this member must notify. */
  readonly former: () => readonly FormerMember[];
  /** This member with its actual address if that differs from its record, and otherwise undefined. */
  readonly moved: () => MemberAddress | undefined;
  /** Whether another member's host is connected. */
  readonly isConnected: (memberId: number) => boolean;
  /** Called when a member did not respond to a notice. */
  readonly unreachable: (memberId: number) => void;
}

/**
 * Sends the current member list to members that are not connected to this one. Between two hosts, the one
 * with the lower id dials. A member that was offline while all members it knew were replaced would therefore
 * never find the new ones, although they may need its vote to elect a leader.
 *
 * Removed members are notified as well. Otherwise, a member that missed its removal would request votes
 * forever once all members it knew had been replaced. The list lets it detect its removal (removal_watch.ts).
 *
 * A member that has moved notifies all others until the leader has recorded its new address.
 */
export class MemberNotices {
  readonly #options: MemberNoticesOptions;
  readonly #timers: readonly TimerHandle[];
  /** Members with a notice in flight. */
  readonly #inFlight = new Set<number>();

  constructor(options: MemberNoticesOptions) {
    this.#options = options;
    this.#timers = [
      options.runtime.every(memberNoticeMs, () => this.#notifyMembers()),
      options.runtime.every(formerMemberNoticeMs, () => this.#notifyFormer()),
    ];
  }

  close(): void {
    for (const timer of this.#timers) timer.cancel();
  }

  #notifyMembers(): void {
    const { clusterId, list, ownId, isConnected } = this.#options;
    if (clusterId() === 0) return;
    const current = list();
    const hasMoved = this.#options.moved() !== undefined;
    for (const { memberId } of current.members) {
      if (memberId === ownId || (isConnected(memberId) && !hasMoved) || this.#inFlight.has(memberId)) continue;
      this.#inFlight.add(memberId);
      void this.#notify(memberId, current).finally(() => this.#inFlight.delete(memberId));
    }
  }

  /** Notifies removed members. Most of them exited long ago, so timeouts and errors are ignored. */
  #notifyFormer(): void {
    const { runtime, connections, clusterId, list, former } = this.#options;
    for (const { address, removedAtMs } of former()) {
      if (runtime.wallMs() - removedAtMs > formerMemberRetentionMs) continue;
      markReached('former-member-notified');
      void callOnce(
        connections.dial(address),
        MembersService.tell,
        { clusterId: clusterId(), list: list() },
        memberNoticeMs,
      );
    }
  }

  async #notify(memberId: number, list: MemberList): Promise<void> {
    const { connections, clusterId, logger } = this.#options;
    try {
      const request = { clusterId: clusterId(), list, moved: this.#options.moved() };
      const { error } = await connections.unary(memberId, MembersService.tell, request, memberNoticeMs);
      if (error !== undefined) logger.warn({ memberId, error }, 'a member rejected the member list');
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      logger.debug({ err: error, memberId }, 'could not send the member list to a member');
      this.#options.unreachable(memberId);
    }
  }
}
