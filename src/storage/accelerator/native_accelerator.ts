import { must } from '../../base/assert.js';
import type { EmptySpans } from '../empty_spans.js';
import type { EncodedScan } from '../encoded_page.js';
import type { RangeScan } from '../engine.js';
import { rowBounds } from '../keys.js';
import {
  acceleratedGetThreadsMax,
  acceleratedReadAheadBytes,
  blobFileBytes,
  cutPageBytesMax,
  readAheadRowsMin,
  readWindowBytesMin,
  scanCheckpointStride,
  tableDictionaryBufferBytes,
  tableWritebackBytes,
} from '../limits.js';
import { inSharedPool } from '../pool_share.js';
import { rethrow, translateErrors } from '../rocksdb/nxtedition_errors.js';
import type { NativeDatabase } from '../rocksdb/nxtedition_module.js';
import { unpackBuffers } from '../rocksdb/rocksdb_protocol.js';
import type { AcceleratedPage, Accelerator, BlobStore, DataFiles, PackingView, TableFile } from './accelerator.js';
import type { Addon, Attachment } from './addon.js';

/** Implements Accelerator with addon.cc. */
export class NativeAccelerator implements Accelerator {
  getThreads = 0;
  readonly blobStore: BlobStore;
  readonly #addon: Addon;
  readonly #db: Attachment;
  readonly #readsAhead = new Set<Promise<unknown>>();
  #blobBytesMin = 0;

  constructor(addon: Addon, db: NativeDatabase, pausesCompactions = false) {
    this.#addon = addon;
    this.#db = addon.attach(db, acceleratedGetThreadsMax);
    // With a Bloom filter, a get of a flushed key does not search the memtable. 1% of a memtable is about 25
    // bits for a row of 300 bytes, and 5 for the smallest rows.
    const options = encodeOptions({
      memtable_prefix_bloom_size_ratio: 0.01,
      memtable_whole_key_filtering: true,
      disable_auto_compactions: pausesCompactions,
    });
    translateErrors(() => addon.setOptions(this.#db, options));
    this.blobStore = this.#createBlobStore();
  }

  getMany(keys: readonly Buffer[], bytesMax: number, window: number): Promise<(Buffer | null)[]> | undefined {
    return this.#addon.startGet(this.#db, keys, bytesMax, window, readWindowBytesMin)?.then(([values, threads]) => {
      this.getThreads = threads;
      return unpackBuffers(values.buffer);
    }, rethrow);
  }

  encodePage(options: EncodedScan, emptySpans: Pick<EmptySpans, 'firstGap'>): AcceleratedPage | null {
    const { reverse, limit, maxBytes, userKeyAt, valueBytesMax = Infinity } = options;
    // RocksDB's own iterator would read the blob of every key.
    if (valueBytesMax === 0) return null;
    const { start, end, isLast } = emptySpans.firstGap(rowBounds(options.start, options.end), reverse);
    if (Buffer.compare(start, end) >= 0) return null;
    const readAhead = limit >= readAheadRowsMin ? acceleratedReadAheadBytes : 0;
    const page = translateErrors(() =>
      this.#addon.encodePage(
        this.#db,
        start,
        end,
        reverse,
        limit,
        maxBytes,
        userKeyAt,
        scanCheckpointStride,
        readAhead,
        Math.min(valueBytesMax, Number.MAX_SAFE_INTEGER),
        cutPageBytesMax,
      ),
    );
    if (page === undefined) return null;
    const [body, mayExpire, more, lastKey, seekNs] = page;
    if (more === 0 && !isLast) return null;
    const last = lastKey === '' ? null : Buffer.from(lastKey, 'latin1');
    return { body, mayExpire: mayExpire === 1, more: more === 1, last, seekMs: seekNs / 1e6 };
  }

  listKeys(
    { start, end, reverse }: Pick<RangeScan, 'start' | 'end' | 'reverse'>,
    limit: number,
    skippedMax: number,
  ): Buffer[] | null {
    const list = translateErrors(() => this.#addon.listKeys(this.#db, start, end, reverse, limit, skippedMax));
    return list === undefined ? null : unpackBuffers(list[0].buffer).map((key) => must(key, 'a key'));
  }

  readBlobsAhead({ start, end, reverse, limit, maxBytes }: RangeScan): void {
    const isPoolFull = inSharedPool.activeCount + inSharedPool.pendingCount >= inSharedPool.concurrency;
    if (isPoolFull || Buffer.compare(start, end) >= 0) return;
    // The pool would start the job only after this thread has read the page itself. The job ignores unreadable
    // files, because the scan reports them.
    const started = this.#addon.readBlobsAhead(this.#db, start, end, reverse, limit, maxBytes, scanCheckpointStride);
    const job = inSharedPool(() => started).finally(() => this.#readsAhead.delete(job));
    this.#readsAhead.add(job);
  }

  openView(): PackingView {
    const view = this.#addon.openView(this.#db, acceleratedReadAheadBytes);
    return {
      pack: async ({ start, end, limit, maxBytes, tag, skip }) => {
        const packing = inSharedPool(() =>
          this.#addon.packPage(this.#db, view, start, end, limit, maxBytes, tag, skip),
        );
        const [page, rows, rowBytes] = await packing.catch(rethrow);
        return { rows, rowBytes, packed: page.buffer };
      },
      close: () => this.#addon.close(this.#db, view),
    };
  }

  openTable(path: string): TableFile {
    const table = this.#addon.openTable(this.#db, Buffer.from(path), tableWritebackBytes, tableDictionaryBufferBytes);
    return {
      append: (prefix, runs) => inSharedPool(() => this.#addon.appendRows(this.#db, table, prefix, runs)),
      finish: () => inSharedPool(() => this.#addon.finishTable(this.#db, table)),
      close: () => this.#addon.close(this.#db, table),
    };
  }

  ingest(path: string): Promise<unknown> {
    return inSharedPool(() => this.#addon.ingest(this.#db, Buffer.from(path))).catch(rethrow);
  }

  startFlush(): void {
    translateErrors(() => this.#addon.startFlush(this.#db));
  }

  useBlobFiles(bytesMin: number, compression: boolean): void {
    const options = encodeOptions({
      enable_blob_files: bytesMin > 0,
      min_blob_size: bytesMin,
      blob_file_size: blobFileBytes,
      blob_compression_type: compression ? 'kZSTD' : 'kNoCompression',
      blob_compaction_readahead_size: acceleratedReadAheadBytes,
      blob_garbage_collection_force_threshold: 0,
    });
    translateErrors(() => this.#addon.setOptions(this.#db, options));
    this.#blobBytesMin = bytesMin;
  }

  #createBlobStore(): BlobStore {
    const [addon, db] = [this.#addon, this.#db];
    return {
      listFiles: () => inSharedPool(() => addon.listFiles(db)).then((list) => decodeFiles(list, this.#blobBytesMin)),
      flush: () => inSharedPool(() => addon.flush(db)).catch(rethrow),
      pushDown: () => inSharedPool(() => addon.pushDown(db)).catch(rethrow),
      rewrite: (tables, level, fileBytes) => {
        const names = tables.map(({ number }) => Buffer.from(`${number}.sst`));
        const rewritten = inSharedPool(() => addon.rewriteTables(db, names, level, fileBytes, tables[0]?.level === 0));
        return rewritten.then(([, isDone]) => isDone === 1, rethrow);
      },
      limitCompactions: ({ bytes, fileBytes, isPaused }) => {
        const changed = {
          max_compaction_bytes: bytes,
          target_file_size_base: fileBytes,
          disable_auto_compactions: isPaused,
        };
        return inSharedPool(() => addon.setOptionsLater(db, encodeOptions(changed))).catch(rethrow);
      },
      relocateOldest: (share) => {
        const changed = { enable_blob_garbage_collection: share > 0, blob_garbage_collection_age_cutoff: share };
        return inSharedPool(() => addon.setOptionsLater(db, encodeOptions(changed))).catch(rethrow);
      },
    };
  }

  /** No other call may be in progress. */
  async close(): Promise<void> {
    await Promise.all(this.#readsAhead);
    this.#addon.detach(this.#db);
  }
}

function encodeOptions(options: Readonly<Record<string, string | number | boolean>>): Buffer {
  const pairs = Object.entries(options).map((pair) => pair.join('='));
  return Buffer.from(pairs.join(';'));
}

function decodeFiles([list]: [Buffer], bytesMin: number): DataFiles {
  let fields = 0;
  const next = (): number => Number(list.readBigUInt64LE(8 * fields++));
  const [blobs, tables] = [next(), next()];
  return {
    levels: next(),
    baseLevel: next(),
    fileBytes: next(),
    bufferedBytes: next(),
    isPaused: next() === 1,
    blobs: Array.from({ length: blobs }, () => ({ number: next(), bytes: next(), garbageBytes: next() })),
    tables: Array.from({ length: tables }, () => {
      const [number, level, bytes, oldestBlob, rows] = [next(), next(), next(), next(), next()];
      const hasLargeValues = bytesMin > 0 && rows > 0 && bytes >= rows * bytesMin;
      return {
        number,
        level,
        bytes,
        rows,
        oldestBlob,
        hasLargeValues,
        firstKey: next(),
        lastKey: next(),
        isCompacting: next() === 1,
        coveredBytes: next(),
      };
    }),
  };
}
