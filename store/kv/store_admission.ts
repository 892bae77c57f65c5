import { MemoryAccount } from '../../src/base/memory_account.js';
import { DelayWindow } from '../../src/model/delay_window.js';
import type { OverloadLimit } from '../../src/model/overload_limits.js';
import type { Mutation } from '../../src/net/wire/kv_codec.js';
import type { TtlIndex } from '../expiry/ttl_index.js';
import {
  admissionFactors,
  busyRetryAfterMs,
  busyRetryAfterMsMax,
  opOverheadBytes,
  shardBytesMax,
  shardOpsMax,
  storeOpsMax,
  streamBytesMax,
  streamOpsMax,
  writeDelayIntervalMs,
  writeDelayTargetMs,
  writeWindowExtraOps,
  writeWindowGrowthOps,
  writeWindowOpsMin,
} from '../limits.js';
import type { StoreMemory } from '../memory/store_memory.js';
import type { Priority } from './write_priority.js';

/** The operations that one connection has in flight. */
export class Load extends MemoryAccount {
  /** Bytes of responses that the client has not read yet. */
  responseBytes = 0;

  constructor() {
    super({ countMax: streamOpsMax, bytesMax: streamBytesMax });
  }
}

const shardLimits = { countMax: shardOpsMax, bytesMax: shardBytesMax };

/** The name of a limit that can reject an operation. */
type BusyLimit = keyof StoreAdmission['rejections'];

/**
 * Admission control. It limits the operations in flight per stream, per shard and per store. An operation
 * above a limit is rejected, never queued. Writes are also limited by latency: `writes` measures them from
 * proposal to outcome, even beyond the client's deadline, and admits fewer while all of them are too slow.
 */
export class StoreAdmission {
  readonly store: MemoryAccount;
  /** Operations rejected so far, by limit. */
  readonly rejections = {
    stream_in_flight: 0,
    shard_in_flight: 0,
    store_in_flight: 0,
    write_delay: 0,
    expiry_backlog: 0,
  } satisfies Partial<Record<OverloadLimit, number>>;
  readonly writes = new DelayWindow({
    targetMs: writeDelayTargetMs,
    intervalMs: writeDelayIntervalMs,
    opsMin: writeWindowOpsMin,
    // Start at the maximum, so nothing is rejected without a measurement. Clients ramp up by themselves.
    opsFirst: storeOpsMax,
    opsMax: storeOpsMax,
    growthOps: writeWindowGrowthOps,
  });
  readonly #responses: MemoryAccount;
  readonly #shards = new Map<number, MemoryAccount>();

  constructor({ operations, responses }: Pick<StoreMemory, 'operations' | 'responses'>) {
    this.store = operations;
    this.#responses = responses;
  }

  /**
   * Whether a client may be sent another response. Its unread bytes must not exceed the free memory. `stream`
   * is null for a unary call, whose response is not counted.
   */
  hasCapacityFor(stream: Load | null): boolean {
    return this.#responses.isFairShare(stream?.responseBytes ?? 0);
  }

  /** Accounts for response bytes that a client has not read yet. A negative number releases them. */
  trackResponseBytes(stream: Load, bytes: number): void {
    stream.responseBytes += bytes;
    this.#responses.add(bytes);
  }

  /** Returns 0 to admit a write, or else a retry delay in milliseconds close to the current write latency. */
  writeRetryDelayMs(priority: Priority = 'ordinary'): number {
    if (this.writes.ops < this.writes.opsMax + writeWindowExtraOps[priority]) return 0;
    this.rejections.write_delay++;
    return this.#retryDelayMs();
  }

  /** Returns 0 to admit these mutations, or a retry delay if they would add to a backlog of expired rows. */
  expiryRetryDelayMs({ writtenRows, writtenRowsMax }: TtlIndex, mutations: readonly Mutation[]): number {
    if (writtenRows < writtenRowsMax || !mutations.some(setsExpiry)) return 0;
    this.rejections.expiry_backlog++;
    return this.#retryDelayMs();
  }

  /** Admits an operation, or returns the limit that it hit. An idle shard always admits one operation. */
  admit(stream: Load | null, shardId: number, bodyBytes: number, priority: Priority = 'ordinary'): BusyLimit | null {
    const factor = admissionFactors[priority];
    const bytes = bodyBytes + opOverheadBytes;
    if (stream?.fits(bytes, 1, factor) === false) return this.#reject('stream_in_flight');
    if (!this.store.fits(bytes, 1, factor)) return this.#reject('store_in_flight');
    let shard = this.#shards.get(shardId);
    if (shard?.fits(bytes, 1, factor) === false) return this.#reject('shard_in_flight');
    if (shard === undefined) this.#shards.set(shardId, (shard = new MemoryAccount(shardLimits)));
    stream?.take(bytes);
    this.store.take(bytes);
    shard.take(bytes);
    return null;
  }

  release(stream: Load | null, shardId: number, bodyBytes: number): void {
    const bytes = bodyBytes + opOverheadBytes;
    stream?.release(bytes);
    this.store.release(bytes);
    const shard = this.#shards.get(shardId);
    shard?.release(bytes);
    if (shard?.count === 0) this.#shards.delete(shardId);
  }

  /** Whether a response may wait for the confirmation of its leader. It then counts as an operation in flight. */
  canHold(stream: Load | null): boolean {
    return stream?.fits(opOverheadBytes) !== false && this.store.fits(opOverheadBytes);
  }

  hold(stream: Load | null, bodyBytes: number): void {
    stream?.take(bodyBytes + opOverheadBytes);
    this.store.take(bodyBytes + opOverheadBytes);
  }

  releaseHeld(stream: Load | null, bodyBytes: number): void {
    stream?.release(bodyBytes + opOverheadBytes);
    this.store.release(bodyBytes + opOverheadBytes);
  }

  #retryDelayMs(): number {
    return Math.min(busyRetryAfterMsMax, Math.max(busyRetryAfterMs, Math.ceil(this.writes.delayMs)));
  }

  #reject(limit: BusyLimit): BusyLimit {
    this.rejections[limit]++;
    return limit;
  }
}

function setsExpiry(mutation: Mutation): boolean {
  if ('expireInMs' in mutation && mutation.expireInMs > 0) return true;
  return 'expiresAtMs' in mutation && mutation.expiresAtMs > 0;
}
