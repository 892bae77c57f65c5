import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode, invalidArgument, nullOn, SkerryError } from '../../errors.js';
import type { CounterExpiry } from '../../kv/atomic.js';
import { codecs } from '../../kv/codecs.js';
import type { Key, KeyPart } from '../../kv/key_codec.js';
import type { Transaction } from '../../kv/transaction.js';
import type { CollectionCatalog } from './catalog.js';
import {
  decodeReference,
  encodeReference,
  findTtlMs,
  type CollectionLayout,
  leaseMarker,
  readField,
  type StoredIndex,
  toEntryTtlMs,
} from './layout.js';

/** A document as it was at the call, whatever its caller changes afterwards. */
export interface EncodedDocument {
  readonly key: readonly [KeyPart];
  readonly row: DecodedRow;
}

export interface DocumentWrite {
  readonly key: Key;
  /** Null deletes the document. */
  readonly row: DecodedRow | null;
}

interface EntryChange {
  readonly index: StoredIndex;
  readonly removed: Buffer | null;
  readonly added: Buffer | null;
}

/** The last write of each attempt. Concurrent writes would not see each other's unique values. */
const lastWrites = new WeakMap<RawTransaction, Promise<boolean>>();

/** @throws SkerryError INVALID_ARGUMENT */
export function encodeDocument({ layout, keyField }: CollectionCatalog, document: unknown): EncodedDocument {
  const { values, keys } = layout.documents;
  const row = { ...values.encode(document), revision: 0, expiresAtMs: 0 };
  const key = [readField(values.decode(row), keyField) as KeyPart] as const;
  try {
    keys.encode(key);
  } catch (error) {
    if (!hasErrorCode(error, 'INVALID_ARGUMENT')) throw error;
    const message = `a document must be an object with its key in ${JSON.stringify(keyField)}: ${error.message}`;
    throw invalidArgument('value', 'BAD_DOCUMENT_KEY', message);
  }
  return { key, row };
}

/** Buffers a document with its index entries, or nothing if it fails. Resolves with whether it existed. */
export async function writeDocument(
  catalog: CollectionCatalog,
  transaction: Transaction,
  write: DocumentWrite,
  expiry: CounterExpiry,
): Promise<boolean> {
  const { layout } = catalog;
  const { raw } = transaction.state;
  const encoded = layout.documents.keys.encode(write.key);
  const claims = catalog.last.indexes.flatMap(
    (one) => (one.unique && layout.findEntryKey(one, write.key, write.row)) || [],
  );
  const fetched = raw.prefetch([catalog.key, encoded, ...claims]);
  const run = async (earlier: Promise<boolean> | undefined): Promise<boolean> => {
    // The failure of an earlier write goes to its own caller.
    if (earlier !== undefined) await Promise.allSettled([earlier, fetched]);
    await fetched;
    const [definition = null, old = null] = await raw.getEntries([catalog.key, encoded]);
    const changes: EntryChange[] = [];
    for (const index of catalog.decode(definition).indexes)
      changes.push(await planEntry(layout, raw, index, write, old));
    buffer(layout, transaction, { ...write, old, changes }, expiry);
    return old !== null;
  };
  const result = run(lastWrites.get(raw));
  lastWrites.set(raw, result);
  return result;
}

async function planEntry(
  layout: CollectionLayout,
  raw: RawTransaction,
  index: StoredIndex,
  { key, row }: DocumentWrite,
  old: DecodedRow | null,
): Promise<EntryChange> {
  const added = row === null ? null : layout.encodeEntryKey(index, key, layout.decode(key, row));
  let removed: Buffer | null;
  try {
    removed = layout.findEntryKey(index, key, old);
  } catch (error) {
    // An unreadable document can still be replaced. Lookups skip any entry that it leaves behind.
    removed = nullOn('UNREADABLE')(error);
  }
  const isUnchanged = added !== null && removed?.equals(added) === true;
  if (isUnchanged) removed = null;
  if (!index.unique) return { index, removed, added };
  // During a build, or after a plain write, the entry can belong to a duplicate.
  if (removed !== null && (await raw.getEntry(removed))?.value.equals(encodeReference(key)) !== true) removed = null;
  const owner = added === null ? null : await findOtherOwner(layout, raw, index, added, key);
  if (owner === null) return { index, removed, added };
  // The build has yet to reach this document, and will fail there. Its writers need not, unless it
  // expires: the build may then not notice this write, and give the entry the old expiry.
  if (isUnchanged && index.state === 'building' && old?.expiresAtMs === 0) return { index, removed, added: null };
  const fields = index.on.join(' and ');
  const message = `${layout.describe(index.name)} is unique, and another document (details.key) has this ${fields}`;
  throw new SkerryError('ALREADY_EXISTS', message, { details: { reason: 'DUPLICATE', index: index.name, key: owner } });
}

/** Returns the other document that has a unique value. An entry can outlive its document's claim. */
export async function findOtherOwner(
  layout: CollectionLayout,
  raw: RawTransaction,
  index: StoredIndex,
  entryKey: Buffer,
  key: Key,
): Promise<Key | null> {
  const entry = await raw.getEntry(entryKey);
  if (entry === null || entry.value.equals(encodeReference(key))) return null;
  const owner = decodeReference(entry);
  const row = await raw.getEntry(layout.documents.keys.encode(owner));
  return layout.findEntryKey(index, owner, row)?.equals(entryKey) === true ? owner : null;
}

function buffer(
  layout: CollectionLayout,
  transaction: Transaction,
  { key, row, old, changes }: DocumentWrite & { old: DecodedRow | null; changes: readonly EntryChange[] },
  expiry: CounterExpiry,
): void {
  const documents = transaction.view(layout.documents);
  // The document goes first, because it is the only mutation that can be rejected.
  if (row !== null) documents.typed({ ...codecs.bytes, tag: row.tag }).set(key, row.value, expiry);
  else if (old !== null) documents.delete(key);
  const entries = transaction.view({ ...layout.documents, keys: layout.keys }).typed(codecs.bytes);
  const { lease, keepExpiry } = expiry;
  const reference = encodeReference(key);
  if (row !== null && lease !== undefined) entries.set(leaseMarker(key), reference, { lease });
  else if (old !== null && old.expiresAtMs !== 0) entries.delete(leaseMarker(key));
  const expireIn = toEntryTtlMs(keepExpiry === true && old !== null ? findTtlMs(old) : expiry.expireIn);
  for (const { index, removed, added } of changes) {
    if (removed !== null) entries.delete(layout.keys.decode(removed));
    // The entries of a lease end one by one, so a unique value could become free before its document is gone.
    if (added !== null)
      entries.set(layout.keys.decode(added), reference, { expireIn, lease: index.unique ? undefined : lease });
  }
}
