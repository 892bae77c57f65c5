import { type EncodedScan, encodePage } from '../encoded_page.js';
import type { RangePage, RangeScan } from '../engine.js';
import { scanStepBytes } from '../limits.js';
import { measure, PageRows } from '../scan_options.js';
import type { DatabaseReader } from './rocksdb_binding.js';
import { packBuffers, type ReplyBody, toEncodedReply } from './rocksdb_protocol.js';
import type { StorageClock } from './storage_clock.js';

/**
 * A key in a message to or from a reader thread, as a latin1 string. Cloning a Buffer would copy its whole
 * underlying ArrayBuffer.
 */
export type KeyName = string;

export const toKeyName = (key: Buffer): KeyName => key.toString('latin1');
export const fromKeyName = (name: KeyName): Buffer => Buffer.from(name, 'latin1');

/** What a scan's reply contains: its rows, their encoding for a client, or their size. */
export type PageFormat =
  { readonly kind: 'rows' | 'size' } | ({ readonly kind: 'encoded' } & Pick<EncodedScan, 'userKeyAt'>);

interface PageSize extends Pick<RangePage, 'isLate'> {
  readonly bytes: number;
  readonly keys: number;
  readonly packed?: never;
}

/** A page in one of the formats of PageFormat. */
export type PageReply = ReplyBody<'scan' | 'scanEncoded'> | PageSize;

interface GetJob {
  readonly kind: 'get';
  readonly keys: readonly KeyName[];
  readonly bytesMax: number;
}

export type ReaderJob =
  | GetJob
  | {
      readonly kind: 'scan';
      readonly start: KeyName;
      readonly end: KeyName;
      readonly limits: Omit<RangeScan, 'start' | 'end'>;
      readonly format: PageFormat;
      /** True if the job's range is only the first part of the scan's range. */
      readonly isPartial: boolean;
    };

export interface ReaderResult {
  /** For a get: the values of its first keys, or of all. */
  readonly packed?: ArrayBufferLike;
  /** For a scan: the page, its last key, whether more may follow, and the time to find the first row. */
  readonly scan?: {
    readonly reply: PageReply;
    readonly last: KeyName | null;
    readonly more: boolean;
    readonly seekMs: number;
  };
}

const emptyBuffer = Buffer.alloc(0);

export function runJob(db: DatabaseReader, job: ReaderJob, clock: StorageClock): ReaderResult {
  if (job.kind === 'get') return toGetResult(readSomeValues(db, job.keys.map(fromKeyName), job.bytesMax));
  const options = { ...job.limits, start: fromKeyName(job.start), end: fromKeyName(job.end) };
  const { rows, more: isFull, seekMs } = readPage(db, options, clock);
  const more = isFull || job.isPartial;
  const last = rows.at(-1)?.key;
  const reply = formatPage({ rows, more }, options, job.format);
  return { scan: { reply, last: last === undefined ? null : toKeyName(last), more, seekMs } };
}

/** Reads the first key, and the others up to `bytesMax`. A null stands for a key that was not read. */
export function readSomeValues(
  db: Pick<DatabaseReader, 'getMany'>,
  keys: readonly Buffer[],
  bytesMax: number,
): (Buffer | null | undefined)[] {
  if (keys.length === 1) return db.getMany(keys);
  const values = db.getMany(keys, bytesMax);
  // RocksDB reads in sorted order, and also drops the value that exceeds the limit.
  return values[0] === null ? values.with(0, db.getMany(keys.slice(0, 1))[0]) : values;
}

function toGetResult(values: readonly (Buffer | null | undefined)[]): ReaderResult {
  const unread = values.indexOf(null);
  return { packed: packBuffers(unread === -1 ? values : values.slice(0, unread)) };
}

/** Reads a page with one cursor, so that its rows are from one point in time. */
function readPage(
  db: DatabaseReader,
  options: RangeScan,
  clock: StorageClock,
): RangePage & { readonly seekMs: number } {
  const { start, end, reverse } = options;
  const page = new PageRows(options);
  const beganMs = clock.readMs();
  const cursor = db.openCursor({ start, end, reverse, values: options.valueBytesMax !== 0, stepBytes: scanStepBytes });
  try {
    let step = cursor.read(1);
    const seekMs = clock.readMs() - beganMs;
    for (;;) {
      for (let i = 0; i < step.rows.length; i += 2) {
        if (page.isFull) return { rows: page.rows, more: true, seekMs };
        page.add(step.rows[i] ?? emptyBuffer, step.rows[i + 1] ?? emptyBuffer);
      }
      if (step.finished) return { rows: page.rows, more: false, seekMs };
      step = cursor.read(page.isFull ? 1 : Math.min(page.rowsLeft + 1, scanStepBytes));
    }
  } finally {
    cursor.close();
  }
}

export function formatPage(page: RangePage, options: RangeScan, format: PageFormat): PageReply {
  switch (format.kind) {
    case 'rows':
      return toPageReply(page);
    case 'encoded':
      return toEncodedReply(encodePage(page, { ...options, userKeyAt: format.userKeyAt }));
    case 'size': {
      const { bytes, keys } = measure(page.rows);
      return { bytes, keys };
    }
  }
}

export function toPageReply({ rows, more }: RangePage): ReplyBody<'scan'> {
  const buffers: Buffer[] = [];
  for (const { key, value } of rows) buffers.push(key, value);
  return { more, packed: packBuffers(buffers) };
}
