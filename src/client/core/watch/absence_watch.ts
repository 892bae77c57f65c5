import { must } from '../../../base/assert.js';
import { divideBySize } from '../../../base/chunks.js';
import { commandBytesMax, commandOpsMax } from '../../../base/limits.js';
import { keyAfter, noKey } from '../../../model/encoded_key.js';
import type { WatchResult } from '../../../net/wire/kv_codec.js';
import { isExpirySweep } from '../../../net/wire/row_codec.js';
import {
  additionalKeys,
  type BatchContext,
  batchGet,
  type BatchItem,
  type BatchPart,
  createInit,
  makeSplittable,
  toBatchItem,
} from '../router/batch.js';
import type { OperationInit } from '../router/operation.js';
import { existsOperation } from '../router/repeatable_operations.js';
import type { PrefixedSpan } from '../transactions/commit_plan.js';
import type { RangeRead } from '../transactions/range_reads.js';
import type { WatchFeed } from './watch_feed.js';
import { WatchOperation } from './watch_operation.js';

type KeyItem = BatchItem<Buffer>;

/**
 * Tells whether keys have been missing without interruption. Revisions cannot tell, because a deleted entry
 * leaves none. This class therefore keeps one watch open for each of their shards. If a watch ends, as in a
 * leader change, its keys count as changed.
 */
export class AbsenceWatch {
  /** True once a change is known. It may lag behind the leaders, which the validation of toReads() does not. */
  hasChanged = false;
  readonly #parts: ShardAbsence[] = [];

  /** The caller must close the result. @throws SkerryError */
  static async open(context: BatchContext, keys: readonly Buffer[]): Promise<AbsenceWatch> {
    const { core } = context;
    const items = keys.map((key) => toBatchItem(core, key, key));
    const watch = new AbsenceWatch();
    const chunks = [...divideBySize(items, ({ bytes }) => bytes, commandBytesMax, commandOpsMax)];
    const requests = chunks.map((chunk) => watch.#createRequest(context, chunk));
    for (const { operation } of requests) core.submit(operation, context);
    try {
      // A part that opened after the failure of another would stay open.
      throwFirstFailure(await Promise.allSettled(requests.map(({ result }) => result)));
      // A watch does not report an entry that was created before it began.
      await Promise.all(watch.#parts.map((part) => part.isUnchanged(context)));
      return watch;
    } catch (error) {
      watch.close();
      throw error;
    }
  }

  /**
   * Returns one range for each key. A transaction must depend on all of them, so that the keys are locked
   * from its validation until its commit.
   */
  toReads(): RangeRead[] {
    return this.#parts.flatMap((part) => part.toReads());
  }

  close(): void {
    for (const part of this.#parts) part.close();
  }

  /** The router divides the request by shard. */
  #createRequest(context: BatchContext, items: readonly KeyItem[]): BatchPart<null> {
    const create = (resolve: (result: null) => void, reject: OperationInit['reject']): WatchOperation => {
      const span = toSpan(must(items[0], 'a watch has a key'));
      const subject = items.length === 1 ? span : { ...span, watchedKeys: items.map(({ content }) => content) };
      const init = createInit(context, items, reject);
      const operation = new WatchOperation(init, subject, { prefix: noKey, meter: undefined }, ({ feed }) => {
        const part = new ShardAbsence(items, feed, operation.storeId, () => (this.hasChanged = true));
        this.#parts.push(part);
        resolve(null);
      });
      operation.moreKeys = additionalKeys(items);
      return operation;
    };
    const select = (group: readonly number[]): KeyItem[] => group.map((at) => must(items[at], 'an item for each key'));
    return makeSplittable(
      context,
      create,
      (_whole, groups) => groups.map((group) => this.#createRequest(context, select(group))),
      throwFirstFailure,
    );
  }
}

/** The keys that share one watch at the leader of their shard. */
class ShardAbsence {
  readonly #items: readonly KeyItem[];
  readonly #feed: WatchFeed;
  readonly #storeId: number;
  readonly #onEnd: () => void;

  constructor(items: readonly KeyItem[], feed: WatchFeed, storeId: number, onEnd: () => void) {
    this.#onEnd = onEnd;
    this.#items = items;
    this.#feed = feed;
    this.#storeId = storeId;
    void this.#follow();
  }

  /** The validation of the first key covers the others. */
  toReads(): RangeRead[] {
    return this.#items.map((item, at) => {
      const span = toSpan(item);
      const isUnchanged = async (context: BatchContext): Promise<boolean> => at > 0 || this.isUnchanged(context);
      return { requested: span, covered: span, entries: 0, isWatched: true, isUnchanged };
    });
  }

  /** The response to an existence check follows the watch's events of all earlier writes, from the same store. */
  async isUnchanged(context: BatchContext): Promise<boolean> {
    const { core } = context;
    // Each key must be read, because a committed transaction may still have to write it.
    if (this.#items.length > 1 && (await batchGet(context, this.#items.slice(1))).length > 0) this.close();
    const first = must(this.#items[0], 'a watch has a key');
    await new Promise<void>((resolve, reject) => {
      const operation = existsOperation(createInit(context, [first], reject), first.content, (exists) => {
        if (exists || operation.storeId !== this.#storeId) this.close();
        resolve();
      });
      core.submit(operation, context);
    });
    // #follow() pauses after each range deletion, so it may not have seen all events of the same frame.
    for (let result = this.#feed.shift(); result !== null; result = this.#feed.shift()) this.#consume(result);
    if (this.#feed.isClosed) this.#onEnd();
    return !this.#feed.isClosed;
  }

  close(): void {
    this.#feed.close();
    this.#onEnd();
  }

  /** Neither a range deletion nor the removal of an entry that had already expired changes a missing key. */
  #consume({ changes }: WatchResult): void {
    if (changes.some(({ row }) => !isExpirySweep(row))) this.close();
    else this.#feed.recordConsumed();
  }

  async #follow(): Promise<void> {
    while (!this.#feed.isClosed) await this.#feed.follow((result) => this.#consume(result));
    this.#onEnd();
  }
}

function toSpan({ encodedKey }: KeyItem): PrefixedSpan {
  return { startKey: encodedKey, endKey: keyAfter(encodedKey), prefix: noKey };
}

function throwFirstFailure(outcomes: readonly PromiseSettledResult<null>[]): null {
  for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  return null;
}
