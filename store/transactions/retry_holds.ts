import { crc32 } from 'node:zlib';
import { retryHoldMs, retryHoldMsMax, retryHoldWaitMsMax } from '../../src/base/limits.js';
import type { Runtime } from '../../src/base/runtime.js';
import { toMapKey } from '../../src/model/encoded_key.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import { type DeadlineEntry, type DeadlineWheel, notInWheel } from '../kv/deadline_wheel.js';
import type { KvCall } from '../kv/kv_call.js';
import { idleHoldPauseFactor, lossesBeforeHold, lossRecordsMax, retryGapMsMax } from '../limits.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { findLockOwner } from './keyed_step.js';

/** One attempt of a checked write. */
export interface Attempt {
  readonly shardId: number;
  /** Names the shard and the writer. */
  readonly writer: string;
  /** The checked keys, beginning with those that have failed. Losses are counted under the first one. */
  readonly keys: ReadonlySet<string>;
  /** A number that changes when the writer has read newer values. With 0, one loss is enough for a hold. */
  readonly version: number;
  /** True if the client has reported the loss. Otherwise the write may be the commit of a transaction. */
  readonly isReported: boolean;
}

/** Its deadline limits first the wait for the keys, and then the time for which they are held. */
interface Hold extends DeadlineEntry {
  readonly attempt: Attempt;
  readonly respond: (isHeld: boolean) => void;
  /** Set once it has joined the shard's queue. */
  release?: () => void;
  grantedMs?: number;
  /** How long it had lasted when its time started again. */
  extendedByMs?: number;
}

/** How one writer has fared on one key. It expires when the writer stops retrying. */
interface LossRecord extends DeadlineEntry {
  lostVersion: number;
  wonVersion: number | null;
  /** A write with a lower version is not the retry. It shares only a passing check with the lost write. */
  retryVersionMin: number;
  /** The number of versions with which the writer has lost since it last won without a hold. */
  losses: number;
  /** How long its next hold may last. */
  holdMs: number;
  pausedUntilMs: number;
  /** Only the first is in the shard's queue, so a writer's share does not grow with its callers. */
  readonly holds: Hold[];
}

/** Queues a claim on the keys of an attempt, and returns the function that releases it. */
type ClaimKeys = (attempt: Attempt, onGranted: () => void) => () => void;

/**
 * Counts the losses of checked writes, and holds the keys of a writer that keeps losing until its retry has
 * been applied (docs/internals/waiting.md). Three rules bound the cost of a writer that does not
 * retry:
 *
 * - Only a writer that has lost again with newer values gets a hold. A loss to its own write does not count.
 * - A hold expires after a short time, which doubles for a writer that was too slow.
 * - A writer that leaves its keys idle for longer than retryHoldMs gets no hold for a multiple of the excess.
 */
export class RetryHolds {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #deadlines: DeadlineWheel;
  readonly #claimKeys: ClaimKeys;
  readonly #records = new Map<string, LossRecord>();

  constructor(runtime: Pick<Runtime, 'nowMs'>, deadlines: DeadlineWheel, claimKeys: ClaimKeys) {
    this.#runtime = runtime;
    this.#deadlines = deadlines;
    this.#claimKeys = claimKeys;
  }

  get isEmpty(): boolean {
    return this.#records.size === 0;
  }

  /** Calls `respond` when the keys are held for the writer, or when it is clear that they will not be. */
  recordLoss(call: KvCall, attempt: Attempt, respond: Hold['respond']): void {
    const holder = this.#findRecords(attempt.writer, attempt.keys).find(({ holds }) => holds.length > 0);
    // A second hold, under another one of the keys, would wait for the first.
    const record = holder ?? this.#getRecord(attempt);
    if (record === null || !this.#countLoss(record, attempt)) respond(false);
    else if (record.holds[0]?.grantedMs !== undefined) {
      this.#extend(record, record.holds[0]);
      respond(true);
    } else {
      const hold: Hold = { ...notInWheel, attempt, respond, expire: () => this.#expire(record, hold) };
      // The caller needs the rest of its time for the retry.
      this.#deadlines.add(hold, Math.min(this.#deadlines.leftMs(call) / 2, retryHoldWaitMsMax));
      call.beginLockWait(call.key);
      record.holds.push(hold);
      this.#advance(record);
    }
  }

  recordWin({ writer, keys, version }: Attempt, proposedMs: number): void {
    for (const record of this.#findRecords(writer, keys)) {
      record.wonVersion = version;
      const [hold] = record.holds;
      if (hold === undefined && version >= record.retryVersionMin) record.losses = 0;
      if (hold?.grantedMs === undefined) continue;
      if (this.#runtime.nowMs() - hold.grantedMs < retryHoldMs) record.holdMs = retryHoldMs;
      this.#pause(record, proposedMs - hold.grantedMs);
      this.#end(record, hold);
      this.#advance(record);
    }
  }

  /** Ends the holds of a writer that has not reported its losses itself. */
  cancel(writer: string, keys: ReadonlySet<string>): void {
    for (const record of this.#findRecords(writer, keys)) {
      if (record.holds[0]?.attempt.isReported !== false) continue;
      record.losses = 0;
      this.#advance(record);
    }
  }

  /** Returns whether the writer should get a hold. */
  #countLoss(record: LossRecord, attempt: Attempt): boolean {
    this.#keep(record);
    if (attempt.version === record.wonVersion) return false;
    if (attempt.version === 0) record.losses = lossesBeforeHold;
    else if (attempt.version !== record.lostVersion) record.losses++;
    record.lostVersion = attempt.version;
    // Only a reported loss can have failed in another shard.
    record.retryVersionMin = attempt.isReported ? attempt.version : 0;
    return this.#deservesHold(record);
  }

  #deservesHold({ losses, pausedUntilMs }: LossRecord): boolean {
    return losses >= lossesBeforeHold && this.#runtime.nowMs() >= pausedUntilMs;
  }

  /** Queues the writer's next hold, or ends all of them if it deserves none. */
  #advance(record: LossRecord): void {
    this.#keep(record);
    if (!this.#deservesHold(record)) for (const hold of [...record.holds]) this.#end(record, hold);
    const [hold] = record.holds;
    if (hold === undefined) return;
    hold.release ??= this.#claimKeys(hold.attempt, () => {
      hold.grantedMs = this.#runtime.nowMs();
      this.#deadlines.remove(hold);
      this.#deadlines.add(hold, record.holdMs);
      hold.respond(true);
    });
  }

  /** A write that was already in the log can defeat the first retry, so a hold has time for a second one. */
  #extend({ holdMs }: LossRecord, hold: Hold): void {
    if (hold.grantedMs === undefined || hold.extendedByMs !== undefined) return;
    hold.extendedByMs = this.#runtime.nowMs() - hold.grantedMs;
    this.#deadlines.remove(hold);
    this.#deadlines.add(hold, holdMs);
  }

  #expire(record: LossRecord, hold: Hold): void {
    if (hold.grantedMs !== undefined) {
      this.#pause(record, record.holdMs + (hold.extendedByMs ?? 0));
      record.losses = 0;
      record.holdMs = Math.min(2 * record.holdMs, retryHoldMsMax);
    }
    this.#end(record, hold);
    this.#advance(record);
  }

  #end({ holds }: LossRecord, hold: Hold): void {
    holds.splice(holds.indexOf(hold), 1);
    this.#deadlines.remove(hold);
    hold.release?.();
    if (hold.grantedMs === undefined) hold.respond(false);
  }

  #pause(record: LossRecord, idleMs: number): void {
    record.pausedUntilMs = this.#runtime.nowMs() + (idleMs - retryHoldMs) * idleHoldPauseFactor;
  }

  /** Postpones the expiry of a record. */
  #keep(record: LossRecord): void {
    this.#deadlines.remove(record);
    this.#deadlines.add(record, Math.max(0, record.pausedUntilMs - this.#runtime.nowMs()) + retryGapMsMax);
  }

  #findRecords(writer: string, keys: ReadonlySet<string>): LossRecord[] {
    return [...keys].flatMap((key) => this.#records.get(`${writer}/${key}`) ?? []);
  }

  #getRecord(lost: Attempt): LossRecord | null {
    const [key] = lost.keys;
    if (key === undefined) return null;
    const name = `${lost.writer}/${key}`;
    const known = this.#records.get(name);
    if (known !== undefined || this.#records.size >= lossRecordsMax) return known ?? null;
    const record: LossRecord = {
      ...notInWheel,
      expire: () => record.holds.length === 0 && this.#records.delete(name),
      lostVersion: lost.version,
      wonVersion: null,
      retryVersionMin: 0,
      losses: 1,
      holdMs: retryHoldMs,
      pausedUntilMs: -Infinity,
      holds: [],
    };
    this.#records.set(name, record);
    return record;
  }
}

/** Names the writer of a command in its shard. */
export function findWriter(shardId: number, { command, step }: ShardWrite): string {
  const { writer = 0, sessionId } = command;
  return writerName(shardId, writer !== 0 ? writer : (findLockOwner(step)?.sessionId ?? sessionId));
}

export function writerName(shardId: number, writer: number): string {
  return `${shardId}/${writer}`;
}

/** Describes the checks and swaps of existing entries in a write. Returns null if there are none. */
export function toAttempt(
  shardId: number,
  write: ShardWrite,
  failedChecks: readonly number[] = [],
  mayHold: (engineKey: Buffer) => boolean = () => true,
): Attempt | null {
  const { checks = [] } = write.command;
  const existing = write.checkKeys.filter((_, at) => checks[at]?.revision !== 0);
  const failed = failedChecks.flatMap((at) => write.checkKeys[at] ?? []);
  if (failed.length > 0 && !failed.some(mayHold)) return null;
  const keys = [...failed, ...existing].filter(mayHold);
  let version = Math.max(1, ...checks.map(({ revision }) => revision));
  for (const [at, mutation] of write.mutations.entries()) {
    if (mutation.kind !== 'swap' || mutation.expected === null) continue;
    keys.push(write.keyAt(at));
    version += crc32(mutation.expected);
  }
  if (keys.length === 0) return null;
  const names = new Set(keys.map((key) => toMapKey(toEncodedKey(key))));
  return { shardId, writer: findWriter(shardId, write), keys: names, version, isReported: false };
}
