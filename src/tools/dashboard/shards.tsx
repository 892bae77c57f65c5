import type { ShardRow } from '../../model/dashboard_responses.js';
import { KeyspaceSelect, Pager } from './controls.js';
import { bytes, count, estimate } from './format.js';
import { keyText } from './key_text.js';
import { ShardLink, State, StoreLink, Table } from './parts.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Lists all shards of a keyspace with their leaders. */
export const shards: View<'shards'> = {
  title: 'Shards',
  everyMs: 2_000,
  controls: (list, params) => (
    <div class="controls">
      <KeyspaceSelect choice={list} params={params} link={(keyspace) => linkTo('shards', { keyspace })} />
    </div>
  ),
  show: (list, params) => (
    <>
      <ShardTable label="Shards" rows={list.shards} isHash={list.isHash} />
      <Pager page="shards" items="shards" params={params} response={list} />
    </>
  ),
};

export function ShardTable(props: { label: string; rows: readonly ShardRow[]; isHash: boolean }): VNode {
  return (
    <Table
      label={props.label}
      rows={props.rows}
      keyOf={({ shardId }) => shardId}
      none="There are no shards."
      columns={[
        { title: 'Shard', cell: ({ shardId }) => <ShardLink id={shardId} /> },
        {
          title: 'Leader',
          cell: ({ leaderStoreId: id }) => (id === 0 ? <State tone="bad">none</State> : <StoreLink id={id} />),
        },
        { title: 'Start key', cell: ({ start }) => <bdi>{keyText(start, props.isHash)}</bdi> },
        { title: 'Writes/s', isNumber: true, cell: ({ writesPerS }) => count(writesPerS) },
        { title: 'Reads/s', isNumber: true, cell: ({ readsPerS }) => count(readsPerS) },
        { title: 'Size', isNumber: true, cell: (row) => bytes(row.bytes) },
        { title: 'Keys', isNumber: true, cell: ({ keys }) => estimate(keys) },
      ]}
    />
  );
}
