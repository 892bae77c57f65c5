import type { Runtime } from './runtime.js';

/** The work in one turn of the event loop. A unit is about what one key of a write costs in one pass. */
export const sliceWorkMax = 8_192;

/** The work for an item whose bytes are copied or hashed. */
export function weighCopy(bytes: number): number {
  return 1 + bytes / 1024;
}

/** A computation that can be paused. It yields the work that it has done since it last yielded. */
export type Sliced<T> = Generator<number, T, undefined>;

/**
 * Runs a computation, and lets the event loop turn whenever it has done more than `workMax`. A small one
 * therefore ends synchronously. A large one also ends with a turn, because its caller has the next pass to make.
 */
export function runSliced<T>(
  runtime: Pick<Runtime, 'nextTurn'>,
  work: Sliced<T>,
  workMax = sliceWorkMax,
): T | Promise<T> {
  const first = runSlice(work, workMax);
  if (first.done === true) return first.value;
  const proceed = (last: IteratorResult<number, T>): Promise<T> =>
    waitForTurn(runtime).then(() => (last.done === true ? last.value : proceed(runSlice(work, workMax))));
  return proceed(first);
}

/** Continues a computation until it ends or has done more than `workMax`. */
export function runSlice<T>(work: Sliced<T>, workMax: number): IteratorResult<number, T> {
  for (let done = 0; ;) {
    const step = work.next();
    if (step.done === true) return step;
    done += step.value;
    if (done > workMax) return step;
  }
}

/** Like Array.map(). By default, each item is one unit of work. */
export function* mapSliced<T, R>(
  items: readonly T[],
  convert: (item: T) => R,
  weigh?: (result: R) => number,
): Sliced<R[]> {
  const results: R[] = [];
  for (const item of items) {
    const result = convert(item);
    results.push(result);
    yield weigh?.(result) ?? 1;
  }
  return results;
}

/** Paces a loop that awaits promises, which do not let the event loop turn if they are already resolved. */
export class Pacer {
  readonly #runtime: Pick<Runtime, 'nextTurn'>;
  #work = 0;

  constructor(runtime: Pick<Runtime, 'nextTurn'>) {
    this.#runtime = runtime;
  }

  /** Returns whether the loop must await turn(). */
  spend(work: number): boolean {
    this.#work += work;
    return this.#work > sliceWorkMax;
  }

  turn(): Promise<void> {
    this.#work = 0;
    return waitForTurn(this.#runtime);
  }
}

function waitForTurn(runtime: Pick<Runtime, 'nextTurn'>): Promise<void> {
  return new Promise((resolve) => runtime.nextTurn(resolve));
}
