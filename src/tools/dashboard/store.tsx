import type { StoreDetail } from '../../model/dashboard_responses.js';
import { bytes, count, duration, estimate, milliseconds, percent, plural, rate } from './format.js';
import { keyText } from './key_text.js';
import { LoadCharts } from './load_charts.js';
import {
  type Figure,
  Figures,
  KeyspaceLink,
  ShardLink,
  StoreLink,
  StoreState,
  Table,
  PendingChanges,
} from './parts.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Shows one store: its process, its disk, its load and its shards. */
export const store: View<'store'> = {
  title: 'Store',
  everyMs: 2_000,
  show: (detail, params) => {
    const { storeId, address, labels } = detail.store;
    return (
      <>
        <h2>{`Store ${storeId}`}</h2>
        <p class="summary">
          <StoreState store={detail.store} />
          <bdi>{address}</bdi>
          {labels !== '' && <bdi>{labels}</bdi>}
          <a href={linkTo('hot', { store: storeId })}>Its hot keys</a>
          <a href={linkTo('slow', { store: storeId })}>Its slow requests</a>
        </p>
        <Figures figures={listFigures(detail)} />
        <LoadCharts
          page="store"
          params={params}
          samples={detail.samples}
          names={['requests', 'reads', 'writes', 'delays', 'cpu', 'memory']}
        />
        <RoundTrips {...detail} />
        <Shards {...detail} />
        {detail.wishes.length > 0 && (
          <details>
            <summary>Why placement does or does not move shards here</summary>
            <PendingChanges wishes={detail.wishes} />
          </details>
        )}
      </>
    );
  },
};

/** The values of `engine.kind`. */
const engines: Readonly<Record<string, string>> = {
  rocksdb: 'on RocksDB',
  'rocksdb-dev': 'on the development engine',
  any: 'on the first engine that loads',
};

function listFigures({ store: row, version, engine, isAccelerated, uptimeMs, residentBytes }: StoreDetail): Figure[] {
  return [
    ['Version', isAccelerated ? 'on RocksDB with the accelerator' : (engines[engine] ?? engine), version],
    ['Uptime', 'since the last start', uptimeMs === null ? '–' : duration(uptimeMs)],
    ['CPU', 'of one core', percent(row.cpuCores)],
    ['Memory', 'resident', residentBytes === null ? '–' : bytes(residentBytes)],
    ['Event loop lag', '99th percentile', milliseconds(row.lagP99Ms)],
    ['Sync latency', 'mean', milliseconds(row.syncMs)],
    ['Disk used', `of ${bytes(row.capacityBytes)}`, bytes(row.usedBytes)],
    ...listSpaceFigures(row.space),
  ];
}

function listSpaceFigures(space: StoreDetail['store']['space']): Figure[] {
  if (space === null) return [];
  return [
    ['Live', 'data and Raft log', bytes(space.liveBytes)],
    ['Dead', 'awaits collection', bytes(space.deadBytes)],
    ['Pinned', 'by open snapshots', bytes(space.pinnedBytes)],
    ['Reserved', `of ${bytes(space.freeBytes)} free`, bytes(space.reservedBytes)],
  ];
}

function RoundTrips({ roundTrips }: StoreDetail): VNode {
  return (
    <>
      <h3>Round trips to other stores</h3>
      <Table
        label="Round trips"
        rows={roundTrips}
        keyOf={({ storeId }) => storeId}
        none="The store has reported no round trips."
        columns={[
          { title: 'To', cell: ({ storeId }) => <StoreLink id={storeId} /> },
          { title: 'Mean', isNumber: true, cell: ({ meanMs }) => milliseconds(meanMs) },
          { title: 'Late', isNumber: true, cell: ({ lateShare }) => percent(lateShare) },
        ]}
      />
    </>
  );
}

function Shards({ store: { replicas, leaders }, shards }: StoreDetail): VNode {
  return (
    <>
      <h3>{`${plural(replicas, 'shard')}, of which it leads ${count(leaders)}`}</h3>
      <Table
        label="Shards"
        rows={shards}
        keyOf={({ shardId }) => shardId}
        none="The store has no replicas."
        columns={[
          { title: 'Shard', cell: ({ shardId }) => <ShardLink id={shardId} /> },
          { title: 'Keyspace', cell: ({ keyspace }) => <KeyspaceLink name={keyspace} /> },
          { title: 'Start key', cell: ({ start, isHash }) => <bdi>{keyText(start, isHash)}</bdi> },
          { title: 'Role', cell: ({ role }) => role },
          { title: 'Reads/s', isNumber: true, cell: ({ readsPerS }) => rate(readsPerS) },
          { title: 'Writes/s', isNumber: true, cell: ({ writesPerS }) => rate(writesPerS) },
          { title: 'Size', isNumber: true, cell: (shard) => bytes(shard.bytes) },
          { title: 'Keys', isNumber: true, cell: ({ keys }) => estimate(keys) },
        ]}
      />
      {shards.length < replicas && <p class="none">{`These are the ${shards.length} busiest shards.`}</p>}
    </>
  );
}
