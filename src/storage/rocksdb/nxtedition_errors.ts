import { errorMessage, hasCode } from '../../base/thrown.js';
import { DatabaseError, isMissingBlobFile } from './rocksdb_binding.js';

export function translateErrors<T>(call: () => T): T {
  try {
    return call();
  } catch (error) {
    return rethrow(error);
  }
}

/** The package derives an error's `code` from the RocksDB status. */
export function rethrow(cause: unknown): never {
  if (hasCode(cause, 'LEVEL_LOCKED')) throw new DatabaseError('locked', errorMessage(cause), { cause });
  if (hasCode(cause, 'LEVEL_CORRUPTION') || isMissingBlobFile(errorMessage(cause)))
    throw new DatabaseError('corruption', errorMessage(cause), { cause });
  throw cause;
}
