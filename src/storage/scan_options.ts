import { keyAfter } from '../model/encoded_key.js';
import { assert } from '../base/assert.js';
import type { Engine, EngineView, RangePage, RangeScan, Row } from './engine.js';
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

/** Returns how many of the first values fit into `bytesMax` together. */
export function countFittingValues(values: readonly (Buffer | null)[], bytesMax: number): number {
  let bytes = 0;
  const excess = values.findIndex((value) => (bytes += value?.length ?? 0) > bytesMax);
  return excess === -1 ? values.length : excess;
}

/** Ends the result of a getMany after the value with which it exceeds `bytesMax`. */
export function limitValues(values: (Buffer | null)[], bytesMax: number): (Buffer | null)[] {
  const count = countFittingValues(values, bytesMax) + 1;
  return count < values.length ? values.slice(0, count) : values;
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
