import type { StoreActivity } from '../../../src/gen/skerry/v1/activity.js';
import { noKey } from '../../../src/model/encoded_key.js';
import { keyBandsMax, keyColumnsMax, mappedShardsPerSample, samplesPerColumn } from '../../limits.js';
import type { Steps } from '../../paced_work.js';
import type { ClusterView } from '../cluster_view.js';
import { RecentActivity, type ShardLoad } from './recent_activity.js';

export type FindLoad = (shardId: number) => ShardLoad;

/** The metrics that the key map can show: reads per second, writes per second, or bytes. */
export const measures = ['reads', 'writes', 'bytes'] as const;
export type KeyMeasure = (typeof measures)[number];

/** The load of one keyspace at one time, by key range (band). Each band ends where the next one begins. */
export interface Bands extends Readonly<Record<KeyMeasure, Float32Array>> {
  readonly starts: readonly Buffer[];
}

export interface KeyColumn {
  readonly atWallMs: number;
  readonly keyspaces: ReadonlyMap<number, Bands>;
}

/** Limits the reports that a column keeps. Only a very large cluster has longer columns. */
const columnWindowMs = 30_000;

/** The recent load by key range and time. Its size is bounded regardless of the number of shards. */
export class KeyColumns {
  /** Oldest first. */
  readonly all: KeyColumn[] = [];
  readonly #view: ClusterView;
  /** The reports since the last column, so that each request counts in exactly one. */
  #activity: RecentActivity;
  #samplesUntilColumn = 0;

  constructor(view: ClusterView) {
    this.#view = view;
    this.#activity = new RecentActivity(view, columnWindowMs);
  }

  record(storeId: number, activity: StoreActivity): void {
    this.#activity.record(storeId, { ...activity, keyspaces: [], keys: [] }, undefined);
  }

  /** Adds a column if one is due. Call it every loadSampleMs. */
  *sample(atWallMs: number): Steps {
    if (--this.#samplesUntilColumn > 0) return;
    const view = this.#view;
    const { state } = view;
    this.#samplesUntilColumn = Math.max(samplesPerColumn, state.shards.size / mappedShardsPerSample);
    const activity = this.#activity;
    this.#activity = new RecentActivity(view, columnWindowMs);
    const findLoad = yield* activity.measureShards();
    const shardsPerBand = Math.max(1, Math.ceil(state.shards.size / keyBandsMax));
    const before = this.all.at(-1)?.keyspaces;
    const keyspaces = new Map<number, Bands>();
    for (const { keyspaceId } of state.keyspaces.all()) {
      const count = Math.ceil(state.shards.countShards(keyspaceId) / shardsPerBand);
      // Limit the number of keyspaces. In a cluster with very many, most have no load to show.
      if (count === 0 || keyspaces.size === keyBandsMax) continue;
      const bands = yield* computeBands(view, findLoad, keyspaceId, count, shardsPerBand, before?.get(keyspaceId));
      keyspaces.set(keyspaceId, bands);
    }
    this.all.push({ atWallMs, keyspaces });
    if (this.all.length > keyColumnsMax) this.all.shift();
  }
}

function* computeBands(
  view: ClusterView,
  findLoad: FindLoad,
  keyspaceId: number,
  count: number,
  shardsPerBand: number,
  before: Bands | undefined,
): Steps<Bands> {
  const starts: Buffer[] = [];
  const reads = new Float32Array(count);
  const writes = new Float32Array(count);
  const bytes = new Float32Array(count);
  let at = 0;
  for (const { shardId, startKey } of view.state.shards.in(keyspaceId)) {
    yield 1;
    // The last band also takes the shards that were split off in the meantime.
    const band = Math.min(count - 1, Math.floor(at++ / shardsPerBand));
    if (band === starts.length) starts.push(startKey);
    const status = view.status(shardId);
    if (status === undefined) continue;
    const load = findLoad(shardId);
    reads[band] = (reads[band] ?? 0) + load.reads;
    writes[band] = (writes[band] ?? 0) + load.writes;
    bytes[band] = (bytes[band] ?? 0) + status.approximateBytes;
  }
  // Usually no shard was split, so consecutive columns can share one array of start keys.
  const isSame = before?.starts.length === starts.length && starts.every((start, i) => start === before.starts[i]);
  return { starts: isSame ? before.starts : starts, reads, writes, bytes };
}

/**
 * Projects bands onto rows with different boundaries. A band's value is spread evenly over the rows it
 * overlaps.
 */
export function project(bands: Bands, measure: KeyMeasure, rows: readonly Buffer[]): number[] {
  const out = new Array<number>(rows.length).fill(0);
  const isUpTo = (row: number, key: Buffer): boolean => Buffer.compare(rows[row] ?? noKey, key) <= 0;
  let first = 0;
  bands.starts.forEach((start, band) => {
    const end = bands.starts[band + 1];
    while (first + 1 < rows.length && isUpTo(first + 1, start)) first++;
    let last = first;
    while (last + 1 < rows.length && (end === undefined || Buffer.compare(rows[last + 1] ?? noKey, end) < 0)) last++;
    const share = (bands[measure][band] ?? 0) / (last - first + 1);
    for (let row = first; row <= last; row++) out[row] = (out[row] ?? 0) + share;
  });
  return out;
}
