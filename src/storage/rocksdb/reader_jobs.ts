import { type EncodedScan, encodePage } from '../encoded_page.js';
import type { RangePage, RangeScan } from '../engine.js';
import { scanStepBytes } from '../limits.js';
import { measure, PageRows } from '../scan_options.js';
import type { DatabaseReader } from './rocksdb_binding.js';
import { packBuffers, type StorageReply, toEncodedReply } from './rocksdb_protocol.js';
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

export interface ReaderResult extends Pick<StorageReply, 'numbers' | 'packed'> {
  /** For a get: true if the values exceed `bytesMax`. */
  readonly isTooLarge?: boolean;
  /** For a scan: the last key of the page, whether more may follow, and the time to find the first row. */
  readonly scan?: { readonly last: KeyName | null; readonly more: boolean; readonly seekMs: number };
}

const emptyBuffer = Buffer.alloc(0);

export function runJob(db: DatabaseReader, job: ReaderJob, clock: StorageClock): ReaderResult {
  if (job.kind === 'get') return toGetResult(db.getMany(job.keys.map(fromKeyName), job.bytesMax));
  const options = { ...job.limits, start: fromKeyName(job.start), end: fromKeyName(job.end) };
  const { rows, more: isFull, seekMs } = readPage(db, options, clock);
  const more = isFull || job.isPartial;
  const last = rows.at(-1)?.key;
  const scan = { last: last === undefined ? null : toKeyName(last), more, seekMs };
  return { ...formatPage({ rows, more }, options, job.format), scan };
}

function toGetResult(values: readonly (Buffer | null | undefined)[]): ReaderResult {
  return values.includes(null) ? { isTooLarge: true } : { packed: packBuffers(values) };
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

/** Builds the reply that StorageCall documents. A size has the numbers [bytes, keys]. */
export function formatPage(page: RangePage, options: RangeScan, format: PageFormat): Omit<StorageReply, 'id'> {
  switch (format.kind) {
    case 'rows':
      return toPageReply(page);
    case 'encoded':
      return toEncodedReply(encodePage(page, { ...options, userKeyAt: format.userKeyAt }));
    case 'size': {
      const { bytes, keys } = measure(page.rows);
      return { numbers: [bytes, keys] };
    }
  }
}

export function toPageReply({ rows, more }: RangePage): Omit<StorageReply, 'id'> {
  const buffers: Buffer[] = [];
  for (const { key, value } of rows) buffers.push(key, value);
  return { numbers: [Number(more)], packed: packBuffers(buffers) };
}
