import type { RateRow } from '../../model/dashboard_responses.js';
import { bytes, rate } from './format.js';
import { Choice, KeyspaceLink, ShardLink, StoreLink, Table, type TableColumn } from './parts.js';
import { FilterNote, Findings, showKey } from './request_parts.js';
import { Fragment, h } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

const rankings = { requests: 'Requests', reads: 'Reads', writes: 'Writes', bytes: 'Bytes', contention: 'Contention' };

const rateColumns: readonly TableColumn<RateRow>[] = [
  { title: 'Reads/s', isNumber: true, cell: (row) => rate(row.readsPerS) },
  { title: 'Writes/s', isNumber: true, cell: (row) => rate(row.writesPerS) },
  { title: 'Bytes/s', isNumber: true, cell: (row) => bytes(Math.round(row.readBytesPerS + row.writtenBytesPerS)) },
  { title: 'Lock waits/s', isNumber: true, cell: (row) => rate(row.lockWaitsPerS) },
  { title: 'Conflicts/s', isNumber: true, cell: (row) => rate(row.conflictsPerS) },
];

/** Shows the keys and shards with the most load in the last few seconds. */
export const hot: View<'hot'> = {
  title: 'Hot keys',
  everyMs: 2_000,
  show: ({ filter, by, findings, keys, shards }, params) => (
    <>
      <Findings findings={findings} />
      <div class="controls">
        <Choice
          label="Ranked by"
          options={rankings}
          chosen={by}
          link={(wanted) => linkTo('hot', { ...Object.fromEntries(params), by: wanted })}
        />
        <FilterNote page="hot" filter={filter} />
        <p>The last five seconds. The rates of keys are estimated from samples.</p>
      </div>
      <Table
        label="Hot keys"
        rows={keys}
        keyOf={(row) => keys.indexOf(row)}
        none="No key stands out."
        columns={[
          { title: 'Key', cell: showKey },
          { title: 'Keyspace', cell: ({ keyspace }) => <KeyspaceLink name={keyspace} /> },
          { title: 'Shard', cell: ({ shardId }) => <ShardLink id={shardId} /> },
          ...rateColumns,
        ]}
      />
      <h2>Hot shards</h2>
      <Table
        label="Hot shards"
        rows={shards}
        keyOf={({ shardId }) => shardId}
        none="No shard has such requests."
        columns={[
          { title: 'Shard', cell: ({ shardId }) => <ShardLink id={shardId} /> },
          { title: 'Keyspace', cell: ({ keyspace }) => <KeyspaceLink name={keyspace} /> },
          { title: 'Leader', cell: ({ leaderStoreId: id }) => (id === 0 ? 'none' : <StoreLink id={id} />) },
          ...rateColumns,
        ]}
      />
    </>
  ),
};
