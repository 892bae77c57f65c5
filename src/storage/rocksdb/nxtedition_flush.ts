import { fillKey } from '../keys.js';
import { reclaimFillBytes } from '../limits.js';
import type { DatabaseBatch } from './rocksdb_binding.js';

const rowsPerStep = 16;

/**
 * Implements Database.prepareFlush() for nxtedition, which cannot request a flush. The steps fill the write
 * buffer with versions of one row, of which the flush keeps only the last.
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
