import type { KeyMap, Measure } from '../../model/dashboard_responses.js';
import { bytes, count } from './format.js';
import { HeatMap } from './heat_map.js';
import { keyText } from './key_text.js';
import { Choice, KeyspaceSelect, ShardLink, StoreLink, Table } from './parts.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

const measures: Readonly<Record<Measure, string>> = { writes: 'Writes', reads: 'Reads', bytes: 'Bytes' };

/** Shows which key ranges are hot. */
export const keys: View<'keys'> = {
  title: 'Key map',
  everyMs: 5_000,
  show: (map) => {
    const format = (value: number): string => (map.measure === 'bytes' ? bytes(value) : `${count(value)}/s`);
    return (
      <>
        <Controls {...map} />
        {map.rows.length === 0 ? (
          <p class="none">There is no keyspace yet.</p>
        ) : (
          <HeatMap map={map} name={measures[map.measure]} format={format} />
        )}
        <h2>{`Shards with the most ${measures[map.measure].toLowerCase()} now`}</h2>
        <Table
          label="Hottest shards"
          rows={map.hottest}
          keyOf={({ shardId }) => shardId}
          none="There are no shards."
          columns={[
            { title: 'Shard', cell: ({ shardId }) => <ShardLink id={shardId} /> },
            { title: 'Start key', cell: ({ start }) => <bdi>{keyText(start, map.isHash)}</bdi> },
            { title: 'Writes/s', isNumber: true, cell: ({ writesPerS }) => count(writesPerS) },
            { title: 'Reads/s', isNumber: true, cell: ({ readsPerS }) => count(readsPerS) },
            { title: 'Size', isNumber: true, cell: ({ bytes: size }) => bytes(size) },
            { title: 'Keys', isNumber: true, cell: ({ keys: held }) => count(held) },
            { title: 'Leader', cell: ({ leaderStoreId: id }) => (id === 0 ? 'none' : <StoreLink id={id} />) },
          ]}
        />
      </>
    );
  },
};

function Controls({ measure, ...choice }: KeyMap): VNode {
  const { keyspace } = choice;
  return (
    <form>
      <KeyspaceSelect
        choice={choice}
        choose={(requested) => (location.hash = linkTo('keys', { keyspace: requested, by: measure }))}
      />
      <Choice label="Coloured by" options={measures} chosen={measure} link={(by) => linkTo('keys', { keyspace, by })} />
    </form>
  );
}
