import { keyAfter, noKey } from '../../../model/encoded_key.js';
import { SkerryError } from '../../errors.js';
import { timeoutMsMax } from '../../limits.js';
import { consistencyLinearizable } from './consistency.js';
import type { Operation } from './operation.js';
import { isUncertain } from './operation_errors.js';
import { ScanOperation } from './repeatable_operations.js';
import type { CachedShard } from './shard_cache.js';
import type { ShardHealth } from './shard_health.js';

const unresponsiveReason = 'SHARD_UNRESPONSIVE';

/** The parts of the router that the detection uses. */
interface RouterAccess {
  listOperations(): readonly Operation[];
  findShard(shardId: number): CachedShard | null;
  submit(operation: Operation): void;
  fail(operation: Operation, error: SkerryError): void;
}

/**
 * Serves the calls that do not wait for a silent shard (shard_health.ts), and fails their operations.
 *
 * A missing response may be a wait for a lock, and these calls stop sending to a silent shard. A doubtful shard
 * therefore gets one read, which is retried until it responds. Shards whose operations finish in time cost nothing.
 */
export class UnresponsiveShards {
  readonly #probed = new Set<number>();
  readonly #router: RouterAccess;
  readonly #health: ShardHealth;

  constructor(router: RouterAccess, health: ShardHealth) {
    this.#router = router;
    this.#health = health;
    // No probe would end a silence that was found before.
    for (const shardId of health.listDoubtful()) health.recordResponse(shardId, 0);
  }

  /** Must be called in each sweep of ShardHealth. */
  sweep(nowMs: number): void {
    for (const shardId of this.#health.listDoubtful()) this.#probe(shardId, nowMs);
    for (const shardId of this.#probed) this.#health.recordShardWait(shardId);
    for (const operation of this.#router.listOperations()) {
      const { state, queue } = operation;
      // An operation may wait for a slot of the shard before its first attempt.
      const shardId = operation.shard?.shardId ?? (queue?.keyShedder === null ? queue.shardId : 0);
      if (shardId === 0 || state === 'done' || state === 'suspended' || operation.isBackground) continue;
      if (this.#health.judgeShard(shardId) === 'silent' && mayFailEarly(operation)) {
        this.#router.fail(operation, unresponsiveShardError(shardId));
      } else if (operation.isOverdue) this.#probe(shardId, nowMs, operation.shard);
      operation.isOverdue = true;
    }
  }

  #probe(shardId: number, nowMs: number, route: CachedShard | null = null): void {
    if (this.#probed.has(shardId)) return;
    // A rejection is a response too. The operations of the callers report it if they get one.
    const clear = (): void => {
      this.#probed.delete(shardId);
      this.#health.recordResponse(shardId, 0);
    };
    const firstKey = (route ?? this.#router.findShard(shardId))?.startKey;
    if (firstKey === undefined) {
      clear();
      return;
    }
    this.#probed.add(shardId);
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
