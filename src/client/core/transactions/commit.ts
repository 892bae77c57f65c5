import { commandBytesMax, commandOpsMax } from '../../../base/limits.js';
import { mapSliced, runSliced, type Sliced } from '../../../base/slices.js';
import { isIdempotencyKey } from '../../../net/wire/client_rows.js';
import type { Check, Mutation, WriteResult } from '../../../net/wire/kv_codec.js';
import { forEachBounded } from '../bounded.js';
import { invalidArgument } from '../../errors.js';
import { transactionKeysMax, validatedRangesMax } from '../../limits.js';
import { isNotification, mutationBytes } from '../mutations.js';
import { type BatchContext, type BatchItem, toBatchItem } from '../router/batch.js';
import type { WriteConditions } from '../router/operation.js';
import type { WriteCaller } from '../write_caller.js';
import { atomicWrite } from './commit_operation.js';
import { commandWeight, type RangeLocks } from './commit_plan.js';
import { commitBeforeNotifying } from './notifications.js';
import type { RangeRead } from './range_reads.js';
import { checkTransactionSize } from './write_buffer.js';

export interface CommitRequest extends Pick<WriteConditions, 'reservation' | 'mirror' | 'ticket'> {
  readonly mutations: readonly Mutation[];
  readonly checks: readonly Check[];
  readonly ranges?: readonly RangeRead[];
  readonly report?: boolean | undefined;
  /** The revision of the commit will be greater than this one. */
  readonly after?: number | undefined;
  /** The writer whose retry hold the commit may use. By default, it wants none. */
  readonly writerId?: number;
  /** True if later writes of the client may overtake this one, so that a large one may be prepared in slices. */
  readonly isUnordered?: boolean | undefined;
}

/** A write whose caller sees its failed checks, and may retry it. */
export interface CallerWrite extends CommitRequest {
  readonly caller: WriteCaller;
}

const conflict: WriteResult = { applied: false, current: null, revision: 0, failedChecks: [], findings: [] };

/**
 * Applies the mutations atomically if the checks pass and the ranges are unchanged. A write that fits into
 * one command and one shard is sent as it is. All others use two-phase commit.
 * @throws SkerryError
 */
export async function commitAtomically(context: BatchContext, request: CommitRequest): Promise<WriteResult> {
  const { core } = context;
  const { mutations, checks, report = false, after = 0, reservation = 0, isUnordered = false } = request;
  const ranges = request.ranges?.filter(({ covered }) => covered !== null) ?? [];
  const isLarge = isLargeCommit(request);
  if (mutations.some(isNotification)) {
    const isOneShard = core.findCommonShard([...mutations, ...checks].map(({ key }) => key)) !== null;
    const commit = (others: readonly Mutation[]): Promise<WriteResult> =>
      commitAtomically(context, { ...request, mutations: others });
    if (isLarge || ranges.length > 0 || !isOneShard) return commitBeforeNotifying(context, mutations, commit);
  }
  const listed = runSliced(core.runtime, listItems(context, request), isUnordered ? undefined : Infinity);
  const items = listed instanceof Promise ? await listed : listed;
  if (items.length + ranges.length === 0) return { ...conflict, applied: true };
  const writer = checks.length === 0 ? undefined : (request.writerId ?? 0);
  const conditions = { checks, report, after, reservation, writer, mirror: request.mirror, ticket: request.ticket };
  if (!isLarge && ranges.length === 0) return atomicWrite(context, items, conditions);

  checkLimits(request);
  if (ranges.length === 0) return atomicWrite(context, items, conditions, { isLarge }, isUnordered);
  // A row that expires under the transaction's own range lock would block the validation until its deadline.
  const validation: BatchContext = { ...context, lane: 'noWait' };
  const locks: RangeLocks = {
    spans: ranges.flatMap(({ covered }) => covered ?? []),
    entries: ranges.reduce((sum, { entries }) => sum + entries, 0),
    validate: (wait) => areUnchanged({ ...validation, ...wait }, ranges),
  };
  return atomicWrite(context, items, conditions, { isLarge, rangeLocks: [locks] }, isUnordered);
}

function* listItems(
  { core }: BatchContext,
  { mutations, checks }: CommitRequest,
): Sliced<BatchItem<Mutation | null>[]> {
  const written = yield* mapSliced(mutations, (one) =>
    toBatchItem<Mutation | null>(core, one.key, one, mutationBytes(one)),
  );
  return checks.length === 0
    ? written
    : written.concat(yield* mapSliced(checks, ({ key }) => toBatchItem(core, key, null)));
}

/** Whether the write does not fit into one command. */
export function isLargeCommit({ mutations, checks }: CommitRequest): boolean {
  return mutations.length + checks.length > commandOpsMax || commandWeight(mutations, checks) > commandBytesMax;
}

async function areUnchanged(context: BatchContext, ranges: readonly RangeRead[]): Promise<boolean> {
  let changed = 0;
  await forEachBounded(ranges, validatedRangesMax, async (range) => {
    if (changed === 0 && !(await range.isUnchanged(context))) changed++;
  });
  return changed === 0;
}

function checkLimits({ mutations, checks }: CommitRequest): void {
  const counted = mutations.filter(({ key }) => !isIdempotencyKey(key));
  checkTransactionSize(
    counted.length,
    counted.reduce((sum, mutation) => sum + mutationBytes(mutation), 0),
  );
  if (checks.filter(({ key }) => !isIdempotencyKey(key)).length <= transactionKeysMax) return;
  const message = `a write can check at most ${transactionKeysMax} keys: read a range in a transaction instead`;
  throw invalidArgument('checks', 'BATCH_TOO_LARGE', message);
}
