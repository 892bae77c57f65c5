import { noKey } from '../../src/model/encoded_key.js';
import { keyspaceNotFound } from '../../src/model/wire_errors.js';
import type { KeyMap, KeyspaceChoice, KeyText, ShardListing, ShardRow } from '../../src/model/dashboard_responses.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { keyBytesShownMax, keyRowsShownMax, rowsShownMax, hottestListedDefault } from '../limits.js';
import type { ClusterMonitor } from '../monitor/cluster_monitor.js';
import type { Steps } from '../paced_work.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { KeyspaceRecord, ShardRecord } from '../state/state_records.js';
import { rejectArgument, TypedFailure } from '../typed_failure.js';
import type { ClusterView } from '../view/cluster_view.js';
import { type FindLoad, type KeyMeasure, measures, project } from '../view/activity/key_columns.js';
import { type PageQuery, parseHexParameter } from './page_query.js';

type Observed = Pick<ClusterMonitor, 'view' | 'history' | 'activity'>;

/**
 * Builds the heat map of one keyspace by key and time. Rows are the ranges of the current shards, with
 * several shards per row if there are many. Columns recorded before a split or merge are projected onto these
 * rows.
 */
export function* buildKeyMap(monitor: Observed, { keyspace = '', by = 'writes' }: PageQuery): Steps<KeyMap> {
  const measure = measures.find((known) => known === by);
  if (measure === undefined) return rejectArgument('by', 'UNKNOWN', `unknown metric: ${by}`);
  const { shown, ...choice } = chooseKeyspace(monitor.view.state, keyspace);
  if (shown === undefined) return { ...choice, measure, columnsAtS: [], rows: [], hottest: [] };
  return { ...choice, measure, ...(yield* buildHeatMap(monitor, shown, measure)) };
}

/** Lists the shards of one keyspace in key order, beginning with the one that holds the encoded key `from`. */
export function* buildShardList({ view, activity }: Observed, query: PageQuery): Steps<ShardListing> {
  const findLoad = yield* activity.measureShards();
  const { shown, ...choice } = chooseKeyspace(view.state, query['keyspace'] ?? '');
  const all = shown === undefined ? [] : view.state.shards.in(shown.keyspaceId, parseHexParameter(query, 'from'));
  const listed = Iterator.from(all).take(rowsShownMax).toArray();
  const shards = listed.map((shard) => buildShardRow(view, findLoad, shard));
  return { ...choice, shards, next: listed.at(-1)?.endKey.toString('hex') ?? '' };
}

/** Selects the keyspace with this name, or the one with the most shards if the name is empty. */
export function chooseKeyspace(state: ClusterState, requested: string): KeyspaceChoice & { shown?: KeyspaceRecord } {
  const keyspaces = [...state.keyspaces.all()]
    .filter(({ phase }) => phase !== 'planning')
    .map((record) => ({ record, name: record.name, shards: state.shards.countShards(record.keyspaceId) }))
    .sort((a, b) => b.shards - a.shards || a.name.localeCompare(b.name));
  const shown = keyspaces.find(({ name }) => requested === '' || name === requested)?.record;
  if (shown === undefined && requested !== '') throw new TypedFailure(keyspaceNotFound(requested, 0));
  return {
    keyspaces: keyspaces.slice(0, rowsShownMax).map(({ name, shards }) => ({ name, shards })),
    keyspacesLeftOut: Math.max(0, keyspaces.length - rowsShownMax),
    keyspace: shown?.name ?? '',
    isHash: shown?.partitioning === Partitioning.HASH,
    ...(shown === undefined ? {} : { shown }),
  };
}

function* buildHeatMap(
  { view, history, activity }: Observed,
  { keyspaceId }: KeyspaceRecord,
  measure: KeyMeasure,
): Steps<Pick<KeyMap, 'columnsAtS' | 'rows' | 'hottest'>> {
  const { state } = view;
  const findLoad = yield* activity.measureShards();
  const shardsPerRow = Math.ceil(state.shards.countShards(keyspaceId) / keyRowsShownMax);
  const starts: Buffer[] = [];
  const rows: { shards: number; hottestShardId: number }[] = [];
  const hottest: { readonly shard: ShardRecord; readonly value: number }[] = [];
  let row = { shards: 0, hottestShardId: 0 };
  let most = -1;
  for (const shard of state.shards.in(keyspaceId)) {
    // The last row also takes the shards that were split off in the meantime.
    if (row.shards % shardsPerRow === 0 && rows.length < keyRowsShownMax) {
      row = { shards: 0, hottestShardId: 0 };
      most = -1;
      rows.push(row);
      starts.push(shard.startKey);
    }
    row.shards++;
    const value =
      measure === 'bytes' ? (view.status(shard.shardId)?.approximateBytes ?? 0) : findLoad(shard.shardId)[measure];
    if (value > most) {
      most = value;
      row.hottestShardId = shard.shardId;
    }
    keepFirst(hottest, { shard, value }, hottestListedDefault, (a, b) => b.value - a.value);
    yield 1;
  }
  const columns: { readonly atWallMs: number; readonly values: number[] }[] = [];
  for (const { atWallMs, keyspaces } of [...history.keys.all]) {
    const bands = keyspaces.get(keyspaceId);
    if (bands === undefined) continue;
    columns.push({ atWallMs, values: project(bands, measure, starts) });
    yield Math.ceil(bands.starts.length / 4);
  }
  return {
    columnsAtS: columns.map(({ atWallMs }) => Math.round(atWallMs / 1_000)),
    rows: rows.map((known, at) => ({
      ...known,
      start: toKeyText(starts[at] ?? noKey),
      values: columns.map(({ values }) => Number((values[at] ?? 0).toPrecision(3))),
    })),
    hottest: hottest.map(({ shard }) => buildShardRow(view, findLoad, shard)),
  };
}

/** Inserts an item into a sorted list, of which only the first items are kept. */
export function keepFirst<T>(list: T[], item: T, lengthMax: number, compare: (a: T, b: T) => number): void {
  list.splice(list.findLastIndex((other) => compare(other, item) <= 0) + 1, 0, item);
  if (list.length > lengthMax) list.pop();
}

export function toKeyText(key: Buffer, bytesMax = keyBytesShownMax): KeyText {
  return { hex: key.subarray(0, bytesMax).toString('hex'), isCut: key.length > bytesMax };
}

export function buildShardRow(
  view: ClusterView,
  findLoad: FindLoad,
  { shardId, startKey, endKey }: ShardRecord,
): ShardRow {
  const status = view.status(shardId);
  const { reads, writes } = findLoad(shardId);
  return {
    shardId,
    start: toKeyText(startKey),
    end: toKeyText(endKey),
    readsPerS: Math.round(reads),
    writesPerS: Math.round(writes),
    bytes: status?.approximateBytes ?? 0,
    keys: status?.approximateKeys ?? 0,
    leaderStoreId: view.findShownLeader(shardId)?.leaderStoreId ?? 0,
  };
}
