import { isConsumerRow } from '../../src/net/wire/client_rows.js';
import { isLeasedDenoMessage } from '../../src/net/wire/frontend_rows.js';
import type { Mutation } from '../../src/net/wire/kv_codec.js';
import type { ShardWrite } from '../shard/shard_write.js';

/**
 * The order in which writes give way to each other at a rate limit and under overload. Each class can use
 * capacity that the classes before it cannot.
 *
 * - `ordinary`: everything else.
 * - `deletion`: a write that only deletes, which is how an application reduces its load and its data.
 * - `upkeep`: a write whose delay would undo work that was admitted earlier. These are the renewals of locks,
 *   leases and queue claims, and the steps that finish a commit and release its keys.
 */
export type Priority = 'ordinary' | 'deletion' | 'upkeep';

export function findPriority({ step, mutations, checkKeys }: ShardWrite): Priority {
  const kind = step?.content.$case;
  if (kind === 'reserve' || kind === 'lockRanges') return 'ordinary';
  if (kind !== undefined && kind !== 'prepare') return 'upkeep';
  // Most writes are ordinary, and their first mutation shows it.
  const [first] = mutations;
  if (first === undefined || (first.kind === 'set' && !isClaim(first))) return 'ordinary';
  if (mutations.every(isDeletion)) return 'deletion';
  // A renewal always checks the revision of what it renews.
  const isRenewal = (mutation: Mutation): boolean =>
    mutation.kind === 'touch' ? checkKeys.length > 0 : isDeletion(mutation) || isClaim(mutation);
  return mutations.every(isRenewal) ? 'upkeep' : 'ordinary';
}

function isDeletion(mutation: Mutation): boolean {
  return (
    mutation.kind === 'delete' ||
    mutation.kind === 'deleteRange' ||
    (mutation.kind === 'swap' && mutation.value === null)
  );
}

function isClaim(mutation: Mutation): boolean {
  if (mutation.kind !== 'set' || mutation.value.length === 0) return false;
  return isConsumerRow(mutation.key, mutation.value) || isLeasedDenoMessage(mutation.key, mutation.value);
}
