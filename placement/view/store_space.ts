import type { DiskSpace } from '../../src/gen/skerry/v1/meta.js';
import type { StoreReport } from '../../src/gen/skerry/v1/placement.js';
import { fullDiskMarginShare } from '../limits.js';

/**
 * Interprets the account of disk space in a store's report. Without one, all its bytes count as live, and only its
 * capacity limits it.
 */

/** The bytes that stay after collection. Nothing says when a snapshot closes, so those that it pins count. */
export function countKeptBytes({ usedBytes, space }: StoreReport): number {
  return Math.max(0, usedBytes - (space?.deadBytes ?? 0));
}

/** The bytes that the store frees without a move, at once or when its snapshots close. */
export function countGarbageBytes({ space }: StoreReport): number {
  return space === undefined ? 0 : space.deadBytes + space.pinnedBytes;
}

/**
 * The size that the store's files can reach: its capacity, unless its reservations and the files of other
 * programs leave less. It is 0 only if the capacity is unknown.
 */
export function countUsableBytes({ capacityBytes, usedBytes, space }: StoreReport): number {
  if (space === undefined) return capacityBytes;
  return Math.min(capacityBytes, Math.max(1, usedBytes + space.freeBytes - space.reservedBytes));
}

/** What must go before a full store accepts writes again. Dead bytes go first, because they need no action. */
export function findFullDiskCause(space: DiskSpace | undefined): 'dead' | 'pinned' | 'live' {
  if (space === undefined) return 'live';
  const { freeBytes, deadBytes, pinnedBytes, reservedBytes } = space;
  // With enough free space, the store's Raft log is full or a snapshot did not fit.
  const missingBytes = (1 + fullDiskMarginShare) * reservedBytes - freeBytes;
  if (missingBytes <= 0) return 'live';
  if (deadBytes >= missingBytes) return 'dead';
  return deadBytes + pinnedBytes >= missingBytes ? 'pinned' : 'live';
}
