import { tracingChannel } from 'node:diagnostics_channel';
import type { KeyLike } from './arguments.js';
import type { ClientMutation } from './mutations.js';

/** The name of the TracingChannel of `node:diagnostics_channel` on which clients publish their operations. */
export const tracingChannelName = 'skerry:operation';

export type TracedOperationName =
  | 'get'
  | 'getMany'
  | 'exists'
  | 'scan'
  | 'count'
  | 'set'
  | 'delete'
  | 'touch'
  | 'sum'
  | 'min'
  | 'max'
  | 'compareAndSwap'
  | 'deleteRange'
  | 'batchWrite'
  | 'atomic'
  | 'transaction';

/** The message of all events of one operation, including its retries. See docs/integrations.md. */
export interface TracedOperation {
  readonly operation: TracedOperationName;
  readonly keyspace: string;
  /** The first configured address of the placement service, which identifies the cluster. */
  readonly address: string;
  /** The encoded keys that the operation names. It is empty for a range or a transaction. */
  readonly keys: readonly KeyLike[];
  /** Set before the `error` event. */
  readonly error?: unknown;
}

export type TraceSubject = Pick<TracedOperation, 'operation' | 'keys'>;

/** The client on whose behalf an operation is traced. */
interface TraceSource {
  readonly keyspace: { readonly name: string };
  readonly address: string;
}

const channel = tracingChannel<TracedOperation, unknown>(tracingChannelName);
const { start, end, asyncStart, asyncEnd, error } = channel;

/**
 * Without subscribers, this check is the whole cost of tracing. Not every runtime has
 * TracingChannel.hasSubscribers.
 */
export function isTracing(): boolean {
  return (
    start.hasSubscribers ||
    end.hasSubscribers ||
    asyncStart.hasSubscribers ||
    asyncEnd.hasSubscribers ||
    error.hasSubscribers
  );
}

/** Runs an operation and publishes its events. */
export function trace<T>(
  { keyspace, address }: TraceSource,
  { operation, keys }: TraceSubject,
  run: () => Promise<T>,
): Promise<T> {
  return channel.tracePromise(run, { operation, keyspace: keyspace.name, address, keys });
}

/**
 * Returns the keys of mutations that have not been validated yet. Invalid input must reach the operation,
 * which rejects it in the same way as without tracing.
 */
export function listKeys(mutations: readonly (ClientMutation | undefined)[] | undefined): KeyLike[] {
  const isList: boolean = Array.isArray(mutations);
  return isList ? (mutations ?? []).flatMap((mutation) => (mutation?.key === undefined ? [] : [mutation.key])) : [];
}

/** Names a write of one key after its mutation, because the typed API's `delete()` is such a write. */
export function nameWrite(mutations: readonly (ClientMutation | undefined)[] | undefined): TracedOperationName {
  const only = mutations?.length === 1 ? mutations[0] : undefined;
  return (only?.type === 'fold' ? only.by : only?.type) ?? 'atomic';
}
