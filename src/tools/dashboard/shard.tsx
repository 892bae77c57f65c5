import { bytes, count, estimate } from './format.js';
import { keyText } from './key_text.js';
import { KeyspaceLink, Operators, State, StoreLink, Table, PendingChanges } from './parts.js';
import { Fragment, h } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Shows one shard: its replicas, its history and the pending scheduling decisions. */
export const shard: View<'shard'> = {
  title: 'Shard',
  everyMs: 2_000,
  show: ({ shard: { shardId, start, end, ...load }, keyspace, isHash, replicas, wishes, operators }) => (
    <>
      <h2>{`Shard ${shardId}`}</h2>
      <p>
        {'Keyspace '}
        <KeyspaceLink name={keyspace} />
        {', from '}
        <bdi>{keyText(start, isHash)}</bdi>
        {' up to '}
        <bdi>{end.hex === '' ? 'the end of the keyspace' : keyText(end, isHash)}</bdi>
        {`. ${estimate(load.keys)} keys, ${bytes(load.bytes)}, `}
        {`${count(load.readsPerS)} reads/s, ${count(load.writesPerS)} writes/s.`}
      </p>
      <p class="summary">
        <a href={linkTo('data', { keyspace, from: start.hex })}>Browse entries</a>
        <a href={linkTo('hot', { shard: shardId })}>Its hot keys</a>
        <a href={linkTo('slow', { shard: shardId })}>Its slow requests</a>
      </p>
      <h3>Replicas</h3>
      <Table
        label="Replicas"
        rows={replicas}
        keyOf={({ storeId }) => storeId}
        none="The shard has no replicas."
        columns={[
          { title: 'Store', cell: ({ storeId }) => <StoreLink id={storeId} /> },
          { title: 'Role', cell: ({ role }) => role },
          {
            title: 'State',
            cell: ({ state }) => <State tone={state === 'up to date' ? 'good' : 'bad'}>{state}</State>,
          },
        ]}
      />
      <h3>Scheduling decisions</h3>
      <PendingChanges wishes={wishes} />
      <h3>History</h3>
      <Operators label="History" operators={operators} none="The shard has not been split, merged or moved recently." />
    </>
  ),
};
