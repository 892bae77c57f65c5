import { noKey } from '../../src/model/encoded_key.js';
import { keyspaceNotFound } from '../../src/model/wire_errors.js';
import type { KeyMap, KeyListRow, KeyspaceChoice, KeyText, ShardRow } from '../../src/model/dashboard_responses.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { keyBytesShownMax, keyRowsShownMax, rowsShownMax, hottestListedDefault } from '../limits.js';
import type { ClusterMonitor } from '../leader/cluster_monitor.js';
import type { Steps } from '../paced_work.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { KeyspaceRecord, ShardRecord } from '../state/state_records.js';
import { rejectArgument, TypedFailure } from '../typed_failure.js';
import type { ClusterView } from '../view/cluster_view.js';
import { type FindLoad, type KeyMeasure, measures, project } from '../view/key_columns.js';

type Observed = Pick<ClusterMonitor, 'view' | 'history' | 'activity'>;

/**
 * Builds the heat map of one keyspace by key and time. Rows are the ranges of the current shards, with
 * several shards per row if there are many. Columns recorded before a split or merge are projected onto these
 * rows.
 */
export function* buildKeyMap(
  monitor: Observed,
  { keyspace: requested = '', by = 'writes' }: Readonly<Record<string, string>>,
): Steps<KeyMap> {
  const { state } = monitor.view;
  const measure = measures.find((known) => known === by);
  if (measure === undefined) return rejectArgument('by', 'UNKNOWN', `unknown metric: ${by}`);
  const { shown, ...choice } = chooseKeyspace(state, requested);
  return {
    ...choice,
    measure,
    ...(shown === undefined ? { columnsAtS: [], rows: [], hottest: [] } : yield* buildHeatMap(monitor, shown, measure)),
  };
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
  const rows: Pick<KeyListRow, 'shards' | 'hottestShardId'>[] = [];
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
    keepLargest(hottest, { shard, value });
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

/** Inserts an item into a bounded list that is sorted in descending order. */
function keepLargest<T extends { readonly value: number }>(list: T[], item: T): void {
  if (list.length === hottestListedDefault && item.value <= (list.at(-1)?.value ?? 0)) return;
  const at = list.findIndex(({ value }) => value < item.value);
  list.splice(at === -1 ? list.length : at, 0, item);
  if (list.length > hottestListedDefault) list.pop();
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
