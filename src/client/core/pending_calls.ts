import { type Runtime, within } from '../../base/runtime.js';
import { hasErrorCode, type SkerryError } from '../errors.js';
import { unlessAborted } from './abort_signals.js';

/** A stack costs more than the rest of a timeout, so a mass timeout gets only this many per period. */
const stacksPerPeriodMax = 50;
const stackPeriodMs = 1_000;

/**
 * Follows the calls of a client to their end, so that close() can wait for them and a timeout gets a stack.
 *
 * A timeout is created in a timer, where no caller is on the stack, and a stack that was taken at the start
 * would slow down every call. V8 can list the functions that await a promise, but only inside a reaction that
 * leads to this promise. The stack is therefore taken there.
 */
export class PendingCalls {
  readonly #runtime: Runtime;
  #count = 0;
  readonly #waiters: (() => void)[] = [];
  #stacksLeft = 0;
  #periodEndMs = -Infinity;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Counts a call until end() or fail(). Unlike follow(), this costs no promise. */
  begin(): void {
    this.#count++;
  }

  end(): void {
    if (--this.#count === 0 && this.#waiters.length > 0) for (const wake of this.#waiters.splice(0)) wake();
  }

  /** Ends and rejects a call. V8 finds the caller through `resolve`, which must be the promise's own. */
  fail(error: SkerryError, resolve: (value: never) => void, reject: (error: unknown) => void): void {
    this.end();
    if (this.#claimStack(error)) Promise.resolve(error).then(throwWithStack).then(resolve, reject);
    else reject(error);
  }

  follow<T>(call: Promise<T>): Promise<T> {
    this.begin();
    return call.then(this.#onResult, this.#onError);
  }

  /** An iteration is pending only while it fetches a page, because its caller may never ask for the next. */
  async *followPages<T>(pages: AsyncIterable<T>): AsyncGenerator<T, void, undefined> {
    const iterator = pages[Symbol.asyncIterator]();
    try {
      for (;;) {
        const page = await this.follow(iterator.next());
        if (page.done === true) return;
        yield page.value;
      }
    } finally {
      await iterator.return?.();
    }
  }

  /** Waits until no call is pending, for at most `timeoutMs` and until the signal fires. */
  async drain(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const runtime = this.#runtime;
    const deadlineMs = runtime.nowMs() + timeoutMs;
    for (;;) {
      // A method that consists of several calls begins its next one in this turn.
      await new Promise<void>((resolve) => runtime.nextTurn(resolve));
      const leftMs = deadlineMs - runtime.nowMs();
      if (this.#count === 0 || leftMs <= 0) return;
      const idle = new Promise<void>((resolve) => this.#waiters.push(resolve));
      if ((await within(runtime, leftMs, unlessAborted(idle, signal))) === null) return;
    }
  }

  readonly #onResult = <T>(result: T): T => {
    this.end();
    return result;
  };

  readonly #onError = (error: unknown): never => {
    this.end();
    if (this.#claimStack(error)) Error.captureStackTrace(error as SkerryError, this.#onError);
    throw error;
  };

  #claimStack(error: unknown): boolean {
    if (!hasErrorCode(error, 'DEADLINE_EXCEEDED', 'UNDETERMINED')) return false;
    const nowMs = this.#runtime.nowMs();
    if (nowMs >= this.#periodEndMs) {
      this.#periodEndMs = nowMs + stackPeriodMs;
      this.#stacksLeft = stacksPerPeriodMax;
    }
    if (this.#stacksLeft === 0) return false;
    this.#stacksLeft--;
    // An error from the callback of a transaction keeps the frames that it has.
    return !/\n\s+at /.test(String(error.stack));
  }
}

function throwWithStack(error: SkerryError): never {
  Error.captureStackTrace(error, throwWithStack);
  throw error;
}
