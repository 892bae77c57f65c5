import { assert, must } from '../../src/base/assert.js';
import { transactionMsMax } from '../../src/base/limits.js';
import type {
  CommitStep,
  Lock,
  PreparedWrite,
  PrepareStep,
  Settlement,
  TransactionId,
} from '../../src/gen/skerry/v1/kv.js';
import type { RowRange } from '../../src/engine/keys.js';
import type { ApplyContext } from '../../src/multiraft/host.js';
import type { Finding } from '../../src/wire/kv_codec.js';
import { decodeRow, isExpired, rowHead } from '../../src/wire/row_codec.js';
import { lockOverheadBytes } from '../limits.js';
import {
  applyToRow,
  computeExpiry,
  type KeyedStep,
  liveRow,
  type RowWriter,
  type ShardWrite,
} from '../shard/shard_write.js';
import type { ShardInstant } from '../shard/shard_clock.js';
import type { WriteOutcome } from '../shard/write_outcome.js';
import { type LockConflict, type LockTable, prepareTimeUs } from './lock_table.js';

/**
 * Applies the steps of two-phase commit to a shard, and detects conflicts between writes and locks. Like all
 * of the state machine, it depends only on the replicated state.
 */

/** Receives the changes of a step. */
export interface StepTarget {
  readonly locks: LockTable;
  /** Returns a writer for rows with this revision. */
  rowsAt(revision: number): RowWriter;
  /** Writes the row of a key's locks; null deletes it. */
  writeLocks(key: Buffer, row: Buffer | null): void;
}

/**
 * Returns the outcome of a write or step that is blocked, or null. `ranges` are the ranges that it deletes.
 */
export function findWriteBlocker(
  write: ShardWrite,
  ranges: readonly RowRange[],
  { revision, timeUs }: ShardInstant,
  locks: LockTable,
  ctx: ApplyContext,
): WriteOutcome | null {
  const { step } = write;
  if (step?.content.$case === 'commit' && isPast(step.content.value.earliest, revision)) {
    return { kind: 'late', clock: revision };
  }
  const met =
    lockConflict(write, ranges, timeUs, locks, ctx) ?? (hasRoom(write, timeUs, locks, ctx) ? null : locks.oldest());
  return met === null ? null : { kind: 'locked', ...met };
}

/** Whether the commit deadline, counted from the first prepare step, has passed. No commit succeeds later. */
function isPast(prepareRevision: number, revision: number): boolean {
  return revision > prepareRevision + transactionMsMax * 1000;
}

function lockConflict(
  write: ShardWrite,
  ranges: readonly RowRange[],
  timeUs: number,
  locks: LockTable,
  ctx: ApplyContext,
): LockConflict | null {
  if (locks.isEmpty) return null;
  const content = write.step?.content;
  const own = content === undefined || content.$case === 'settle' ? null : (content.value.id ?? null);
  for (let at = 0; at < write.mutations.length; at++) {
    // Range deletes are checked below.
    if (write.mutations[at]?.kind === 'deleteRange') continue;
    const met = locks.inWayOfWriter(write.keyAt(at), own);
    if (met !== null) return met;
  }
  for (const { start, end } of ranges) {
    const [met] = locks.within(start, end);
    if (met !== undefined) return met;
  }
  for (const key of write.checkKeys) {
    const met = locks.inWayOfReader(key) ?? expiredMeanwhile(key, ctx.read(key), timeUs, locks, own);
    if (met !== null) return met;
    const crowd = content?.$case === 'prepare' ? locks.crowdAt(key) : null;
    if (crowd !== null) return crowd;
  }
  return null;
}

/**
 * Returns the lock on an entry that expired while it was locked. A transaction that checked the entry relies
 * on it until it commits or aborts, so no other request may see it as expired. Returns null if the entry is
 * live, is unlocked, or had expired before it was locked. In the last case, only some replicas may still have
 * its row.
 */
export function expiredMeanwhile(
  key: Buffer,
  row: Buffer | null,
  timeUs: number,
  locks: LockTable,
  except: TransactionId | null = null,
): LockConflict | null {
  if (row === null || !isExpired(row, timeUs)) return null;
  const met = locks.inWayOfWriter(key, except);
  return met === null || isExpired(row, prepareTimeUs(met.lock)) ? null : met;
}

function hasRoom(write: ShardWrite, timeUs: number, locks: LockTable, ctx: ApplyContext): boolean {
  const { command, step, mutations } = write;
  if (step?.content.$case === 'commit') {
    const { keys } = step.content.value;
    return keys.length === 0 || locks.hasRoomFor(1, bytesOf(keys));
  }
  if (step?.content.$case !== 'prepare') return true;
  const keys = [...mutations, ...(command.checks ?? [])].map(({ key }) => key);
  let valueBytes = 0;
  for (const [at, mutation] of mutations.entries()) {
    if (mutation.kind === 'touch') valueBytes += liveRow(write.keyAt(at), timeUs, ctx)?.length ?? 0;
    else if ('value' in mutation) valueBytes += mutation.value?.length ?? 0;
  }
  return locks.hasRoomFor(keys.length, bytesOf(keys) + valueBytes);
}

function bytesOf(parts: readonly Uint8Array[]): number {
  return parts.reduce((sum, part) => sum + part.length + lockOverheadBytes, 0);
}

/** Stores the mutations of a prepare step and locks its keys. Returns the results of the mutations. */
export function prepare(
  write: ShardWrite,
  { id, primaryKey }: PrepareStep,
  now: ShardInstant,
  ctx: ApplyContext,
  target: StepTarget,
): readonly Finding[] {
  const { revision } = now;
  const timeMs = now.hasOwnTime ? now.timeUs / 1000 : 0;
  const report = write.command.report ?? false;
  const findings: Finding[] = [];
  const writes = new Map<string, { readonly key: Buffer; readonly write: PreparedWrite | undefined }>();
  for (const key of write.checkKeys) writes.set(key.toString('latin1'), { key, write: undefined });
  for (const [at, mutation] of write.mutations.entries()) {
    if (mutation.kind === 'deleteRange') throw new Error('a range is never prepared: see checkWrite()');
    const key = write.keyAt(at);
    const keepsExpiry =
      mutation.kind === 'fold' && mutation.keepExpiry === true && liveRow(key, now.timeUs, ctx) !== null;
    const expireInMs = 'expireInMs' in mutation && !keepsExpiry ? (mutation.expireInMs ?? 0) : 0;
    /** The change that a commit will make to the entry, if any. */
    let prepared: PreparedWrite | undefined;
    const finding = applyToRow(mutation, key, now, report, ctx, {
      put: (_key, value, head) => {
        const entry = decodeRow(head);
        prepared = {
          // A copy: the mutation is a view into its log entry and would keep that in memory.
          value: Buffer.from(value),
          tag: entry.tag,
          revision: entry.revision === revision ? 0 : entry.revision,
          expireInMs,
          expiresAtMs: expireInMs === 0 ? entry.expiresAtMs : 0,
        };
      },
      delete: () => {
        prepared = { tag: 0, revision: 0, expireInMs: 0, expiresAtMs: 0 };
      },
    });
    writes.set(key.toString('latin1'), { key, write: prepared });
    // The expiry is not known before the commit.
    if (report) findings.push({ found: finding.found, counter: finding.counter });
  }
  for (const { key, write: kept } of writes.values()) {
    const lock: Lock = { id, primaryKey: Buffer.from(primaryKey), revision, write: kept, timeMs };
    target.writeLocks(key, target.locks.lock(key, lock));
  }
  return findings;
}

/** Stores the commit record of a transaction. It is not needed if no other keys are locked. */
export function recordCommit({ id, keys }: CommitStep, key: Buffer, revision: number, target: StepTarget): void {
  if (keys.length === 0) return;
  const record = { id, revision, keys: keys.map((one) => Buffer.from(one)) };
  target.writeLocks(key, target.locks.record(key, record));
}

/** Applies a settle or ask step. Both are idempotent, so they need no session. */
export function conclude(
  { content, keys }: KeyedStep,
  now: ShardInstant,
  ctx: ApplyContext,
  target: StepTarget,
): WriteOutcome {
  if (content.$case === 'settle') {
    for (const [at, settlement] of content.value.settlements.entries()) {
      settle(must(keys[at], 'every settlement has its key'), settlement, now, target);
    }
    ctx.after(() => target.locks.settled());
    return { kind: 'written', revision: now.revision, findings: [] };
  }
  assert(content.$case === 'ask' && content.value.id !== undefined, 'the step was checked when it was decoded');
  const record = target.locks.recordOf(must(keys[0], 'the primary key'), content.value.id);
  if (record !== null) return { kind: 'fate', fate: 'committed', revision: record.revision, keys: record.keys };
  return {
    kind: 'fate',
    fate: isPast(content.value.revision, now.revision) ? 'undone' : 'open',
    revision: 0,
    keys: [],
  };
}

function settle(key: Buffer, { id, revision }: Settlement, now: ShardInstant, target: StepTarget): void {
  const removed = id === undefined ? null : target.locks.remove(key, id);
  if (removed === null) return;
  target.writeLocks(key, removed.row);
  const { lock } = removed;
  if (lock?.write === undefined || revision === 0) return;
  const { write } = lock;
  const rows = target.rowsAt(revision);
  if (write.value === undefined) {
    rows.delete(key);
    return;
  }
  // A lifetime begins at the commit, which lies between the prepare step and now. The commit revision says
  // when, unless it has run ahead of the time.
  const commitTimeUs = now.hasOwnTime ? Math.min(Math.max(revision, prepareTimeUs(lock)), now.timeUs) : revision;
  const head = rowHead(write.tag, write.revision === 0 ? revision : write.revision, computeExpiry(write, commitTimeUs));
  rows.put(key, Buffer.from(write.value), head);
}
