/** The directory cannot be used; the message says why and what to do. */
export class StoreDirectoryError extends Error {
  override readonly name = 'StoreDirectoryError';
}

/** Another running process has the directory open. */
export class StoreDirectoryInUseError extends StoreDirectoryError {}
