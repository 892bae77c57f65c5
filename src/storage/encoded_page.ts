import { encodeRowsResult } from '../net/wire/read_codec.js';
import { mayExpire } from '../net/wire/row_codec.js';
import type { EncodedPage, EncodedScan, RangePage } from './engine.js';
import { toEncodedKey } from './keys.js';
import { keyAfter } from '../model/encoded_key.js';

const noKey = Buffer.alloc(0);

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
