/** The directory cannot be used; the message says why and what to do. */
export class StoreDirectoryError extends Error {
  override readonly name = 'StoreDirectoryError';
}
