import type { Runtime } from '../src/base/runtime.js';
import { sliceMsMax, workPerTurnMax } from './limits.js';

/**
 * A computation that can be interrupted. It yields the work that it has done since it last yielded, in units
 * of one visit to a shard. The state may change at every yield.
 */
export type Steps<T = void> = Generator<number, T, void>;

/** Runs a computation without a pause. */
export function finish<T>(steps: Steps<T>): T {
  for (;;) {
    const next = steps.next();
    if (next.done === true) return next.value;
  }
}

/** Continues a computation for about this much work. Returns true if it has ended. */
export function advance(steps: Steps, work: number): boolean {
  for (let left = work; left > 0;) {
    const next = steps.next();
    if (next.done === true) return true;
    left -= next.value;
  }
  return false;
}

/**
 * Runs computations in turn, and returns to the event loop after a fixed amount of work, so that Raft and
 * pings keep running. A slice also ends after a fixed time, because the same work takes several times as long
 * on a busy machine, or while V8 marks a large heap. A small computation usually ends before start() returns.
 */
export class PacedWork {
  readonly #runtime: Pick<Runtime, 'nextTurn' | 'nowMs'>;
  readonly #ready = new Set<Steps>();
  #left = workPerTurnMax;
  #leftMs = sliceMsMax;
  /** True while computations run, and while they wait for the next iteration of the event loop. */
  #isBusy = false;

  constructor(runtime: Pick<Runtime, 'nextTurn' | 'nowMs'>) {
    this.#runtime = runtime;
  }

  /** An exception of the computation is a violated invariant, and ends the process. */
  start(steps: Steps): void {
    this.#ready.add(steps);
    if (!this.#isBusy) this.#continue();
  }

  /** Resolves with the result of the computation, or rejects with its exception. */
  run<T>(steps: Steps<T>): Promise<T> {
    return new Promise((resolve, reject) => this.start(settle(steps, resolve, reject)));
  }

  #continue(): void {
    this.#isBusy = true;
    const untilMs = this.#runtime.nowMs() + this.#leftMs;
    for (const steps of this.#ready) {
      if (this.#runSlice(steps, untilMs)) this.#ready.delete(steps);
      if (this.#left > 0) continue;
      if (this.#ready.delete(steps)) this.#ready.add(steps);
      this.#runtime.nextTurn(() => {
        [this.#left, this.#leftMs] = [workPerTurnMax, sliceMsMax];
        this.#continue();
      });
      return;
    }
    // Many short computations may start in one iteration, so they share the rest of the slice.
    this.#leftMs = untilMs - this.#runtime.nowMs();
    this.#isBusy = false;
  }

  #runSlice(steps: Steps, untilMs: number): boolean {
    while (this.#left > 0) {
      const next = steps.next();
      if (this.#runtime.nowMs() >= untilMs) this.#left = 0;
      if (next.done === true) return true;
      this.#left -= next.value;
    }
    return false;
  }
}

function* settle<T>(steps: Steps<T>, resolve: (result: T) => void, reject: (error: unknown) => void): Steps {
  try {
    resolve(yield* steps);
  } catch (error) {
    reject(error);
  }
}
