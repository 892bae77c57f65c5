import { assert, must } from '../../src/base/assert.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import type {
  AskStep,
  CommitStep,
  EncodedRange,
  Lock,
  LockRangesStep,
  PreparedVersions,
  PreparedWrite,
  PrepareStep,
  ReleaseStep,
  TransactionId,
} from '../../src/gen/skerry/v1/kv.js';
import type { ApplyContext } from '../../src/consensus/host/host.js';
import type { MutationResult } from '../../src/net/wire/kv_codec.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';
import { decodeRow, encodeRowHeader } from '../../src/net/wire/row_codec.js';
import type { TransactionStatus } from '../../src/net/wire/transaction_status.js';
import { resolvedBytesMax, resolvedKeysMax } from '../limits.js';
import type { ShardInstant } from '../shard/shard_clock.js';
import type { ShardKeys } from '../shard/shard_keys.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { applyToRow, computeExpiry, liveRow, type RowWriter } from '../shard/write_effects.js';
import type { WriteOutcome } from '../shard/write_outcome.js';
import type { KeyedStep } from './keyed_step.js';
import { transactionLifetimeMs, type LockTable, prepareTimeUs } from './lock_table.js';
import { VersionWriter } from './member_revisions.js';
import type { RollbackRecords } from './rollback_records.js';

/**
 * Applies the steps of two-phase commit to a shard. Like the rest of the state machine, this code depends
 * only on the replicated state.
 */

/** Receives the changes of a step. */
export interface StepTarget {
  readonly shardKeys: ShardKeys;
  readonly locks: LockTable;
  readonly rollbacks: RollbackRecords;
  /** Returns a writer for rows with this revision. */
  rowsAt(revision: number): RowWriter;
  /** Writes the row of a key's locks; null deletes it. */
  writeLocks(key: Buffer, row: Buffer | null): void;
}

/** Whether the commit deadline, counted from the revision of a lock, has passed. No commit succeeds later. */
export function isPastDeadline(lockRevision: number, step: AskStep | CommitStep, revision: number): boolean {
  return revision > lockRevision + transactionLifetimeMs(step) * 1000;
}

/** The fields that all locks of a step share. */
function newLock({ id, primaryKey, lifetimeMs, clock }: PrepareStep | LockRangesStep, now: ShardInstant): Lock {
  assert(now.revision > clock, 'a lock is above every revision that its transaction has seen');
  const timeMs = now.hasOwnTime ? now.timeUs / 1000 : 0;
  const lock = { id, primaryKey: Buffer.from(primaryKey), revision: now.revision, write: undefined, timeMs };
  return lifetimeMs === undefined ? lock : { ...lock, lifetimeMs };
}

/** The decoder returns views, which would keep the whole log entry in memory. */
function copyRange({ startKey, endKey, prefix }: EncodedRange): EncodedRange {
  return { startKey: Buffer.from(startKey), endKey: Buffer.from(endKey), prefix: Buffer.from(prefix) };
}

export function lockRanges(step: LockRangesStep, now: ShardInstant, target: StepTarget): void {
  const lock = newLock(step, now);
  for (const range of step.ranges) {
    const key = target.shardKeys.fromEncoded(range.startKey);
    target.writeLocks(key, target.locks.lock(key, { ...lock, range: copyRange(range) }));
  }
}

/** Stores the mutations of a prepare step and locks its keys. Returns the results of the mutations. */
export function prepare(
  write: ShardWrite,
  step: PrepareStep,
  versions: readonly PreparedVersions[] | null,
  now: ShardInstant,
  ctx: ApplyContext,
  target: StepTarget,
): readonly MutationResult[] {
  const { revision } = now;
  const report = write.command.report ?? false;
  const findings: MutationResult[] = [];
  const writes = new Map<string, { readonly key: Buffer; readonly write: PreparedWrite | undefined }>();
  for (const key of write.checkKeys) writes.set(key.toString('latin1'), { key, write: undefined });
  for (const [at, mutation] of write.mutations.entries()) {
    assert(mutation.kind !== 'deleteRange', 'checkStep() rejects a range delete in a prepare step');
    const key = write.keyAt(at);
    const keepsExpiry = 'keepExpiry' in mutation && mutation.keepExpiry && liveRow(key, now.timeUs, ctx) !== null;
    const expireInMs = 'expireInMs' in mutation && !keepsExpiry ? (mutation.expireInMs ?? 0) : 0;
    /** The change that a commit will make to the entry, if any. */
    let prepared: PreparedWrite | undefined;
    const mutationResult = applyToRow(mutation, key, now, report, ctx, {
      put: (_key, value, head) => {
        const entry = decodeRow(head);
        prepared = {
          // Copy the value, because it is a view that would keep the whole log entry in memory.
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
    if (prepared !== undefined && versions !== null) prepared.versions = versions[at];
    writes.set(key.toString('latin1'), { key, write: prepared });
    // The expiry is not known before the commit.
    if (report) findings.push({ found: mutationResult.found, counter: mutationResult.counter });
  }
  const lock = newLock(step, now);
  for (const { key, write: kept } of writes.values()) {
    target.writeLocks(key, target.locks.lock(key, { ...lock, write: kept }));
  }
  return findings;
}

/** Stores the commit record of a transaction. It is not needed if no other keys have write locks. */
export function recordCommit(step: CommitStep, key: Buffer, revision: number, target: StepTarget): void {
  const { id, keys, span, latest } = step;
  assert(revision > latest, 'a transaction commits above the revisions of its locks');
  assert(!target.rollbacks.has(id, revision), 'INV-49: a transaction that was rolled back never commits');
  if (keys.length === 0 && span === undefined) return;
  const record = { id, revision, keys: keys.map((one) => Buffer.from(one)) };
  target.writeLocks(key, target.locks.record(key, span === undefined ? record : { ...record, span: copyRange(span) }));
}

/** Applies a step that is idempotent, and therefore needs no session. */
export function applyIdempotentStep(
  { content, keys }: KeyedStep,
  now: ShardInstant,
  ctx: ApplyContext,
  target: StepTarget,
): WriteOutcome {
  if (content.$case === 'ask') {
    return {
      kind: 'status',
      status: transactionStatus(content.value, must(keys[0], 'the primary key'), now, target),
    };
  }
  ctx.after(() => target.locks.wakeWaiters());
  if (content.$case === 'release') {
    return { kind: 'released', revision: now.revision, resumeKey: release(content.value, now, target) };
  }
  assert(content.$case === 'settle', 'a reserve step never reaches the log');
  for (const [at, { id, revision }] of content.value.settlements.entries()) {
    resolveLock(must(keys[at], 'the key of a settlement'), must(id, 'an id'), revision, 'records', now, target);
  }
  return { kind: 'written', revision: now.revision, findings: [] };
}

function transactionStatus(
  step: AskStep,
  primaryKey: Buffer,
  now: ShardInstant,
  { locks, rollbacks }: StepTarget,
): TransactionStatus {
  const record = locks.findRecord(primaryKey, must(step.id, 'the step was checked when it was decoded'));
  if (record === null) {
    const { id, revision } = step;
    const isOver = isPastDeadline(revision, step, now.revision) || rollbacks.has(id, now.revision);
    if (step.rollBack !== true) return { kind: isOver ? 'expired' : 'pending' };
    const deadline = revision + transactionLifetimeMs(step) * 1000;
    return isOver || rollbacks.add({ id, deadline }, now.revision)
      ? { kind: 'rolledBack', clock: now.revision }
      : { kind: 'pending' };
  }
  assert(record.revision < now.revision, 'the clock follows a commit record through splits and merges');
  return { kind: 'committed', revision: record.revision, keys: record.keys.map(asBuffer) };
}

/** Returns the encoded key at which the next step must continue, or undefined if the range is done. */
function release(step: ReleaseStep, now: ShardInstant, target: StepTarget): Buffer | undefined {
  const { locks, shardKeys } = target;
  const id = must(step.id, 'an id');
  const { startKey, endKey } = must(step.range, 'a range');
  const { start, end } = shardKeys.encodedRange(startKey, endKey);
  const continues = end.compare(shardKeys.end) > 0;
  let resumeKey = continues ? shardKeys.end : undefined;
  const keys: Buffer[] = [];
  let bytes = 0;
  for (const key of locks.lockedKeys(id, start, resumeKey ?? end)) {
    if (keys.length === resolvedKeysMax || bytes >= resolvedBytesMax) {
      resumeKey = key;
      break;
    }
    keys.push(key);
    bytes += locks.bytesAt(key);
  }
  assert(keys.length > 0 || resumeKey === undefined || continues, 'a release step that stops early has made progress');
  for (const key of keys) resolveLock(key, id, step.revision, 'ranges', now, target);
  return resumeKey === undefined ? undefined : toEncodedKey(resumeKey);
}

/** Removes a transaction's lock from a key, and applies its prepared write unless `revision` is 0. */
function resolveLock(
  key: Buffer,
  id: TransactionId,
  revision: number,
  also: 'records' | 'ranges',
  now: ShardInstant,
  target: StepTarget,
): void {
  assert(revision < now.revision, 'later writes of a key are above the commit that resolves its lock');
  const removed = target.locks.remove(key, id, also);
  if (removed === null) return;
  target.writeLocks(key, removed.row);
  const { lock } = removed;
  if (lock?.write === undefined || revision === 0) return;
  const { write } = lock;
  const bounds = { commitRevision: revision, floor: Math.min(revision, lock.revision + 1) };
  const versions = write.versions && new VersionWriter(write.versions, bounds, (one) => target.rowsAt(one));
  const rows = versions ?? target.rowsAt(revision);
  if (write.value === undefined) {
    rows.delete(key);
    return;
  }
  // A TTL starts at the commit, which happened between the prepare step and now. The commit revision gives
  // that time, unless revisions have run ahead of the clock.
  const commitTimeUs = now.hasOwnTime ? Math.min(Math.max(revision, prepareTimeUs(lock)), now.timeUs) : revision;
  const head = encodeRowHeader(
    write.tag,
    write.revision === 0 ? (versions?.revision ?? revision) : write.revision,
    computeExpiry(write, commitTimeUs),
  );
  rows.put(key, Buffer.from(write.value), head);
}
