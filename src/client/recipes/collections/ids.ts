import { checkOptionNames } from '../../core/arguments.js';
import { invalidArgument } from '../../errors.js';
import { copyKey, type Key, type KeyPart, type KeyRange } from '../../kv/key_codec.js';
import type { KeyList } from '../../kv/watch.js';
import type { CollectionCatalog } from './catalog.js';
import { normalizeValue } from './lookups.js';

/** Converts the ids that a collection takes to the keys that the client takes. */

/** The id of a document, or the `key` of its entry, which is `[id]`. */
export type DocumentId<Id extends KeyPart> = Id | readonly KeyPart[];

/**
 * Accepts the declared type of `entry.key`, but none of its members alone, so that a string is still rejected where
 * an id is a number. It needs an overload of its own, because the compiler would infer each member from a union.
 */
export type EntryKey<Given> = Key extends Given ? Given : never;

/** The documents to watch: one, a list, or a range whose bounds have the form `[id]`. */
export type WatchedDocuments<Id extends KeyPart> =
  DocumentId<Id> | { readonly keys: readonly DocumentId<Id>[] } | KeyRange;

const keyListNames: ReadonlySet<string> = new Set(['keys']);

/** Returns the key of a read. @throws SkerryError INVALID_ARGUMENT */
export function toDocumentKey({ layout }: CollectionCatalog, id: DocumentId<KeyPart>): Key {
  const key = toTuple(id);
  // The copy no longer knows its view.
  layout.documents.keys.encode(key);
  return copyKey(key);
}

/** Returns the key of a write. @throws SkerryError INVALID_ARGUMENT */
export function toTargetKey({ layout }: CollectionCatalog, id: DocumentId<KeyPart>): Key {
  const key = toTuple(id);
  layout.documents.keys.encodeTarget(key);
  return copyKey(key);
}

/** The key codec rejects what is not an id. */
function toTuple(id: DocumentId<KeyPart>): Key {
  return (Array.isArray(id) && id.length === 1 ? id : [id]) as readonly KeyPart[];
}

export function toDocumentKeys(catalog: CollectionCatalog, ids: readonly DocumentId<KeyPart>[]): Key[] {
  const isList: boolean = Array.isArray(ids);
  if (isList) return ids.map((id) => toDocumentKey(catalog, id));
  throw invalidArgument('keys', 'WRONG_TYPE', 'the documents must be given as an array of ids');
}

/** A watch cannot try two keys like get(), so it normalizes every id, and takes the key of an entry as it is. */
export function toWatchedKeys(catalog: CollectionCatalog, what: WatchedDocuments<KeyPart>): Key | KeyList | KeyRange {
  const { layout, keyField } = catalog;
  const normalize = (id: DocumentId<KeyPart>): DocumentId<KeyPart> => normalizeValue(layout, keyField, id);
  const isObject = Object(what) === what && !Array.isArray(what) && !(what instanceof Uint8Array);
  if (!isObject) return toDocumentKey(catalog, normalize(what as DocumentId<KeyPart>));
  if (!Object.hasOwn(what as object, 'keys')) return what as KeyRange;
  const list = what as { readonly keys: readonly DocumentId<KeyPart>[] };
  checkOptionNames(list, keyListNames);
  const isList: boolean = Array.isArray(list.keys);
  return { keys: toDocumentKeys(catalog, isList ? list.keys.map(normalize) : list.keys) };
}
