import { keyAfter } from '../model/encoded_key.js';
import { assert } from '../base/assert.js';
import { type Engine, EngineError, type EngineView, type RangePage, type RangeScan, type Row } from './engine.js';
import { cutPageBytesMax, engineKeyBytesMax } from './limits.js';
import { nextStart } from './packed_rows.js';

/** Validates the options of a scan. Every engine calls it before scanning. */
export function assertScan(options: RangeScan): void {
  const { start, end, limit, maxBytes } = options;
  assert(Number.isSafeInteger(limit) && limit > 0, 'a scan asks for at least one row');
  assert(Number.isSafeInteger(maxBytes) && maxBytes > 0, 'a scan asks for at least one byte');
  assert((options.valueBytesMax ?? 0) >= 0, 'valueBytesMax of a scan is not negative');
  assert(start.length <= engineKeyBytesMax && end.length <= engineKeyBytesMax, 'range bounds are engine keys');
}

/** Throws `tooLarge` if the values of a getMany exceed its limit, in bytes. A null counts as `nullBytes`. */
export function checkTotalSize(values: readonly (Buffer | null | undefined)[], bytesMax: number, nullBytes = 0): void {
  let bytes = 0;
  for (const value of values) bytes += value === null ? nullBytes : (value?.length ?? 0);
  if (bytes > bytesMax) {
    throw new EngineError('tooLarge', `the values of ${values.length} keys exceed ${bytesMax} bytes`);
  }
}

/** Returns the value of a key in a view, or null if it is absent. */
export async function valueIn(view: Pick<EngineView, 'scan'>, key: Buffer): Promise<Buffer | null> {
  const page = await view.scan({ start: key, end: keyAfter(key), limit: 1, maxBytes: 1 });
  return page.rows[0]?.value ?? null;
}

/** Scans a range of an engine or a view forwards. Each page is read when the caller asks for it. */
export async function* pagesIn(
  source: Pick<Engine, 'scan'>,
  scan: Omit<RangeScan, 'reverse'>,
): AsyncGenerator<RangePage, void> {
  for (let start: Buffer | null = scan.start; start !== null;) {
    const page = await source.scan({ ...scan, start, reverse: false });
    start = nextStart(page);
    yield page;
  }
}

/** Collects the rows of one page, up to the limits in its options. */
export class PageRows {
  readonly rows: Row[] = [];
  readonly #options: RangeScan;
  readonly #valueBytesMax: number;
  #bytes = 0;
  #cutBytes = 0;

  constructor(options: RangeScan) {
    this.#options = options;
    this.#valueBytesMax = options.valueBytesMax ?? Infinity;
  }

  get isFull(): boolean {
    const { limit, maxBytes } = this.#options;
    return this.rows.length >= limit || this.#bytes >= maxBytes || this.#cutBytes >= cutPageBytesMax;
  }

  get rowsLeft(): number {
    return this.#options.limit - this.rows.length;
  }

  add(key: Buffer, whole: Buffer): void {
    let value = whole;
    if (whole.length > this.#valueBytesMax) {
      // Copy the prefix, so that the page does not keep the whole value in memory.
      value = Buffer.from(whole.subarray(0, this.#valueBytesMax));
      if (this.#valueBytesMax > 0) this.#cutBytes += whole.length;
    }
    this.rows.push({ key, value });
    this.#bytes += key.length + value.length;
  }
}

export function measure(rows: readonly Row[]): { readonly bytes: number; readonly keys: number } {
  let bytes = 0;
  let keys = 0;
  for (const { key, value } of rows) {
    bytes += key.length + value.length;
    keys++;
  }
  return { bytes, keys };
}
