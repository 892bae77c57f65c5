import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode, nullOn } from '../../errors.js';
import { codecs } from '../../kv/codecs.js';
import { type Key, toParts } from '../../kv/key_codec.js';
import { listSortableKeys } from './far_dates.js';
import { findFieldSchema } from './fingerprint.js';
import { type CollectionLayout, decodeReference, encodeReference, readField, type StoredIndex } from './layout.js';
import type { PendingMarks } from './pending_marks.js';

/*
 * The index entries of a document. Every program writes the entry of the stored values, whatever its schema,
 * so that all programs agree on it. If a schema reads an indexed field differently, because of a default or a
 * transform, its program adds a derived entry for the values that it reads, and finds the document only there.
 * definition.ts explains how such entries follow the writes of other programs.
 */

export interface EntryKeys {
  /** The entry under which this program finds the document, or null if the document lacks a field. */
  readonly read: Buffer | null;
  /** The entry of the stored values. It is the same object as `read` unless the two differ. */
  readonly stored: Buffer | null;
  /** The sortable forms of both, if one has a date that needs it (far_dates.ts). */
  readonly sortable?: { readonly read: readonly Buffer[]; readonly stored: readonly Buffer[] };
}

/** Marks a derived entry, which a program with another schema cannot verify. Other entries have the tag 0. */
const derivedEntryTag = codecs.text.tag;

const noEntries: EntryKeys = { read: null, stored: null };

/** A write needs the forms of a row for each index, and a schema can be slow. */
const decodedRows = new WeakMap<DecodedRow, { readonly stored: unknown; readonly read: unknown }>();

/** @throws SkerryError UNREADABLE, or INVALID_ARGUMENT if the index cannot hold the document */
export function encodeEntryKeys(
  layout: CollectionLayout,
  index: StoredIndex,
  key: Key,
  row: DecodedRow | null,
): EntryKeys {
  // Release 0.6.0 also indexed the longer keys under the prefix.
  if (row === null || toParts(key).length !== 1) return noEntries;
  const forms = decodeForms(layout, key, row);
  // A field that the schema strips belongs to the index of another program.
  const values = index.on.map((field): [string, unknown] => {
    if (forms.read === null) return [field, readAlone(layout, field, readField(forms.stored, field))];
    const isRead = typeof forms.read === 'object' && Object.hasOwn(forms.read, field);
    return [field, readField(isRead ? forms.read : forms.stored, field)];
  });
  const isSame = values.every(([field, value]) => value === readField(forms.stored, field));
  const read = isSame ? undefined : tryToEncode(layout, index, key, Object.fromEntries(values));
  if (read === undefined) {
    const stored = layout.encodeEntryKey(index, key, forms.stored);
    return withSortable(layout, key, { read: stored, stored });
  }
  const stored = tryToEncode(layout, index, key, forms.stored) ?? null;
  return withSortable(layout, key, { read, stored: read !== null && stored?.equals(read) === true ? read : stored });
}

function withSortable({ keys }: CollectionLayout, key: Key, plain: EntryKeys): EntryKeys {
  const read = listSortableKeys(keys, plain.read, key);
  const stored = plain.stored === plain.read ? read : listSortableKeys(keys, plain.stored, key);
  return read.length === 0 && stored.length === 0 ? plain : { ...plain, sortable: { read, stored } };
}

/** Like encodeEntryKeys(), for a row that may have bypassed the indexes. @throws SkerryError UNREADABLE */
export function findEntryKeys(
  layout: CollectionLayout,
  index: StoredIndex,
  key: Key,
  row: DecodedRow | null,
): EntryKeys {
  try {
    return encodeEntryKeys(layout, index, key, row);
  } catch (error) {
    if (!hasErrorCode(error, 'INVALID_ARGUMENT')) throw error;
    return noEntries;
  }
}

export function listEntryKeys({ read, stored, sortable }: EntryKeys): Buffer[] {
  const plain = (read === stored ? [read] : [read, stored]).filter((one) => one !== null);
  return sortable === undefined ? plain : [...plain, ...new Set([...sortable.read, ...sortable.stored])];
}

export function hasEntryKey(keys: EntryKeys, entryKey: Buffer): boolean {
  return listEntryKeys(keys).some((one) => one.equals(entryKey));
}

/** Whether an existing entry is one of these, or may be what another schema reads from the same document. */
export function isEntryOf(keys: EntryKeys, entryKey: Buffer, { tag }: DecodedRow, hasOtherReadings: boolean): boolean {
  return hasEntryKey(keys, entryKey) || (tag === derivedEntryTag && hasOtherReadings && keys !== noEntries);
}

export function toEntryTag({ stored, sortable }: EntryKeys, entryKey: Buffer): number {
  return entryKey === stored || sortable?.stored.includes(entryKey) === true ? codecs.bytes.tag : derivedEntryTag;
}

/**
 * Returns the other document that keeps an entry of a unique index. An entry can outlive its document's claim.
 * If one document is stored with the value that another is read with, they are no duplicates, and the entry
 * belongs to the one that is read with it. The other one gets marks, because other programs may need that entry.
 */
export async function findEntryOwner(
  layout: CollectionLayout,
  raw: RawTransaction,
  index: StoredIndex,
  { key, keys, entryKey }: { readonly key: Key; readonly keys: EntryKeys; readonly entryKey: Buffer },
  marks: PendingMarks,
): Promise<{ readonly key: Key; readonly isDuplicate: boolean } | null> {
  const entry = await raw.getEntry(entryKey);
  if (entry === null || entry.value.equals(encodeReference(key))) return null;
  const owner = decodeReference(entry);
  const other = findEntryKeys(layout, index, owner, await raw.getEntry(layout.documents.keys.encode(owner)));
  const isDuplicate = keys.read !== null && other.read?.equals(keys.read) === true;
  const isKept = hasEntryKey(other, entryKey) && (isDuplicate || entryKey !== keys.read);
  if (!isKept && other !== noEntries && (entry.tag === derivedEntryTag || hasEntryKey(other, entryKey))) {
    marks.markDisplaced(index, owner, other.stored?.equals(entryKey) === true);
  } else if (isKept && entryKey !== keys.read) marks.markDisplaced(index, key, true);
  return isKept ? { key: owner, isDuplicate } : null;
}

function decodeForms(layout: CollectionLayout, key: Key, row: DecodedRow): { stored: unknown; read: unknown } {
  const { values } = layout.documents;
  let forms = decodedRows.get(row);
  if (forms !== undefined) return forms;
  const stored = layout.decode(key, row);
  try {
    forms = { stored, read: values.schema === null ? stored : values.decode(row) };
  } catch (error) {
    // The document may be that of a newer schema, and its reader gets the error.
    forms = { stored, read: nullOn('UNREADABLE')(error) };
  }
  decodedRows.set(row, forms);
  return forms;
}

/** Reads a field of a document that the schema rejects, so that programs with one fingerprint agree on its entry. */
function readAlone({ documents }: CollectionLayout, field: string, stored: unknown): unknown {
  const result = findFieldSchema(documents.values.schema, field)?.['~standard'].validate(stored);
  if (!(result instanceof Promise)) return result === undefined || result.issues !== undefined ? stored : result.value;
  result.catch(() => undefined);
  return stored;
}

/** Returns undefined if the values cannot be indexed. */
function tryToEncode(
  layout: CollectionLayout,
  index: StoredIndex,
  key: Key,
  document: unknown,
): Buffer | null | undefined {
  try {
    return layout.encodeEntryKey(index, key, document);
  } catch (error) {
    if (!hasErrorCode(error, 'INVALID_ARGUMENT')) throw error;
    return undefined;
  }
}
