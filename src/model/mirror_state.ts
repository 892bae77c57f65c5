import { type MirrorClaim, type MirrorRecord, MirrorRole } from '../net/gen/skerry/v1/mirror.js';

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
  return record === undefined || record.role === MirrorRole.UNSPECIFIED || record.role === MirrorRole.PROMOTED;
}

/** Whether a keyspace with this record follows a source. */
export function isStandby(record: MirrorRecord | undefined): boolean {
  return record?.role === MirrorRole.COPYING || record?.role === MirrorRole.STANDBY;
}
