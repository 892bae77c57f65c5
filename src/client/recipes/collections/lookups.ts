import { must } from '../../../base/assert.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { decodeMaybeEntry, type MaybeEntry } from '../../kv/entry.js';
import { type Key, toParts } from '../../kv/key_codec.js';
import type { CollectionCatalog } from './catalog.js';
import { parseField } from './document_codec.js';
import type { CollectionLayout } from './layout.js';

/*
 * Normalizes the ids and values of lookups, so that get('Ada') finds what set({ id: 'Ada' }) has written with a
 * schema that lowers the case.
 */

type ReadRows = (keys: readonly Buffer[]) => Promise<readonly (DecodedRow | null)[]>;

/**
 * Returns a string as the schema of its field would store it. A lookup also takes values as reads return them,
 * so this applies only a change that a second pass leaves alone.
 */
export function normalizeValue<T>(layout: CollectionLayout, field: string | undefined, value: T): T | string {
  if (field === undefined || typeof value !== 'string') return value;
  const parse = (input: unknown): unknown => parseField(layout.documents.values.schema, field, input);
  const normalized = parse(value);
  if (typeof normalized !== 'string' || normalized === value || parse(normalized) !== normalized) return value;
  // A schema with a fallback would turn a search for any invalid value into one for that fallback.
  return parse(Symbol('invalid')) === normalized ? value : normalized;
}

/** Returns the keys that an id can mean. The id itself is first, because an older schema may have stored it so. */
export function listCandidateKeys({ layout, keyField }: CollectionCatalog, key: Key): readonly Key[] {
  const [id] = toParts(key);
  const normalized = normalizeValue(layout, keyField, id);
  return typeof normalized === 'string' && normalized !== id ? [key, [normalized]] : [key];
}

/** Reads the documents that these keys mean, in one call of `read`. */
export async function findDocuments(
  catalog: CollectionCatalog,
  keys: readonly Key[],
  read: ReadRows,
): Promise<{ readonly key: Key; readonly row: DecodedRow | null }[]> {
  const candidates = keys.map((key) => listCandidateKeys(catalog, key));
  const rows = await read(candidates.flat().map((key) => catalog.layout.documents.keys.encode(key)));
  let next = 0;
  return candidates.map((some) =>
    some.map((key) => ({ key, row: rows[next++] ?? null })).reduce((one, other) => (one.row === null ? other : one)),
  );
}

export async function getDocument<T>(catalog: CollectionCatalog, key: Key, read: ReadRows): Promise<MaybeEntry<T>> {
  return must((await getDocuments<T>(catalog, [key], read))[0], 'the entry of the key');
}

export async function getDocuments<T>(
  catalog: CollectionCatalog,
  keys: readonly Key[],
  read: ReadRows,
): Promise<MaybeEntry<T>[]> {
  const found = await findDocuments(catalog, keys, read);
  return found.map(({ key, row }) => decodeMaybeEntry<T>(catalog.layout.documents, key, row));
}
