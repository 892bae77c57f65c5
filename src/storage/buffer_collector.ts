import { getHeapStatistics } from 'node:v8';

/**
 * Frees the buffers that a thread has discarded. A thread that moves large values allocates so little on its
 * heap that V8 lets dozens of MiB of dead buffers accumulate, and it does that in every thread. This class
 * does nothing unless the process exposes gc(), as a store does.
 */
export class BufferCollector {
  readonly #growthBytes: number;
  readonly #type: 'minor' | 'major';
  #lowestBytes = Infinity;

  /** A minor collection is cheap, but misses the buffers that were in use for long. */
  constructor(growthBytes: number, type: 'minor' | 'major' = 'minor') {
    this.#type = type;
    this.#growthBytes = growthBytes;
  }

  /** Collects garbage if the buffers have grown by the given size since the last collection. */
  check(): void {
    const { gc } = globalThis;
    if (gc === undefined) return;
    const bytes = getHeapStatistics().external_memory;
    this.#lowestBytes = Math.min(this.#lowestBytes, bytes);
    if (bytes - this.#lowestBytes < this.#growthBytes) return;
    gc({ type: this.#type });
    this.#lowestBytes = bytes;
  }
}
