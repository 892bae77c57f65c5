import { keyAfter, noKey } from '../../../model/encoded_key.js';
import { SkerryError } from '../../errors.js';
import { shardCheckMs, shardSilenceMs, timeoutMsMax } from '../../limits.js';
import { consistencyLinearizable } from './consistency.js';
import type { Operation } from './operation.js';
import { isUncertain } from './operation_errors.js';
import { ScanOperation } from './repeatable_operations.js';
import type { CachedShard } from './shard_cache.js';

const unresponsiveReason = 'SHARD_UNRESPONSIVE';

/** The parts of the router that the detection uses. */
interface RouterAccess {
  listOperations(): readonly Operation[];
  findShard(shardId: number): CachedShard | null;
  submit(operation: Operation): void;
  fail(operation: Operation, error: SkerryError): void;
}

/**
 * Finds the shards that do not respond. An operation that is overdue does not prove that, because it may be
 * waiting for a lock. Its shard therefore gets one read, which is retried until the shard serves it.
 *
 *     responsive ── an operation is overdue ─▶ suspected ── silent for shardSilenceMs ─▶ unresponsive
 *
 * Any response of its leader ends a shard's silence. Shards whose operations finish in time cost nothing.
 */
export class UnresponsiveShards {
  /** By shard id, the time at which each unresponsive shard fell silent. */
  readonly sinceMs = new Map<number, number>();
  /** By shard id, the time since which each shard with an outstanding read has been silent. */
  readonly #suspectedSinceMs = new Map<number, number>();
  readonly #router: RouterAccess;
  #nextCheckMs = 0;

  constructor(router: RouterAccess) {
    this.#router = router;
  }

  recordResponse({ shardId, consistency }: Operation): void {
    if (consistency > consistencyLinearizable || !this.#suspectedSinceMs.has(shardId)) return;
    this.#suspectedSinceMs.set(shardId, this.#nextCheckMs);
    this.sinceMs.delete(shardId);
  }

  advance(nowMs: number): void {
    if (nowMs < this.#nextCheckMs) return;
    this.#nextCheckMs = nowMs + shardCheckMs;
    for (const [shardId, sinceMs] of this.#suspectedSinceMs) {
      if (nowMs - sinceMs >= shardSilenceMs) this.sinceMs.set(shardId, sinceMs);
    }
    for (const operation of this.#router.listOperations()) {
      const { state, queue } = operation;
      // An operation may wait for a slot of the shard before its first attempt.
      const shard = operation.shard ?? (queue?.keyShedder === null ? this.#router.findShard(queue.shardId) : null);
      if (shard === null || state === 'done' || state === 'suspended' || operation.isBackground) continue;
      if (this.sinceMs.has(shard.shardId) && mayFailEarly(operation)) {
        this.#router.fail(operation, unresponsiveShardError(shard.shardId));
      } else if (operation.isOverdue && !this.#suspectedSinceMs.has(shard.shardId)) this.#suspect(shard, nowMs);
      operation.isOverdue = true;
    }
  }

  #suspect({ shardId, startKey: firstKey }: CachedShard, nowMs: number): void {
    this.#suspectedSinceMs.set(shardId, nowMs);
    // A rejection is a response too. The operations of the callers report it if they get one.
    const clear = (): void => {
      this.#suspectedSinceMs.delete(shardId);
      this.sinceMs.delete(shardId);
    };
    // The first key of a shard often has an entry, which may be locked.
    const key = keyAfter(firstKey);
    const read = new ScanOperation(
      { key, consistency: consistencyLinearizable, deadlineMs: nowMs + timeoutMsMax, bytes: 0, reject: clear },
      { startKey: key, endKey: keyAfter(key), prefix: noKey, limit: 1, reverse: false, keysOnly: true },
      clear,
    );
    read.lane = 'noWait';
    read.isBackground = true;
    this.#router.submit(read);
  }
}

/** A step that only takes locks may have an unknown outcome, because its coordinator then rolls it back. */
function mayFailEarly(operation: Operation): boolean {
  return operation.onSilentShard === 'fail' && (operation.lane === 'noWait' || !isUncertain(operation));
}

export function unresponsiveShardError(shardId: number): SkerryError {
  const message = `shard ${shardId} does not respond (see \`skerry cluster health\`); the request did not take effect`;
  return new SkerryError('DEADLINE_EXCEEDED', message, {
    retryable: true,
    details: { reason: unresponsiveReason, shardId },
  });
}

/** Returns the shard for which a call with `onSilentShard: 'fail'` has failed, or null for any other error. */
export function findUnresponsiveShard(error: unknown): number | null {
  const isEarly = error instanceof SkerryError && error.details['reason'] === unresponsiveReason;
  return isEarly ? Number(error.details['shardId']) : null;
}
