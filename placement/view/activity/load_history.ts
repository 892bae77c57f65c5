import { z } from 'zod';
import { addDelays } from '../../../src/model/delay_buckets.js';
import type { Steps } from '../../paced_work.js';
import { clusterRecordPrefix, parseRecord, setRecord } from '../../state/cluster_records.js';
import type { PlacementCommand } from '../../state/commands.js';
import type { ClusterView } from '../cluster_view.js';
import { KeyColumns } from './key_columns.js';
import { type LoadPoint, LoadSeries } from './load_series.js';
import type { RecentActivity, StoreSummary } from './recent_activity.js';

/** The cost of one store's sample, in visits to a shard. */
const workPerStore = 32;

const savedSchema = z.record(z.string(), z.array(z.number().nullable()));

/**
 * The past load of the cluster, its stores and its key ranges. The cluster's is saved for later placement
 * leaders.
 */
export class LoadHistory {
  readonly keys: KeyColumns;
  readonly cluster = new LoadSeries();
  readonly stores = new Map<number, LoadSeries>();
  readonly #view: ClusterView;
  readonly #activity: RecentActivity;

  constructor(view: ClusterView, activity: RecentActivity) {
    this.#view = view;
    this.#activity = activity;
    this.keys = new KeyColumns(view);
    const { metadata } = view.state;
    this.cluster.restore((range) => parseRecord(metadata.get(`${clusterRecordPrefix}load/${range}`), savedSchema));
  }

  /** Takes a sample, and returns the commands that save the history. Call it every loadSampleMs. */
  *sample(atWallMs: number): Steps<PlacementCommand[]> {
    const view = this.#view;
    const points: LoadPoint[] = [];
    for (const { storeId, state } of view.state.stores.all()) {
      if (state === 'tombstone') continue;
      const summary = this.#activity.summarize(storeId);
      const point = summary === null ? null : toPoint(summary);
      const series = this.stores.get(storeId) ?? new LoadSeries();
      this.stores.set(storeId, series);
      series.add(point, atWallMs);
      if (point !== null) points.push(point);
      yield workPerStore;
    }
    this.cluster.add({ ...sumPoints(points), ...countShards(view) }, atWallMs);
    return this.cluster.takeUnsaved().map(([range, samples]) => setRecord(`load/${range}`, samples));
  }
}

type ShardCounts = Pick<LoadPoint, 'unavailableShards' | 'underReplicatedShards'>;
const noShardCounts: ShardCounts = { unavailableShards: null, underReplicatedShards: null };

function countShards(view: ClusterView): ShardCounts {
  view.census.refresh();
  if (!view.isHealthKnown()) return noShardCounts;
  const { withoutLeader, underReplicated } = view.census.unhealthy;
  return { unavailableShards: withoutLeader, underReplicatedShards: underReplicated };
}

function toPoint({ perSecond, ...summary }: StoreSummary): LoadPoint {
  const { reads, writes, conflicts, lockWaits } = perSecond;
  return {
    ...summary,
    ...noShardCounts,
    readsPerS: reads,
    writesPerS: writes,
    conflictsPerS: conflicts,
    lockWaitsPerS: lockWaits,
  };
}

/** Adds up the rates of the stores. The cluster's sync latency and lag are those of its slowest store. */
function sumPoints(points: readonly LoadPoint[]): LoadPoint {
  const values = (read: (point: LoadPoint) => number | null): number[] => points.flatMap((one) => read(one) ?? []);
  const sum = (read: (point: LoadPoint) => number | null): number => values(read).reduce((a, b) => a + b, 0);
  const highest = (found: readonly number[]): number | null => (found.length === 0 ? null : Math.max(...found));
  const readBuckets: number[] = [];
  const writeBuckets: number[] = [];
  for (const point of points) {
    addDelays(readBuckets, point.readBuckets);
    addDelays(writeBuckets, point.writeBuckets);
  }
  return {
    ...noShardCounts,
    readsPerS: sum(({ readsPerS }) => readsPerS),
    writesPerS: sum(({ writesPerS }) => writesPerS),
    errorsPerS: sum(({ errorsPerS }) => errorsPerS),
    conflictsPerS: sum(({ conflictsPerS }) => conflictsPerS),
    lockWaitsPerS: sum(({ lockWaitsPerS }) => lockWaitsPerS),
    cpuCores: sum(({ cpuCores }) => cpuCores),
    residentBytes: sum(({ residentBytes }) => residentBytes),
    syncMs: highest(values(({ syncMs }) => syncMs)),
    lagMs: highest(values(({ lagMs }) => lagMs)),
    readBuckets,
    writeBuckets,
  };
}
