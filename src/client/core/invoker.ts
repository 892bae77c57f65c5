import { toError } from '../../base/thrown.js';
import { checkOptionNames } from './arguments.js';
import type { ClientCore } from './client_core.js';
import { isTracing, trace, type TraceSubject } from './tracing.js';
import { type RunnerOptions, TransactionRunner } from './transactions/runner.js';
import type { Call, CallTarget } from './call.js';
import type { KeyspaceBinding } from './keyspace_binding.js';
import { PendingCalls } from './pending_calls.js';

/**
 * Runs calls, with the steps that they all share:
 *
 *     trace ─▶ refuse under overload ─▶ check the options ─▶ parse
 *           ─▶ follow a recreated keyspace ─▶ run ─▶ track until it ends
 *
 * Tracing and rebinding are rare and need closures. They have their own methods, because V8 allocates the
 * variables that a closure captures whenever the enclosing function is entered.
 */
export class Invoker implements CallTarget {
  readonly pending: PendingCalls;
  readonly #binding: KeyspaceBinding;
  readonly #runnerOptions: RunnerOptions;
  /** Created for the first transaction, and again after the keyspace was replaced. */
  #runner: TransactionRunner | null = null;

  constructor(binding: KeyspaceBinding, runnerOptions: RunnerOptions) {
    this.pending = new PendingCalls(binding.core.runtime);
    this.#binding = binding;
    this.#runnerOptions = runnerOptions;
  }

  get core(): ClientCore {
    return this.#binding.core;
  }

  get transactions(): TransactionRunner {
    if (this.#runner?.core !== this.core) this.#runner = new TransactionRunner(this.core, this.#runnerOptions);
    return this.#runner;
  }

  /** Runs a call. It reports every failure through the promise. */
  invoke<I, O extends object, R, T>(call: Call<I, O, R, Promise<T>>, input: I, options: O): Promise<T> {
    if (call.describe === undefined || !isTracing()) return this.#start(call, input, options);
    return this.#startTraced(call.describe(input), call, input, options);
  }

  /** Runs a call that yields its results. Nothing happens before the first next(). */
  async *iterate<I, O extends object, R, T>(
    call: Call<I, O, R, AsyncIterable<T>>,
    input: I,
    options: O,
  ): AsyncGenerator<T, void, undefined> {
    if (call.isRefusable === true && !this.core.admits(options)) await this.core.refuse();
    const request = this.#check(call, input, options);
    if (this.#binding.isStale) await this.pending.follow(this.#binding.rebind());
    yield* this.pending.followPages(call.run(this, request, options));
  }

  close(message?: string): void {
    this.#runner?.close(message);
    this.#binding.close(message);
  }

  #startTraced<I, O extends object, R, T>(
    subject: TraceSubject,
    call: Call<I, O, R, Promise<T>>,
    input: I,
    options: O,
  ): Promise<T> {
    return trace(this.core, subject, () => this.#start(call, input, options));
  }

  #start<I, O extends object, R, T>(call: Call<I, O, R, Promise<T>>, input: I, options: O): Promise<T> {
    const { core } = this;
    if (call.isRefusable === true && !core.admits(options)) return core.refuse();
    core.isStartingRefusableCall = call.isRefusable === true;
    try {
      const request = this.#check(call, input, options);
      if (this.#binding.isStale) return this.pending.follow(this.#runAfterRebind(call, request, options));
      const result = call.run(this, request, options);
      return call.tracksItself === true ? result : this.pending.follow(result);
    } catch (error) {
      return Promise.reject(toError(error));
    } finally {
      core.isStartingRefusableCall = false;
    }
  }

  #check<I, O extends object, R>(call: Call<I, O, R, unknown>, input: I, options: O): R {
    checkOptionNames(options, call.optionNames);
    return call.parse(input, options);
  }

  #runAfterRebind<I, O, R, T>(call: Call<I, O, R, Promise<T>>, request: R, options: O): Promise<T> {
    return this.#binding.rebind().then(() => call.run(this, request, options));
  }
}
