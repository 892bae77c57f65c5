/**
 * The disk as a parameter: what the Raft log and snapshot staging need of a file system. The real
 * one is NodeDisk; the simulator has a twin that loses and tears what was not synced.
 *
 * Durability: bytes written are on disk after datasync() of the same file resolved; a created,
 * renamed or unlinked name is on disk after syncDirectory() of its directory resolved. After a
 * failed datasync or writeThrough the state of the file is unknown: the caller must give up, never retry.
 */
export interface Disk {
  /** Opens for reading and writing; `create` makes the file if it is not there. */
  open(path: string, options: { create: boolean }): Promise<DiskFile>;
  /** Names in a directory, sorted; an absent directory has none. */
  list(directory: string): Promise<string[]>;
  makeDirectory(directory: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  unlink(path: string): Promise<void>;
  syncDirectory(directory: string): Promise<void>;
  /** Free and total bytes of the file system that holds path. */
  space(path: string): Promise<{ freeBytes: number; totalBytes: number }>;
}

/**
 * How much is left of the free space that a store keeps, or of the bound of the Raft log. `full`: the reserve
 * is touched. `critical`: less than half of it is left.
 *
 *   full       Refused: clients' writes and snapshots. Leaderships move to stores with room. Still taken:
 *              deletes, reads, membership changes, and entries from leaders elsewhere.
 *   critical   Entries from leaders elsewhere are refused, too. The rest of the space is for votes, deletes,
 *              compaction and the next start.
 */
export type DiskSpaceLevel = 'enough' | 'full' | 'critical';

export interface DiskFile {
  size(): Promise<number>;
  /** Writes all buffers one after the other from `position` on, until the file system has taken all. */
  write(buffers: readonly Buffer[], position: number): Promise<void>;
  /**
   * Writes as write() does and syncs these bytes, and the size if it grew, but nothing else of the file. They
   * are on disk when it resolves. Until then they may be there, or be torn, like any written bytes.
   */
  writeThrough(buffers: readonly Buffer[], position: number): Promise<void>;
  /**
   * Reads up to `length` bytes; fewer only at the end of the file. The result may lie in `into`, which is at
   * least that long: for callers that read much and keep none of it.
   */
  read(position: number, length: number, into?: Buffer): Promise<Buffer>;
  datasync(): Promise<void>;
  /** Call it once, and nothing afterwards: the descriptor may belong to another file. Both are asserted. */
  close(): Promise<void>;
}
