import { encodeRowsResult } from '../net/wire/read_codec.js';
import { mayExpire } from '../net/wire/row_codec.js';
import type { Engine, RangePage, RangeScan } from './engine.js';
import { toEncodedKey } from './keys.js';
import { keyAfter, noKey } from '../model/encoded_key.js';

export interface EncodedScan extends RangeScan {
  /** The offset of the user key in the engine keys of the range. */
  readonly userKeyAt: number;
}

export interface EncodedPage extends Pick<RangePage, 'isLate'> {
  /** A RowsResult (src/net/wire/read_codec.ts). It includes expired rows. */
  readonly body: Buffer;
  /** True if a row of the page has an expiry. */
  readonly mayExpire: boolean;
}

/** An engine that encodes pages in its storage thread, so that the event loop does no work per row. */
export interface PageEncoder {
  scanEncoded(options: EncodedScan): Promise<EncodedPage>;
}

/** Like Engine.scan() over data rows, but returns the page as the response to a client. */
export function scanEncoded(engine: Engine & Partial<PageEncoder>, options: EncodedScan): Promise<EncodedPage> {
  return engine.scanEncoded?.(options) ?? engine.scan(options).then((page) => encodePage(page, options));
}

/** Encodes a page of data rows as the response to a client's scan. */
export function encodePage(page: RangePage, { reverse, userKeyAt }: EncodedScan): EncodedPage {
  const rows = page.rows.map(({ key, value }) => ({ key: key.subarray(userKeyAt), row: value }));
  const last = page.more ? page.rows.at(-1)?.key : undefined;
  const nextKey = last === undefined ? noKey : toEncodedKey(reverse ? last : keyAfter(last));
  return {
    body: encodeRowsResult({ rows, more: last !== undefined, nextKey }),
    mayExpire: rows.some(({ row }) => mayExpire(row)),
    ...(page.isLate && { isLate: true }),
  };
}
