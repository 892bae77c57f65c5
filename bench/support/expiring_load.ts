import type { SkerryClient } from '../../src/client/index.js';

/** Writes batches of new entries with one TTL, and counts those that have expired. */
export class ExpiringLoad {
  readonly #client: SkerryClient;
  readonly #expireInMs: number;
  readonly #batchSize: number;
  readonly #value: Buffer;
  /** When each acknowledged batch expires at the latest, in ascending order. */
  #expiriesMs: number[] = [];
  #expiredBatches = 0;
  #nextKey = 0;

  constructor(client: SkerryClient, expireInMs: number, batchSize: number, value: Buffer) {
    this.#client = client;
    this.#expireInMs = expireInMs;
    this.#batchSize = batchSize;
    this.#value = value;
  }

  async write(): Promise<void> {
    const entry = { type: 'set', value: this.#value, expireInMs: this.#expireInMs } as const;
    await this.#client.batchWrite(
      Array.from({ length: this.#batchSize }, () => ({ ...entry, key: `visit${this.#nextKey++}` })),
    );
    this.#expiriesMs.push(performance.now() + this.#expireInMs);
  }

  /** The acknowledged entries whose TTL has passed. */
  countExpired(): number {
    const nowMs = performance.now();
    const left = this.#expiriesMs.filter((atMs) => atMs > nowMs);
    this.#expiredBatches += this.#expiriesMs.length - left.length;
    this.#expiriesMs = left;
    return this.#expiredBatches * this.#batchSize;
  }
}
