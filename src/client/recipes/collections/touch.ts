import { asMaintaining } from '../../core/mutations.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { toExpiryOptions } from '../../kv/atomic.js';
import type { Key } from '../../kv/key_codec.js';
import type { CollectionCatalog } from './catalog.js';
import { encodeReference, leaseMarker, toEntryTtlMs, touchMarker } from './layout.js';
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
  const { indexes } = await catalog.resolveForWrite(stored, raw, false);
  // A program without the document's codec must fail, or the entries would expire before the document.
  if (indexes.length > 0) layout.checkCodec(key, row);
  const entryKeys = indexes.flatMap((index) => layout.findEntryKey(index, key, row) ?? []);
  const entries = await raw.getEntries(entryKeys);

  const value = encodeReference(key);
  const entryTtlMs = toEntryTtlMs(expireInMs);
  raw.add(asMaintaining({ type: 'touch', key: encoded, expireInMs: expireInMs ?? null }));
  raw.add({ type: 'set', key: layout.keys.encode(touchMarker(key)), value, ...toExpiryOptions(toEntryTtlMs(0)) });
  if (leased !== null) raw.add({ type: 'touch', key: marker, expireInMs: expireInMs ?? null });
  for (const [at, entryKey] of entryKeys.entries()) {
    const entry = entries[at] ?? null;
    // During a pass, the entry can belong to a duplicate.
    if (entry !== null && !entry.value.equals(value)) continue;
    // A new revision makes a concurrent pass read the expiry again, but would detach the entry from its lease.
    if (leased === null) raw.add({ type: 'set', key: entryKey, value, ...toExpiryOptions(entryTtlMs) });
    else if (entry !== null && entry.expiresAtMs !== 0) {
      raw.add({ type: 'touch', key: entryKey, expireInMs: entryTtlMs ?? null });
    }
  }
  return true;
}
