import type { Runtime } from '../../src/base/runtime.js';
import { timedReadBytesMax } from './limits.js';

/** Measures how long the engine takes for the point reads that miss the value cache. */
export class EngineReadTimer {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  #count = 0;
  #sumMs = 0;

  constructor(runtime: Pick<Runtime, 'nowMs'>) {
    this.#runtime = runtime;
  }

  /** Returns the time to pass to finish(). */
  start(): number {
    return this.#runtime.nowMs();
  }

  finish(startedMs: number, values: readonly (Buffer | null)[]): void {
    let bytes = 0;
    for (const value of values) bytes += value?.length ?? 0;
    if (values.length === 0 || bytes > timedReadBytesMax) return;
    this.#count++;
    this.#sumMs += this.#runtime.nowMs() - startedMs;
  }

  /** Ends the interval and returns its mean duration, or undefined if it had no read. */
  takeMeanUs(): number | undefined {
    const meanUs = this.#count === 0 ? undefined : Math.round((this.#sumMs * 1_000) / this.#count);
    this.#count = 0;
    this.#sumMs = 0;
    return meanUs;
  }
}
