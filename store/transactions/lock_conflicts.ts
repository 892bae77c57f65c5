import { markReached } from '../../src/base/coverage_marks.js';
import type { RowRange } from '../../src/storage/keys.js';
import type { TransactionId } from '../../src/gen/skerry/v1/kv.js';
import type { ApplyContext } from '../../src/consensus/host/host.js';
import { lockOverheadBytes, lockTableLimits, rangeLockLimits } from '../limits.js';
import type { ShardState } from '../shard/shard_state.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { liveRow } from '../shard/write_effects.js';
import type { WriteOutcome } from '../shard/write_outcome.js';
import { isPastDeadline } from './apply_step.js';
import type { LockConflict, LockTable, LockUsage } from './lock_table.js';
import { findKeyBlocker, findRangeBlocker } from './visibility.js';

/**
 * Returns the outcome of a write or step that is blocked, or null. `ranges` are the ranges that it deletes.
 * Like all of the state machine, this depends only on the replicated state.
 */
export function findWriteBlocker(
  write: ShardWrite,
  ranges: readonly RowRange[],
  { clock: { revision, timeUs }, locks, rollbacks }: ShardState,
  limits: LockUsage,
  ctx: ApplyContext,
): WriteOutcome | null {
  const { step } = write;
  if (step?.content.$case === 'commit' && isPastDeadline(step.content.value.earliest, step.content.value, revision)) {
    markReached('commit-after-deadline');
    return { kind: 'late', clock: revision };
  }
  if (step?.content.$case === 'commit' && rollbacks.has(step.content.value.id, revision)) {
    return { kind: 'late', clock: revision };
  }
  if (locks.isEmpty) return null;
  const conflict =
    lockConflict(write, ranges, timeUs, locks, ctx) ??
    (hasCapacity(write, timeUs, locks, limits, ctx) ? null : locks.any());
  return conflict === null ? null : { kind: 'locked', ...conflict };
}

function lockConflict(
  write: ShardWrite,
  ranges: readonly RowRange[],
  timeUs: number,
  locks: LockTable,
  ctx: ApplyContext,
): LockConflict | null {
  const content = write.step?.content;
  const own: TransactionId | null =
    content === undefined || content.$case === 'settle' ? null : (content.value.id ?? null);
  for (let at = 0; at < write.mutations.length; at++) {
    // Range deletes are checked below.
    if (write.mutations[at]?.kind === 'deleteRange') continue;
    const conflict = locks.findWriteConflict(write.keyAt(at), own);
    if (conflict !== null) return conflict;
  }
  for (const { start, end } of ranges) {
    const conflict = locks.anyWithin(start, end);
    if (conflict !== null) return conflict;
  }
  for (const range of write.step?.lockedRanges ?? []) {
    const conflict = findRangeBlocker(locks, range, [], timeUs);
    if (conflict !== null) return conflict;
  }
  for (const key of write.checkKeys) {
    const conflict = findKeyBlocker(locks, key, ctx.read(key), timeUs, own);
    if (conflict !== null) return conflict;
    const fullKeyLock = content?.$case === 'prepare' ? locks.findLockIfFull(key) : null;
    if (fullKeyLock !== null) return fullKeyLock;
  }
  return null;
}

/** Whether the lock table has capacity for what a step adds. An empty table accepts any single step. */
function hasCapacity(
  write: ShardWrite,
  timeUs: number,
  locks: LockTable,
  limits: LockUsage,
  ctx: ApplyContext,
): boolean {
  const { command, step, mutations } = write;
  const fits = (usage: LockUsage, most: LockUsage, count: number, bytes: number): boolean =>
    usage.count + count <= most.count && usage.bytes + bytes <= most.bytes;
  if (step?.content.$case === 'commit') {
    const { keys } = step.content.value;
    const [primaryKey] = step.keys;
    if (keys.length === 0 || primaryKey === undefined) return true;
    // The records of one key are one row, which must fit into a snapshot chunk.
    const rowFits = locks.bytesAt(primaryKey) + lockBytes(keys) <= lockTableLimits.bytes;
    return rowFits && fits(locks.usage, limits, 1, lockBytes(keys));
  }
  if (step?.content.$case === 'lockRanges') {
    return fits(locks.rangeUsage, rangeLockLimits, step.lockedRanges.length, command.transaction?.length ?? 0);
  }
  if (step?.content.$case !== 'prepare') return true;
  const keys = [...mutations, ...(command.checks ?? [])].map(({ key }) => key);
  let valueBytes = 0;
  for (const [at, mutation] of mutations.entries()) {
    if (mutation.kind === 'touch') valueBytes += liveRow(write.keyAt(at), timeUs, ctx)?.length ?? 0;
    else if ('value' in mutation) valueBytes += mutation.value?.length ?? 0;
  }
  return fits(locks.usage, limits, keys.length, lockBytes(keys) + valueBytes);
}

function lockBytes(parts: readonly Uint8Array[]): number {
  return parts.reduce((sum, part) => sum + part.length + lockOverheadBytes, 0);
}
