import { Fifo } from '../src/base/fifo.js';
import type { Runtime } from '../src/base/runtime.js';
import { reportPauseIterations, reportPauseMsMax, sliceMsMax, sliceWorkMax } from './limits.js';

/**
 * A computation that can be interrupted. It yields the work that it has done since it last yielded, in units
 * of one visit to a shard. A yield returns true if the computation was paused, so the state may have changed.
 */
export type Steps<T = void> = Generator<number, T, boolean>;

/** Runs a computation without a pause. */
export function finish<T>(steps: Steps<T>): T {
  for (;;) {
    const next = steps.next(false);
    if (next.done === true) return next.value;
  }
}

/** Makes a computation of a function that cannot be interrupted. */
export function* inOneStep<T>(compute: () => T, work = 0): Steps<T> {
  yield work;
  return compute();
}

/** Visits each item as one unit of work, and returns the results that are not null or undefined. */
export function* mapInSteps<T, U>(items: Iterable<T>, visit: (item: T) => U): Steps<NonNullable<U>[]> {
  const results: NonNullable<U>[] = [];
  for (const item of items) {
    const result = visit(item);
    if (result !== null && result !== undefined) results.push(result);
    yield 1;
  }
  return results;
}

/** Highest first: messages to stores and from them, routes for watchers, periodic tasks, and other calls. */
const priorities = ['commands', 'reports', 'routes', 'tasks', 'requests'] as const;
type Priority = (typeof priorities)[number];

interface WorkQueue {
  readonly priority: Priority;
  readonly waiting: Fifo<Steps>;
  hadSlice: boolean;
}

/**
 * Schedules all long computations of a member. They share a slice of work, after which the member returns to
 * the event loop, so that Raft and pings keep running. A slice also ends after a fixed time, because the same
 * work takes several times as long on a busy machine, or while V8 marks a large heap.
 *
 * - The highest priority runs first, and its computations run in round-robin order.
 * - A priority that has used up a slice waits until the others have had theirs, so none starves.
 * - Reports then also pause for several iterations of the event loop. All stores connect to a new leader
 *   while it takes their reports, and Node.js accepts only one connection per iteration.
 */
export class PacedWork {
  readonly #runtime: Pick<Runtime, 'nextTurn' | 'nowMs'>;
  readonly #queues = priorities.map((priority) => ({ priority, waiting: new Fifo<Steps>(), hadSlice: false }));
  #leftWork = sliceWorkMax;
  #leftMs = sliceMsMax;
  /** True while computations run, and while they wait for the next slice. */
  #isBusy = false;
  #areReportsPaused = false;

  constructor(runtime: Pick<Runtime, 'nextTurn' | 'nowMs'>) {
    this.#runtime = runtime;
  }

  /** A small computation usually ends before this returns. Its exception ends the process. */
  start(priority: Priority, steps: Steps): void {
    this.#queues[priorities.indexOf(priority)]?.waiting.push(steps);
    this.#continue();
  }

  /** Resolves with the result of the computation, or rejects with its exception. */
  run<T>(steps: Steps<T>, priority: Priority = 'requests'): Promise<T> {
    return new Promise((resolve, reject) => this.start(priority, settle(steps, resolve, reject)));
  }

  #continue(): void {
    if (this.#isBusy) return;
    this.#isBusy = true;
    try {
      this.#runSlice();
    } catch (error) {
      // The caller may have started a different computation, and must not catch this violated invariant.
      this.#runtime.nextTurn(() => {
        throw error;
      });
    }
  }

  #runSlice(): void {
    const untilMs = this.#runtime.nowMs() + this.#leftMs;
    for (let queue = this.#chooseQueue(); queue !== undefined; queue = this.#chooseQueue()) {
      const steps = queue.waiting.shift();
      if (steps !== undefined && !this.#advance(steps, untilMs)) queue.waiting.push(steps);
      if (this.#leftWork > 0) continue;
      queue.hadSlice = true;
      if (queue.priority === 'reports') this.#pauseReports(reportPauseIterations, this.#runtime.nowMs());
      this.#runtime.nextTurn(() => {
        [this.#leftWork, this.#leftMs, this.#isBusy] = [sliceWorkMax, sliceMsMax, false];
        this.#continue();
      });
      return;
    }
    // Many short computations may start in one iteration, so they share the rest of the slice.
    this.#leftMs = untilMs - this.#runtime.nowMs();
    this.#isBusy = false;
  }

  #chooseQueue(): WorkQueue | undefined {
    const ready = this.#queues.filter(
      ({ priority, waiting }) => waiting.length > 0 && !(priority === 'reports' && this.#areReportsPaused),
    );
    if (ready.every(({ hadSlice }) => hadSlice)) for (const queue of this.#queues) queue.hadSlice = false;
    return ready.find(({ hadSlice }) => !hadSlice);
  }

  /** Returns true if the computation has ended, and false if the slice has ended first. */
  #advance(steps: Steps, untilMs: number): boolean {
    for (let wasPaused = true; this.#leftWork > 0; wasPaused = false) {
      const next = steps.next(wasPaused);
      if (this.#runtime.nowMs() >= untilMs) this.#leftWork = 0;
      if (next.done === true) return true;
      this.#leftWork -= next.value;
    }
    return false;
  }

  #pauseReports(iterations: number, sinceMs: number): void {
    this.#areReportsPaused = iterations > 0 && this.#runtime.nowMs() - sinceMs < reportPauseMsMax;
    if (this.#areReportsPaused) this.#runtime.nextTurn(() => this.#pauseReports(iterations - 1, sinceMs));
    else this.#continue();
  }
}

function* settle<T>(steps: Steps<T>, resolve: (result: T) => void, reject: (error: unknown) => void): Steps {
  try {
    resolve(yield* steps);
  } catch (error) {
    reject(error);
  }
}
