import type { EmptySpans } from '../empty_spans.js';
import type { EncodedScan } from '../encoded_page.js';
import { rowBounds } from '../keys.js';
import {
  acceleratedGetThreadsMax,
  acceleratedReadAheadBytes,
  readAheadRowsMin,
  scanCheckpointStride,
  tableDictionaryBufferBytes,
  tableWritebackBytes,
} from '../limits.js';
import { inSharedPool } from '../pool_share.js';
import { rethrow, translateErrors } from '../rocksdb/nxtedition_errors.js';
import type { NativeDatabase } from '../rocksdb/nxtedition_module.js';
import { unpackBuffers } from '../rocksdb/rocksdb_protocol.js';
import type { AcceleratedPage, Accelerator, PackingView, TableFile } from './accelerator.js';
import type { Addon, Attachment } from './addon.js';

/** Implements Accelerator with addon.cc. */
export class NativeAccelerator implements Accelerator {
  getThreads = 0;
  readonly #addon: Addon;
  readonly #db: Attachment;

  constructor(addon: Addon, db: NativeDatabase) {
    this.#addon = addon;
    this.#db = addon.attach(db, acceleratedGetThreadsMax);
    translateErrors(() => addon.filterMemtables(this.#db));
  }

  getMany(keys: readonly Buffer[], bytesMax: number): Promise<(Buffer | null)[] | null> | undefined {
    return this.#addon.startGet(this.#db, keys, bytesMax)?.then(([values, isTooLarge, threads]) => {
      this.getThreads = threads;
      return isTooLarge === 1 ? null : unpackBuffers(values.buffer);
    }, rethrow);
  }

  encodePage(options: EncodedScan, emptySpans: Pick<EmptySpans, 'firstGap'>): AcceleratedPage | null {
    const { reverse, limit, maxBytes, userKeyAt } = options;
    if ((options.valueBytesMax ?? Infinity) !== Infinity) return null;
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
      ),
    );
    if (page === undefined) return null;
    const [body, mayExpire, more, lastKey, seekNs] = page;
    if (more === 0 && !isLast) return null;
    const last = lastKey === '' ? null : Buffer.from(lastKey, 'latin1');
    return { body, mayExpire: mayExpire === 1, more: more === 1, last, seekMs: seekNs / 1e6 };
  }

  openView(): PackingView {
    const view = this.#addon.openView(this.#db, acceleratedReadAheadBytes);
    return {
      pack: async ({ start, end, limit, maxBytes, tag, skip }) => {
        const packing = inSharedPool(() =>
          this.#addon.packPage(this.#db, view, start, end, limit, maxBytes, tag, skip),
        );
        const [page, ...numbers] = await packing.catch(rethrow);
        return { numbers, packed: page.buffer };
      },
      close: () => this.#addon.close(this.#db, view),
    };
  }

  openTable(path: string): TableFile {
    const name = Buffer.from(path);
    const table = this.#addon.openTable(this.#db, name, tableWritebackBytes, tableDictionaryBufferBytes);
    return {
      append: (prefix, runs) => inSharedPool(() => this.#addon.appendRows(this.#db, table, prefix, runs)),
      finish: () => inSharedPool(() => this.#addon.finishTable(this.#db, table)),
      ingest: () => inSharedPool(() => this.#addon.ingest(this.#db, name)).catch(rethrow),
      close: () => this.#addon.close(this.#db, table),
    };
  }

  /** No call may be in progress. */
  close(): void {
    this.#addon.detach(this.#db);
  }
}
