import { inMicrotask } from '../../../base/microtask.js';
import { endOfPrefix, hasPrefix } from '../../../model/encoded_key.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import { nullOn } from '../../errors.js';

/** With this many entries between the first and the last queue of a batch, each queue is read by itself. */
export const sharedScanRowsMax = 32;

interface QueueBatch {
  start: Buffer;
  end: Buffer;
  size: number;
  /** The keys between those bounds, or null if they are not known. */
  readonly keys: Promise<readonly Buffer[] | null>;
}

/**
 * Checks the wait queues of locks that a client asks for together with one scan per shard. Most queues are empty, and
 * a scan for each would cost about as much as the writes of its lock. The scan begins after all of its calls, so it
 * sees every earlier waiter.
 */
export class EmptyQueues {
  readonly #client: KeyspaceClient;
  /** By shard, the batch that further queues may join. */
  readonly #open = new Map<number, QueueBatch>();

  constructor(client: KeyspaceClient) {
    this.#client = client;
  }

  /** Resolves with false if the queue with this prefix has to be read. @throws SkerryError */
  async isKnownEmpty(prefix: Buffer): Promise<boolean> {
    const shardId = this.#client.isOrdered ? this.#client.shardOf(prefix) : 0;
    if (shardId === 0) return false;
    const batch = this.#open.getOrInsertComputed(shardId, () => this.#begin(shardId, prefix));
    const end = endOfPrefix(prefix);
    if (prefix.compare(batch.start) < 0) batch.start = prefix;
    if (end.compare(batch.end) > 0) batch.end = end;
    batch.size++;
    return (await batch.keys)?.some((key) => hasPrefix(key, prefix)) === false;
  }

  #begin(shardId: number, prefix: Buffer): QueueBatch {
    const { promise: keys, resolve } = Promise.withResolvers<readonly Buffer[] | null>();
    const batch = { start: prefix, end: prefix, size: 0, keys };
    inMicrotask(() => {
      this.#open.delete(shardId);
      // A user may have grants for the queues, but not for the keys between them.
      resolve(batch.size === 1 ? null : this.#scan(batch).catch(nullOn('PERMISSION_DENIED')));
    });
    return batch;
  }

  async #scan({ start, end }: QueueBatch): Promise<Buffer[] | null> {
    const keys: Buffer[] = [];
    for await (const rows of this.#client.scanPages({ start, end, keysOnly: true, limit: sharedScanRowsMax })) {
      for (const { key } of rows) keys.push(key);
    }
    return keys.length < sharedScanRowsMax ? keys : null;
  }
}
