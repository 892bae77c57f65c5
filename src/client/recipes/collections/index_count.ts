import { scanRowsMax } from '../../../base/limits.js';
import { decodeRow } from '../../../net/wire/row_codec.js';
import { type KeyLike, type ReadOptions, validateKey } from '../../core/arguments.js';
import { RangeChanged, type InstantReader } from '../../core/instant/instant_range.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import type { CollectionLayout } from './layout.js';

/** The reads that a lookup needs, from a transaction or from another source of one instant. */
export type LookupSource = Pick<RawTransaction, 'scan' | 'getEntry' | 'getEntries' | 'requireValidation'>;

/**
 * Counts documents through an index, at one instant. The current entries are from one instant, but their documents
 * are read later. That result is used only if every entry has matched its document.
 */
export function countAtInstant(
  { keys, documents }: CollectionLayout,
  options: ReadOptions,
  count: (source: LookupSource) => Promise<number>,
): Promise<number> {
  const [one, other] = [keys.encodePrefix([]), documents.keys.encodePrefix([])];
  const prefix = one.subarray(
    0,
    one.findIndex((byte, at) => byte !== other[at]),
  );
  return documents.client.aggregate({ prefix }, options, async (reader: InstantReader) => {
    let scanned = 0;
    const getEntries = (some: readonly KeyLike[]): ReturnType<LookupSource['getEntries']> =>
      reader.getEntries(some.map((key) => validateKey(key)));
    const found = await count({
      getEntries,
      requireValidation: () => undefined,
      getEntry: async (key) => (await getEntries([key]))[0] ?? null,
      async *scan(scan) {
        for await (const rows of reader.scanPages({ ...scan, pageSize: scanRowsMax })) {
          scanned += rows.length;
          for (const { key, row } of rows) yield { key, ...decodeRow(row) };
        }
      },
    });
    if (reader.mayChange && found !== scanned) throw new RangeChanged();
    return found;
  });
}
