/** The store whose process hosts an embedded client. The store trusts that client. */
export interface OwnStore {
  /**
   * Performs a synchronous linearizable read and returns the key's encoded row (row_codec.ts). The buffer is
   * a view that the caller must consume immediately. Returns null if the key has no value, and undefined if
   * the store cannot serve the read synchronously.
   */
  getNow(keyspaceId: number, userKey: Buffer): Buffer | null | undefined;
}
