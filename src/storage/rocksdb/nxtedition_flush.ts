import type { Accelerator } from '../accelerator/accelerator.js';
import { fillKey } from '../keys.js';
import { reclaimFillBytes } from '../limits.js';
import type { DatabaseBatch } from './rocksdb_binding.js';

const rowsPerStep = 16;

/** Implements Database.prepareFlush() with the accelerator. Its one row gives an empty buffer a file too. */
export function flushDirectly(batch: DatabaseBatch, accelerator: Accelerator): () => boolean {
  return () => {
    batch.put(fillKey, Buffer.alloc(0));
    batch.write(false);
    accelerator.startFlush();
    return false;
  };
}

/**
 * Implements Database.prepareFlush() for nxtedition alone, which cannot request a flush. The steps fill the
 * write buffer with versions of one row, of which the flush keeps only the last.
 */
export function flushByFilling(
  batch: Pick<DatabaseBatch, 'put' | 'write'>,
  getBufferedBytes: () => number,
): () => boolean {
  const filler = Buffer.alloc(reclaimFillBytes / rowsPerStep);
  let bufferedBytes = getBufferedBytes();
  return () => {
    const before = bufferedBytes;
    for (let row = 0; row < rowsPerStep; row++) {
      batch.put(fillKey, filler);
      batch.write(false);
    }
    bufferedBytes = getBufferedBytes();
    // If the buffer shrank, RocksDB has switched to a new one and is flushing the old one.
    return bufferedBytes >= before;
  };
}
