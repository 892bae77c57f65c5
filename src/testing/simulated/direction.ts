import type { Runtime } from '../../base/runtime.js';

export interface DirectionOptions {
  readonly runtime: Runtime;
  /** Returns true while this direction is cut. */
  isCut(): boolean;
  /** Returns the latency of the next packet, in ms. */
  delayMs(): number;
  /** Returns the probability that a packet is lost and must be retransmitted. */
  packetLoss(): number;
}

/** TCP's minimum retransmission timeout. It doubles each time that the retransmission is lost as well. */
const retransmitMs = 200;
const retransmitsMax = 4;

/**
 * One direction of a connection. As with TCP, packets keep their order and wait while the link is cut, and a
 * lost packet stalls those behind it until it has been retransmitted.
 */
export class Direction {
  readonly #options: DirectionOptions;
  readonly #queue: (() => void)[] = [];
  /** The number of packets that were due while the direction was cut. */
  #overdue = 0;
  #stalledUntilMs = -Infinity;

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

  /** Returns how long the next packet waits for a retransmission, be it its own or an earlier one. */
  #stallMs(): number {
    const { runtime } = this.#options;
    const nowMs = runtime.nowMs();
    if (nowMs < this.#stalledUntilMs) return this.#stalledUntilMs - nowMs;
    const loss = this.#options.packetLoss();
    let stallMs = 0;
    for (let n = 0; loss > 0 && n < retransmitsMax && runtime.random() < loss; n++) stallMs += retransmitMs * 2 ** n;
    this.#stalledUntilMs = nowMs + stallMs;
    return stallMs;
  }

  #schedule(): void {
    const { runtime } = this.#options;
    runtime.after(this.#stallMs() + this.#options.delayMs(), () => {
      if (this.#options.isCut()) this.#overdue++;
      else this.#queue.shift()?.();
    });
  }
}
