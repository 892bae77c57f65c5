import { type HexSpan, isBeforeEnd, subtractSpan, toHexSpan } from '../hex_spans.js';
import { RecordTable } from './record_table.js';
import type { ShardTable } from './shard_table.js';
import type { ShardRecord } from '../state_records.js';

/** Keys that have had this version, and whose current shard has not been reported yet. */
interface Gap extends HexSpan {
  readonly version: number;
}

interface KeyspaceGaps {
  readonly keyspaceId: number;
  /** Gaps may overlap. The higher version counts. */
  readonly gaps: readonly Gap[];
}

/**
 * Keeps the version of keys while no record shows it, as between the reports of the two halves of a split.
 * A late report of a merged shard could otherwise fill the gap (rule 2 of shard_lifecycle.ts). A gap ends
 * with the report of its shard, so there are about as many as there are unreported shards.
 */
export class GapTable extends RecordTable<KeyspaceGaps> {
  put(record: KeyspaceGaps): void {
    this.byId.set(record.keyspaceId, record);
  }

  /** Returns true if the keyspace had gaps. */
  delete(keyspaceId: number): boolean {
    return this.byId.delete(keyspaceId);
  }

  /** Returns the version of the gap at a key, or 0 if there is none. */
  versionAt(keyspaceId: number, encodedKey: Uint8Array): number {
    const gaps = this.get(keyspaceId)?.gaps;
    if (gaps === undefined) return 0;
    const key = Buffer.from(encodedKey).toString('hex');
    const around = gaps.filter(({ start, end }) => start <= key && isBeforeEnd(key, end));
    return Math.max(0, ...around.map(({ version }) => version));
  }

  /** Whether some keys of a descriptor are in a gap with a higher version. */
  hasLaterGap(descriptor: ShardRecord): boolean {
    const { start, end } = toHexSpan(descriptor);
    return (this.get(descriptor.keyspaceId)?.gaps ?? []).some(
      (gap) => gap.version > descriptor.epoch.version && isBeforeEnd(gap.start, end) && isBeforeEnd(start, gap.end),
    );
  }

  /**
   * Keeps a descriptor's version for those of its keys for which the table shows no version as high, and ends
   * the older gaps in its range. Returns whether the row must be written.
   */
  raiseVersions(shards: ShardTable, descriptor: ShardRecord): boolean {
    const { keyspaceId, epoch } = descriptor;
    const span = toHexSpan(descriptor);
    const before = this.get(keyspaceId)?.gaps ?? [];
    const kept = before.flatMap((gap) => (gap.version > epoch.version ? [gap] : subtractSpan(gap, span)));
    const gaps = [...kept, ...findUncovered(shards, descriptor)];
    if (gaps.length === before.length && gaps.every((gap, at) => gap === before[at])) return false;
    if (gaps.length === 0) this.delete(keyspaceId);
    else this.put({ keyspaceId, gaps });
    return true;
  }
}

function findUncovered(shards: ShardTable, descriptor: ShardRecord): Gap[] {
  const { keyspaceId, startKey, endKey, epoch } = descriptor;
  const records = [...shards.in(keyspaceId, startKey, endKey)];
  let uncovered: Gap[] = [{ ...toHexSpan(descriptor), version: epoch.version }];
  for (const [at, record] of records.entries()) {
    if (record.epoch.version < epoch.version) continue;
    // Records can overlap, and a lookup finds one only up to the start of the next.
    const { start, end } = toHexSpan(record);
    const next = records[at + 1]?.startKey.toString('hex');
    const visible = { start, end: next !== undefined && isBeforeEnd(next, end) ? next : end };
    uncovered = uncovered.flatMap((gap) => subtractSpan(gap, visible));
  }
  return uncovered;
}
