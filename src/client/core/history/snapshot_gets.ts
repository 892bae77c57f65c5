import { inMicrotask } from '../../../base/microtask.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { SkerryError } from '../../errors.js';
import type { WaitLimits } from '../arguments.js';
import { forEachBounded } from '../bounded.js';
import { snapshotGetBytesMax, snapshotGetKeysMax } from './limits.js';

/** The concurrent requests for a batch whose store returns one row at a time. */
const singleGetsMax = 32;

/** Returns the rows of the first keys, and at least one. If it fails, it has failed for the first key. */
type KeyReader = (keys: readonly Buffer[], limits: WaitLimits) => Promise<(DecodedRow | null)[]>;

interface WaitingGet {
  readonly key: Buffer;
  readonly resolve: (row: DecodedRow | null) => void;
  readonly reject: (error: unknown) => void;
}

interface GetBatch {
  readonly limits: WaitLimits;
  readonly gets: WaitingGet[];
  keyBytes: number;
}

/** Batches the gets of a snapshot that start together, go to the same store, and have the same limits. */
export class SnapshotGets {
  readonly #read: KeyReader;
  /** By store, the batch that further gets may join. */
  readonly #open = new Map<number, GetBatch>();

  constructor(read: KeyReader) {
    this.#read = read;
  }

  get(key: Buffer, storeId: number, limits: WaitLimits): Promise<DecodedRow | null> {
    const open = this.#open.get(storeId);
    const batch = open !== undefined && mayJoin(open, limits) ? open : this.#begin(storeId, limits);
    batch.keyBytes += key.length;
    return new Promise((resolve, reject) => batch.gets.push({ key, resolve, reject }));
  }

  #begin(storeId: number, limits: WaitLimits): GetBatch {
    const batch = { limits, gets: [], keyBytes: 0 };
    this.#open.set(storeId, batch);
    inMicrotask(() => {
      this.#open.delete(storeId);
      void this.#send(batch);
    });
    return batch;
  }

  async #send({ gets, limits }: Pick<GetBatch, 'gets' | 'limits'>): Promise<void> {
    while (gets.length > 0) {
      try {
        const keys = gets.map(({ key }) => key);
        const rows = await this.#read(keys, limits);
        for (const [at, { resolve }] of gets.splice(0, rows.length).entries()) resolve(rows[at] ?? null);
        // The rows are large, or the store is of the previous release, which reads one key at a time.
        if (rows.length === 1)
          await forEachBounded(gets.splice(0), singleGetsMax, (get) => this.#send({ gets: [get], limits }));
      } catch (error) {
        const isForOneKey =
          error instanceof SkerryError && (error.code === 'PERMISSION_DENIED' || error.code === 'FAILED_PRECONDITION');
        for (const { reject } of gets.splice(0, isForOneKey ? 1 : gets.length)) reject(error);
      }
    }
  }
}

function mayJoin({ gets, keyBytes, limits }: GetBatch, { time, signal }: WaitLimits): boolean {
  const hasRoom = gets.length < snapshotGetKeysMax && keyBytes < snapshotGetBytesMax;
  return (
    hasRoom && signal === limits.signal && time.timeoutMs === limits.time.timeoutMs && time.endMs === limits.time.endMs
  );
}
