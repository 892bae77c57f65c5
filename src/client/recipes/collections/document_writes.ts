import { toMapKey } from '../../../model/encoded_key.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { runCallback } from '../../core/nested_writes.js';
import { hasErrorCode, invalidArgument } from '../../errors.js';
import { checkExpiry, type CounterExpiry } from '../../kv/atomic.js';
import type { RunCallback } from '../../kv/call_order.js';
import type { Key, KeyPart } from '../../kv/key_codec.js';
import { toKeySpan, toPrefixSpan } from '../../kv/key_spans.js';
import { type AttemptState, bufferWrite, type LeaseUse, type Transaction } from '../../kv/transaction.js';
import { checkChange, encodeUpdate, type UpdateResult } from '../../kv/update.js';
import type { EncodedValue } from '../../kv/value_codec.js';
import type { CollectionCatalog } from './catalog.js';
import type { StoredIndex } from './definition.js';
import { planReplacement } from './index_entries.js';
import { findUnsortableClass, readField } from './index_values.js';
import { type CollectionLayout, encodeReference, isExclusive } from './layout.js';
import { findDocuments, listCandidateKeys } from './lookups.js';

export interface DocumentWrite {
  readonly key: Key;
  /** Null deletes the document. */
  readonly row: DecodedRow | null;
  /** The document as the caller has given it and as it is read, where its fields may still be objects. */
  readonly forms?: readonly unknown[];
}

/** A document as it was at the call, whatever its caller changes afterwards. */
export interface EncodedDocument extends DocumentWrite {
  readonly key: readonly [KeyPart];
  readonly row: DecodedRow;
}

/** @throws SkerryError INVALID_ARGUMENT, or FAILED_PRECONDITION if the schema changes an indexed value */
export function encodeDocument(catalog: CollectionCatalog, document: unknown): EncodedDocument {
  return toDocument(catalog, catalog.values.encode(document), document);
}

function toDocument({ layout, keyField }: CollectionCatalog, stored: EncodedValue, given: unknown): EncodedDocument {
  const { values, keys } = layout.documents;
  const row = { ...stored, revision: 0, expiresAtMs: 0 };
  const read = values.decode(row);
  const key = [readField(read, keyField) as KeyPart] as const;
  try {
    keys.encode(key);
  } catch (error) {
    if (!hasErrorCode(error, 'INVALID_ARGUMENT')) throw error;
    const message = `a document must be an object with its key in ${JSON.stringify(keyField)}: ${error.message}`;
    throw invalidArgument('value', 'BAD_DOCUMENT_KEY', message);
  }
  return { key, row, forms: [{ ...(given as object) }, read] };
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
    isExclusive(index) ? (layout.findEntryKey(index, key, row) ?? []) : [],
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
    let given: unknown;
    const next = await encodeUpdate(
      documents,
      key,
      old,
      async (value) => (given = await runInOrder(() => runCallback(documents.client, () => change(value)))),
    );
    const document = next && toDocument(catalog, next, given);
    if (document !== null) checkKeyIsKept(catalog, document, key, old);
    const replaced = await replaceDocument(catalog, transaction, { row: null, ...document, key }, expiry);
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
  const isDeleted = write.row === null;
  const definition = await catalog.resolveForWrite(stored, raw, isDeleted);
  checkExpiry(callersExpiry);
  for (const index of definition.indexes) checkOrder(layout, index, write);
  const mayKeepLease = callersExpiry.keepExpiry === true && !isDeleted && old !== null && old.expiresAtMs !== 0;
  const use = mayKeepLease ? await findLeaseUse(layout, state, write.key, old) : undefined;
  // The marker and the index entries need the lease too.
  const expiry = use === undefined ? callersExpiry : { lease: use.lease };
  const planned = await planReplacement(layout, raw, definition, { key: write.key, row: write.row, old }, expiry);
  bufferWrite(state, planned, use);
  return planned.old;
}

/** Refuses a value that an index would sort by a text instead of its meaning. */
function checkOrder(layout: CollectionLayout, index: StoredIndex, { key, row, forms = [] }: DocumentWrite): void {
  for (const field of index.on) {
    for (const form of forms) {
      const name = row && findUnsortableClass(readField(form, field), readField(layout.decode(key, row), field));
      if (name === null) continue;
      const remedy = 'index a Date, a number such as epochMilliseconds, or a string whose order you want';
      throw layout.refuseValue(index, `a ${name} is stored as a text that sorts differently: ${remedy}`);
    }
  }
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
