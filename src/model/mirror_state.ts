import { type MirrorClaim, type MirrorPeer, type MirrorRecord, MirrorRole } from '../gen/skerry/v1/mirror.js';

/** What stores and mirrors must agree on about the state in mirror.proto. */

/** The reason with which a standby or a frozen source rejects a write. */
export const readOnlyReason = 'KEYSPACE_READ_ONLY';
/** The reason with which a standby that is being copied rejects a read. */
export const incompleteReason = 'STANDBY_INCOMPLETE';
/** The reason with which a shard rejects a mirror that has lost its claim. */
export const fencedReason = 'MIRROR_FENCED';

/** A missing claim is below all others. */
export function compareClaims(one: MirrorClaim | undefined, other: MirrorClaim | undefined): number {
  return (one?.epoch ?? 0) - (other?.epoch ?? 0) || (one?.sessionId ?? 0) - (other?.sessionId ?? 0);
}

/** A missing record is below all others. */
export function compareRecords(one: MirrorRecord | undefined, other: MirrorRecord | undefined): number {
  return compareClaims(one?.claim, other?.claim) || (one?.sequence ?? 0) - (other?.sequence ?? 0);
}

/** Whether applications may write to a keyspace with this record. */
export function isWritable(record: MirrorRecord | undefined): boolean {
  return record === undefined || isWritableRole(record.role);
}

export function isWritableRole(role: MirrorRole): boolean {
  return role === MirrorRole.UNSPECIFIED || role === MirrorRole.PROMOTED;
}

/** Whether a keyspace with this record follows a source. */
export function isStandby(record: MirrorRecord | undefined): boolean {
  return record?.role === MirrorRole.COPYING || record?.role === MirrorRole.STANDBY;
}

export function describePeer(peer: MirrorPeer | undefined): string {
  return peer === undefined ? 'no keyspace' : `keyspace ${peer.name} of cluster ${peer.clusterId}`;
}

/** Like describePeer(), with the address to which applications can be pointed, if it is known. */
export function locatePeer(peer: MirrorPeer | undefined): string {
  return describePeer(peer) + (peer === undefined || peer.placement === '' ? '' : ` at ${peer.placement}`);
}

/** The changes of a role that the event log and the audit log record. */
export type RoleChange = 'Adopt' | 'Reset' | 'Freeze' | 'Unfreeze' | 'Demote' | 'Promote' | 'ForcePromote';

/** Returns null for progress, and for a standby that is hidden only while it applies a large write. */
export function classifyRoleChange(before: MirrorRecord | undefined, after: MirrorRecord): RoleChange | null {
  if (after.role === MirrorRole.COPYING && after.cursor === 0) {
    if (before?.role === MirrorRole.ADOPTING) return 'Adopt';
    return before?.role === MirrorRole.COPYING && before.cursor === 0 ? null : 'Reset';
  }
  if (after.role === before?.role) return null;
  if (after.role === MirrorRole.FROZEN) return 'Freeze';
  if (after.role === MirrorRole.PROMOTED) return after.isLossless ? 'Promote' : 'ForcePromote';
  if (before?.role !== MirrorRole.FROZEN) return null;
  return after.role === MirrorRole.STANDBY ? 'Demote' : 'Unfreeze';
}
