import { toMapKey } from '../../model/encoded_key.js';
import type { Logger } from '../../base/logger.js';
import type { Keys } from './data/keys.js';
import { keyRow, slotOf } from './data/rows.js';
import { SortedSet } from './data/sorted_set.js';
import { indexBuildsMax } from './limits.js';
import { RedisError, type Reply } from './protocol/reply.js';
import type { SlotQueues } from './slot_queues.js';

/**
 * Builds the rank indexes of sorted sets that were written before cluster version 3, once a command has
 * needed one. Each step is a short transaction, so other commands on the set run in between. A build that
 * fails or exceeds the limit is requested again by the next such command, and continues where it stopped.
 */
export class IndexBuilds {
  readonly #queues: SlotQueues;
  readonly #logger: Logger;
  /** The key rows of the sets that are being indexed. */
  readonly #running = new Set<string>();
  #isStopped = false;

  constructor(queues: SlotQueues, logger: Logger) {
    this.#queues = queues;
    this.#logger = logger;
  }

  add(key: Buffer, database: number): void {
    const name = toMapKey(keyRow(key, database));
    if (this.#running.has(name) || this.#running.size === indexBuildsMax) return;
    this.#running.add(name);
    // A view of the request would retain the whole received chunk.
    this.#submitStep(name, Buffer.from(key), database);
  }

  stop(): void {
    this.#isStopped = true;
  }

  #submitStep(name: string, key: Buffer, database: number): void {
    if (this.#isStopped) return;
    const run = async (keys: Keys): Promise<Reply> =>
      Number((await keys.type(key)) === 'zset' && (await (await SortedSet.open(keys, key)).extendIndex()));
    const settle = (reply: Reply): void => {
      if (reply === 1) this.#submitStep(name, key, database);
      else this.#running.delete(name);
      if (reply instanceof RedisError && !this.#isStopped) {
        this.#logger.warn({ err: reply }, 'failed to build the rank index of a sorted set; will retry');
      }
    };
    this.#queues.submit({ keys: [key], slots: [slotOf(key)], database, isExclusive: true, run, settle });
  }
}
