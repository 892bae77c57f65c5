import {
  computeDeadlineMs,
  type OperationOptions,
  parseConsistency,
  parseMaxStaleness,
  type ReadOptions,
  resolveTimeLimits,
  type TimeLimits,
} from './arguments.js';
import type { ClientCore } from './client_core.js';
import type { PendingCalls } from './pending_calls.js';
import type { BatchContext } from './router/batch.js';
import type { Lane, OnSilentShard, OperationInit, WaitOptions } from './router/operation.js';
import type { TraceSubject } from './tracing.js';
import type { TransactionRunner } from './transactions/runner.js';

/** The keyspace on which a call runs. */
export interface CallTarget {
  readonly core: ClientCore;
  readonly transactions: TransactionRunner;
  readonly pending: PendingCalls;
}

/**
 * Declares a kind of call, which invoker.ts runs. The declarations are constants, so that the common steps
 * need no closure per call.
 */
export interface Call<Input, Options, Request, Result> {
  readonly optionNames: ReadonlySet<string>;
  /** True if an overloaded client refuses the call. One that ends earlier work should be let through. */
  readonly isRefusable?: boolean;
  /** True if run() reports to `pending` itself, which saves the most frequent calls a promise. */
  readonly tracksItself?: boolean;
  /** Names the call in traces. It must not throw on invalid input. A call without it is not traced. */
  readonly describe?: (input: Input) => TraceSubject;
  /**
   * Validates and copies the arguments. It runs before the caller regains control and can reuse its buffers.
   * @throws SkerryError INVALID_ARGUMENT
   */
  readonly parse: (input: Input, options: Options) => Request;
  /** Starts the call. A write must be submitted before this returns, or a later write could overtake it. */
  readonly run: (target: CallTarget, request: Request, options: Options) => Result;
}

/** The option of a frontend whose caller holds keys of other shards, and so must not wait for a silent one. */
export interface SilentShardOptions {
  readonly onSilentShard?: Exclude<OnSilentShard, 'shrink'> | undefined;
}

/** Returns the same call with that option, which the public clients do not have. */
export function allowSilentShardOption<Input, Options, Request, Result>(
  call: Call<Input, Options, Request, Result>,
): Call<Input, Options & SilentShardOptions, Request, Result> {
  return { ...call, optionNames: new Set([...call.optionNames, 'onSilentShard']) };
}

export function toTimeLimits(core: ClientCore, options: OperationOptions): TimeLimits {
  return resolveTimeLimits(options, core.timeoutMs, core.runtime);
}

/** `key` is the encoded key by which the operation is routed. */
export function toOperationInit(
  core: ClientCore,
  key: Buffer,
  bytes: number,
  options: ReadOptions,
  reject: OperationInit['reject'],
): OperationInit {
  return {
    key,
    consistency: parseConsistency(options),
    maxStalenessMs: parseMaxStaleness(options),
    deadlineMs: computeDeadlineMs(toTimeLimits(core, options), core.runtime),
    bytes,
    reject,
  };
}

export function toBatchContext(
  core: ClientCore,
  options: ReadOptions & WaitOptions,
  lane: Lane = 'queued',
  onLockedKey?: WaitOptions['onLockedKey'],
): BatchContext {
  return {
    core,
    consistency: parseConsistency(options),
    maxStalenessMs: parseMaxStaleness(options),
    deadlineMs: computeDeadlineMs(toTimeLimits(core, options), core.runtime),
    signal: options.signal,
    onSilentShard: options.onSilentShard,
    onLockedKey,
    lane,
    call: undefined,
  };
}
