import type { Database } from '../../src/storage/rocksdb/rocksdb_binding.js';

/** Returns the database with some of its methods replaced. */
export function wrapDatabase(db: Database, replaced: Partial<Database>): Database {
  return {
    handle: db.handle,
    hidesRows: db.hidesRows.bind(db),
    getMany: db.getMany.bind(db),
    newBatch: db.newBatch.bind(db),
    deleteRange: db.deleteRange.bind(db),
    openCursor: db.openCursor.bind(db),
    openView: db.openView.bind(db),
    prepareFlush: db.prepareFlush.bind(db),
    compactionState: db.compactionState.bind(db),
    space: db.space.bind(db),
    listFiles: db.listFiles.bind(db),
    close: db.close.bind(db),
    ...replaced,
  };
}
