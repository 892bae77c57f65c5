import { scanBytesMax } from '../../src/base/limits.js';
import type { Engine, EngineBatch } from '../../src/storage/engine.js';
import { dataRange, ttlIndexKey, ttlIndexEndSecond } from '../../src/storage/keys.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { readExpiresAtMs, mayExpire, rowHeaderBytesMax } from '../../src/net/wire/row_codec.js';
import { pagesIn } from '../../src/storage/scan_options.js';
import { indexEntriesPerTtl, pageRowsMax } from '../limits.js';
import type { AppliedChange, ChangeListener } from '../shard/applied_changes.js';
import type { ShardState } from '../shard/shard_state.js';

const empty: Buffer = Buffer.alloc(0);

/**
 * The store's TTL index. It has a row for each entry with an expiry, sorted by time across
 * all shards (src/storage/keys.ts). The sweeper reads only the index rows that are due, so idle shards cost
 * nothing.
 *
 * An index row only says when to check an entry and may be stale. It is written in the same engine batch as
 * its entry and may outlive it. The invariant is that each entry with an expiry has an index row at or before
 * that expiry (INV-50). A renewed entry therefore keeps its index row, and gets a new one when the old one is
 * due. A set does not know the previous expiry and always writes an index row. The index rows of long TTLs
 * are rounded down, so that repeated sets share them.
 */
export class TtlIndex {
  /**
   * No unprocessed index row is earlier than this second. Infinity means that there are none. It starts at 0,
   * so that the first round scans all index rows.
   */
  earliestSecond = 0;
  /** The index rows that writes have added since the start. The sweeper sets its pace by them. */
  writtenRows = 0;
  /** From this many on, the store rejects entries with an expiry. The sweeper sets it while far behind. */
  writtenRowsMax = Infinity;

  /**
   * Adds an index row for an entry. Pass the remaining TTL as `ttlMs` if the entry may be set repeatedly. It
   * then has at most 2 * indexEntriesPerTtl index rows, and each is early by less than `ttlMs /
   * indexEntriesPerTtl`.
   */
  add(batch: EngineBatch, dataKey: Buffer, expiresAtMs: number, ttlMs = 0): void {
    const spacing = 2 ** Math.floor(Math.log2(Math.max(1, ttlMs / 1000 / indexEntriesPerTtl)));
    const exact = expirySecond(expiresAtMs);
    const second = exact - (exact % spacing);
    this.scanFrom(second);
    const { keep } = batch;
    batch.keep = false;
    batch.put(ttlIndexKey(second, dataKey), empty);
    batch.keep = keep;
  }

  /** Makes the next round start at this second or earlier. */
  scanFrom(second: number): void {
    this.earliestSecond = Math.min(this.earliestSecond, second);
  }
}

/** Adds the index rows for the entries that one replica writes (INV-50). */
export class TtlIndexer implements ChangeListener {
  readonly #index: TtlIndex;
  readonly #shard: { readonly state: ShardState };

  constructor(index: TtlIndex, shard: { readonly state: ShardState }) {
    this.#index = index;
    this.#shard = shard;
  }

  changed(change: AppliedChange, batch: EngineBatch): void {
    if (change.kind !== 'set' || !mayExpire(change.head)) return;
    const expiresAtMs = readExpiresAtMs(change.head);
    const hasEarlierEntry = change.previousExpiryMs > 0 && change.previousExpiryMs <= expiresAtMs;
    if (hasEarlierEntry) return;
    const { state } = this.#shard;
    state.noteExpiry();
    this.#index.writtenRows++;
    this.#index.add(batch, change.key, expiresAtMs, expiresAtMs - state.clock.timeUs / 1000);
  }
}

/** The first full second at which the entry has expired. The result is capped at the year 2106. */
export function expirySecond(expiresAtMs: number): number {
  return Math.min(Math.ceil(expiresAtMs / 1000), ttlIndexEndSecond - 1);
}

/** Rebuilds the index rows of a shard after they were lost or after a snapshot, which does not contain them. */
export async function rebuildTtlIndex(engine: Engine, ttlIndex: TtlIndex, shard: Shard): Promise<void> {
  const { start, end } = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
  const limits = { limit: pageRowsMax, maxBytes: scanBytesMax, valueBytesMax: rowHeaderBytesMax };
  for await (const page of pagesIn(engine, { start, end, ...limits })) {
    const batch = engine.newBatch();
    for (const { key, value } of page.rows) if (mayExpire(value)) ttlIndex.add(batch, key, readExpiresAtMs(value));
    if (batch.count > 0) await engine.write(batch);
  }
}
