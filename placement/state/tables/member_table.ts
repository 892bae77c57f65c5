import { alreadyExists, failedPrecondition, type TypedError, withRemedy } from '../../../src/model/wire_errors.js';
import { membersMax } from '../../limits.js';
import { rejectPrecondition, TypedFailure } from '../../typed_failure.js';
import type { PlacementCommand } from '../commands.js';
import type { MetaRecord } from '../state_records.js';

/**
 * The record of a placement member, which has this life cycle:
 *
 *   (added) member ──removal requested──▶ leaving ──left the Raft configuration──▶ (forgotten)
 *
 * A member's current role is in the Raft configuration, which the leader changes to match these records
 * (members/member_changes.ts).
 */
export interface MemberRecord {
  readonly memberId: number;
  /** host:port, or an empty string if another member has taken it and this one has not returned yet. */
  readonly address: string;
  readonly leaving: boolean;
  /** Version of the first member list that has the member at this address. */
  readonly listedFrom: number;
}

export type MemberCommand = Extract<PlacementCommand, { kind: 'putMember' | 'removeMember' | 'forgetMember' }>;

/** The member that a command affected, and whether its record was changed or deleted. */
interface MemberOutcome {
  readonly memberId: number;
  readonly isChanged: boolean;
}

/** The desired members. Ids are never reused, so an allocated id without a record has been removed. */
export class MemberTable {
  readonly #byId = new Map<number, MemberRecord>();

  get(memberId: number): MemberRecord | undefined {
    return this.#byId.get(memberId);
  }

  atAddress(address: string): MemberRecord | undefined {
    return this.all().find((member) => member.address === address);
  }

  /** Returns all members in id order. */
  all(): MemberRecord[] {
    return [...this.#byId.values()].sort((a, b) => a.memberId - b.memberId);
  }

  /**
   * Applies a command. `meta` is the meta record before the command.
   * @throws TypedFailure
   */
  apply(command: MemberCommand, meta: Pick<MetaRecord, 'nextMemberId' | 'membersVersion'>): MemberOutcome {
    switch (command.kind) {
      case 'putMember':
        return this.#admit(command.memberId, command.address, meta);
      case 'removeMember':
        return this.#remove(command.memberId, meta);
      case 'forgetMember':
        return this.#forget(command.memberId);
    }
  }

  /** Returns the error that prevents the member's removal, or null if it may be removed. */
  checkRemoval(memberId: number): TypedError | null {
    const member = this.#byId.get(memberId);
    if (member === undefined)
      return failedPrecondition(
        'MEMBER_NOT_FOUND',
        `there is no placement member ${memberId}: see \`skerry placement member list\``,
      );
    const remaining = this.all().filter((m) => !m.leaving && m.memberId !== memberId);
    if (remaining.length > 0) return null;
    return failedPrecondition('LAST_MEMBER', `placement member ${memberId} is the last remaining member`);
  }

  /** Loads a record without validating it. */
  put(member: MemberRecord): void {
    this.#byId.set(member.memberId, member);
  }

  #admit(
    wantedId: number,
    address: string,
    { nextMemberId, membersVersion }: Pick<MetaRecord, 'nextMemberId' | 'membersVersion'>,
  ): MemberOutcome {
    const memberId = this.#idFor(wantedId, address, nextMemberId);
    const before = this.#byId.get(memberId);
    if (before?.address === address) return { memberId, isChanged: false };
    this.#byId.set(memberId, { memberId, address, leaving: before?.leaving ?? false, listedFrom: membersVersion + 1 });
    return { memberId, isChanged: true };
  }

  #remove(memberId: number, { nextMemberId }: Pick<MetaRecord, 'nextMemberId'>): MemberOutcome {
    const before = this.#byId.get(memberId);
    // The member has already been removed, so this is a duplicate request.
    if (before === undefined && memberId < nextMemberId) return { memberId, isChanged: false };
    const rejection = this.checkRemoval(memberId);
    if (rejection !== null) throw new TypedFailure(rejection);
    if (before === undefined || before.leaving) return { memberId, isChanged: false };
    this.#byId.set(memberId, { ...before, leaving: true });
    return { memberId, isChanged: true };
  }

  #forget(memberId: number): MemberOutcome {
    const isChanged = this.#byId.get(memberId)?.leaving === true && this.#byId.delete(memberId);
    return { memberId, isChanged };
  }

  /** Returns the id to record. For memberId 0, this is the member that has the address, or else a new id. */
  #idFor(memberId: number, address: string, nextMemberId: number): number {
    const holder = this.atAddress(address);
    if (memberId === 0 && holder !== undefined && !holder.leaving) return holder.memberId;
    if (holder !== undefined && holder.memberId !== memberId) {
      throw new TypedFailure(
        withRemedy(
          alreadyExists(`placement member ${holder.memberId} at ${address}`),
          'see `skerry placement member list`',
        ),
      );
    }
    if (this.#byId.has(memberId)) return memberId;
    if (memberId !== 0 && memberId < nextMemberId) {
      const message = `placement member ${memberId} was removed permanently`;
      rejectPrecondition('MEMBER_REMOVED', message);
    }
    if (this.#byId.size >= membersMax)
      rejectPrecondition(
        'TOO_MANY_MEMBERS',
        `a cluster can have at most ${membersMax} placement members: remove one first`,
      );
    return memberId === 0 ? nextMemberId : memberId;
  }
}
