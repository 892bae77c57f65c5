import type { StoreRow } from './answers.js';
import { bytes, count, milliseconds, plural } from './format.js';
import { State, StoreLink, Table, Wishes } from './parts.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Shows the state and load of each store. */
export const stores: View<'stores'> = {
  title: 'Stores',
  everyMs: 2_000,
  show: ({ stores: rows, matching }, about) => {
    const find = about.get('find') ?? '';
    return (
      <>
        <form role="search">
          <label>
            {'Find '}
            <input type="search" name="find" value={find} placeholder="zone=a, down, 10.0.0.7" onInput={search} />
          </label>
          <p>{rows.length < matching ? `${rows.length} of ${count(matching)} stores` : plural(matching, 'store')}</p>
        </form>
        <Table
          label="Stores"
          rows={rows}
          keyOf={({ storeId }) => storeId}
          none="No store matches."
          columns={[
            { title: 'Store', cell: ({ storeId }) => <StoreLink id={storeId} /> },
            { title: 'State', cell: stateOf },
            { title: 'Reads/s', isNumber: true, cell: ({ readsPerS }) => count(readsPerS) },
            { title: 'Writes/s', isNumber: true, cell: ({ writesPerS }) => count(writesPerS) },
            { title: 'Write p99', isNumber: true, cell: ({ writeP99Ms }) => milliseconds(writeP99Ms) },
            { title: 'Sync p99', isNumber: true, cell: ({ syncP99Ms }) => milliseconds(syncP99Ms) },
            { title: 'Loop lag p99', isNumber: true, cell: ({ lagP99Ms }) => milliseconds(lagP99Ms) },
            { title: 'Leaders', isNumber: true, cell: ({ leaders }) => count(leaders) },
            { title: 'Replicas', isNumber: true, cell: ({ replicas }) => count(replicas) },
            { title: 'Disk', isNumber: true, cell: diskOf },
            { title: 'Address', cell: ({ address }) => <bdi>{address}</bdi> },
            { title: 'Labels', cell: ({ labels }) => <bdi>{labels}</bdi> },
          ]}
        />
      </>
    );
  },
};

function search({ currentTarget }: { readonly currentTarget: HTMLInputElement }): void {
  const find = currentTarget.value;
  // Replace the history entry, so that Back does not step through every keystroke.
  location.replace(linkTo('stores', find === '' ? {} : { find }));
}

function stateOf({ state, remarks }: StoreRow): VNode {
  const tone = remarks.length > 0 ? 'bad' : state === 'up' ? 'good' : 'calm';
  return <State tone={tone}>{[state, ...remarks].join(', ')}</State>;
}

function diskOf({ usedBytes, capacityBytes }: StoreRow): VNode {
  return (
    <>
      {bytes(usedBytes)}{' '}
      <meter min={0} max={Math.max(1, capacityBytes)} high={0.85 * capacityBytes} value={usedBytes}>
        {`of ${bytes(capacityBytes)}`}
      </meter>
    </>
  );
}

/** Explains why a store gains or loses shards. */
export const store: View<'store'> = {
  title: 'Store',
  everyMs: 2_000,
  show: ({ storeId, wishes }) => (
    <>
      <h2>{`Scheduling decisions for store ${storeId}`}</h2>
      <Wishes wishes={wishes} />
      <p>
        <a href={linkTo('stores')}>All stores</a>
      </p>
    </>
  ),
};
