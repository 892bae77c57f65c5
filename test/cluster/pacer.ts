/**
 * Paces the workers of a load. They run at full speed while the test waits for their operations, so a fault
 * that follows such a wait hits operations in flight. At other times they pause between operations, because
 * an unpaced load takes the CPU time that the cluster needs for whatever the test is waiting for.
 */
export class Pacer {
  readonly #pauseMs: number;
  readonly #sleepers: (() => void)[] = [];
  #timer: NodeJS.Timeout | undefined;
  #bursts = 0;

  /** @param pauseMs the longest pause of a worker, or 0 for a load that always runs at full speed */
  constructor(pauseMs: number) {
    this.#pauseMs = pauseMs;
  }

  /** Each worker calls this after an operation. All wake together, because batches take far less CPU time. */
  pause(): Promise<void> {
    if (this.#bursts > 0 || this.#pauseMs === 0) return Promise.resolve();
    if (this.#sleepers.length === 0) this.#timer = setTimeout(() => this.wake(), this.#pauseMs);
    return new Promise((resolve) => this.#sleepers.push(resolve));
  }

  /** Runs the workers at full speed until the promise settles. */
  async burst<T>(until: Promise<T>): Promise<T> {
    this.#bursts++;
    this.wake();
    try {
      return await until;
    } finally {
      this.#bursts--;
    }
  }

  /** Ends the current pause of the workers. */
  wake(): void {
    clearTimeout(this.#timer);
    for (const resolve of this.#sleepers.splice(0)) resolve();
  }
}
