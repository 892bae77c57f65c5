import { DirectoryFault } from '../src/model/only_copy.js';

/** The directory cannot be used; the message says why and what to do. */
export class StoreDirectoryError extends Error {
  override readonly name = 'StoreDirectoryError';
}

export function copiedStoreError(path: string, storeId: number, evidence: string): StoreDirectoryError {
  return new StoreDirectoryError(
    `data directory ${path} is an old copy or a clone of that of store ${storeId}: ${evidence}, so using it could ` +
      'lose acknowledged writes. Put the latest directory back, or start with an empty one to join as a new store. ' +
      'If all machines were restored together, see docs/recovery.md for --accept-restore NAME',
    { cause: new DirectoryFault('copied', evidence) },
  );
}
