import { must } from '../../src/base/assert.js';
import { snapshotLoadBytesMax } from '../limits.js';

/** Limits the bytes of snapshot chunks that are in flight to the engine, and handles their results in order. */
export class ChunkWindow<Result> {
  readonly #onResult: (result: Result) => unknown;
  readonly #inFlight: { readonly bytes: number; readonly written: Promise<Result> }[] = [];
  #bytes = 0;

  constructor(onResult: (result: Result) => unknown = () => undefined) {
    this.#onResult = onResult;
  }

  /** Resolves once another chunk may be sent. Rejects with the first failure. */
  async add(bytes: number, written: Promise<Result>): Promise<void> {
    // The failure is reported after the results of earlier chunks.
    written.catch(() => undefined);
    this.#inFlight.push({ bytes, written });
    this.#bytes += bytes;
    while (this.#bytes > snapshotLoadBytesMax) await this.#takeOldest();
  }

  async drain(): Promise<void> {
    while (this.#inFlight.length > 0) await this.#takeOldest();
  }

  async #takeOldest(): Promise<void> {
    const { bytes, written } = must(this.#inFlight.shift(), 'a chunk in flight');
    this.#bytes -= bytes;
    await this.#onResult(await written);
  }
}
