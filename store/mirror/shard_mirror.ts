import { assert } from '../../src/base/assert.js';
import {
  compareClaims,
  compareRecords,
  fencedReason,
  incompleteReason,
  isStandby,
  isWritable,
  locatePeer,
  readOnlyReason,
} from '../../src/model/mirror_state.js';
import { failedPrecondition, type TypedError } from '../../src/model/wire_errors.js';
import { type MirrorCommand, MirrorRecord, MirrorRole, type ShardMirror } from '../../src/gen/skerry/v1/mirror.js';
import { tryDecode } from '../shard/own_proposals.js';
import type { ShardWrite } from '../shard/shard_write.js';
import type { MirrorRejection } from '../shard/write_outcome.js';

/**
 * The rules for a shard of a mirrored keyspace (src/tools/mirror/mirror.ts has the overview). The state is
 * replicated and immutable, and null in a keyspace that was never mirrored.
 *
 * Writes are checked when they are applied, so the log orders each write before or after a change of the
 * role, whichever client or leader it came from (INV-72).
 */

export function applyMirrorCommand(
  before: ShardMirror | null,
  { claim, record, release }: MirrorCommand,
  timeMs: number,
): ShardMirror | null {
  if (compareClaims(claim, before?.claim) < 0) return before;
  const claimed = { record: undefined, recordedAtMs: 0, ...before, claim, claimedAtMs: release ? 0 : timeMs };
  const after = storeRecord(claimed, record, timeMs);
  assert(succeeds(after, before), 'INV-72: the claim and the record of a shard never go back');
  return after;
}

function succeeds(after: ShardMirror | null, before: ShardMirror | null): boolean {
  return compareClaims(after?.claim, before?.claim) >= 0 && compareRecords(after?.record, before?.record) >= 0;
}

/** Stores the record that a write of the mirror carries, if it has one. */
export function recordProgress(mirror: ShardMirror, encoded: Buffer, timeMs: number): ShardMirror {
  // The decoder returns views, which would keep the whole log entry in memory.
  return storeRecord(mirror, tryDecode(MirrorRecord, Buffer.from(encoded)), timeMs);
}

function storeRecord(mirror: ShardMirror, record: MirrorRecord | undefined, timeMs: number): ShardMirror {
  const isNewer = compareClaims(record?.claim, mirror.claim) === 0 && compareRecords(record, mirror.record) > 0;
  if (!isNewer) return mirror;
  // A transaction from before the new timeline may store its record after it.
  const predatesTimeline = hidesLoss(record) ? mirror.predatesTimeline : undefined;
  return { ...mirror, record, recordedAtMs: timeMs, predatesTimeline };
}

/** A merged shard is damaged if either part was, or if a part was recreated and so has no record. */
export function mergeMirrors(target: ShardMirror | null, source: ShardMirror | null): ShardMirror | null {
  const merged = keepNewer(target, source);
  assert(succeeds(merged, target) && succeeds(merged, source), 'INV-72: a merge loses no claim and no record');
  const isDamaged = [target, source].some((part) => part?.record?.isDamaged ?? true);
  return isDamaged && (merged?.record?.cursor ?? 0) > 0 ? markDamaged(merged) : merged;
}

/** Keeps the higher claim and the newer record, so that neither goes back for any key. */
function keepNewer(target: ShardMirror | null, source: ShardMirror | null): ShardMirror | null {
  if (target === null || source === null) return target ?? source;
  const { claim, claimedAtMs } = compareClaims(source.claim, target.claim) > 0 ? source : target;
  const { record, recordedAtMs } = compareRecords(source.record, target.record) > 0 ? source : target;
  const predatesTimeline = target.predatesTimeline ?? source.predatesTimeline;
  return { claim, claimedAtMs, record, recordedAtMs, predatesTimeline };
}

/** Returns the state of a shard that may have lost the end of its log in an unsafe recovery. */
export function markDamaged(mirror: ShardMirror | null): ShardMirror | null {
  if (mirror?.record === undefined || !isStandby(mirror.record)) return mirror;
  // The next epoch fences a running mirror, which would otherwise overwrite the mark.
  const claim = { epoch: (mirror.claim?.epoch ?? 0) + 1, sessionId: 0 };
  return { ...mirror, claim, record: { ...mirror.record, isDamaged: true } };
}

/** Returns the state of a shard that has gone back. It may lack writes that another shard's cursor covers. */
export function markNewTimeline(mirror: ShardMirror | null): ShardMirror | null {
  return mirror && { ...mirror, predatesTimeline: true };
}

/**
 * Returns the state that a leader reports. A mirror stops at a damaged record, even if it has not compared the
 * timelines. A copy without a cursor starts over, so it has nothing to lose.
 */
export function reportDamage(mirror: ShardMirror | null): ShardMirror | null {
  if (mirror?.record === undefined || mirror.predatesTimeline !== true || !claimsWrites(mirror.record)) return mirror;
  return { ...mirror, record: { ...mirror.record, isDamaged: true } };
}

/**
 * Returns the error if a published record would hide that a shard went back. The records of a reset, of a
 * new copy and of a promotion always pass.
 */
export function checkPublishedRecord(mirror: ShardMirror | null, record: MirrorRecord | undefined): TypedError | null {
  if (mirror?.predatesTimeline !== true || !hidesLoss(record)) return null;
  const message = 'the standby may have lost entries in a restore: run `skerry mirror reset`';
  return failedPrecondition('STANDBY_DAMAGED', message);
}

function hidesLoss(record: MirrorRecord | undefined): boolean {
  return record !== undefined && claimsWrites(record) && !record.isDamaged;
}

/** Whether a record says that its standby has the writes of the source up to a cursor. */
function claimsWrites(record: MirrorRecord): boolean {
  return isStandby(record) && record.cursor > 0;
}

export function isIncomplete(mirror: ShardMirror | null): boolean {
  return mirror?.record?.role === MirrorRole.COPYING;
}

/** Steps that only finish a transaction are never checked, so its locks are always resolved. */
export function findMirrorRejection(
  mirror: ShardMirror | null,
  { command, mutations, step }: Pick<ShardWrite, 'command' | 'mutations' | 'step'>,
): MirrorRejection | null {
  if (command.mirror !== undefined) {
    const isHolder = command.sessionId !== 0 && command.sessionId === mirror?.claim?.sessionId;
    return isHolder && isStandby(mirror.record) ? null : 'fenced';
  }
  if (mirror === null || isWritable(mirror.record)) return null;
  if (isIncomplete(mirror)) return 'incomplete';
  // A transaction that only reads still validates and locks its keys.
  const commit = step?.content.$case === 'commit' ? step.content.value : undefined;
  if (mutations.length + (commit?.keys.length ?? 0) === 0 && commit?.span === undefined) return null;
  return mirror.record?.role === MirrorRole.FROZEN ? 'frozen' : 'standby';
}

/** The errors name the peer, because after a switchover that is where an application must go. */
export function mirrorError(rejection: MirrorRejection, mirror: ShardMirror | null): TypedError {
  const peer = mirror?.record?.peer;
  const name = (relation: string): string => (peer === undefined ? relation : `${relation}, ${locatePeer(peer)},`);
  switch (rejection) {
    case 'standby': {
      const remedy = `write to ${name('its source')} or make it writable with \`skerry mirror promote\``;
      return failedPrecondition(readOnlyReason, `the keyspace is a read-only standby: ${remedy}`);
    }
    case 'frozen': {
      const remedy = `write to ${name('its standby')} once \`skerry mirror promote\` has finished`;
      return failedPrecondition(readOnlyReason, `the keyspace is read-only because of a switchover: ${remedy}`);
    }
    case 'incomplete': {
      const remedy = `use ${name('its source')} and see \`skerry mirror status\``;
      return failedPrecondition(incompleteReason, `the keyspace is a standby whose copy is not complete: ${remedy}`);
    }
    case 'fenced':
      return failedPrecondition(fencedReason, 'another mirror or a promotion has taken over the standby');
  }
}
