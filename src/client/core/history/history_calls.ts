import { type KeySpan, noKey, spanFrom } from '../../../model/encoded_key.js';
import { digestTimelines } from '../../../model/timeline.js';
import { HistoryOp, HistoryResult, ReadSnapshotOp, ReadSnapshotResult } from '../../../gen/skerry/v1/history.js';
import { OpKind, ResultKind } from '../../../net/wire/kv_codec.js';
import { decodeUnbounded, encodeGenerated, asBuffer } from '../../../net/wire/generated_messages.js';
import { computeDeadlineMs, type WaitLimits } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import { SkerryError } from '../../errors.js';
import { consistencyLinearizable, consistencyStale } from '../router/consistency.js';
import { RepeatableOperation } from '../router/repeatable_operations.js';
import { stepThroughSpan } from '../router/span_steps.js';
import { shardCallsMax, snapshotRetryDelays } from './limits.js';
import { CallAbort } from '../call_abort.js';

/** Sends the operations of history.proto through the router. */

export { noKey };
export const wholeKeyspace: KeySpan = { startKey: noKey, endKey: noKey };

/** A span of encoded keys, and the prefix of the user keys that are wanted in it. */
export interface Selection extends KeySpan {
  readonly prefix: Buffer;
  /** Snapshots, counts and feeds then omit the index rows of collections. */
  readonly hidesIndexRows?: boolean | undefined;
}

type ShardRequest = NonNullable<HistoryOp['request']>;

/** Sends a request to the leader of the shard in which the span starts. */
export async function callShard(
  core: ClientCore,
  { startKey, endKey, prefix = noKey }: KeySpan & { readonly prefix?: Buffer },
  request: ShardRequest,
  { time, signal }: WaitLimits,
): Promise<HistoryResult> {
  const body = encodeGenerated(HistoryOp, { startKey, endKey, prefix, request });
  const deadlineMs = computeDeadlineMs(time, core.runtime);
  return new Promise<HistoryResult>((resolve, reject) => {
    const init = { key: startKey, consistency: consistencyLinearizable, deadlineMs, bytes: 0, reject };
    const accept = (result: Buffer): void => resolve(decodeUnbounded(HistoryResult, result));
    const operation = new RepeatableOperation(init, OpKind.history, body, ResultKind.history, accept);
    operation.isBackground = true;
    core.submit(operation, { signal, lane: 'direct' });
  });
}

/** Sends a request to one store. It fails immediately if the store is unreachable. */
export async function callStore(
  core: ClientCore,
  storeId: number,
  op: ReadSnapshotOp,
  { time, signal }: WaitLimits,
): Promise<ReadSnapshotResult> {
  const body = encodeGenerated(ReadSnapshotOp, op);
  const deadlineMs = computeDeadlineMs(time, core.runtime);
  return new Promise<ReadSnapshotResult>((resolve, reject) => {
    const init = { key: asBuffer(op.startKey), consistency: consistencyStale, deadlineMs, bytes: body.length, reject };
    const accept = (result: Buffer): void => resolve(decodeUnbounded(ReadSnapshotResult, result));
    const operation = new RepeatableOperation(init, OpKind.readSnapshot, body, ResultKind.readSnapshot, accept);
    operation.pinnedStoreId = storeId;
    operation.isBackground = op.request?.$case !== 'read';
    core.submit(operation, { signal, lane: operation.isBackground ? 'direct' : 'queued' });
  });
}

/** Sends a request to every shard of a span. Each key is covered, however the shards split and merge. */
export async function callShards(
  core: ClientCore,
  span: KeySpan,
  request: ShardRequest,
  limits: WaitLimits,
): Promise<HistoryResult[]> {
  const results: HistoryResult[] = [];
  await stepThroughSpan(core, span, limits, shardCallsMax, async (rest, time) => {
    const result = await callShard(core, rest, request, { ...limits, time });
    results.push(result);
    return spanFrom(asBuffer(result.endKey), rest);
  });
  return results;
}

/** Returns the digest of the timelines in the results of a span, or null below cluster version 9. */
export function readTimeline(results: readonly HistoryResult[]): number | null {
  const timelines = results.flatMap((result) => result.timelines);
  return timelines.length > 0 || results.some(({ hasTimelines }) => hasTimelines) ? digestTimelines(timelines) : null;
}

export function highest(values: Iterable<number>): number {
  let result = 0;
  for (const value of values) result = Math.max(result, value);
  return result;
}

/** Whether a request may succeed when it is sent again. */
export function isTransient(error: unknown): boolean {
  // A request for one particular store fails with these codes where other requests would find a new route.
  const routeCodes = ['STORE_UNAVAILABLE', 'STALE_ROUTE', 'SHARD_NOT_FOUND'];
  return error instanceof SkerryError && (error.retryable || routeCodes.includes(error.code));
}

/** Waits for unavailable shards, for up to `timeoutMs`, which may be Infinity. */
export async function retryTransient<T>(
  { runtime }: ClientCore,
  { timeoutMs, signal }: { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
  work: () => Promise<T>,
  pauseMs = snapshotRetryDelays.maxMs,
): Promise<T> {
  const endMs = runtime.nowMs() + timeoutMs;
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!isTransient(error) || runtime.nowMs() + pauseMs >= endMs) throw error;
      await new CallAbort(signal).sleep(runtime, pauseMs);
    }
  }
}

export function hasReason(error: unknown, reason: string): boolean {
  return error instanceof SkerryError && error.details['reason'] === reason;
}
