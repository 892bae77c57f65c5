import type { Runtime } from '../../src/base/runtime.js';
import { timedReadBytesMax } from './limits.js';

/** Measures how long the engine takes for the point reads that miss the value cache. */
export class EngineReadTimer {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  #count = 0;
  #sumMs = 0;
  #pendingCount = 0;
  /** Since when reads have been pending without any of them completing. */
  #waitingSinceMs = 0;
  #intervalStartMs = 0;

  constructor(runtime: Pick<Runtime, 'nowMs'>) {
    this.#runtime = runtime;
  }

  /** Returns the time to pass to finish(), which must also be called if the read fails. */
  start(): number {
    const nowMs = this.#runtime.nowMs();
    if (this.#pendingCount++ === 0) this.#waitingSinceMs = nowMs;
    return nowMs;
  }

  finish(startedMs: number, values: readonly (Buffer | null)[]): void {
    this.#pendingCount--;
    this.#waitingSinceMs = this.#runtime.nowMs();
    if (values.length === 0) return;
    let bytes = 0;
    for (const value of values) bytes += value?.length ?? 0;
    this.#count++;
    this.#sumMs += (this.#waitingSinceMs - startedMs) / Math.max(1, bytes / timedReadBytesMax);
  }

  /** Ends the interval and returns its mean duration, or undefined if it had no read. */
  takeMeanUs(): number | undefined {
    const nowMs = this.#runtime.nowMs();
    const isStalled = this.#pendingCount > 0 && this.#waitingSinceMs <= this.#intervalStartMs;
    let meanMs = isStalled ? nowMs - this.#waitingSinceMs : undefined;
    if (this.#count > 0) meanMs = this.#sumMs / this.#count;
    this.#count = 0;
    this.#sumMs = 0;
    this.#intervalStartMs = nowMs;
    return meanMs === undefined ? undefined : Math.round(meanMs * 1_000);
  }
}
