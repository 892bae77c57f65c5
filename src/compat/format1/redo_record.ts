import { EngineError } from '../../engine/engine.js';
import { redoKey } from '../../engine/keys.js';
import { loadBinding } from '../../engine/rocksdb/load_binding.js';
import { callAsync, toErrorCode, openDatabase } from '../../engine/rocksdb/rocksdb_binding.js';
import { errorMessage } from '../../base/thrown.js';

/** In format 1, the operations of a redo record follow their count, a u32. */
const countBytes = 4;

/**
 * Converts the redo record that a crash during a large range delete leaves in a database, so that the engine
 * can complete the batch when it opens it (src/engine/rocksdb/batch_applier.ts).
 * @throws EngineError
 */
export async function convertRedoRecord(path: string, cacheBytes: number): Promise<void> {
  const { binding } = await loadBinding(['nxtedition']);
  try {
    const db = await openDatabase(binding, { path, cacheBytes });
    try {
      const [record] = binding.db_get_many_sync(db, [redoKey], null);
      if (record === undefined || record === null) return;
      const batch = binding.batch_init();
      binding.batch_put(batch, redoKey, record.subarray(countBytes), null);
      binding.batch_write(db, batch, { sync: true });
    } finally {
      await callAsync((done) => binding.db_close(db, done));
    }
  } catch (cause) {
    throw new EngineError(toErrorCode(cause), `cannot open the engine: ${errorMessage(cause)}`, { cause });
  }
}
