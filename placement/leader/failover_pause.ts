import { failoverPauseMs } from '../limits.js';

/**
 * Pauses balancing after a shard with load has lost its leader. A transfer blocks its shard until the target
 * has worked off its backlog, so the requests that have waited for the election would wait a second time.
 */
export class FailoverPause {
  #untilMs = -Infinity;

  /** A pause is never extended, so that frequent elections cannot stop balancing. */
  begin(nowMs: number): void {
    if (nowMs >= this.#untilMs + failoverPauseMs) this.#untilMs = nowMs + failoverPauseMs;
  }

  isActive(nowMs: number): boolean {
    return nowMs < this.#untilMs;
  }
}
