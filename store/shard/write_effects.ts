import { must } from '../../src/base/assert.js';
import { fullEntryReadsMax } from '../../src/base/limits.js';
import type { ApplyContext } from '../../src/consensus/host/host.js';
import { hostLimits } from '../../src/consensus/host/limits.js';
import type { MutationResult, FoldMutation, Mutation } from '../../src/net/wire/kv_codec.js';
import { anyRevision, counterBytes, counterTag, foldCounter, needsFullEntry } from '../../src/net/wire/kv_codec.js';
import { decodeRow, readExpiresAtMs, isExpired, encodeRowHeader } from '../../src/net/wire/row_codec.js';
import type { WriteOutcome } from './write_outcome.js';
import type { ShardInstant } from './shard_clock.js';
import type { ShardWrite } from './shard_write.js';

/**
 * The effect of a client's write on the rows of its shard. It depends only on the rows and on the shard's
 * clock, so every replica computes the same result.
 */

const emptyBuffer: Buffer = Buffer.alloc(0);
const noIndexes: readonly number[] = [];
const notFoundResult: MutationResult = Object.freeze({ found: false, counter: emptyBuffer });

/** Receives the row changes of a write. */
export interface RowWriter {
  /** `earlierMs` is the previous expiry of the entry. It is omitted if that is unknown or there was none. */
  put(key: Buffer, value: Buffer, head: Buffer, earlierMs?: number): void;
  delete(key: Buffer): void;
}

/**
 * Collects the keys that must be read before the write is applied. With `isWhole`, it collects only those
 * whose value is needed.
 */
export function addKeysToRead(write: ShardWrite, into: Buffer[], isWhole: boolean): void {
  const { report = false } = write.command;
  if (!isWhole) for (const key of write.checkKeys) into.push(key);
  for (let at = 0; at < write.mutations.length; at++) {
    const mutation = must(write.mutations[at], 'a mutation');
    const readsHead =
      mutation.kind === 'fold' ||
      (mutation.kind === 'delete' && report) ||
      (mutation.kind === 'set' && mutation.keepExpiry === true);
    if (needsFullEntry(mutation) || (readsHead && !isWhole)) into.push(write.keyAt(at));
  }
}

/**
 * Returns the minimum number of bytes that the write counts toward the size of a Raft entry. This limits how
 * many rows one entry can make a replica load into memory.
 */
export function writeWeight({ mutations }: ShardWrite): number {
  let rows = 0;
  for (const mutation of mutations) if (needsFullEntry(mutation)) rows++;
  return (rows * hostLimits.entryBytes) / fullEntryReadsMax;
}

/** Returns the outcome of a write whose conditions fail, or null if it may be applied. */
export function checkConditions(write: ShardWrite, timeUs: number, ctx: ApplyContext): WriteOutcome | null {
  const failedChecks = write.checkKeys.length === 0 ? noIndexes : findFailedChecks(write, timeUs, ctx);
  if (failedChecks.length > 0) return { kind: 'conflict', failedChecks, current: null };
  for (let at = 0; at < write.mutations.length; at++) {
    const mutation = write.mutations[at];
    if (mutation?.kind === 'swap') {
      const row = liveRow(write.keyAt(at), timeUs, ctx);
      const current = row === null ? null : decodeRow(row).value;
      const { expected } = mutation;
      const equal = current === null || expected === null ? current === expected : current.equals(expected);
      if (!equal) return { kind: 'conflict', failedChecks, current };
    } else if (mutation?.kind === 'fold') {
      const folded = fold(mutation, liveRow(write.keyAt(at), timeUs, ctx));
      if (typeof folded === 'string') return { kind: 'counterFailed', key: mutation.key, reason: folded };
    }
  }
  return null;
}

/** Returns the indexes of the checks that fail. */
function findFailedChecks({ checkKeys, command }: ShardWrite, timeUs: number, ctx: ApplyContext): readonly number[] {
  return checkKeys.flatMap((key, at) => {
    const expected = command.checks?.[at]?.revision;
    const row = liveRow(key, timeUs, ctx);
    return expected === anyRevision || (row === null ? 0 : decodeRow(row).revision) === expected ? [] : [at];
  });
}

/** Applies a mutation to its row and returns its result. checkConditions() must have accepted the write. */
export function applyToRow(
  mutation: Exclude<Mutation, { kind: 'deleteRange' }>,
  key: Buffer,
  { revision, timeUs, hasOwnTime }: ShardInstant,
  report: boolean,
  ctx: ApplyContext,
  rows: RowWriter,
): MutationResult {
  switch (mutation.kind) {
    case 'set': {
      const kept = mutation.keepExpiry === true ? liveRow(key, timeUs, ctx) : null;
      const expiresAtMs = kept === null ? computeExpiry(mutation, timeUs) : readExpiresAtMs(kept);
      rows.put(key, mutation.value, encodeRowHeader(mutation.tag ?? 0, revision, expiresAtMs));
      return report && hasOwnTime && expiresAtMs > 0 ? { ...notFoundResult, expiresAtMs } : notFoundResult;
    }
    case 'swap':
      if (mutation.value === null) rows.delete(key);
      else rows.put(key, mutation.value, encodeRowHeader(0, revision, 0));
      return notFoundResult;
    case 'delete': {
      const found = report && liveRow(key, timeUs, ctx) !== null;
      rows.delete(key);
      return found ? { found, counter: emptyBuffer } : notFoundResult;
    }
    case 'touch': {
      const row = liveRow(key, timeUs, ctx);
      if (row === null) return notFoundResult;
      const entry = decodeRow(row);
      rows.put(
        key,
        entry.value,
        encodeRowHeader(entry.tag, entry.revision, computeExpiry(mutation, timeUs)),
        entry.expiresAtMs,
      );
      return { found: true, counter: emptyBuffer };
    }
    case 'fold': {
      const row = liveRow(key, timeUs, ctx);
      const counter = fold(mutation, row);
      if (typeof counter === 'string') throw new Error(`an invalid write passed validation: ${counter}`);
      // An expiry in the mutation replaces the old one. Without one, the counter keeps its expiry.
      const earlierMs = row === null ? 0 : readExpiresAtMs(row);
      const isKept = row !== null && mutation.keepExpiry === true;
      const expiresAtMs = isKept ? earlierMs : computeExpiry(mutation, timeUs) || earlierMs;
      rows.put(key, counter, encodeRowHeader(counterTag, revision, expiresAtMs), earlierMs);
      return { found: row !== null, counter };
    }
  }
}

export function liveRow(key: Buffer, timeUs: number, ctx: ApplyContext): Buffer | null {
  const row = ctx.read(key);
  return row === null || isExpired(row, timeUs) ? null : row;
}

/** Returns the expiry in milliseconds since the Unix epoch, or 0 for none. */
export function computeExpiry(
  { expireInMs = 0, expiresAtMs = 0 }: { readonly expireInMs?: number; readonly expiresAtMs?: number },
  timeUs: number,
): number {
  return expireInMs === 0 ? expiresAtMs : Math.floor(timeUs / 1000) + expireInMs;
}

/** Returns the new counter value, or the reason for the failure. */
export function fold(mutation: FoldMutation, row: Buffer | null): Buffer | 'NOT_A_COUNTER' | 'COUNTER_OVERFLOW' {
  if (row === null) return mutation.operand;
  const { tag, value } = decodeRow(row);
  if (tag !== counterTag || value.length !== counterBytes) return 'NOT_A_COUNTER';
  return foldCounter(mutation, value) ?? 'COUNTER_OVERFLOW';
}
