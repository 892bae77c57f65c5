import { assert, must } from '../../base/assert.js';
import { scanRowsDefault } from '../../base/limits.js';
import { within } from '../../base/runtime.js';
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
import { forEachBounded } from './bounded.js';
import {
  type BatchContext,
  batchWrite,
  makeSplittable,
  toBatchItem,
  type BatchPart,
  unwrapResults,
} from './router/batch.js';
import { SkerryError } from '../errors.js';
import { deletedKeysMax, deletedShardsMax, deletionPartsMax, shardSilenceMs, timeoutMsMax } from '../limits.js';
import type { KeyFilter } from './router/key_queues.js';
import { DeleteRangeOperation, type WriteConditions } from './router/operation.js';
import { mayHaveApplied } from './router/operation_errors.js';
import { encodedRange, hasHashTag, scanPages } from './router/range_scan.js';
import { RangeWrite } from './router/range_write.js';

/**
 * Deletes a range after the client's earlier writes to its keys, and before the later ones. The shards are
 * deleted concurrently, so that one that is unavailable delays only the writes to its own keys.
 */
export async function deleteRange(context: BatchContext, bounds: KeyBounds): Promise<void> {
  const { core } = context;
  const { partitioning } = core.keyspace;
  const range = encodedRange(partitioning, bounds);
  if (range === null) return;
  const isScanned = needsScan(context, bounds);
  const matches = (key: Buffer): boolean => !isScanned || hasPrefix(decodeKey(partitioning, key), bounds.prefix);
  // Only the first shard sees the whole range, and rejects it if it exceeds the user's grants. The others
  // wait for its outcome. Those that would be rejected too wait no longer than a healthy shard needs.
  let settleFirst: (outcome: Promise<unknown>) => void = () => undefined;
  const first = new Promise<unknown>((resolve) => (settleFirst = resolve));
  const failures: unknown[] = [];
  first.catch((error: unknown) => void failures.push(error));
  let accepted: Promise<unknown> | null = null;
  let applied = 0;
  const deleteShard = async (direct: BatchContext, span: KeySpan): Promise<void> => {
    const isFirst = span.startKey.equals(range.startKey);
    if (!isFirst) {
      const needsFirst = !isScanned && fitsNarrowerGrant(range, span.startKey);
      await (needsFirst ? first : (accepted ??= within(core.runtime, shardSilenceMs, first)));
    }
    const conditions = span.endKey.equals(range.endKey) ? undefined : { rangeEnd: range.endKey };
    const deletion = isScanned
      ? deleteFound(direct, bounds, span, 'unchecked').then((batches) => batches > 0)
      : deleteSpan(direct, span, conditions).then(() => true);
    if (isFirst) settleFirst(deletion);
    await (isFirst ? first : deletion);
    // A scan that has found no keys has applied nothing.
    if (await deletion) applied++;
  };
  const parts = divideIntoParts(context, range).map((part, at) => {
    const contains = (key: Buffer): boolean => inRange(key, part.startKey, part.endKey) && matches(key);
    const deletion = runInOrder(context, part, contains, async (direct, write) =>
      forEachBounded(await divideByShard(direct, part), deletedShardsMax, async (span) => {
        await deleteShard(direct, span).catch((error: unknown) => {
          // forEachBounded() reports only the first failure, but any of them may have been applied.
          failures.push(error);
          throw error;
        });
        write.release(span);
      }),
    );
    return deletion.catch((error: unknown) => {
      failures.push(error);
      // The part may have failed before it reached the first shard.
      if (at === 0) settleFirst(deletion);
    });
  });
  await Promise.all(parts);
  if (failures.length > 0) throw failureAfter(applied, failures.find(mayHaveApplied) ?? failures[0]);
}

/** Whether the grant for some prefix would cover a range from a later key on, but not from its start. */
function fitsNarrowerGrant({ startKey, endKey }: KeySpan, laterKey: Buffer): boolean {
  const sharedBytes = laterKey.findIndex((byte, at) => byte !== startKey[at]);
  const grantEnd = endOfPrefix(laterKey.subarray(0, sharedBytes + 1));
  return grantEnd.length === 0 || (endKey.length > 0 && endKey.compare(grantEnd) <= 0);
}

/** Divides a range by the cached routes, because the parts must be queued before the caller's next write. */
function divideIntoParts({ core }: BatchContext, range: KeySpan): KeySpan[] {
  const all = [range.startKey, ...core.shardStarts(range)];
  const starts = all.filter((_key, at) => at % Math.ceil(all.length / deletionPartsMax) === 0);
  return starts.map((startKey, at) => ({ startKey, endKey: starts[at + 1] ?? range.endKey }));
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
  if (needsScan(context, bounds)) {
    await deleteFound(context, bounds, range, 'checked');
    return;
  }
  const divided = divideByShard(context, range);
  for (const [parts, span] of (Array.isArray(divided) ? divided : await divided).entries()) {
    await deleteSpanInOrder(context, span).catch((error: unknown) => {
      throw failureAfter(parts, error);
    });
  }
}

/** A prefix without a hash tag is not a range in a hash keyspace. */
function needsScan({ core }: BatchContext, { prefix }: KeyBounds): boolean {
  return core.keyspace.partitioning === partitioningHash && !hasHashTag(prefix);
}

function deleteSpanInOrder(context: BatchContext, span: KeySpan): Promise<void> {
  const contains = (key: Buffer): boolean => inRange(key, span.startKey, span.endKey);
  return runInOrder(context, span, contains, (direct) => deleteSpan(direct, span));
}

/** Runs a deletion after the earlier writes to the keys that it contains, and before the later ones. */
function runInOrder(
  context: BatchContext,
  { startKey, endKey }: KeySpan,
  contains: KeyFilter,
  run: (direct: BatchContext, write: RangeWrite) => Promise<void>,
): Promise<void> {
  const { core, consistency, deadlineMs } = context;
  return new Promise<void>((resolve, reject) => {
    const init = { key: startKey, consistency, deadlineMs, bytes: startKey.length + endKey.length, reject };
    const write = new RangeWrite(init, contains, (owner) => {
      const deletion = run({ ...context, lane: 'direct', owner }, owner);
      // From here on only the deletion settles the call, because it knows whether a part was applied.
      resolve(deletion);
      return deletion;
    });
    core.submit(write, context);
  });
}

/** Deletes encoded keys shard by shard. Each completed part determines where the next one begins. */
export async function deleteSpan(context: BatchContext, range: KeySpan, conditions?: WriteConditions): Promise<void> {
  const { endKey } = range;
  let { startKey } = range;
  for (let parts = 0; ; parts++) {
    const part = start(context, startKey, endKey, false, conditions);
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

/** Deletes one part and resolves with its end key. A part that turns out to span shards is split in two. */
function start(
  context: BatchContext,
  startKey: Buffer,
  endKey: Buffer,
  whole: boolean,
  conditions: WriteConditions | undefined,
): BatchPart<Buffer> {
  const { deadlineMs, consistency, owner } = context;
  return makeSplittable<Buffer, DeleteRangeOperation>(
    context,
    (resolve, reject) => {
      const init = { key: startKey, consistency, deadlineMs, bytes: startKey.length + endKey.length, reject, owner };
      return new DeleteRangeOperation(init, endKey, whole, resolve, conditions);
    },
    ({ key, end }, _groups, [first]) => {
      const at = must(first, 'the shard of the start').endKey;
      assert(at.length > 0, 'a shard follows');
      return [start(context, key, at, true, conditions), start(context, at, end, true, conditions)];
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

/** Scans for the keys and deletes them. Returns the number of batches that it has written. */
async function deleteFound(
  context: BatchContext,
  bounds: KeyBounds,
  span: KeySpan,
  grant: 'checked' | 'unchecked',
): Promise<number> {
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
  let keys: Buffer[] = [];
  let parts = 0;
  const flush = async (): Promise<void> => {
    const items = keys.map((key) => toBatchItem<Mutation>(core, key, { kind: 'delete', key }));
    keys = [];
    const [first] = items;
    if (first === undefined) return;
    if (parts === 0 && grant === 'unchecked') await checkGrant(context, bounds.prefix, first.content.key);
    await batchWrite(context, items);
    parts++;
  };
  try {
    for await (const rows of pages) {
      for (const { key } of rows) {
        keys.push(Buffer.from(key));
        if (keys.length === deletedKeysMax) await flush();
      }
    }
    await flush();
    return parts;
  } catch (error) {
    throw failureAfter(parts, error);
  }
}
