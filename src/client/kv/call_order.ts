import { drainMicrotasks } from '../../base/real_time.js';
import { CallbackContext } from '../core/callback_context.js';
import { overlaps, type Span, SpanSet } from './key_spans.js';

/*
 * Makes the calls of one attempt of a transaction take effect whole and in call order, even if they are not
 * awaited one by one. A call that takes several steps, such as the write of a document, is pending until its
 * last step. A later call waits for it if one of the two writes keys that the other uses.
 *
 * The callback of an update may use the transaction too. Its calls are a part of that update, so they go
 * before it, and before all calls that wait for it. Only one such callback runs at a time, because two of
 * them could wait for each other.
 */

export interface Access {
  readonly reads?: readonly Span[];
  readonly writes?: readonly Span[];
  /** True if the call runs a callback of the application. */
  readonly hasCallback?: boolean;
}

/** Runs a callback of the application as a part of the current call. */
export type RunCallback = <T>(callback: () => T | Promise<T>) => Promise<T>;

interface Call extends Access {
  readonly order: CallOrder;
  /** The call whose callback has made this one. */
  readonly parent: Call | undefined;
  readonly finished: Promise<void>;
  hasStarted: boolean;
  /** Its neighbors among the pending calls. A transaction can have too many of them for an array. */
  earlier: Call | undefined;
  later: Call | undefined;
}

const callbacks = new CallbackContext<Call>();

export class CallOrder {
  /** The last of the pending calls, which are linked in the order in which they take effect. */
  #last: Call | undefined;
  /** The keys of all calls since the last moment without a pending one, or null at such a moment. */
  #used: { readonly reads: SpanSet; readonly writes: SpanSet } | null = null;
  /** The first error of a write whose caller had already returned. */
  #failure: { readonly error: unknown } | null = null;

  get isIdle(): boolean {
    return this.#last === undefined && this.#failure === null;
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
    if (this.#used === null) return read();
    const reads = listSpans();
    return this.#used.writes.overlaps(reads) ? this.run({ reads }, read) : read();
  }

  /** Buffers a write now or in its turn. If it fails after this method has returned, finish() throws. */
  write(listSpans: () => readonly Span[], write: () => void): void {
    const used = this.#used;
    const writes = used === null ? [] : listSpans();
    if (used === null || !(used.writes.overlaps(writes) || used.reads.overlaps(writes))) {
      write();
      return;
    }
    void this.run({ writes }, () => {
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
    if (this.#last !== undefined) await drainMicrotasks();
    if (this.#failure !== null) throw this.#failure.error;
    return this.#last === undefined;
  }

  #enter(access: Access): { readonly call: Call; readonly finish: () => void } {
    let resolve: () => void;
    const finished = new Promise<void>((done) => (resolve = done));
    const parent = callbacks.list().findLast(({ order }) => order === this);
    const earlier = parent === undefined ? this.#last : parent.earlier;
    const call: Call = { ...access, order: this, parent, finished, hasStarted: false, earlier, later: parent };
    this.#link(earlier, call);
    this.#link(call, parent);
    this.#used ??= { reads: new SpanSet(), writes: new SpanSet() };
    this.#used.reads.add(access.reads);
    this.#used.writes.add(access.writes);
    const finish = (): void => {
      this.#link(call.earlier, call.later);
      if (this.#last === undefined) this.#used = null;
      resolve();
    };
    return { call, finish };
  }

  #link(earlier: Call | undefined, later: Call | undefined): void {
    if (earlier !== undefined) earlier.later = later;
    if (later === undefined) this.#last = earlier;
    else later.earlier = earlier;
  }

  #findBlocker(call: Call): Call | undefined {
    for (let other = call.earlier; other !== undefined; other = other.earlier) {
      if (conflicts(call, other)) return other;
    }
    if (call.parent === undefined) return undefined;
    // The call was inserted before calls that may be running already.
    for (let other = call.later; other !== undefined; other = other.later) {
      if (other.hasStarted && !isWithin(call, other) && conflicts(call, other)) return other;
    }
    return undefined;
  }

  async #waitForTurn(call: Call): Promise<void> {
    for (let blocker = this.#findBlocker(call); blocker !== undefined; blocker = this.#findBlocker(call)) {
      await blocker.finished;
    }
    call.hasStarted = true;
  }

  async #runCallback<T>(call: Call, callback: () => T | Promise<T>): Promise<T> {
    try {
      return await callbacks.run(call, callback);
    } finally {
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
