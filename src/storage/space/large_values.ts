import { trackedValueBytesMin, trackedValuesMax } from './limits.js';

/**
 * Remembers the sizes of the large values that were written since the engine was opened. A write thus learns
 * what it replaces without a read. A sample of the writes would miss a few large values among many small ones.
 */
export class LargeValues {
  /** By a hash of the key. A collision, or a value in a deleted range, only makes a collection start early. */
  readonly #sizes = new Map<number, number>();
  readonly #countMax: number;
  #bytesMin = trackedValueBytesMin;

  constructor(countMax = trackedValuesMax) {
    this.#countMax = countMax;
  }

  /** Records a write, with 0 bytes for a delete. Returns the size of the large value that it replaces, or 0. */
  replace(key: Uint8Array, bytes: number): number {
    const sizes = this.#sizes;
    if (sizes.size === 0 && bytes < this.#bytesMin) return 0;
    const hash = hashKey(key);
    const replacedBytes = sizes.get(hash) ?? 0;
    if (bytes >= this.#bytesMin) sizes.set(hash, bytes);
    else if (replacedBytes > 0) sizes.delete(hash);
    while (sizes.size > this.#countMax) this.#dropSmallest();
    return replacedBytes;
  }

  #dropSmallest(): void {
    this.#bytesMin *= 2;
    for (const [hash, bytes] of this.#sizes) if (bytes < this.#bytesMin) this.#sizes.delete(hash);
  }
}

/** Returns 52 bits of two multiplicative hashes. */
function hashKey(key: Uint8Array): number {
  let low = 0x811c9dc5;
  let high = key.length;
  for (const byte of key) {
    low = Math.imul(low ^ byte, 0x01000193);
    high = Math.imul(high ^ (high >>> 15) ^ byte, 0x85ebca6b);
  }
  return (high >>> 12) * 2 ** 32 + (low >>> 0);
}
