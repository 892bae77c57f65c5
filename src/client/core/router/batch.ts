import { must } from '../../../base/assert.js';
import { divideBySize } from '../../../base/chunks.js';
import { commandBytesMax, commandOpsMax } from '../../../base/limits.js';
import type { KeyRow, Mutation, WriteResult } from '../../../net/wire/kv_codec.js';
import type { ClientCore } from '../client_core.js';
import { SkerryError } from '../../errors.js';
import {
  type Lane,
  type OnSilentShard,
  type Operation,
  type OperationInit,
  type SubmitOptions,
  WriteOperation,
  type WriteOwner,
} from './operation.js';
import { batchGetOperation } from './repeatable_operations.js';

/** The context of a multi-key operation, which is split by shard and whose results are then combined. */
export interface BatchContext extends Pick<SubmitOptions, 'onLockedKey'> {
  /** Set for a call whose operations follow each other. */
  call?: SubmitOptions['call'];
  readonly core: ClientCore;
  readonly consistency: number;
  readonly maxStalenessMs?: number | undefined;
  /** See WireOp. */
  readonly isProvisional?: boolean | undefined;
  readonly deadlineMs: number;
  readonly signal: AbortSignal | undefined;
  readonly onSilentShard?: OnSilentShard | undefined;
  /** A transaction changes it after its first response. */
  lane: Lane;
  readonly owner?: WriteOwner;
  /** Receives each response to a read. If it returns false, the read drops the rows and requests no more. */
  onResponse?: ((response: KeysResponse) => boolean) | undefined;
}

/** A response to a batched read, which is a consistent snapshot of its keys. */
export interface KeysResponse {
  readonly keys: readonly Buffer[];
  /** The rows of the keys that exist, in the same order. */
  readonly rows: readonly KeyRow[];
  /** The encoded RowsResult. */
  readonly body: Buffer;
}

/** One key of a batched read, or one mutation. */
export interface BatchItem<T> {
  readonly encodedKey: Buffer;
  readonly bytes: number;
  readonly content: T;
}

export function toBatchItem<T>(core: ClientCore, key: Buffer, content: T, bytes = key.length): BatchItem<T> {
  return { encodedKey: core.encodedKey(key), bytes, content };
}

/** Splits the items into chunks that each fit into one command. */
function splitIntoChunks<T>(items: readonly BatchItem<T>[]): Generator<BatchItem<T>[]> {
  return divideBySize(items, ({ bytes }) => bytes, commandBytesMax, commandOpsMax);
}

/** An operation that has been created but not yet submitted, and its result. */
export interface BatchPart<R> {
  readonly operation: Operation;
  readonly result: Promise<R>;
}

/** Creates an operation that the router can split into one part per shard. */
export function makeSplittable<R, Whole extends Operation>(
  context: BatchContext,
  create: (resolve: (result: R | Promise<R>) => void, reject: (error: SkerryError) => void) => Whole,
  splitIntoParts: (original: Whole, ...found: Parameters<NonNullable<Operation['divide']>>) => BatchPart<R>[],
  combine: (outcomes: PromiseSettledResult<R>[]) => R,
): BatchPart<R> {
  let created: Operation | null = null;
  const result = new Promise<R>((resolve, reject) => {
    const operation = create(resolve, reject);
    created = operation;
    operation.divide = (groups, shards) => {
      const parts = splitIntoParts(operation, groups, shards);
      Promise.allSettled(parts.map((part) => part.result))
        .then(combine)
        .then(resolve, reject);
      for (const part of parts) context.core.followCaller(part.operation, context);
      return parts.map((part) => part.operation);
    };
  });
  return { operation: must<Operation>(created, 'the promise executor has created its operation'), result };
}

/** Returns a function that creates one part for each group of items by calling `start`. */
function groupIntoParts<T, R>(
  start: (context: BatchContext, items: readonly BatchItem<T>[]) => BatchPart<R>,
  context: BatchContext,
  items: readonly BatchItem<T>[],
): (original: Operation, groups: readonly (readonly number[])[]) => BatchPart<R>[] {
  const selectItems = (group: readonly number[]): BatchItem<T>[] =>
    group.map((at) => must(items[at], 'an item for each key'));
  return (_whole, groups) => groups.map((group) => start(context, selectItems(group)));
}

function startRead(context: BatchContext, items: readonly BatchItem<Buffer>[]): BatchPart<readonly KeyRow[]> {
  /** Requests the remaining keys if the values did not fit into one response. */
  const readRemaining = async (rows: readonly KeyRow[], keysRead: number): Promise<readonly KeyRow[]> => {
    const rest = startRead(context, items.slice(keysRead));
    context.core.submit(rest.operation, context);
    return [...rows, ...(await rest.result)];
  };
  return makeSplittable<readonly KeyRow[], Operation>(
    context,
    (resolve, reject) => {
      const userKeys = items.map((i) => i.content);
      const operation = batchGetOperation(createInit(context, items, reject), userKeys, (rows, keysRead, body) => {
        const isComplete = keysRead === items.length;
        const keys = isComplete ? userKeys : userKeys.slice(0, keysRead);
        if (context.onResponse?.({ keys, rows, body }) === false) resolve([]);
        else resolve(isComplete ? rows : readRemaining(rows, keysRead));
      });
      operation.moreKeys = additionalKeys(items);
      return operation;
    },
    groupIntoParts(startRead, context, items),
    combineReads,
  );
}

function combineReads(outcomes: PromiseSettledResult<readonly KeyRow[]>[]): readonly KeyRow[] {
  return outcomes.flatMap((outcome) => {
    if (outcome.status === 'rejected') throw outcome.reason;
    return outcome.value;
  });
}

function startWrite(context: BatchContext, items: readonly BatchItem<Mutation>[]): BatchPart<WriteResult> {
  return makeSplittable(
    context,
    (resolve, reject) => {
      const mutations = items.map(({ content }) => content);
      return new WriteOperation(createInit(context, items, reject), additionalKeys(items), mutations, resolve);
    },
    groupIntoParts(startWrite, context, items),
    combineWrites,
  );
}

export function createInit(
  { consistency, maxStalenessMs, isProvisional, deadlineMs, owner }: BatchContext,
  items: readonly BatchItem<unknown>[],
  reject: OperationInit['reject'],
): OperationInit {
  // A transaction that has read only ranges has no items. Its coordinator routes each step.
  const key = items[0]?.encodedKey ?? Buffer.alloc(0);
  const bytes = items.reduce((sum, i) => sum + i.bytes, 0);
  return { key, consistency, maxStalenessMs, isProvisional, deadlineMs, bytes, reject, owner };
}

export function additionalKeys(items: readonly BatchItem<unknown>[]): Buffer[] {
  return items.slice(1).map((i) => i.encodedKey);
}

/**
 * Returns the results if all parts succeeded. Throws UNDETERMINED if only some did, or if any outcome is
 * unknown.
 */
export function unwrapResults<R>(outcomes: readonly PromiseSettledResult<R>[]): R[] {
  const results = outcomes.flatMap((o) => (o.status === 'fulfilled' ? [o.value] : []));
  const reasons = outcomes.flatMap((o) => (o.status === 'rejected' ? [o.reason as unknown] : []));
  if (reasons.length === 0) return results;
  const worst = reasons.find((r) => r instanceof SkerryError && r.code === 'UNDETERMINED') ?? reasons[0];
  if (reasons.length === outcomes.length) throw worst;
  throw new SkerryError(
    'UNDETERMINED',
    `${results.length} of ${outcomes.length} shards applied their part of the batch`,
    {
      cause: worst,
      details: { partsApplied: results.length, parts: outcomes.length },
    },
  );
}

function combineWrites(outcomes: readonly PromiseSettledResult<WriteResult>[]): WriteResult {
  unwrapResults(outcomes);
  // There is no single revision, because each shard's part has its own.
  return { applied: true, current: null, revision: 0, failedChecks: [], findings: [] };
}

export async function batchGet(context: BatchContext, items: readonly BatchItem<Buffer>[]): Promise<readonly KeyRow[]> {
  const parts = [...splitIntoChunks(items)].map((chunk) => startRead(context, chunk));
  for (const { operation } of parts) context.core.submit(operation, context);
  return combineReads(await Promise.allSettled(parts.map((p) => p.result)));
}

/** Writes a batch that is atomic within each shard, but not across shards. */
export async function batchWrite(context: BatchContext, items: readonly BatchItem<Mutation>[]): Promise<WriteResult> {
  const parts = [...splitIntoChunks(items)].map((chunk) => startWrite(context, chunk));
  for (const { operation } of parts) context.core.submit(operation, context);
  return combineWrites(await Promise.allSettled(parts.map((p) => p.result)));
}
