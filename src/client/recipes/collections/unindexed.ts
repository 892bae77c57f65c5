import type { ReadOptions } from '../../core/arguments.js';
import type { KeyEntry } from '../../core/raw_types.js';
import { hasErrorCode } from '../../errors.js';
import { scanFlat } from '../../kv/flat_scan.js';
import type { Key } from '../../kv/key_codec.js';
import type { CollectionCatalog } from './catalog.js';
import type { CollectionDefinition } from './definition.js';
import { type EntryKeys, findEntryKeys } from './entry_keys.js';
import { plainFingerprint } from './fingerprint.js';
import { decodeReference, type IndexReading, type StoredIndex } from './layout.js';
import type { LookupSource } from './index_count.js';

/* Finds the documents that an index may lack in this program's reading (definition.ts), without a write. */

/** The documents that one request fetches. */
export const fetchedDocumentsMax = 128;

/** The documents that may lack their entries: none, those with a mark of this reading, or any. */
export type IndexGap = 'none' | IndexReading | 'any';

interface UnindexedRequest {
  readonly index: StoredIndex;
  readonly gap: Exclude<IndexGap, 'none'>;
  /** Whether a transaction conflicts with every write to the gap. Default: true. */
  readonly validate?: boolean;
}

/** The prefixes that an attempt validates. It can validate only a limited number of ranges. */
const validatedPrefixes = new WeakMap<LookupSource, Set<string>>();

export function findGap(catalog: CollectionCatalog, definition: CollectionDefinition, index: StoredIndex): IndexGap {
  if (catalog.isLost(definition, index.name)) return 'any';
  const reading = catalog.findReading(index);
  if (reading === undefined) return catalog.findFingerprint(index) === plainFingerprint ? 'none' : 'any';
  if (reading.state === 'building') return 'any';
  return reading.pendingSinceMs === undefined ? 'none' : reading;
}

/** Yields the documents of a gap with their entries. A transaction must read again those that it uses. */
export async function* listUnindexed(
  { layout, marksRead }: CollectionCatalog,
  { index, gap, validate = true }: UnindexedRequest,
  transaction: LookupSource | null,
  options?: ReadOptions,
): AsyncGenerator<{ readonly key: Key; readonly keys: EntryKeys }, void, undefined> {
  const { documents } = layout;
  const source = transaction ?? documents.client;
  const prefix = (gap === 'any' ? documents.keys : layout.marksOf(gap)).encodePrefix([]);
  const name = prefix.toString('latin1');
  const validated = (transaction && validatedPrefixes.get(transaction)) ?? new Set();
  if (transaction !== null) validatedPrefixes.set(transaction, validated);
  const toOptions = (isValidated: boolean): object =>
    transaction === null ? { ...options } : { validate: isValidated };
  const request = { ...toOptions(validate && !validated.has(name)), prefix, fullScan: true };
  const find = (key: Key, row: Parameters<typeof findEntryKeys>[3]): { key: Key; keys: EntryKeys }[] => {
    try {
      return [{ key, keys: findEntryKeys(layout, index, key, row) }];
    } catch (error) {
      // No index has a document that its codec cannot read.
      if (!hasErrorCode(error, 'UNREADABLE')) throw error;
      return [];
    }
  };
  if (gap === 'any') {
    for await (const found of scanFlat<KeyEntry>(documents, (scan) => source.scan(scan), request)) {
      for (const row of found) yield* find(documents.keys.decode(row.key), row);
    }
  } else {
    const marked: Key[] = [];
    for await (const mark of source.scan(request)) marked.push(decodeReference(mark));
    marksRead.set(index.name, marked.length);
    while (marked.length > 0) {
      const keys = marked.splice(-fetchedDocumentsMax);
      const rows = await source.getEntries(
        keys.map((key) => documents.keys.encode(key)),
        toOptions(false),
      );
      yield* keys.flatMap((key, at) => find(key, rows[at] ?? null));
    }
  }
  if (validate) validated.add(name);
}

/** Returns the gap in which a write must look for duplicates. A build that was put off enforces nothing yet. */
export function findUniqueGap(
  catalog: CollectionCatalog,
  definition: CollectionDefinition,
  index: StoredIndex,
): IndexGap {
  if (!index.unique) return 'none';
  if (catalog.isLost(definition, index.name)) return 'any';
  const gap = findGap(catalog, definition, index);
  const isExpected = catalog.declared.has(index.name) && index.state === 'ready' && !catalog.isBuildDeferred;
  return gap === 'any' && !isExpected ? 'none' : gap;
}
