import { assert, must } from '../../base/assert.js';
import { divideBySize } from '../../base/chunks.js';
import { commandBytesMax, scanRowsDefault } from '../../base/limits.js';
import {
  decodeKey,
  endOfPrefix,
  hasPrefix,
  inRange,
  type KeySpan,
  partitioningHash,
  tokenBytes,
} from '../../model/encoded_key.js';
import { fenceRevision, type Mutation } from '../../net/wire/kv_codec.js';
import type { KeyBounds } from './arguments.js';
import {
  type BatchContext,
  type BatchItem,
  batchWrite,
  makeSplittable,
  toBatchItem,
  type BatchPart,
  unwrapResults,
} from './router/batch.js';
import { SkerryError } from '../errors.js';
import { deletedKeysMax, timeoutMsMax } from '../limits.js';
import { DeleteRangeOperation, type WriteConditions, WriteOperation } from './router/operation.js';
import { mayHaveApplied } from './router/operation_errors.js';
import { encodedRange, hasHashTag, scanPages } from './router/range_scan.js';
import { RangeWrite } from './router/range_write.js';

/**
 * Deletes a range after the client's earlier writes to its keys, and before the later ones. The shards are
 * deleted concurrently, so that one that is unavailable delays only the writes to its own keys.
 */
export async function deleteRange(context: BatchContext, bounds: KeyBounds): Promise<void> {
  const range = encodedRange(context.core.keyspace.partitioning, bounds);
  if (range !== null) await new OrderedDeletion(context, range, needsScan(context, bounds) ? bounds : null).run();
}

/**
 * A deletion takes one position among the client's writes, and is then split into one part per shard. Each part
 * waits for the earlier writes to its own keys, takes a slot of its own shard, and holds up only its own keys.
 * Routes may be missing or stale, so a part is split again whenever it turns out to have several shards.
 */
class OrderedDeletion {
  readonly #context: BatchContext;
  readonly #range: KeySpan;
  /** The bounds of the scan that finds the keys, or null if all keys of the range are deleted. */
  readonly #scanned: KeyBounds | null;
  /** Every request names this range, so that its shard checks the user's grants for the whole deletion. */
  readonly #checked: KeySpan;
  readonly #lastEnd = new Latch();
  /** The parts that wait for earlier writes, a slot or a route. */
  readonly #waiting = new Set<RangeWrite>();
  #unfinished = 0;
  readonly #applied = new Set<RangeWrite>();
  readonly #failures: unknown[] = [];
  /** Whether the part that ended first has failed, so that the others do not begin. */
  #isRejected: boolean | undefined;

  constructor(context: BatchContext, range: KeySpan, scanned: KeyBounds | null) {
    this.#context = context;
    this.#range = range;
    this.#scanned = scanned;
    this.#checked = { startKey: range.startKey, endKey: findGrantEnd(range) };
  }

  async run(): Promise<void> {
    this.#splitByCache(this.#submit(this.#range, null));
    while (this.#waiting.size > 0) {
      // The operations that a part waits for may have learned new routes meanwhile.
      await this.#context.core.untilRangesChange(this.#lastEnd.opened);
      for (const part of [...this.#waiting]) this.#splitByCache(part);
    }
    await this.#lastEnd.opened;
    const failures = this.#failures;
    if (failures.length > 0) throw failureAfter(this.#applied.size, failures.find(mayHaveApplied) ?? failures[0]);
  }

  #submit({ startKey, endKey }: KeySpan, origin: RangeWrite | null): RangeWrite {
    const { core, consistency, deadlineMs } = this.#context;
    const prefix = this.#scanned?.prefix;
    const matches = (key: Buffer): boolean =>
      prefix === undefined || hasPrefix(decodeKey(core.keyspace.partitioning, key), prefix);
    // Once a part has begun, only its work reports the outcome, because it knows what was applied.
    const reject = (error: SkerryError): void => {
      if (this.#waiting.delete(part)) this.#end([error]);
    };
    const bytes = startKey.length + endKey.length;
    const init = { key: startKey, endKey, matches, origin, consistency, deadlineMs, bytes, reject };
    const part: RangeWrite = new RangeWrite(init, () => {
      this.#waiting.delete(part);
      const work = this.#delete(part);
      work.then(
        () => this.#end([]),
        (error: unknown) => this.#end([error]),
      );
      return work;
    });
    this.#unfinished++;
    this.#waiting.add(part);
    core.submit(part, this.#context);
    return part;
  }

  #end(failures: readonly unknown[]): void {
    this.#failures.push(...failures);
    this.#isRejected ??= failures.length > 0;
    if (--this.#unfinished === 0) this.#lastEnd.open();
  }

  #splitByCache(part: RangeWrite): void {
    this.#split(part, this.#context.core.shardStarts(part.span));
  }

  /** Splits by halves, because each split visits all the writes that the part waits for or holds up. */
  #split(part: RangeWrite, starts: readonly Buffer[]): void {
    const middle = starts.length >>> 1;
    const startKey = starts[middle];
    if (startKey === undefined || part.done) return;
    const rest = this.#submit({ startKey, endKey: part.span.endKey }, part);
    this.#split(part, starts.slice(0, middle));
    this.#split(rest, starts.slice(middle + 1));
  }

  async #delete(part: RangeWrite): Promise<void> {
    const direct: BatchContext = { ...this.#context, lane: 'direct', owner: part };
    // A part may begin while it is submitted, before it has been split by the cached routes.
    await Promise.resolve();
    const starts = (await divideByShard(direct, part.span)).slice(1).map(({ startKey }) => startKey);
    this.#split(part, starts);
    if (this.#isRejected === true) return;
    if (this.#scanned !== null) {
      await this.#deleteFound(direct, part, part.span, null);
      return;
    }
    const options = {
      conditions: { rangeStart: this.#checked.startKey, rangeEnd: this.#checked.endKey },
      onDeleted: (span: KeySpan) => part.release(span),
    };
    const { operation, result } = start(direct, part.span, true, options);
    direct.core.submit(operation, direct);
    await result;
    this.#applied.add(part);
  }

  /**
   * Deletes the keys that a scan finds in a span of a part. If the span turns out to have several shards, each
   * starts again by itself, once its own keys of the last batch have been deleted.
   */
  async #deleteFound(direct: BatchContext, part: RangeWrite, span: KeySpan, last: ScannedBatch | null): Promise<void> {
    const { core } = direct;
    const bounds = must(this.#scanned, 'the bounds of a scan');
    const batches = findDeletions(direct, bounds, span);
    const findNext = async (): Promise<BatchItem<Mutation>[]> => {
      const { value: items = [] } = await batches.next();
      const [first] = items;
      if (first !== undefined && !this.#applied.has(part)) await checkGrant(direct, bounds.prefix, first.content.key);
      return items;
    };
    const isInSpan = ({ encodedKey }: BatchItem<unknown>): boolean => inRange(encodedKey, span.startKey, span.endKey);
    let batch = last;
    let next: Promise<BatchItem<Mutation>[]> | null = null;
    let starts = core.shardStarts(span);
    while (starts.length === 0) {
      if (batch !== null && [...batch.pending].some(isInSpan)) await core.untilRangesChange(batch.awaitProgress());
      else {
        const items: BatchItem<Mutation>[] | null = await core.untilRangesChange((next ??= findNext()));
        if (items?.length === 0) {
          part.release(span);
          return;
        }
        if (items !== null) [batch, next] = [this.#write(direct, part, items), null];
      }
      starts = core.shardStarts(span);
    }
    const spans = [span.startKey, ...starts].map((startKey, at) => ({ startKey, endKey: starts[at] ?? span.endKey }));
    const outcomes = await Promise.allSettled(spans.map((one) => this.#deleteFound(direct, part, one, batch)));
    const errors = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason as unknown] : []));
    if (errors.length > 0) throw errors.find(mayHaveApplied) ?? errors[0];
  }

  #write(direct: BatchContext, part: RangeWrite, items: readonly BatchItem<Mutation>[]): ScannedBatch {
    const pending = new Set(items);
    let progress = new Latch();
    const { operation, result } = startBatch(direct, items, (deleted) => {
      this.#applied.add(part);
      for (const item of deleted) pending.delete(item);
      progress.open();
      progress = new Latch();
    });
    direct.core.submit(operation, direct);
    return { pending, awaitProgress: () => Promise.race([result, progress.opened]) };
  }
}

/** Unlike batchWrite(), it reports the keys of each shard as soon as they have been deleted. */
function startBatch(
  context: BatchContext,
  items: readonly BatchItem<Mutation>[],
  onDeleted: (items: readonly BatchItem<Mutation>[]) => void,
): BatchPart<unknown> {
  const { deadlineMs, consistency, owner } = context;
  const select = (group: readonly number[]): BatchItem<Mutation>[] => group.map((at) => must(items[at], 'an item'));
  return makeSplittable<unknown, WriteOperation>(
    context,
    (resolve, reject) => {
      const [key, ...moreKeys] = items.map(({ encodedKey }) => encodedKey);
      const bytes = items.reduce((sum, item) => sum + item.bytes, 0);
      const init = { key: must(key, 'a key'), consistency, deadlineMs, bytes, reject, owner };
      const mutations = items.map(({ content }) => content);
      return new WriteOperation(init, moreKeys, mutations, (result) => {
        onDeleted(items);
        resolve(result);
      });
    },
    (_whole, groups) => groups.map((group) => startBatch(context, select(group), onDeleted)),
    unwrapResults,
  );
}

interface ScannedBatch {
  /** The deletions that have not been applied yet. Those that fail stay here. */
  readonly pending: ReadonlySet<BatchItem<Mutation>>;
  /** Settles when some of them have been applied, or when the batch has ended. */
  awaitProgress(): Promise<unknown>;
}

class Latch {
  #resolve: () => void = () => undefined;
  readonly opened = new Promise<void>((resolve) => (this.#resolve = resolve));

  open(): void {
    this.#resolve();
  }
}

/**
 * Returns the end of the longest prefix that covers a range. One grant must cover a whole deletion, so the
 * grants that allow the range are those that reach from its start to this end.
 */
function findGrantEnd({ startKey, endKey }: KeySpan): Buffer {
  if (endKey.length === 0) return endKey;
  const sharedBytes = endKey.findIndex((byte, at) => byte !== startKey[at]);
  const isPrefix = endOfPrefix(startKey.subarray(0, sharedBytes + 1)).equals(endKey);
  return isPrefix ? endKey : endOfPrefix(startKey.subarray(0, sharedBytes));
}

function divideByShard({ core, deadlineMs, signal }: BatchContext, span: KeySpan): KeySpan[] | Promise<KeySpan[]> {
  return core.divideSpan(span, { time: { timeoutMs: timeoutMsMax, endMs: deadlineMs }, signal });
}

/**
 * Like deleteRange(), but deletes one shard at a time, and stops at the first failure. Each shard's part
 * takes its place among the client's writes only when it begins. The caller checks its own user's grants.
 */
export async function deleteRangeByShard(context: BatchContext, bounds: KeyBounds): Promise<void> {
  const { core } = context;
  const range = encodedRange(core.keyspace.partitioning, bounds);
  if (range === null) return;
  let parts = 0;
  try {
    if (needsScan(context, bounds)) {
      for await (const items of findDeletions(context, bounds, range)) {
        await batchWrite(context, items);
        parts++;
      }
      return;
    }
    const divided = divideByShard(context, range);
    for (const span of Array.isArray(divided) ? divided : await divided) {
      await new OrderedDeletion(context, span, null).run();
      parts++;
    }
  } catch (error) {
    throw failureAfter(parts, error);
  }
}

/** A prefix without a hash tag is not a range in a hash keyspace. */
function needsScan({ core }: BatchContext, { prefix }: KeyBounds): boolean {
  return core.keyspace.partitioning === partitioningHash && !hasHashTag(prefix);
}

/** Deletes encoded keys shard by shard. Each completed part determines where the next one begins. */
export async function deleteSpan(context: BatchContext, range: KeySpan, conditions?: WriteConditions): Promise<void> {
  const { endKey } = range;
  let { startKey } = range;
  for (let parts = 0; ; parts++) {
    const part = start(context, { startKey, endKey }, false, { conditions });
    context.core.submit(part.operation, context);
    const end = await part.result.catch((error: unknown) => {
      throw failureAfter(parts, error);
    });
    if (end.length === 0 || (endKey.length > 0 && end.compare(endKey) >= 0)) return;
    assert(end.compare(startKey) > 0, 'each part of a range deletion advances the start key');
    startKey = end;
  }
}

/** Once a part has been deleted, the error must not claim that the call had no effect. */
function failureAfter(parts: number, error: unknown): unknown {
  if (parts === 0) return error;
  const message = 'the range may have been only partly deleted: delete it again';
  return new SkerryError('UNDETERMINED', message, { cause: error, details: { partsApplied: parts } });
}

interface PartOptions {
  readonly conditions: WriteConditions | undefined;
  /** Receives each half of a part that was split, as soon as that half has been deleted. */
  readonly onDeleted?: (span: KeySpan) => void;
}

/** Deletes one part and resolves with its end key. A part that turns out to span shards is split in two. */
function start(
  context: BatchContext,
  { startKey, endKey }: KeySpan,
  whole: boolean,
  options: PartOptions,
): BatchPart<Buffer> {
  const startHalf = (half: KeySpan): BatchPart<Buffer> => {
    const { operation, result } = start(context, half, true, options);
    const reported = result.then((end) => {
      options.onDeleted?.(half);
      return end;
    });
    return { operation, result: reported };
  };
  const { deadlineMs, consistency, owner } = context;
  return makeSplittable<Buffer, DeleteRangeOperation>(
    context,
    (resolve, reject) => {
      const init = { key: startKey, consistency, deadlineMs, bytes: startKey.length + endKey.length, reject, owner };
      return new DeleteRangeOperation(init, endKey, whole, resolve, options.conditions);
    },
    ({ key, end }, _groups, [first]) => {
      const at = must(first, 'the shard of the start').endKey;
      assert(at.length > 0, 'a shard follows');
      return [startHalf({ startKey: key, endKey: at }), startHalf({ startKey: at, endKey: end })];
    },
    (outcomes) => must(unwrapResults(outcomes).at(-1), 'the end of the remaining range'),
  );
}

/**
 * Asks the shard of a key whether the user may delete all keys with a prefix. Deleting the prefix within one
 * hash token needs exactly that grant, and a check that never passes keeps the request from having an effect.
 * @throws SkerryError PERMISSION_DENIED
 */
function checkGrant(context: BatchContext, prefix: Buffer, key: Buffer): Promise<void> {
  const startKey = Buffer.concat([context.core.encodedKey(key).subarray(0, tokenBytes), prefix]);
  return deleteSpan(
    context,
    { startKey, endKey: endOfPrefix(startKey) },
    { checks: [{ key, revision: fenceRevision }] },
  );
}

/** Scans a span for the keys within the bounds, and yields their deletions in batches that fit into a command. */
async function* findDeletions(
  context: BatchContext,
  bounds: KeyBounds,
  span: KeySpan,
): AsyncGenerator<BatchItem<Mutation>[], undefined> {
  const { core, deadlineMs, signal, consistency, lane } = context;
  const pages = scanPages(core, {
    ...bounds,
    span,
    limit: Infinity,
    reverse: false,
    keysOnly: true,
    pageSize: scanRowsDefault,
    consistency,
    time: { timeoutMs: timeoutMsMax, endMs: deadlineMs },
    signal,
    lane,
  });
  const toCommands = (all: BatchItem<Mutation>[]): Iterable<BatchItem<Mutation>[]> =>
    divideBySize(all, ({ bytes }) => bytes, commandBytesMax, deletedKeysMax);
  let items: BatchItem<Mutation>[] = [];
  for await (const rows of pages) {
    for (const row of rows) {
      const key = Buffer.from(row.key);
      if (items.push(toBatchItem<Mutation>(core, key, { kind: 'delete', key })) < deletedKeysMax) continue;
      yield* toCommands(items);
      items = [];
    }
  }
  if (items.length > 0) yield* toCommands(items);
}
