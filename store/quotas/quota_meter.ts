import type { Logger } from '../../src/base/logger.js';
import { type Engine, isCorruptionError, type RangeSize } from '../../src/storage/engine.js';
import { dataRange } from '../../src/storage/keys.js';
import { quotaEstimatesMax } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { KeyspaceLimiters } from './keyspace_limiter.js';

interface QuotaMeterOptions {
  readonly engine: Pick<Engine, 'approximateSize'>;
  readonly logger: Logger;
  readonly replicas: Replicas;
  readonly limiters: KeyspaceLimiters;
  readonly measured: (shardId: number, size: RangeSize) => void;
}

/**
 * Measures the shards that this store leads in keyspaces with a quota. The estimates that decide splits and
 * merges may lag by a tenth or more, which would keep a keyspace at its quota long after its data was
 * deleted.
 */
export class QuotaMeter {
  readonly #options: QuotaMeterOptions;
  #cursor: IterableIterator<ShardStateMachine> | null = null;
  #isRunning = false;

  constructor(options: QuotaMeterOptions) {
    this.#options = options;
  }

  /** Measures the next shards. A full round may take several calls. Never rejects. */
  async measure(): Promise<void> {
    const { replicas, limiters, logger } = this.#options;
    if (this.#isRunning || !limiters.all().some(({ hasQuota }) => hasQuota)) return;
    this.#isRunning = true;
    this.#cursor ??= replicas.machines();
    for (let left = quotaEstimatesMax; left > 0;) {
      const next = this.#cursor.next();
      if (next.done === true) {
        this.#cursor = null;
        break;
      }
      const { shardId, replicaId, shard } = next.value;
      if (limiters.find(shard.keyspaceId)?.hasQuota !== true || replicas.group(shardId)?.isLeader() !== true) continue;
      try {
        left -= await this.#measureShard(next.value, left);
      } catch (error) {
        logger.debug({ shardId, err: error }, 'cannot read the size of a shard');
        if (isCorruptionError(error)) replicas.reportCorruption(shardId, replicaId);
        break;
      }
    }
    this.#isRunning = false;
  }

  /** Repeats the estimate until it is stable, at most `estimatesMax` times. Returns how many it made. */
  async #measureShard(machine: ShardStateMachine, estimatesMax: number): Promise<number> {
    const { shard } = machine;
    const { start, end } = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
    const estimate = (): Promise<RangeSize> => this.#options.engine.approximateSize(start, end, true);
    let size = await estimate();
    let estimates = 1;
    for (let isStable = false; !isStable && estimates < estimatesMax; estimates++) {
      const before = size;
      size = await estimate();
      // Counting one part of a guess leaves the total unchanged, however wrong the guess is.
      isStable = size.isRough !== true && size.bytes === before.bytes;
    }
    // After a split, the size would include the rows of the new shard.
    if (size.complete && machine.shard === shard) this.#options.measured(shard.shardId, size);
    return estimates;
  }
}
