import type { CursorRows } from './rocksdb_binding.js';

/**
 * The native functions of @nxtedition/rocksdb 12.2.12 that nxtedition_binding.ts uses. The package has no
 * types (see its binding.cc). Do not use its `unsafe` reads: their buffers crash the process if they outlive
 * the database.
 */
export interface NxteditionModule {
  /** With a handle, it refers to a database that another thread has opened and will close. */
  db_init(pathOrHandle: string | bigint): NativeDatabase;
  db_get_handle(db: NativeDatabase): bigint;
  db_open(db: NativeDatabase, options: OpenOptions, done: (error: Error | null) => void): void;
  /** Causes a segmentation fault if anything of the database is still in use, or is used afterwards. */
  db_close(db: NativeDatabase, done: (error: Error | null) => void): void;
  db_get_many_sync(
    db: NativeDatabase,
    keys: readonly Uint8Array[],
    options: { highWaterMarkBytes: number } | null,
  ): (Buffer | undefined | null)[];
  /** Writes one range tombstone. */
  db_clear(db: NativeDatabase, options: { gte: Buffer; lt: Buffer }): void;
  db_get_property(db: NativeDatabase, name: string): string;
  batch_init(): NativeBatch;
  batch_put(batch: NativeBatch, key: Uint8Array, value: Uint8Array, options: null): void;
  batch_del(batch: NativeBatch, key: Uint8Array, options: null): void;
  batch_clear(batch: NativeBatch): void;
  batch_write(db: NativeDatabase, batch: NativeBatch, options: { sync: boolean } | null): void;
  iterator_init(db: NativeDatabase, options: IteratorOptions): NativeIterator;
  /** Only for an iterator without bounds. */
  iterator_seek(iterator: NativeIterator, target: Buffer): void;
  iterator_nextv(iterator: NativeIterator, rows: number, done: (error: Error | null, rows: CursorRows) => void): void;
  iterator_nextv_sync(iterator: NativeIterator, rows: number): CursorRows;
  iterator_close(iterator: NativeIterator): void;
}

interface Opaque<Name extends string> {
  readonly __opaque: Name;
}
export type NativeDatabase = Opaque<'database'>;
export type NativeBatch = Opaque<'batch'>;
export type NativeIterator = Opaque<'iterator'>;

interface OpenOptions {
  createIfMissing: boolean;
  /** Enables zstd with a trained dictionary on all levels. Otherwise there is no compression. */
  compression: boolean;
  walCompression: boolean;
  /** Block cache bytes; an unsigned 32-bit integer. */
  cacheSize: number;
  /** Otherwise the index and filter of every table file stay in memory, outside the block cache. */
  cacheIndexAndFilterBlocks: boolean;
  /** Without a level, RocksDB's log is discarded. */
  infoLogLevel: 'warn';
  /** 'level' uses zstd on all levels except L0 and the base level, and respects memtableMemoryBudget. */
  compaction?: 'level' | 'universal';
  memtableMemoryBudget?: number;
  /** Background threads for flushes and compactions. */
  parallelism: number;
}

interface IteratorOptions {
  gte?: Buffer;
  lt?: Buffer;
  reverse: boolean;
  values: boolean;
  /** nextv stops once it has read more than this. */
  highWaterMarkBytes: number;
  keyEncoding: 'buffer';
  valueEncoding: 'buffer';
}

/** Typed as `string` so that TypeScript does not resolve this optional, untyped package. */
const moduleName: string = '@nxtedition/rocksdb/binding.js';

export async function importNxtedition(): Promise<NxteditionModule> {
  return ((await import(moduleName)) as { default: NxteditionModule }).default;
}
