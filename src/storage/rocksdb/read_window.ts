import { largeValueHalfLifeMs, readWindowBytesMin } from '../limits.js';

/**
 * Limits how many keys of one getMany are read at once. The size of a value is unknown until it is read, and
 * RocksDB reads all blobs of a batch before it applies a limit on bytes. The window therefore starts with as
 * many of the largest recent values as fit, and grows by one key for each value that leaves room for more.
 * get_threads.h has the same rule.
 */
export class ReadWindow {
  keys: number;
  /** The bytes of the values that were read. */
  bytes = 0;
  largestBytes = 0;
  readonly #bytesMax: number;

  constructor(bytesMax: number, expectedBytes: number) {
    this.#bytesMax = bytesMax;
    this.keys = this.#countFitting(expectedBytes);
  }

  add(valueBytes: number): void {
    this.bytes += valueBytes;
    this.largestBytes = Math.max(this.largestBytes, valueBytes);
    this.keys = Math.min(this.keys + 1, this.#countFitting(this.largestBytes));
  }

  #countFitting(valueBytes: number): number {
    if (this.bytes > this.#bytesMax) return 1;
    const roomBytes = Math.max(readWindowBytesMin, this.#bytesMax - this.bytes);
    return Math.max(1, Math.floor(roomBytes / Math.max(1, valueBytes)));
  }
}

/** The size of the largest value that was read recently. It decays, so that small values get full batches again. */
export class RecentValueSize {
  #bytes = 0;
  #atMs = 0;

  get(nowMs: number): number {
    return this.#bytes * Math.exp((Math.LN2 * (this.#atMs - nowMs)) / largeValueHalfLifeMs);
  }

  record(bytes: number, nowMs: number): void {
    this.#bytes = Math.max(bytes, this.get(nowMs));
    this.#atMs = nowMs;
  }
}
