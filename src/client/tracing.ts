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

/** The message of all events of one operation, including its retries. See docs/tracing.md. */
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

/** The client on whose behalf an operation is traced. */
interface TraceSource {
  readonly keyspace: { readonly name: string };
  readonly address: string;
}

const channel = tracingChannel<unknown, TracedOperation>(tracingChannelName);
const { start, end, asyncStart, asyncEnd, error } = channel;

/** True from the moment that trace() calls a method until that method has asked shouldTrace(). */
let isReentering = false;

/**
 * A traced method begins with `if (shouldTrace()) return trace(..., () => this.method(...))`. Without
 * subscribers, this check is its whole cost. In the repeated call, the check returns false once.
 */
export function shouldTrace(): boolean {
  if (!isReentering) return hasSubscribers();
  isReentering = false;
  return false;
}

/** Not every runtime has TracingChannel.hasSubscribers. */
function hasSubscribers(): boolean {
  return (
    start.hasSubscribers ||
    end.hasSubscribers ||
    asyncStart.hasSubscribers ||
    asyncEnd.hasSubscribers ||
    error.hasSubscribers
  );
}

/** Publishes the events of an operation. `repeat` must call shouldTrace() before anything else. */
export function trace<T>(
  { keyspace, address }: TraceSource,
  operation: TracedOperationName,
  keys: readonly KeyLike[],
  repeat: () => Promise<T>,
): Promise<T> {
  const reenter = (): Promise<T> => {
    isReentering = true;
    return repeat();
  };
  return channel.tracePromise(reenter, { operation, keyspace: keyspace.name, address, keys });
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
