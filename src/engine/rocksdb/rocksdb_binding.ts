import { readdirSync, statfsSync, statSync } from 'node:fs';
import { hasCode } from '../../base/thrown.js';
import { EngineError, type EngineErrorCode } from '../engine.js';

/**
 * The interface between the storage thread and RocksDB. It is a subset of the native functions of
 * @nxtedition/rocksdb 12.2.12, which has no types (see its binding.cc); harper_binding.ts implements it too.
 * Do not use nxtedition's `unsafe` reads: their buffers crash the process if they outlive the database.
 */
interface Opaque<Name extends string> {
  readonly __opaque: Name;
}
export type Database = Opaque<'database'>;
export type RawBatch = Opaque<'batch'>;
export type RawIterator = Opaque<'iterator'>;

export interface OpenOptions {
  createIfMissing: boolean;
  /** Enables zstd with a trained dictionary on all levels. Otherwise there is no compression. */
  compression: boolean;
  walCompression: boolean;
  /** Block cache bytes; an unsigned 32-bit integer. */
  cacheSize: number;
  /** 'level' uses zstd on all levels except L0 and the base level, and respects memtableMemoryBudget. */
  compaction?: 'level' | 'universal';
  memtableMemoryBudget?: number;
  /** Background threads for flushes and compactions. */
  parallelism?: number;
}

export interface IteratorOptions {
  gte?: Buffer;
  lt?: Buffer;
  reverse: boolean;
  values: boolean;
  /** nextv stops once it has read more than this. */
  highWaterMarkBytes: number;
  keyEncoding: 'buffer';
  valueEncoding: 'buffer';
}

/** Options for a forward iterator over all rows, with no byte limit per call. */
export const allRows: IteratorOptions = {
  reverse: false,
  values: true,
  highWaterMarkBytes: 0x7fffffff,
  keyEncoding: 'buffer',
  valueEncoding: 'buffer',
};

/** `rows` alternates keys and values. The values are undefined for a keys-only iterator. */
export interface IteratorRows {
  rows: (Buffer | undefined)[];
  finished: boolean;
}

export interface RocksdbBinding {
  db_init(path: string): Database;
  db_open(db: Database, options: OpenOptions, callback: (error: Error | null) => void): void;
  /** Causes a segmentation fault if anything of the database is still in use, or is used afterwards. */
  db_close(db: Database, callback: (error: Error | null) => void): void;
  /** A value is undefined if its key is absent, and null if the values exceed highWaterMarkBytes. */
  db_get_many_sync(
    db: Database,
    keys: readonly Uint8Array[],
    options: { highWaterMarkBytes: number } | null,
  ): (Buffer | undefined | null)[];
  /**
   * Deletes a range immediately, outside any batch, without a sync. nxtedition writes one range tombstone.
   * harper later writes a tombstone for each key, and reports each to the latest `onTombstone`.
   */
  db_clear(db: Database, options: { gte: Buffer; lt: Buffer; onTombstone: (key: Buffer) => void }): void;
  db_get_property(db: Database, name: string): string;
  batch_init(): RawBatch;
  batch_put(batch: RawBatch, key: Uint8Array, value: Uint8Array, options: null): void;
  batch_del(batch: RawBatch, key: Uint8Array, options: null): void;
  batch_clear(batch: RawBatch): void;
  batch_write(db: Database, batch: RawBatch, options: { sync: boolean } | null): void;
  iterator_init(db: Database, options: IteratorOptions): RawIterator;
  /** Only for an iterator without bounds. It may finish at `end`, or read beyond it. */
  iterator_seek(iterator: RawIterator, target: Buffer, end: Buffer): void;
  iterator_nextv(iterator: RawIterator, rows: number, done: (error: Error | null, result: IteratorRows) => void): void;
  iterator_nextv_sync(iterator: RawIterator, rows: number): IteratorRows;
  iterator_close(iterator: RawIterator): void;
}

/** The settings for opening a database. */
export interface StorageSettings {
  /** The directory, which is created if it does not exist. */
  readonly path: string;
  /** The block cache size in bytes, less than 4 GiB. Default 256 MiB. */
  readonly cacheBytes?: number;
  /** The memtable budget in bytes. It applies only with `compression`. Default 256 MiB. */
  readonly writeBufferBytes?: number | undefined;
  /** Enables zstd below the upper levels. Default false. */
  readonly compression?: boolean;
  /** Threads for flushes and compactions. Default 2. */
  readonly backgroundJobs?: number;
}

const cacheBytesMax = 0xffffffff;
const bufferBytesDefault = 256 * 1024 * 1024;

/** Opens or creates the database in a directory. */
export async function openDatabase(binding: RocksdbBinding, settings: StorageSettings): Promise<Database> {
  const { path, compression = false, writeBufferBytes = bufferBytesDefault } = settings;
  const db = binding.db_init(path);
  const options = {
    createIfMissing: true,
    compression,
    walCompression: false,
    cacheSize: Math.min(settings.cacheBytes ?? bufferBytesDefault, cacheBytesMax),
    parallelism: settings.backgroundJobs ?? 2,
    ...(compression ? ({ compaction: 'level', memtableMemoryBudget: writeBufferBytes } as const) : {}),
  };
  await callAsync((done) => binding.db_open(db, options, done));
  return db;
}

/** Wraps a callback-style call to a binding in a promise. */
export function callAsync<T = void>(call: (done: (error?: Error | null, result?: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) =>
    call((error, result) => (error === null || error === undefined ? resolve(result as T) : reject(error))),
  );
}

/** Maps a binding error, whose `code` comes from the RocksDB status, to an EngineErrorCode. */
export function toErrorCode(error: unknown): EngineErrorCode {
  if (error instanceof EngineError) return error.code;
  if (hasCode(error, 'LEVEL_LOCKED')) return 'locked';
  return hasCode(error, 'LEVEL_CORRUPTION') ? 'corruption' : 'io';
}

export function directoryBytes(directory: string): number {
  let bytes = 0;
  for (const name of readdirSync(directory)) {
    // A compaction may have deleted the file since the directory was listed.
    bytes += statSync(`${directory}/${name}`, { throwIfNoEntry: false })?.size ?? 0;
  }
  return bytes;
}

/** Returns the bytes available on the directory's file system. */
export function freeBytes(directory: string): number {
  const { bavail, bsize } = statfsSync(directory);
  return bavail * bsize;
}
