/** Adds up the periods between start() and stop(). Times are monotonic milliseconds. */
export class Stopwatch {
  #totalMs = 0;
  #sinceMs: number | null = null;

  start(nowMs: number): void {
    this.#sinceMs ??= nowMs;
  }

  stop(nowMs: number): void {
    this.#totalMs = this.read(nowMs);
    this.#sinceMs = null;
  }

  /** The total, including the current period. */
  read(nowMs: number): number {
    return this.#totalMs + Math.max(0, nowMs - (this.#sinceMs ?? nowMs));
  }
}
