import { scanRowsDefault } from '../../base/limits.js';
import type { ScanOptions } from '../core/arguments.js';
import type { KeyCodec } from './key_codec.js';

/** After this many longer keys in a row, a new scan costs less than reading on. */
const skippedRowsMax = scanRowsDefault;

/**
 * Scans a flat subspace (KeyCodec.flat) in pages, without the longer keys under its prefix. They do not count
 * towards the limit, which the caller has to enforce. An ordered scan seeks past long runs of them.
 */
export async function* scanFlat<Row extends { readonly key: Buffer }>(
  { keys, client }: { readonly keys: KeyCodec; readonly client: { readonly isOrdered: boolean } },
  scan: (options: ScanOptions) => AsyncIterable<Row | readonly Row[]>,
  first: ScanOptions,
): AsyncGenerator<Row[], void, undefined> {
  let options = first;
  for (;;) {
    const seen = { rows: 0, own: 0, run: 0 };
    let last: Buffer | undefined;
    for await (const found of scan(options)) {
      const page = 'key' in found ? [found] : found;
      const own = page.filter(({ key }) => keys.has(key));
      seen.rows += page.length;
      seen.own += own.length;
      seen.run = own.length === 0 ? seen.run + page.length : 0;
      last = page.at(-1)?.key ?? last;
      if (own.length > 0) yield own;
      if (client.isOrdered && seen.run >= skippedRowsMax) break;
    }
    const isCutShort = seen.rows === options.limit && seen.own < seen.rows;
    if (last === undefined || !(isCutShort || (client.isOrdered && seen.run >= skippedRowsMax))) return;
    const after = client.isOrdered ? keys.skipNested(last, options.reverse === true) : last;
    options = { ...first, after, limit: undefined };
  }
}
