import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode } from '../../errors.js';
import { toExpiryOptions } from '../../kv/atomic.js';
import type { Key } from '../../kv/key_codec.js';
import type { CollectionCatalog } from './catalog.js';
import { findEntryKeys, listEntryKeys, toEntryTag } from './entry_keys.js';
import {
  encodeReference,
  type CollectionLayout,
  leaseMarker,
  type StoredIndex,
  toEntryTtlMs,
  touchMarker,
} from './layout.js';
import { PendingMarks } from './pending_marks.js';
import type { Duration } from '../../core/time_values.js';

/** Changes the expiry of a document and of its index entries. Resolves with whether the document exists. */
export async function touchDocument(
  catalog: CollectionCatalog,
  raw: RawTransaction,
  key: Key,
  expireIn: Duration | null,
): Promise<boolean> {
  const { layout } = catalog;
  const { expireInMs } = toExpiryOptions(expireIn);
  const [encoded, marker] = [layout.documents.keys.encode(key), layout.keys.encode(leaseMarker(key))];
  const [stored = null, row = null, leased = null] = await raw.getEntries([catalog.key, encoded, marker]);
  if (row === null) return false;
  const definition = await catalog.resolve(stored, raw);
  const { indexes } = definition;
  const wanted = indexes.flatMap((index) => listEntries(layout, index, key, row));
  const entries = await raw.getEntries(wanted.map(({ entryKey }) => entryKey));

  const value = encodeReference(key);
  const entryTtlMs = toEntryTtlMs(expireInMs);
  const marks = new PendingMarks(catalog, definition);
  for (const index of indexes) marks.markChanged(index, key, leased === null ? entryTtlMs : undefined);
  raw.add({ type: 'touch', key: encoded, expireInMs: expireInMs ?? null });
  raw.add({ type: 'set', key: layout.keys.encode(touchMarker(key)), value, ...toExpiryOptions(toEntryTtlMs(0)) });
  if (leased !== null) raw.add({ type: 'touch', key: marker, expireInMs: expireInMs ?? null });
  for (const [at, { index, entryKey, tag, isRead }] of wanted.entries()) {
    const entry = entries[at] ?? null;
    // During a build, or after a plain write, the entry can belong to a duplicate.
    if (entry !== null && !entry.value.equals(value)) {
      if (isRead) marks.markDuplicate(index, key);
      continue;
    }
    // A new revision makes a concurrent build read the expiry again, but would detach the entry from its lease.
    if (leased === null) raw.add({ type: 'set', key: entryKey, tag, value, ...toExpiryOptions(entryTtlMs) });
    else if (entry !== null && entry.expiresAtMs !== 0) {
      raw.add({ type: 'touch', key: entryKey, expireInMs: entryTtlMs ?? null });
    }
  }
  marks.addTo(raw, definition);
  return true;
}

/** Like the client, a collection can touch a document that it cannot read. */
function listEntries(
  layout: CollectionLayout,
  index: StoredIndex,
  key: Key,
  row: DecodedRow,
): { index: StoredIndex; entryKey: Buffer; tag: number; isRead: boolean }[] {
  try {
    const keys = findEntryKeys(layout, index, key, row);
    return listEntryKeys(keys).map((entryKey) => ({
      index,
      entryKey,
      tag: toEntryTag(keys, entryKey),
      isRead: entryKey === keys.read,
    }));
  } catch (error) {
    if (!hasErrorCode(error, 'UNREADABLE')) throw error;
    return [];
  }
}
