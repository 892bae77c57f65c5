import { firstIndex } from '../../base/first_index.js';
import { dataRange, type RowRange } from '../../storage/keys.js';
import { emptyBytes } from '../../net/wire/reader.js';
import type { ReplayedReplica } from './replay_shards.js';

/** A range of engine keys, and the replicas that hold all of it, the preferred one first. */
export interface PlannedRange extends RowRange {
  readonly replicas: ReplayedReplica[];
}

/**
 * Divides a keyspace at every boundary of a replica. `replicas` are in order of preference. Replicas that
 * missed a split or merge have other bounds, so they may be the fallback for only a part of a shard.
 */
export function planRanges(keyspaceId: number, replicas: readonly ReplayedReplica[]): PlannedRange[] {
  const whole = dataRange(keyspaceId, emptyBytes, emptyBytes);
  const bounds = [whole, ...replicas.map(({ machine }) => machine.shardKeys)]
    .flatMap(({ start, end }) => [start, end])
    .sort((a, b) => a.compare(b));
  const ranges: PlannedRange[] = [];
  let start = whole.start;
  for (const end of bounds) {
    if (!end.equals(start)) ranges.push({ start, end, replicas: [] });
    start = end;
  }
  const indexOf = (bound: Buffer): number => firstIndex(ranges.length, (at) => ranges[at]?.start.compare(bound) !== -1);
  for (const replica of replicas) {
    const { start, end } = replica.machine.shardKeys;
    for (const range of ranges.slice(indexOf(start), indexOf(end))) range.replicas.push(replica);
  }
  return ranges;
}
