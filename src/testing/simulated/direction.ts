import type { Runtime } from '../../base/runtime.js';

export interface DirectionOptions {
  readonly runtime: Runtime;
  /** Returns true while this direction is cut. */
  isCut(): boolean;
  /** Returns the latency of the next packet, in ms. */
  delayMs(): number;
}

/** One direction of a connection. As with TCP, packets keep their order and wait while the link is cut. */
export class Direction {
  readonly #options: DirectionOptions;
  readonly #queue: (() => void)[] = [];
  /** The number of packets that were due while the direction was cut. */
  #overdue = 0;

  constructor(options: DirectionOptions) {
    this.#options = options;
  }

  send(arrive: () => void): void {
    this.#queue.push(arrive);
    this.#schedule();
  }

  /** Resumes delivery if this direction is no longer cut. Call it when the cuts have changed. */
  heal(): void {
    if (this.#options.isCut()) return;
    const overdue = this.#overdue;
    this.#overdue = 0;
    for (let i = 0; i < overdue; i++) this.#schedule();
  }

  #schedule(): void {
    const { runtime } = this.#options;
    runtime.after(this.#options.delayMs(), () => {
      if (this.#options.isCut()) this.#overdue++;
      else this.#queue.shift()?.();
    });
  }
}
