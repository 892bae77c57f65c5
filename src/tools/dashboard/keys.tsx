import type { KeyMap, Measure } from '../../model/dashboard_responses.js';
import { findKeyspace, KeyspaceSelect } from './controls.js';
import { bytes, count } from './format.js';
import { HeatMap } from './heat_map.js';
import { Choice } from './parts.js';
import { ShardTable } from './shards.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

const measures: Readonly<Record<Measure, string>> = { writes: 'Writes', reads: 'Reads', bytes: 'Bytes' };

/** Shows which key ranges are hot. */
export const keys: View<'keys'> = {
  title: 'Key map',
  everyMs: 5_000,
  controls: renderControls,
  show: (map) => {
    const format = (value: number): string => (map.measure === 'bytes' ? bytes(value) : `${count(value)}/s`);
    const shards = map.rows.reduce((sum, row) => sum + row.shards, 0);
    return (
      <>
        {map.rows.length === 0 ? (
          <p class="none">There is no keyspace yet.</p>
        ) : (
          <HeatMap map={map} name={measures[map.measure]} format={format} />
        )}
        <h2>{`Shards with the most ${measures[map.measure].toLowerCase()} now`}</h2>
        <ShardTable label="Hottest shards" rows={map.hottest} isHash={map.isHash} />
        {map.hottest.length < shards && (
          <p class="none">
            {`These are ${map.hottest.length} of ${count(shards)} shards. `}
            <a href={linkTo('shards', { keyspace: map.keyspace })}>List all</a>
          </p>
        )}
      </>
    );
  },
};

function renderControls(map: KeyMap | null, params: URLSearchParams): VNode {
  const keyspace = findKeyspace(map, params);
  const measure = params.get('by') ?? 'writes';
  return (
    <div class="controls">
      <KeyspaceSelect choice={map} params={params} link={(name) => linkTo('keys', { keyspace: name, by: measure })} />
      <Choice label="Coloured by" options={measures} chosen={measure} link={(by) => linkTo('keys', { keyspace, by })} />
    </div>
  );
}
