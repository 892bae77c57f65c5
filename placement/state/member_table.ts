import { alreadyExists, failedPrecondition, serverIsBusy, type TypedError } from '../../src/base/wire_errors.js';
import { membersMax } from '../limits.js';
import { refuseState, TypedFailure } from '../typed_failure.js';
import type { PlacementCommand } from './commands.js';
import type { MetaRecord } from './state_records.js';

/**
 *  (added) member ──asked to go──▶ leaving ──out of the group for good──▶ (forgotten)
 *
 * A member's present role is in the Raft group's configuration. The leader changes that to match these
 * records (members/member_changes.ts).
 */
export interface MemberRecord {
  readonly memberId: number;
  /** host:port */
  readonly address: string;
  readonly leaving: boolean;
  /** Version of the first member list that has the member at this address. */
  readonly listedFrom: number;
}

export type MemberCommand = Extract<PlacementCommand, { kind: 'putMember' | 'removeMember' | 'forgetMember' }>;

/** The member that a command was about, and whether its record has changed or is gone. */
interface MemberOutcome {
  readonly memberId: number;
  readonly isChanged: boolean;
}

/** The wanted members. Ids are never used twice: one without a record was removed for good. */
export class MemberTable {
  private readonly byId = new Map<number, MemberRecord>();

  get(memberId: number): MemberRecord | undefined {
    return this.byId.get(memberId);
  }

  /** In the order of their ids. */
  all(): MemberRecord[] {
    return [...this.byId.values()].sort((a, b) => a.memberId - b.memberId);
  }

  /** meta: the record as it was before the command. @throws TypedFailure */
  apply(command: MemberCommand, meta: Pick<MetaRecord, 'nextMemberId' | 'membersVersion'>): MemberOutcome {
    switch (command.kind) {
      case 'putMember':
        return this.admit(command.memberId, command.address, meta);
      case 'removeMember':
        return this.remove(command.memberId, meta);
      case 'forgetMember':
        return this.forget(command.memberId);
    }
  }

  /** null: the member may leave. */
  checkRemoval(memberId: number): TypedError | null {
    const member = this.byId.get(memberId);
    if (member === undefined) return failedPrecondition('MEMBER_NOT_FOUND', `there is no placement member ${memberId}`);
    const staying = this.all().filter((m) => !m.leaving && m.memberId !== memberId);
    if (staying.length > 0) return null;
    return failedPrecondition('LAST_MEMBER', `placement member ${memberId} is the last remaining member`);
  }

  /** Loads a record as it is. */
  put(member: MemberRecord): void {
    this.byId.set(member.memberId, member);
  }

  private admit(
    wantedId: number,
    address: string,
    { nextMemberId, membersVersion }: Pick<MetaRecord, 'nextMemberId' | 'membersVersion'>,
  ): MemberOutcome {
    const memberId = this.idFor(wantedId, address, nextMemberId);
    const before = this.byId.get(memberId);
    if (before?.address === address) return { memberId, isChanged: false };
    this.byId.set(memberId, { memberId, address, leaving: before?.leaving ?? false, listedFrom: membersVersion + 1 });
    return { memberId, isChanged: true };
  }

  private remove(memberId: number, { nextMemberId }: Pick<MetaRecord, 'nextMemberId'>): MemberOutcome {
    const before = this.byId.get(memberId);
    // It is already gone: the removal was requested twice.
    if (before === undefined && memberId < nextMemberId) return { memberId, isChanged: false };
    const refusal = this.checkRemoval(memberId);
    if (refusal !== null) throw new TypedFailure(refusal);
    if (before === undefined || before.leaving) return { memberId, isChanged: false };
    this.byId.set(memberId, { ...before, leaving: true });
    return { memberId, isChanged: true };
  }

  private forget(memberId: number): MemberOutcome {
    const isChanged = this.byId.get(memberId)?.leaving === true && this.byId.delete(memberId);
    return { memberId, isChanged };
  }

  /** The id to record. memberId 0: a new member, or the one that already has the address. */
  private idFor(memberId: number, address: string, nextMemberId: number): number {
    const holder = this.all().find((member) => member.address === address);
    if (memberId === 0 && holder !== undefined && !holder.leaving) return holder.memberId;
    if (holder !== undefined && holder.memberId !== memberId) {
      throw new TypedFailure(alreadyExists(`placement member ${holder.memberId} at ${address}`));
    }
    if (this.byId.has(memberId)) return memberId;
    if (memberId !== 0 && memberId < nextMemberId) {
      const message = `placement member ${memberId} was removed permanently`;
      refuseState('MEMBER_REMOVED', message);
    }
    if (this.byId.size >= membersMax) throw new TypedFailure(serverIsBusy('placement.members', 60_000));
    return memberId === 0 ? nextMemberId : memberId;
  }
}
