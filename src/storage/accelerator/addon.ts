import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { packageRoot } from '../../base/package_root.js';
import { errorMessage } from '../../base/thrown.js';
import type { NativeDatabase } from '../rocksdb/nxtedition_module.js';

/**
 * The functions of addon.cc. Those that return a promise, except startGet(), run in libuv's thread pool, and
 * their arguments must not change meanwhile. A view or table runs one call at a time. Invalid arguments
 * throw.
 */
export interface Addon {
  attach(db: NativeDatabase, getThreadsMax: number): Attachment;
  /** Closes all views and tables. It must precede the closing of the database. */
  detach(db: Attachment): void;
  close(db: Attachment, viewOrTable: number): void;
  /** Changes mutable options of RocksDB, given as `name=value;name=value`. It syncs several files. */
  setOptions(db: Attachment, options: Buffer): void;
  setOptionsLater(db: Attachment, options: Buffer): Promise<unknown>;
  /** No database of the process starts a compaction until the result is called. See data_files.h. */
  holdCompactions(backgroundJobs: number): () => void;
  /** See Accelerator. */
  startFlush(db: Attachment): void;
  /** The list has the fields of DataFiles as 64-bit numbers (data_files.h). */
  listFiles(db: Attachment): Promise<[list: Buffer]>;
  /** See BlobStore for these three. */
  flush(db: Attachment): Promise<unknown>;
  pushDown(db: Attachment): Promise<unknown>;
  rewriteTables(
    db: Attachment,
    names: readonly Buffer[],
    level: number,
    fileBytes: number,
    isFromLevel0: boolean,
  ): Promise<[unused: Buffer, isDone: number]>;
  /**
   * Reads the keys as they are now, in the addon's own threads. Returns undefined if no thread can start. The
   * values have the layout of packBuffers() in rocksdb_protocol.ts.
   */
  startGet(
    db: Attachment,
    keys: readonly Buffer[],
    bytesMax: number,
    window: number,
    windowBytesMin: number,
  ): Promise<[values: Buffer, threads: number]> | undefined;
  /** Returns undefined if one step would skip more than `skippedMax` tombstones. */
  encodePage(
    db: Attachment,
    start: Buffer,
    end: Buffer,
    reverse: boolean,
    limit: number,
    maxBytes: number,
    userKeyAt: number,
    skippedMax: number,
    readAheadBytes: number,
    valueBytesMax: number,
    cutBytesMax: number,
  ): [body: Buffer, mayExpire: number, more: number, lastKeyLatin1: string, seekNs: number] | undefined;
  /** The keys have the layout of packBuffers(). Returns undefined as encodePage() does. */
  listKeys(
    db: Attachment,
    start: Buffer,
    end: Buffer,
    reverse: boolean,
    limit: number,
    skippedMax: number,
  ): [keys: Buffer] | undefined;
  /** See blob_read_ahead.h. */
  readBlobsAhead(
    db: Attachment,
    start: Buffer,
    end: Buffer,
    reverse: boolean,
    limit: number,
    maxBytes: number,
    skippedMax: number,
  ): Promise<unknown>;
  openView(db: Attachment, readAheadBytes: number): number;
  /** The page has the layout of packPage() in rocksdb_protocol.ts. */
  packPage(
    db: Attachment,
    view: number,
    start: Buffer,
    end: Buffer,
    limit: number,
    maxBytes: number,
    tag: number,
    skip: number,
  ): Promise<[page: Buffer, rows: number, bytes: number]>;
  /**
   * Creates a table file. Its writeback starts after every `writebackBytes`. With compression, its first
   * `dictionaryBufferBytes` stay in memory until a dictionary has been trained on them.
   */
  openTable(db: Attachment, path: Buffer, writebackBytes: number, dictionaryBufferBytes: number): number;
  /** Each run consists of whole packed rows. Rejects with the code UNSORTED unless their keys ascend. */
  appendRows(db: Attachment, table: number, prefix: Buffer, runs: readonly Buffer[]): Promise<unknown>;
  /** Completes and syncs the file. */
  finishTable(db: Attachment, table: number): Promise<unknown>;
  /** Moves a finished file into the database, atomically and durably. */
  ingest(db: Attachment, path: Buffer): Promise<unknown>;
  /**
   * Reduces the whole blocks of 16 bytes to one with the same CRC-32 remainder. Returns undefined for fewer than
   * four blocks, or if the processor has no carry-less multiplication.
   */
  foldCrc(bytes: Buffer): Buffer | undefined;
  /**
   * Makes glibc return each freed block of at least `mappedBytes` to the system, and keep at most
   * `spareBytes` at the end of a heap. It applies to the whole process, and only with glibc.
   */
  limitAllocator(mappedBytes: number, spareBytes: number): void;
}

export interface Attachment {
  readonly database: NativeDatabase;
}

/** addon.cc relies on the C++ ABI and on a private structure of exactly this version. */
export const supportedBindingVersion = '12.2.12';

const require = createRequire(import.meta.url);

function readField(path: string, field: string): unknown {
  return (JSON.parse(readFileSync(path, 'utf8')) as Record<string, unknown>)[field];
}

/** The files that scripts/build_accelerator.js compiles, in the order in which it hashes them. */
const sources = ['addon.cc', 'blob_read_ahead.h', 'crc_folding.h', 'data_files.h', 'get_threads.h'].map((name) =>
  join(packageRoot, 'src/storage/accelerator', name),
);

function hashFiles(paths: readonly string[]): string {
  return paths.reduce((hash, path) => hash.update(readFileSync(path)), createHash('sha256')).digest('hex');
}

/**
 * Returns the addon, or why it cannot be used. The nxtedition binding must have been loaded.
 * scripts/build_accelerator.js writes the files in `directory`.
 */
export function loadAddon(directory = join(packageRoot, 'dist/native')): Addon | string {
  const stamp = join(directory, 'accelerator.json');
  const remedy = `to build it, run: node ${join(packageRoot, 'scripts/build_accelerator.js')}`;
  if (!existsSync(stamp)) return `it is not built; ${remedy}`;
  try {
    const installed = readField(require.resolve('@nxtedition/rocksdb/package.json'), 'version');
    if (installed !== supportedBindingVersion) {
      return `it needs @nxtedition/rocksdb ${supportedBindingVersion}, but ${String(installed)} is installed`;
    }
    if (readField(stamp, 'binding') !== installed) return `it was built for another binding; ${remedy}`;
    if (readField(stamp, 'source') !== hashFiles(sources)) return `it was built for another release; ${remedy}`;
    // Loading a truncated library raises SIGBUS instead of an exception.
    const addon = join(directory, 'accelerator.node');
    if (readField(stamp, 'addon') !== hashFiles([addon])) throw new Error('the file is incomplete or corrupt');
    return require(addon) as Addon;
  } catch (error) {
    return `it failed to load (${errorMessage(error).split('\n', 1).join()}); remove ${directory}, and ${remedy}`;
  }
}
