/**
 * The file system interface that the Raft log and snapshot staging use. NodeDisk is the real implementation.
 * The simulator's implementation loses and tears unsynced writes.
 *
 * Written bytes are durable once datasync() on the same file has resolved. A created, renamed or unlinked
 * name is durable once syncDirectory() on its directory has resolved. After a failed datasync() or
 * writeThrough(), the state of the file is unknown, and the caller must not retry.
 */
export interface Disk {
  /** Opens a file for reading and writing. With `create`, a missing file is created. */
  open(path: string, options: { create: boolean }): Promise<DiskFile>;
  /** Returns the sorted names in a directory, or an empty list if the directory does not exist. */
  list(directory: string): Promise<string[]>;
  makeDirectory(directory: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  unlink(path: string): Promise<void>;
  syncDirectory(directory: string): Promise<void>;
  /** Free and total bytes of the file system that holds path. */
  space(path: string): Promise<{ freeBytes: number; totalBytes: number }>;
}

/**
 * The state of the store's disk reserve, or of the Raft log's size limit. At `full` the reserve is in use,
 * and at `critical` only what the store's own work needs is left (src/storage/space/account.ts).
 *
 *   full       Client writes and snapshots are rejected, and leaderships move to stores with free space.
 *              Deletes, reads, membership changes and entries from other leaders are still accepted.
 *   critical   Entries from other leaders are rejected too, unless their shard has no quorum without this
 *              store. The remaining space is for votes, deletes, compaction and the next start.
 */
export type DiskSpaceLevel = 'enough' | 'full' | 'critical';

export interface DiskFile {
  size(): Promise<number>;
  /** Writes the buffers consecutively at `position`, and continues after short writes. */
  write(buffers: readonly Buffer[], position: number): Promise<void>;
  /**
   * Like write(), but also syncs these bytes and any growth of the file. Other parts of the file are not
   * synced. The bytes are durable when it resolves, and may be lost or torn until then.
   */
  writeThrough(buffers: readonly Buffer[], position: number): Promise<void>;
  /**
   * Reads `length` bytes, or fewer at the end of the file. Callers that do not keep the data can pass a
   * reusable buffer of at least that length as `into`, and the result may be a view of it.
   */
  read(position: number, length: number, into?: Buffer): Promise<Buffer>;
  datasync(): Promise<void>;
  /** Must be called only once and as the last call, because the descriptor may be reused. Both are asserted. */
  close(): Promise<void>;
}
