import { EngineError } from '../../storage/engine.js';
import { redoKey } from '../../storage/keys.js';
import { loadBinding } from '../../storage/rocksdb/load_binding.js';
import { toErrorCode } from '../../storage/rocksdb/rocksdb_binding.js';
import { errorMessage } from '../../base/thrown.js';

/** In format 1, the operations of a redo record follow their count, a u32. */
const countBytes = 4;

/**
 * Converts the redo record that a crash during a large range delete leaves in a database, so that the engine
 * can complete the batch when it opens it (src/storage/rocksdb/batch_applier.ts).
 * @throws EngineError
 */
export async function convertRedoRecord(path: string, cacheBytes: number): Promise<void> {
  const { binding } = await loadBinding(['nxtedition']);
  try {
    const db = await binding.open({ path, cacheBytes });
    try {
      const [record] = db.getMany([redoKey]);
      if (record === undefined || record === null) return;
      const batch = db.newBatch();
      batch.put(redoKey, record.subarray(countBytes));
      batch.write(true);
    } finally {
      await db.close();
    }
  } catch (cause) {
    throw new EngineError(toErrorCode(cause), `cannot open the engine: ${errorMessage(cause)}`, { cause });
  }
}
