import { flapsMax, flapsWithinMs } from '../limits.js';

/**
 * Tracks stores that have recently reconnected too often to get leaders. Each time a store fails, the shards
 * that it leads need an election, so moving leaders back to a flapping store would only cause more elections.
 */
export class FlappingStores {
  /** The times of each store's last few reconnections. */
  readonly #reconnects = new Map<number, number[]>();

  recordReconnect(storeId: number, nowMs: number): void {
    const times = this.#reconnects.get(storeId) ?? [];
    times.push(nowMs);
    if (times.length > flapsMax) times.shift();
    this.#reconnects.set(storeId, times);
  }

  has(storeId: number, nowMs: number): boolean {
    const times = this.#reconnects.get(storeId);
    return times?.length === flapsMax && nowMs - (times[0] ?? 0) <= flapsWithinMs;
  }
}
