import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { asMaintaining } from '../../core/mutations.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { SkerryError } from '../../errors.js';
import { Atomic, type CounterExpiry, toExpiryOptions } from '../../kv/atomic.js';
import { codecs } from '../../kv/codecs.js';
import { type Key, type KeyCodec, toParts } from '../../kv/key_codec.js';
import { stateError } from './catalog.js';
import type { CollectionDefinition, StoredIndex } from './definition.js';
import {
  type CollectionLayout,
  decodeReference,
  encodeReference,
  findTtlMs,
  isExclusive,
  leaseMarker,
  toEntryTtlMs,
  touchMarker,
} from './layout.js';

/* Computes the mutations that replace a document together with its index entries. */

export interface Replacement {
  readonly key: Key;
  readonly old: DecodedRow | null;
  /** Null deletes the document. */
  readonly row: DecodedRow | null;
  /** If true, a duplicate gets no entry instead of an error. A pass must follow. */
  readonly mayRepeat?: boolean;
}

interface EntryChange {
  readonly index: StoredIndex;
  readonly removed: Buffer | null;
  readonly added: Buffer | null;
}

/** Returns the mutations, and the old document with its present expiry. @throws SkerryError ALREADY_EXISTS */
export async function planReplacement(
  layout: CollectionLayout,
  raw: RawTransaction,
  { indexes }: CollectionDefinition,
  replacement: Replacement,
  expiry: CounterExpiry,
): Promise<Pick<Atomic, 'content'> & Pick<Replacement, 'old'>> {
  const { key } = replacement;
  const old = expiry.keepExpiry === true ? await confirmExpiry(layout, raw, key, replacement.old) : replacement.old;
  const changes: EntryChange[] = [];
  for (const index of indexes) changes.push(await planEntry(layout, raw, index, replacement));
  const { mutations, leased } = toAtomicWrite(layout, { ...replacement, old }, changes, expiry).content;
  return { old, content: { mutations: mutations.map((one, at) => (at === 0 ? asMaintaining(one) : one)), leased } };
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
  layout: CollectionLayout,
  raw: RawTransaction,
  index: StoredIndex,
  { key, row, old, mayRepeat = false }: Replacement,
): Promise<EntryChange> {
  const added = layout.encodeEntryKey(index, key, row);
  // An unreadable document can still be replaced. Lookups skip any entry that it leaves behind.
  const before = layout.findEntryKey(index, key, old);
  const isKept = added !== null && before?.equals(added) === true;
  // During a pass, the entry can belong to a duplicate.
  const isOwn = async (entryKey: Buffer): Promise<boolean> =>
    !isExclusive(index) || (await raw.getEntry(entryKey))?.value.equals(encodeReference(key)) === true;
  const removed = before !== null && !isKept && (await isOwn(before)) ? before : null;
  if (
    added !== null &&
    !isKept &&
    !mayRepeat &&
    index.unique &&
    index.isInherited === true &&
    index.state === 'building'
  ) {
    const message = `${layout.describe(index.name)} is being built again, and cannot check a new value: await build()`;
    throw stateError('INDEX_BUILDING', message, index.name);
  }
  // The duplicates that an index has inherited may stay.
  const isChecked = added !== null && !(index.hasDuplicates === true && (isKept || mayRepeat));
  const owner = isChecked ? await findOwner(layout, raw, index, key, added) : null;
  if (owner === null) return { index, removed, added };
  // The pass has yet to reach this document, and will fail there. Its writers need not, unless it
  // expires: the pass may then not notice this write, and give the entry the old expiry.
  if (mayRepeat || (isKept && index.pass !== undefined && old?.expiresAtMs === 0))
    return { index, removed, added: null };
  const fields = index.on.join(' and ');
  const message = `${layout.describe(index.name)} is unique, and another document (details.key) has this ${fields}`;
  throw new SkerryError('ALREADY_EXISTS', message, { details: { reason: 'DUPLICATE', index: index.name, key: owner } });
}

/** Returns another document that has the values of an entry in a unique index. An entry can outlive its document. */
export async function findOwner(
  layout: CollectionLayout,
  raw: RawTransaction,
  index: StoredIndex,
  key: Key,
  entryKey: Buffer,
): Promise<Key | null> {
  if (!index.unique) return null;
  const listRivals = (): ReturnType<RawTransaction['scan']> =>
    raw.scan({ prefix: layout.keys.encodePrefix(toParts(layout.keys.decode(entryKey)).slice(0, -1)) });
  const only = isExclusive(index) ? await raw.getEntry(entryKey) : undefined;
  if (only === null) return null;
  for await (const entry of only === undefined ? listRivals() : [{ ...only, key: entryKey }]) {
    if (entry.value.equals(encodeReference(key))) continue;
    const owner = decodeReference(entry);
    const row = await raw.getEntry(layout.documents.keys.encode(owner));
    if (layout.findEntryKey(index, owner, row)?.equals(entry.key) === true) return owner;
  }
  return null;
}

function toAtomicWrite(
  layout: CollectionLayout,
  { key, row, old }: Replacement,
  changes: readonly EntryChange[],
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
  const { lease, keepExpiry } = expiry;
  const reference = encodeReference(key);
  if (row !== null && lease !== undefined) entries.set(leaseMarker(key), reference, { lease });
  else if (old !== null && old.expiresAtMs !== 0) entries.delete(leaseMarker(key));
  const ttlMs = keepExpiry === true && old !== null ? findTtlMs(old) : toExpiryOptions(expiry.expireIn).expireInMs;
  for (const { index, removed, added } of changes) {
    if (removed !== null) entries.delete(layout.keys.decode(removed));
    // The entries of a lease end one by one, so a unique value could become free before its document is gone.
    const entryExpiry = { expireIn: toEntryTtlMs(ttlMs), lease: index.unique ? undefined : lease };
    if (added !== null) entries.set(layout.keys.decode(added), reference, entryExpiry);
  }
  return write;
}
