import { sortCopies } from '../../../placement/recovery/copy_order.js';
import { KeySegments } from '../../../placement/recovery/key_segments.js';
import type { Copy } from '../../../placement/recovery/shard_groups.js';
import type { ClusterState } from '../../../placement/state/cluster_state.js';
import type { HexSpan } from '../../../placement/state/hex_spans.js';
import { toShardRecord } from '../../../placement/state/state_records.js';
import { must } from '../../base/assert.js';
import { SurveyedReplica } from '../../gen/skerry/v1/placement.js';
import { emptyBytes } from '../../net/wire/reader.js';
import { dataRange, type RowRange } from '../../storage/keys.js';
import type { ReplayedReplica } from './replay_shards.js';

/** A range of engine keys, and the replicas that hold all of it, the preferred one first. */
export interface PlannedRange extends RowRange {
  readonly replicas: ReplayedReplica[];
}

/**
 * Orders the replicas of one keyspace as a recovery does, except that intact ones come first. A store that was
 * removed from the cluster comes last, because `skerry recover` may have replaced the history of its shards. For
 * the same reason, no copy of the same version wins against a replica that has all acknowledged writes.
 */
export function sortByPreference(
  replicas: readonly ReplayedReplica[],
  placement: Pick<ClusterState, 'wasRemoved'> | null,
): ReplayedReplica[] {
  const copies = replicas.map((source) => {
    const isRemoved = placement?.wasRemoved(source.store.source.id) === true;
    const lag = isRemoved && source.isRemnant !== true ? 'its store was removed from the cluster' : source.lag;
    const rank = (source.corruption === null ? 0 : 2) + Number(isRemoved);
    return { ...toCopy(source), rank, source: { ...source, lag } };
  });
  return sortCopies(copies)
    .sort(
      (a, b) =>
        a.rank - b.rank ||
        b.shard.epoch.version - a.shard.epoch.version ||
        Number(a.source.lag !== null) - Number(b.source.lag !== null),
    )
    .map(({ source }) => source);
}

/** Only applied entries can be read, so they count as the end of the log. */
function toCopy({ store, machine: { shard, replicaId, applied }, isRemnant }: ReplayedReplica): Copy {
  const position = { lastTerm: applied.term, lastIndex: applied.index, hasOwnPosition: true };
  return {
    storeId: store.source.id,
    shard: must(toShardRecord(shard), 'a shard with an epoch'),
    replica: SurveyedReplica.create({ replicaId, isRemnant, ...position }),
  };
}

/**
 * Divides a keyspace at every boundary of a replica. `replicas` are in order of preference. Replicas that
 * missed a split or merge have other bounds, so they may be the fallback for only a part of a shard.
 */
export function planRanges(keyspaceId: number, replicas: readonly ReplayedReplica[]): PlannedRange[] {
  const toSpan = ({ start, end }: RowRange): HexSpan => ({ start: start.toString('hex'), end: end.toString('hex') });
  const whole = toSpan(dataRange(keyspaceId, emptyBytes, emptyBytes));
  const spans = [whole, ...replicas.map(({ machine }) => toSpan(machine.shardKeys))];
  const bounds = new Set(spans.flatMap(({ start, end }) => [start, end]));
  const segments = new KeySegments(bounds, (span) => ({ ...span, replicas: new Array<ReplayedReplica>() }));
  for (const replica of replicas)
    for (const segment of segments.within(toSpan(replica.machine.shardKeys))) segment.replicas.push(replica);
  return segments
    .within(whole)
    .map(({ start, end, replicas }) => ({ start: Buffer.from(start, 'hex'), end: Buffer.from(end, 'hex'), replicas }));
}
