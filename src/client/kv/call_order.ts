import { drainMicrotasks } from '../../base/real_time.js';
import { findCallerFrames, nameFrame } from '../core/caller_frames.js';

/*
 * Makes the calls of one attempt of a transaction take effect whole and in call order, even if they are not
 * awaited one by one. A call that takes several steps, such as the write of a document, is pending until its
 * last step. A later call waits for it if one of the two writes keys that the other uses.
 *
 * The callback of an update may use the transaction too. Its calls are a part of that update, so they go
 * before it, and before all calls that wait for it. Only one such callback runs at a time, because two of
 * them could wait for each other.
 */

/** The keys from `start` up to but excluding `end`, as latin1 strings. */
export interface Span {
  readonly start: string;
  readonly end: string;
}

export interface Access {
  readonly reads?: readonly Span[];
  readonly writes?: readonly Span[];
  /** True if the call runs a callback of the application. */
  readonly hasCallback?: boolean;
}

/** Runs a callback of the application as a part of the current call. */
export type RunCallback = <T>(callback: () => T | Promise<T>) => Promise<T>;

interface Call extends Access {
  /** The call whose callback has made this one. */
  readonly parent: Call | undefined;
  readonly finished: Promise<void>;
  hasStarted: boolean;
}

/** It sorts after every latin1 character. */
const afterAllBytes = '\u0100';

export function toKeySpan(key: Buffer): Span {
  const start = key.toString('latin1');
  return { start, end: `${start}\0` };
}

export function toPrefixSpan(prefix: Buffer): Span {
  const start = prefix.toString('latin1');
  return { start, end: start + afterAllBytes };
}

export class CallOrder {
  /** The unfinished calls, in the order in which they take effect. */
  readonly #pending: Call[] = [];
  /** The calls whose callbacks are running, by the name of their stack frame. The innermost is the last. */
  readonly #callbacks = new Map<string, Call>();
  /** The first error of a write whose caller had already returned. */
  #failure: { readonly error: unknown } | null = null;

  get isIdle(): boolean {
    return this.#pending.length === 0 && this.#failure === null;
  }

  /** Runs a call of several steps in its turn. It starts synchronously if nothing is in its way. */
  async run<T>(access: Access, steps: (runCallback: RunCallback) => T | Promise<T>): Promise<T> {
    const { call, finish } = this.#enter(access);
    try {
      if (this.#findBlocker(call) !== undefined) await this.#waitForTurn(call);
      call.hasStarted = true;
      return await steps((callback) => this.#runCallback(call, callback));
    } finally {
      finish();
    }
  }

  /** Runs a read that looks at the buffered writes only when it starts, and so need not keep others waiting. */
  read<T>(listSpans: () => readonly Span[], read: () => Promise<T>): Promise<T> {
    if (this.#pending.length === 0) return read();
    const access = { reads: listSpans() };
    return this.#hasConflict(access) ? this.run(access, read) : read();
  }

  /** Buffers a write now or in its turn. If it fails after this method has returned, finish() throws. */
  write(listSpans: () => readonly Span[], write: () => void): void {
    const access = this.#pending.length === 0 ? null : { writes: listSpans() };
    if (access === null || !this.#hasConflict(access)) {
      write();
      return;
    }
    void this.run(access, () => {
      try {
        write();
      } catch (error) {
        this.#failure ??= { error };
      }
    });
  }

  /** Makes each step of an iteration a call, so that the body of the loop can write. */
  async *iterate<T>(access: Access, items: AsyncGenerator<T, void, undefined>): AsyncGenerator<T, void, undefined> {
    try {
      for (;;) {
        const step = await this.run(access, () => items.next());
        if (step.done === true) return;
        yield step.value;
      }
    } finally {
      await items.return();
    }
  }

  /** Resolves with false if a call is unfinished, although the callback of the transaction has returned. */
  async finish(): Promise<boolean> {
    if (this.#pending.length > 0) await drainMicrotasks();
    if (this.#failure !== null) throw this.#failure.error;
    return this.#pending.length === 0;
  }

  #hasConflict(access: Access): boolean {
    return this.#pending.findLast((other) => conflicts(access, other)) !== undefined;
  }

  #enter(access: Access): { readonly call: Call; readonly finish: () => void } {
    let resolve: () => void;
    const finished = new Promise<void>((done) => (resolve = done));
    const call: Call = { ...access, parent: this.#findParent(access), finished, hasStarted: false };
    if (call.parent === undefined) this.#pending.push(call);
    else this.#pending.splice(this.#pending.indexOf(call.parent), 0, call);
    const finish = (): void => {
      this.#pending.splice(this.#pending.indexOf(call), 1);
      resolve();
    };
    return { call, finish };
  }

  #findParent({ writes: [target] = [] }: Access): Call | undefined {
    if (this.#callbacks.size === 0) return undefined;
    const [frame] = findCallerFrames();
    if (frame !== undefined) return this.#callbacks.get(frame);
    // Nothing awaits the caller yet. If the callback is going to, waiting for it would be a deadlock. But a
    // callback has no reason to write the key that its result replaces.
    let parent: Call | undefined;
    for (const call of this.#callbacks.values()) {
      if (target !== undefined && call.writes?.some(({ start }) => start === target.start) === true) break;
      parent = call;
    }
    return parent;
  }

  #findBlocker(call: Call): Call | undefined {
    const at = this.#pending.indexOf(call);
    for (let before = at - 1; before >= 0; before--) {
      const other = this.#pending[before];
      if (other !== undefined && conflicts(call, other)) return other;
    }
    if (call.parent === undefined) return undefined;
    // The call was inserted before calls that may be running already.
    return this.#pending.find(
      (other, index) => index > at && other.hasStarted && !isWithin(call, other) && conflicts(call, other),
    );
  }

  async #waitForTurn(call: Call): Promise<void> {
    for (let blocker = this.#findBlocker(call); blocker !== undefined; blocker = this.#findBlocker(call)) {
      await blocker.finished;
    }
    call.hasStarted = true;
  }

  async #runCallback<T>(call: Call, callback: () => T | Promise<T>): Promise<T> {
    const frame = async (): Promise<T> => {
      const result = await callback();
      return result;
    };
    const name = nameFrame(frame);
    this.#callbacks.set(name, call);
    try {
      return await frame();
    } finally {
      this.#callbacks.delete(name);
      // The callback may not have awaited all of its calls.
      await this.#waitForTurn(call);
    }
  }
}

function isWithin({ parent }: Call, other: Call): boolean {
  return parent !== undefined && (parent === other || isWithin(parent, other));
}

function conflicts(one: Access, other: Access): boolean {
  return (
    (one.hasCallback === true && other.hasCallback === true) ||
    overlaps(one.writes, other.writes) ||
    overlaps(one.writes, other.reads) ||
    overlaps(one.reads, other.writes)
  );
}

function overlaps(some: readonly Span[] = [], others: readonly Span[] = []): boolean {
  return some.some(({ start, end }) => others.some((other) => start < other.end && other.start < end));
}
