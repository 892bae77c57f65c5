import type { GroupStatus } from '../../src/consensus/host/host.js';
import { memberLagMax } from '../limits.js';
import type { MemberRecord } from '../state/tables/member_table.js';
import { plural } from '../../src/base/plural.js';

/** The next change that brings the Raft configuration closer to the desired members. */
export type MemberChange =
  | { readonly kind: 'addLearner' | 'remove' | 'handOver'; readonly memberId: number }
  /** Promotes the member, and `partnerId` in the same joint change. */
  | { readonly kind: 'promote'; readonly memberId: number; readonly partnerId?: number }
  /** The member's removal from the configuration is durable, so its record can be deleted. */
  | { readonly kind: 'forget'; readonly memberId: number }
  /** Nothing can be done right now. */
  | { readonly kind: 'wait'; readonly memberId: number; readonly reason: string; readonly isForPartner?: true };

/**
 * Returns the next membership change, or null if the configuration matches the records. Each change affects a
 * single server, so that any majority of the old configuration overlaps any majority of the new one (INV-9;
 * Raft thesis §4.1). This function is pure and depends only on the current state, so a new leader continues
 * where its predecessor stopped.
 *
 * The exception is a sole voter that is to get two more. It promotes them together, because with two voters the
 * group would need both. It does so only while `waitsForPartner` is set, because a script may start the third
 * member only once the second one votes.
 *
 * For `isMembershipCommitted`, see Group.isMembershipCommitted().
 */
export function nextMemberChange(
  records: readonly MemberRecord[],
  status: Pick<GroupStatus, 'replicaId' | 'confState' | 'progress' | 'lastIndex'>,
  isMembershipCommitted: () => boolean,
  waitsForPartner = true,
): MemberChange | null {
  const { voters, learners, votersOutgoing, learnersNext } = status.confState;
  const isMember = (id: number): boolean => voters.includes(id) || learners.includes(id);
  if (votersOutgoing.length > 0 || learnersNext.length > 0) {
    return { kind: 'wait', memberId: 0, reason: 'another change of the group is in progress' };
  }
  const missing = records.find((m) => !m.leaving && !isMember(m.memberId));
  if (missing !== undefined) return { kind: 'addLearner', memberId: missing.memberId };
  const { replicaId } = status;
  const staying = records.filter((m) => !m.leaving).map((m) => m.memberId);
  const [ready, partnerId] = staying.filter((id) => learners.includes(id) && describeLag(status, id) === null);
  const needsPartner = voters.length === 1 && staying.length > 2;
  if (ready !== undefined && needsPartner && partnerId !== undefined)
    return { kind: 'promote', memberId: ready, partnerId };
  if (ready !== undefined && !(needsPartner && waitsForPartner)) return { kind: 'promote', memberId: ready };
  const removed = records.find((m) => m.leaving && !isMember(m.memberId));
  if (removed !== undefined) {
    if (isMembershipCommitted()) return { kind: 'forget', memberId: removed.memberId };
    return {
      kind: 'wait',
      memberId: removed.memberId,
      reason: 'a majority of the members has not persisted the change yet',
    };
  }
  // The leader is removed last, because each leadership transfer causes an election.
  const leaving = records.filter((m) => m.leaving).sort((a, b) => order(a, replicaId) - order(b, replicaId))[0];
  if (leaving !== undefined) return removal(leaving.memberId, records, status);
  if (ready !== undefined)
    return { kind: 'wait', memberId: ready, reason: 'it waits for a third member to catch up too', isForPartner: true };
  const lagging = records.find((m) => learners.includes(m.memberId));
  if (lagging === undefined) return null;
  return {
    kind: 'wait',
    memberId: lagging.memberId,
    reason: describeLag(status, lagging.memberId) ?? 'it is catching up',
  };
}

function removal(
  memberId: number,
  records: readonly MemberRecord[],
  status: Pick<GroupStatus, 'replicaId' | 'confState' | 'progress' | 'lastIndex'>,
): MemberChange {
  const { confState, replicaId } = status;
  if (confState.learners.includes(memberId)) return { kind: 'remove', memberId };
  const rest = confState.voters.filter((id) => id !== memberId);
  if (rest.length === 0) return { kind: 'wait', memberId, reason: 'no other member is a voter yet' };
  const alive = rest.filter((id) => describeLag(status, id) === null);
  if (memberId === replicaId) {
    const leaving = (id: number): boolean => records.some((m) => m.memberId === id && m.leaving);
    const successor = alive.find((id) => !leaving(id)) ?? alive[0];
    if (successor === undefined) return { kind: 'wait', memberId, reason: 'no other voter can lead' };
    return { kind: 'handOver', memberId: successor };
  }
  // The remaining voters must form a quorum immediately. Otherwise the group could commit no further change.
  const majority = Math.floor(rest.length / 2) + 1;
  if (alive.length < majority) {
    const reason = `only ${alive.length} of the ${rest.length} remaining voters can be reached`;
    return { kind: 'wait', memberId, reason };
  }
  return { kind: 'remove', memberId };
}

function order(member: MemberRecord, leaderId: number): number {
  return member.memberId === leaderId ? 1 : 0;
}

/** Describes why a member is behind. Returns null if it responds and is nearly up to date. */
export function describeLag(
  status: Pick<GroupStatus, 'replicaId' | 'progress' | 'lastIndex'>,
  memberId: number,
): string | null {
  if (memberId === status.replicaId) return null;
  const progress = status.progress.find((p) => p.replicaId === memberId);
  if (progress === undefined || !progress.recentActive) return 'it does not respond';
  if (progress.state === 'snapshot') return 'it is receiving a snapshot';
  const lag = status.lastIndex - progress.match;
  return lag > memberLagMax ? `it is ${plural(lag, 'entry', 'entries')} behind` : null;
}
