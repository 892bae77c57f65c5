import { keyAfter } from '../../../model/encoded_key.js';
import type { WatchResult } from '../../../net/wire/kv_codec.js';
import { isExpirySweep } from '../../../net/wire/row_codec.js';
import { type BatchContext, createInit, toBatchItem } from '../router/batch.js';
import { existsOperation } from '../router/repeatable_operations.js';
import type { PrefixedSpan } from '../transactions/commit_plan.js';
import type { RangeRead } from '../transactions/range_reads.js';
import type { WatchFeed } from './watch_feed.js';
import { WatchOperation } from './watch_operation.js';

/**
 * Tells whether a key has been missing without interruption. Revisions cannot tell, because a deleted entry
 * leaves none. This class therefore keeps a watch open at the key's leader. If that watch ends, as in a
 * leader change, the key counts as changed.
 *
 * A transaction validates it like a range that it has read, so the key is locked from then until the commit.
 */
export class AbsenceWatch implements RangeRead {
  readonly requested: PrefixedSpan;
  readonly covered: PrefixedSpan;
  readonly entries = 0;
  readonly isWatched = true;
  readonly #key: Buffer;
  readonly #feed: WatchFeed;
  readonly #storeId: number;

  private constructor(key: Buffer, span: PrefixedSpan, feed: WatchFeed, storeId: number) {
    this.requested = this.covered = span;
    this.#key = key;
    this.#feed = feed;
    this.#storeId = storeId;
    void this.#follow();
  }

  /** The caller must close the result. @throws SkerryError */
  static async open(context: BatchContext, key: Buffer): Promise<AbsenceWatch> {
    const { core, signal, lane } = context;
    const item = toBatchItem(core, key, null);
    const span = { startKey: item.encodedKey, endKey: keyAfter(item.encodedKey), prefix: Buffer.alloc(0) };
    const watch = await new Promise<AbsenceWatch>((resolve, reject) => {
      const init = createInit(context, [item], reject);
      const operation = new WatchOperation(init, span, { prefix: span.prefix, meter: undefined }, ({ feed }) =>
        resolve(new AbsenceWatch(key, span, feed, operation.storeId)),
      );
      core.submit(operation, signal, lane);
    });
    try {
      // The watch does not report an entry that was created before it began.
      await watch.isUnchanged(context);
      return watch;
    } catch (error) {
      watch.close();
      throw error;
    }
  }

  /** True once a change is known. It may lag behind the leader, which isUnchanged() does not. */
  get hasChanged(): boolean {
    return this.#feed.isClosed;
  }

  /** The response to a read follows the events of all earlier writes, if it comes from the same store. */
  async isUnchanged(context: BatchContext): Promise<boolean> {
    const { core, signal, lane } = context;
    await new Promise<void>((resolve, reject) => {
      const init = createInit(context, [toBatchItem(core, this.#key, null)], reject);
      const operation = existsOperation(init, this.#key, (exists) => {
        if (exists || operation.storeId !== this.#storeId) this.close();
        resolve();
      });
      core.submit(operation, signal, lane);
    });
    // #follow() pauses after each range deletion, so it may not have seen all events of the same frame.
    for (let result = this.#feed.shift(); result !== null; result = this.#feed.shift()) this.#consume(result);
    return !this.hasChanged;
  }

  close(): void {
    this.#feed.close();
  }

  /** Neither a range deletion nor the removal of an entry that had already expired changes a missing key. */
  #consume({ changes }: WatchResult): void {
    if (changes.some(({ row }) => !isExpirySweep(row))) this.close();
    else this.#feed.recordConsumed();
  }

  async #follow(): Promise<void> {
    while (!this.hasChanged) await this.#feed.follow((result) => this.#consume(result));
  }
}
