import { randomInt, type Runtime } from '../../../base/runtime.js';
import { approximatePowerOfTwo } from '../../core/power_of_two.js';
import { candidatesMax, lostClaimsTarget, pollJitterMs, spreadMax } from './limits.js';

/**
 * Keeps the consumers of a queue from contending for the same messages, without any coordination.
 *
 * A consumer that wants n messages chooses them at random among the oldest n × spread. The spread grows when
 * it loses claims to other consumers, and shrinks when it wins them. A single consumer never loses, so it
 * takes the messages in order. If there are too few messages to choose from, the consumers spread their polls
 * over time instead.
 */
export class ClaimSpread {
  readonly #runtime: Pick<Runtime, 'random'>;
  #spread = 1;

  constructor(runtime: Pick<Runtime, 'random'>) {
    this.#runtime = runtime;
  }

  /** Returns how many messages to consider in order to claim `requested`. */
  candidates(requested: number): number {
    return Math.min(Math.round(requested * this.#spread), candidatesMax);
  }

  /** Returns a random sample of up to `requested` items, in their original order. */
  choose<T>(items: readonly T[], requested: number): T[] {
    const chosen: T[] = [];
    for (const [at, item] of items.entries()) {
      if (randomInt(this.#runtime, 1, items.length - at) <= requested - chosen.length) chosen.push(item);
    }
    return chosen;
  }

  /** Returns a random delay for a poll that other consumers probably make at the same time. */
  jitterMs(): number {
    return this.#runtime.random() * (this.#spread - 1) * pollJitterMs;
  }

  record(claims: number, lost: number): void {
    if (claims === 0) return;
    const factor = approximatePowerOfTwo((lost / claims / lostClaimsTarget - 1) / 2);
    this.#spread = Math.min(Math.max(1, this.#spread * factor), spreadMax);
  }
}
