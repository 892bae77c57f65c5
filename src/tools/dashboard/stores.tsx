import type { StoreList, StoreRow } from '../../model/dashboard_responses.js';
import { FindInput } from './controls.js';
import { bytes, count, milliseconds, percent, plural, rate } from './format.js';
import { StoreLink, StoreState, Table } from './parts.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Shows the state and load of each store. */
export const stores: View<'stores'> = {
  title: 'Stores',
  everyMs: 2_000,
  controls: (list, params) => (
    <form role="search" onSubmit={(event) => event.preventDefault()}>
      <label>
        {'Find '}
        <FindInput find={params.get('find') ?? ''} placeholder="zone=a, down, 10.0.0.7" onInput={search} />
      </label>
      {list !== null && <p>{countStores(list)}</p>}
    </form>
  ),
  show: ({ stores: rows }) => (
    <Table
      label="Stores"
      rows={rows}
      keyOf={({ storeId }) => storeId}
      none="No store matches."
      columns={[
        { title: 'Store', cell: ({ storeId }) => <StoreLink id={storeId} /> },
        { title: 'State', cell: (row) => <StoreState store={row} /> },
        { title: 'Reads/s', isNumber: true, cell: ({ readsPerS }) => rate(readsPerS) },
        { title: 'Writes/s', isNumber: true, cell: ({ writesPerS }) => rate(writesPerS) },
        { title: 'Read p99', isNumber: true, cell: ({ readP99Ms }) => milliseconds(readP99Ms) },
        { title: 'Write p99', isNumber: true, cell: ({ writeP99Ms }) => milliseconds(writeP99Ms) },
        { title: 'Sync', isNumber: true, cell: ({ syncMs }) => milliseconds(syncMs) },
        { title: 'Loop lag', isNumber: true, cell: ({ lagP99Ms }) => milliseconds(lagP99Ms) },
        { title: 'CPU', isNumber: true, cell: ({ cpuCores }) => percent(cpuCores) },
        { title: 'Leaders', isNumber: true, cell: ({ leaders }) => count(leaders) },
        { title: 'Replicas', isNumber: true, cell: ({ replicas }) => count(replicas) },
        { title: 'Disk', isNumber: true, cell: renderDisk },
        { title: 'Address', cell: ({ address }) => <bdi>{address}</bdi> },
        { title: 'Labels', cell: ({ labels }) => <bdi>{labels}</bdi> },
      ]}
    />
  ),
};

function countStores({ stores: rows, matching }: StoreList): string {
  return rows.length < matching ? `${rows.length} of ${count(matching)} stores` : plural(matching, 'store');
}

function search(find: string): void {
  // Replace the history entry, so that Back does not step through every keystroke.
  location.replace(linkTo('stores', find === '' ? {} : { find }));
}

function renderDisk({ usedBytes, capacityBytes }: StoreRow): VNode {
  return (
    <>
      {bytes(usedBytes)}{' '}
      <meter min={0} max={Math.max(1, capacityBytes)} high={0.85 * capacityBytes} value={usedBytes}>
        {`of ${bytes(capacityBytes)}`}
      </meter>
    </>
  );
}
