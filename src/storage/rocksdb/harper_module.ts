import { createRequire } from 'node:module';

/**
 * The part of @harperfast/rocksdb-js 2.15.0 that harper_binding.ts uses. The package's own types cannot be
 * imported, because it is an optional dependency. Fields marked "internal" are not documented by
 * the package, which is why its version is pinned. If a close cannot flush, as after corruption or on a full disk,
 * the same process can never open that directory again. Version 2.18.0 also fails to close once a deletion has met
 * a corrupt block, so an embedded database could not be opened again. It also needs `minBlobSize: 2048`.
 */
export interface HarperModule {
  readonly RocksDatabase: {
    config(options: { blockCacheSize?: number; shutdownOnExit?: boolean }): void;
    open(path: string, options: HarperOpenOptions): HarperDatabase;
  };
  readonly Transaction: new (store: HarperStore, options?: { disableSnapshot: boolean }) => HarperTransaction;
  readonly constants: { readonly ALWAYS_CREATE_NEW_BUFFER_FLAG: number };
  /** Returns 0 if any process or thread, including this one, holds the lock. */
  tryFileLock(path: string): number;
  fileLockRelease(token: number): void;
}

interface HarperOpenOptions {
  readonly encoding: 'binary';
  readonly keyEncoding: 'binary';
  readonly compression: 'zstd' | 'none';
  readonly readOnly: boolean;
  readonly pessimistic: boolean;
  readonly writeBufferSize: number;
  readonly maxWriteBufferNumber: number;
  readonly maxWriteBufferSizeToMaintain: number;
  readonly parallelismThreads: number;
  readonly infoLogLevel: number;
  readonly maxLogFileSize: number;
}

export interface HarperStore {
  /** Internal: the buffer through which keys pass to and from native code. */
  keyBuffer: Buffer;
  /** Internal: true lets iterators return values in a shared buffer, which decodeValue() must copy. */
  decoderCopies: boolean;
  readKey: (source: Buffer, start: number, end: number) => Buffer;
  decodeKey: (key: Buffer) => Buffer;
  /** `end` is set on the shared buffer only. */
  decodeValue: (value: Buffer & { readonly end?: number }) => Buffer;
  /** Internal: the native database. */
  readonly db: {
    setDefaultKeyBuffer(buffer: Buffer): void;
    getSync(key: Uint8Array, flags: number): Buffer | undefined;
  };
}

export interface HarperRange {
  readonly start: Buffer;
  readonly end: Buffer;
  readonly reverse: boolean;
  readonly exclusiveStart: boolean;
  readonly inclusiveEnd: boolean;
  readonly values: boolean;
  readonly fillCache: boolean;
}

export interface HarperCursor {
  next(): IteratorResult<{ readonly key: Buffer; readonly value?: Buffer }, undefined>;
  return(): unknown;
}

export interface HarperReader {
  getRange(range: HarperRange): { [Symbol.iterator](): HarperCursor };
}

export interface HarperDatabase extends HarperReader {
  readonly store: HarperStore;
  getManyBinarySync(keys: readonly Uint8Array[]): (Buffer | undefined)[];
  getDBProperty(name: string): string | undefined;
  syncWalSync(): void;
  flush(): Promise<void>;
  /** Flushes, and compacts each level into the next. Tables that no upper one overlaps stay as they are. */
  compact(): Promise<void>;
  close(): void;
}

export interface HarperTransaction extends HarperReader {
  putSync(key: Buffer, value: Buffer): void;
  removeSync(key: Buffer): void;
  commitSync(): void;
  abort(): void;
}

export const harperPackage = '@harperfast/rocksdb-js';

/** Uses require(), which also searches NODE_PATH: the tests install the package outside node_modules. */
export function requireHarper(): HarperModule {
  const harper = createRequire(import.meta.url)(harperPackage) as HarperModule;
  // By default the package flushes at exit, so a server that exits because its disk hangs would hang too.
  harper.RocksDatabase.config({ shutdownOnExit: false });
  return harper;
}
