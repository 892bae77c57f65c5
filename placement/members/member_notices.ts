import { BoundedMap } from '../../src/base/bounded_map.js';
import { markReached } from '../../src/base/coverage_marks.js';
import type { Logger } from '../../src/base/logger.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { type MemberAddress, type MemberList, MembersService } from '../../src/gen/skerry/v1/members.js';
import { formerMemberRetentionMs, formerMemberNoticeMs, memberNoticeMs, reportedAddressesMax } from '../limits.js';
import type { FormerMember } from '../state/state_records.js';
import { callOnce, responseOrNull, type MemberConnections } from './member_connections.js';

export interface MemberNoticesOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly connections: MemberConnections;
  readonly ownId: number;
  readonly clusterId: () => number;
  readonly list: () => MemberList;
  /** The removed members that this member must notify. */
  readonly former: () => readonly FormerMember[];
  /** The addresses of members in this member's configuration. Any member may be at any of them, or none. */
  readonly seeds: readonly string[];
  /** The other members, at the addresses at which they are dialled. */
  readonly others: () => readonly MemberAddress[];
  /** This member's address, or an empty string if it is not known. */
  readonly ownAddress: () => string;
  /** Whether every member is connected, and has the address that is recorded. It is called before each round. */
  readonly checkSettled: () => boolean;
}

/**
 * Sends the member list and this member's address to the others, while any of them is disconnected or has moved.
 * Between two hosts, the one with the lower id dials. A member that was offline while all members it knew were
 * replaced would otherwise never find the new ones, although they may need its vote to elect a leader.
 *
 * A notice goes to every address that is recorded, configured, or named in a notice of another member, whichever is
 * there now. Its receiver learns where the sender is, and then notifies it in turn. Members that have all moved thus
 * find each other, as long as the addresses that they know connect them, directly or through others.
 *
 * Removed members are notified as well. Otherwise, a member that missed its removal would request votes
 * forever once all members it knew had been replaced. The list lets it detect its removal (removal_watch.ts).
 */
export class MemberNotices {
  readonly #options: MemberNoticesOptions;
  readonly #timers: readonly TimerHandle[];
  /** Addresses with a notice in flight. */
  readonly #inFlight = new Set<string>();
  /** The addresses that other members have named since the last round. */
  readonly #reported = new BoundedMap<string, true>(reportedAddressesMax);
  /** The senders since the last round that are not members. */
  readonly #strangers = new BoundedMap<string, true>(reportedAddressesMax);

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

  /** Handles the notice of a member of this group. */
  receive(sender: MemberAddress, list: MemberList): void {
    for (const { address } of list.members) this.#reported.set(address, true);
    // A member that has missed its removal may have moved, so the notices to former members miss it.
    if (!this.#options.others().some(({ memberId }) => memberId === sender.memberId))
      this.#strangers.set(sender.address, true);
  }

  #notifyMembers(): void {
    const { checkSettled, others, seeds } = this.#options;
    const reported = [...this.#reported.keys()];
    this.#reported.clear();
    for (const address of this.#strangers.keys()) this.#notify(address);
    this.#strangers.clear();
    if (checkSettled()) return;
    for (const address of [...others().map((member) => member.address), ...seeds, ...reported]) this.#notify(address);
  }

  /** Notifies removed members. Most of them exited long ago, so timeouts and errors are ignored. */
  #notifyFormer(): void {
    const { runtime, connections, clusterId, list, former } = this.#options;
    for (const { address, removedAtMs } of former()) {
      if (address === '' || runtime.wallMs() - removedAtMs > formerMemberRetentionMs) continue;
      markReached('former-member-notified');
      void callOnce(
        connections.dial(address),
        MembersService.tell,
        { clusterId: clusterId(), list: list() },
        memberNoticeMs,
      );
    }
  }

  #notify(address: string): void {
    const { connections, clusterId, list, others, ownId, ownAddress, logger } = this.#options;
    if (address === '' || address === ownAddress() || this.#inFlight.has(address)) return;
    if (this.#inFlight.size >= reportedAddressesMax) return;
    this.#inFlight.add(address);
    const moved = ownAddress() === '' ? undefined : { memberId: ownId, address: ownAddress() };
    const request = { clusterId: clusterId(), list: list(), moved };
    const member = others().find((other) => other.address === address);
    const reply =
      member === undefined
        ? callOnce(connections.dial(address), MembersService.tell, request, memberNoticeMs)
        : responseOrNull(connections.unary(member.memberId, MembersService.tell, request, memberNoticeMs));
    void reply.then((response) => {
      this.#inFlight.delete(address);
      if (response?.error !== undefined) logger.debug({ address, error: response.error }, 'a notice was rejected');
    });
  }
}
