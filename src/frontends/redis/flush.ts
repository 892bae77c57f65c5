import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { KnownShard } from '../../client/index.js';
import { areaStart, databaseOfRow, slotOfRow } from './data/rows.js';
import { sweepStep } from './garbage.js';

interface RowRange {
  readonly start: Buffer;
  readonly end: Buffer;
}

/**
 * Deletes the rows of whole databases, shard by shard. A key that is written meanwhile may survive.
 *
 * If a slot spans shards, a collection could be created after the shard with its key was deleted, and then
 * lose its elements with the next shard. The elements in such a slot are therefore removed as garbage.
 */
export async function flushRows(client: KeyspaceClient, { start, end }: RowRange): Promise<void> {
  const spared = findSplitElementAreas(await client.listShards({ startKey: start, endKey: end }), { start, end });
  for (const [at, from] of [start, ...spared.map((area) => area.end)].entries()) {
    const to = spared[at]?.start ?? end;
    if (from.compare(to) < 0) await client.deleteRangeByShard({ start: from, end: to });
  }
  for (const area of spared) {
    for (let from: Buffer | null = area.start; from !== null && from.compare(area.end) < 0;) {
      const large: Buffer[] = [];
      from = await sweepStep(client, from, (elements) => large.push(elements));
      for (const prefix of large) await client.deleteRangeByShard({ prefix });
    }
  }
}

/** Returns the ranges of the element rows of the slots in which a shard begins, in key order. */
function findSplitElementAreas(shards: readonly KnownShard[], { start, end }: RowRange): RowRange[] {
  const areas: RowRange[] = [];
  for (const { startKey } of shards) {
    // A key that is shorter than the prefix of an area precedes all rows of its slot.
    if (startKey.length < start.length || startKey.compare(start) <= 0 || startKey.compare(end) >= 0) continue;
    const [slot, database] = [slotOfRow(startKey), databaseOfRow(startKey)];
    const area = { start: areaStart(slot, 1, database), end: areaStart(slot + 1, 0, database) };
    const isInside = startKey.compare(areaStart(slot, 0, database)) > 0;
    if (isInside && areas.at(-1)?.start.equals(area.start) !== true) areas.push(area);
  }
  return areas;
}
