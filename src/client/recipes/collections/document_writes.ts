import { toMapKey } from '../../../model/encoded_key.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { runCallback } from '../../core/nested_writes.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode, invalidArgument, SkerryError } from '../../errors.js';
import { Atomic, checkExpiry, type CounterExpiry, toExpiryOptions } from '../../kv/atomic.js';
import type { RunCallback } from '../../kv/call_order.js';
import { codecs } from '../../kv/codecs.js';
import type { Key, KeyCodec, KeyPart } from '../../kv/key_codec.js';
import { toKeySpan, toPrefixSpan } from '../../kv/key_spans.js';
import { type AttemptState, bufferWrite, type LeaseUse, type Transaction } from '../../kv/transaction.js';
import { checkChange, encodeUpdate, type UpdateResult } from '../../kv/update.js';
import type { EncodedValue } from '../../kv/value_codec.js';
import type { CollectionCatalog } from './catalog.js';
import { restartAtGap } from './catch_up.js';
import type { CollectionDefinition } from './definition.js';
import {
  encodeEntryKeys,
  type EntryKeys,
  findEntryKeys,
  findEntryOwner,
  hasEntryKey,
  listEntryKeys,
  toEntryTag,
} from './entry_keys.js';
import {
  encodeReference,
  findTtlMs,
  type CollectionLayout,
  leaseMarker,
  readField,
  type StoredIndex,
  toEntryTtlMs,
  touchMarker,
} from './layout.js';
import { findDocuments, listCandidateKeys } from './lookups.js';
import { PendingMarks } from './pending_marks.js';
import { findUniqueGap, listUnindexed } from './unindexed.js';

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

interface WriteContext {
  readonly catalog: CollectionCatalog;
  readonly raw: RawTransaction;
  readonly definition: CollectionDefinition;
  readonly marks: PendingMarks;
}

interface EntryChange {
  readonly index: StoredIndex;
  readonly removed: readonly Buffer[];
  readonly added: readonly { readonly key: Buffer; readonly tag: number }[];
}

/** @throws SkerryError INVALID_ARGUMENT */
export function encodeDocument(catalog: CollectionCatalog, document: unknown): EncodedDocument {
  return toDocument(catalog, catalog.layout.documents.values.encode(document));
}

function toDocument({ layout, keyField }: CollectionCatalog, stored: EncodedValue): EncodedDocument {
  const { values, keys } = layout.documents;
  const row = { ...stored, revision: 0, expiresAtMs: 0 };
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

/**
 * Runs the steps of a write to a document after the earlier calls that use its collection. The steps must use
 * the raw transaction, because a call of `transaction` would wait for them. Without a new row, `key` is that of
 * a lookup, and the steps get the key that it means.
 */
export async function runInTurn<T>(
  catalog: CollectionCatalog,
  { state: { raw, order } }: Transaction,
  { key, row = null, hasCallback = false }: { key: Key; row?: DecodedRow | null; hasCallback?: boolean },
  steps: (key: Key, runInOrder: RunCallback) => Promise<T>,
): Promise<T> {
  const { layout } = catalog;
  const candidates = row === null ? listCandidateKeys(catalog, key) : [key];
  const encoded = candidates.map((one) => layout.documents.keys.encode(one));
  const claims = catalog.last.indexes.flatMap((index) =>
    index.unique ? listEntryKeys(findEntryKeys(layout, index, key, row)) : [],
  );
  const access = {
    writes: [...encoded.map(toKeySpan), toPrefixSpan(layout.keys.encodePrefix([]))],
    reads: [toPrefixSpan(layout.documents.keys.encodePrefix([]))],
    hasCallback,
  };
  // The writes take turns, but their reads share a round trip. Each error is thrown in its turn.
  const fetched = raw.prefetch([catalog.key, ...encoded, ...claims]);
  fetched.catch(() => undefined);
  return order.run(access, async (runInOrder) => {
    await fetched;
    const [found] = candidates.length === 1 ? [] : await findDocuments(catalog, [key], (keys) => raw.getEntries(keys));
    return steps(found?.key ?? key, runInOrder);
  });
}

/** Buffers a document with its index entries, or nothing if it fails. Resolves with whether it existed. */
export function writeDocument(
  catalog: CollectionCatalog,
  transaction: Transaction,
  write: DocumentWrite,
  expiry: CounterExpiry,
): Promise<boolean> {
  return runInTurn(catalog, transaction, write, async (key) => {
    return (await replaceDocument(catalog, transaction, { ...write, key }, expiry)) !== null;
  });
}

/** Like writeDocument() with the result of `change`. Resolves with a read of the new document. */
export function updateDocument<T>(
  catalog: CollectionCatalog,
  transaction: Transaction,
  { key: callersKey, change }: { readonly key: Key; readonly change: (old: never) => unknown },
  expiry: CounterExpiry,
): Promise<UpdateResult<T>> {
  checkChange(change);
  const { documents } = catalog.layout;
  return runInTurn(catalog, transaction, { key: callersKey, hasCallback: true }, async (key, runInOrder) => {
    const old = await transaction.state.raw.getEntry(documents.keys.encode(key));
    const next = await encodeUpdate(documents, key, old, (value) =>
      runInOrder(() => runCallback(documents.client, () => change(value))),
    );
    const document = next && toDocument(catalog, next);
    if (document !== null) checkKeyIsKept(catalog, document, key, old);
    const replaced = await replaceDocument(catalog, transaction, { key, row: document?.row ?? null }, expiry);
    return { key, value: next && (documents.values.decode(next, true) as T), old: replaced };
  });
}

/** A newer schema can read the key field of a document differently from the key under which it is stored. */
function checkKeyIsKept(catalog: CollectionCatalog, next: EncodedDocument, key: Key, old: DecodedRow | null): void {
  if (encodeReference(next.key).equals(encodeReference(key))) return;
  const oldId = old === null ? undefined : readField(catalog.layout.documents.values.decode(old), catalog.keyField);
  if (oldId === next.key[0]) return;
  const message = `update() cannot change ${JSON.stringify(catalog.keyField)}: call delete() and set() in a transaction`;
  throw invalidArgument('value', 'BAD_DOCUMENT_KEY', message);
}

/** Resolves with the old document. */
async function replaceDocument(
  catalog: CollectionCatalog,
  { state }: Transaction,
  write: DocumentWrite,
  callersExpiry: CounterExpiry,
): Promise<DecodedRow | null> {
  const { layout } = catalog;
  const { raw } = state;
  const [stored = null, old = null] = await raw.getEntries([catalog.key, layout.documents.keys.encode(write.key)]);
  const found = await catalog.resolve(stored, raw);
  const isDeleted = write.row === null;
  if (!isDeleted) restartAtGap(catalog, found, raw);
  const lost = isDeleted ? [] : catalog.listLost(found);
  const definition = lost.length === 0 ? found : catalog.withMissing(found, lost);
  checkExpiry(callersExpiry);
  const mayKeepLease = callersExpiry.keepExpiry === true && !isDeleted && old !== null && old.expiresAtMs !== 0;
  const use = mayKeepLease ? await findLeaseUse(layout, state, write.key, old) : undefined;
  // The marker and the index entries need the lease too.
  const expiry = use === undefined ? callersExpiry : { lease: use.lease };
  const current = expiry.keepExpiry === true ? await confirmExpiry(layout, raw, write.key, old) : old;
  const marks = new PendingMarks(catalog, definition);
  const changes: EntryChange[] = [];
  for (const index of definition.indexes) {
    marks.unmark(index, write.key, isDeleted);
    if (!isDeleted) marks.markChanged(index, write.key, findEntryTtlMs(current, expiry));
    changes.push(await planEntry({ catalog, raw, definition, marks }, index, write, old));
  }
  bufferWrite(state, toAtomicWrite(layout, { ...write, old: current, changes }, expiry), use);
  marks.addTo(raw, stored === null && !isDeleted ? null : found);
  return current;
}

/** Returns the lease that a document has, or that the transaction has given it. */
async function findLeaseUse(
  { documents: { keys, leases } }: CollectionLayout,
  { leased }: AttemptState,
  key: Key,
  row: DecodedRow,
): Promise<LeaseUse | undefined> {
  const encoded = keys.encode(key);
  if (row.revision === 0) return leased.get(toMapKey(encoded));
  const lease = await leases.findHolder(encoded, row);
  return lease && { lease, isKept: true };
}

/** Returns the document with an expiry that no touch() can extend without making this transaction conflict. */
async function confirmExpiry(
  layout: CollectionLayout,
  raw: RawTransaction,
  key: Key,
  row: DecodedRow | null,
): Promise<DecodedRow | null> {
  if (row === null || row.expiresAtMs === 0) return row;
  if ((await raw.getEntry(layout.keys.encode(touchMarker(key)))) === null) return row;
  return (await raw.getEntry(layout.documents.keys.encode(key), { validate: false })) ?? row;
}

async function planEntry(
  { catalog, raw, definition, marks }: WriteContext,
  index: StoredIndex,
  { key, row }: DocumentWrite,
  old: DecodedRow | null,
): Promise<EntryChange> {
  const { layout } = catalog;
  const next = encodeEntryKeys(layout, index, key, row);
  let before: EntryKeys;
  try {
    before = findEntryKeys(layout, index, key, old);
  } catch (error) {
    // An unreadable document can still be replaced. Lookups skip any entry that it leaves behind.
    if (!hasErrorCode(error, 'UNREADABLE')) throw error;
    before = { read: null, stored: null };
  }
  const removed: Buffer[] = [];
  for (const entryKey of listEntryKeys(before)) {
    if (hasEntryKey(next, entryKey)) continue;
    // During a build, or after a plain write, the entry can belong to a duplicate.
    if (!index.unique || (await raw.getEntry(entryKey))?.value.equals(encodeReference(key)) === true) {
      removed.push(entryKey);
    }
  }
  const added: { key: Buffer; tag: number }[] = [];
  for (const entryKey of listEntryKeys(next)) {
    const owner = index.unique ? await findEntryOwner(layout, raw, index, { key, keys: next, entryKey }, marks) : null;
    if (owner === null) added.push({ key: entryKey, tag: toEntryTag(next, entryKey) });
    if (owner?.isDuplicate !== true) continue;
    // The build has yet to reach this document, and will fail there. Its writers need not, unless it
    // expires: the build may then not notice this write, and give the entry the old expiry.
    if (hasEntryKey(before, entryKey) && index.state === 'building' && old?.expiresAtMs === 0) continue;
    throw duplicateError(layout, index, owner.key);
  }
  const claim = next.read;
  const gap = findUniqueGap(catalog, definition, index);
  if (gap !== 'none' && claim !== null && before.read?.equals(claim) !== true) {
    // A program that adds a mark meanwhile may write a duplicate anyway, and one of this reading changes the entry.
    for await (const other of listUnindexed(catalog, { index, gap, validate: gap === 'any' }, raw)) {
      if (other.keys.read?.equals(claim) !== true) continue;
      const current = await raw.getEntry(layout.documents.keys.encode(other.key));
      if (findEntryKeys(layout, index, other.key, current).read?.equals(claim) !== true) continue;
      throw duplicateError(layout, index, other.key);
    }
  }
  return { index, removed, added };
}

function duplicateError(layout: CollectionLayout, index: StoredIndex, other: Key): SkerryError {
  const fields = index.on.join(' and ');
  const message = `${layout.describe(index.name)} is unique, and another document (details.key) has this ${fields}`;
  return new SkerryError('ALREADY_EXISTS', message, {
    details: { reason: 'DUPLICATE', index: index.name, key: other },
  });
}

function findEntryTtlMs(old: DecodedRow | null, { keepExpiry, expireIn }: CounterExpiry): number | undefined {
  return toEntryTtlMs(keepExpiry === true && old !== null ? findTtlMs(old) : toExpiryOptions(expireIn).expireInMs);
}

function toAtomicWrite(
  layout: CollectionLayout,
  { key, row, old, changes }: DocumentWrite & { old: DecodedRow | null; changes: readonly EntryChange[] },
  expiry: CounterExpiry,
): Atomic {
  const { documents } = layout;
  const write = new Atomic(documents);
  const view = (keys: KeyCodec, tag: number): Atomic =>
    write.view({ ...documents, keys, values: documents.values.typed({ ...codecs.bytes, tag }) });
  // The document goes first, because update() reports the expiry of the first mutation.
  if (row !== null) view(documents.keys, row.tag).set(key, row.value, expiry);
  else if (old !== null) write.delete(key);
  const entries = view(layout.keys, codecs.bytes.tag);
  const { lease } = expiry;
  const reference = encodeReference(key);
  if (row !== null && lease !== undefined) entries.set(leaseMarker(key), reference, { lease });
  else if (old !== null && old.expiresAtMs !== 0) entries.delete(leaseMarker(key));
  const expireIn = findEntryTtlMs(old, expiry);
  for (const { index, removed, added } of changes) {
    for (const entryKey of removed) entries.delete(layout.keys.decode(entryKey));
    // The entries of a lease end one by one, so a unique value could become free before its document is gone.
    const entryExpiry = { expireIn, lease: index.unique ? undefined : lease };
    for (const entry of added) view(layout.keys, entry.tag).set(layout.keys.decode(entry.key), reference, entryExpiry);
  }
  return write;
}
