import type { Data, EntryRow } from '../../model/dashboard_responses.js';
import { dateTime } from './format.js';
import { prefixOf } from './key_input.js';
import { keyText, valueText } from './key_text.js';
import { KeyspaceSelect, ShardLink, StoreLink, Table } from './parts.js';
import { TupleTree } from './tuple_tree.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Browses entries and shows where they are stored. Values are shown only on request. */
export const data: View<'data'> = {
  title: 'Data',
  everyMs: 10_000,
  show: (response, params) => {
    const query = Object.fromEntries(params);
    const withValues = query['values'] === 'yes';
    const { tree } = response;
    const hasTree = tree !== null && (tree.path.length > 0 || tree.children.length > 0 || tree.next !== '');
    return (
      <>
        <Search response={response} query={query} />
        <div class="browser">
          {hasTree && <TupleTree node={tree} query={{ ...query, keyspace: response.keyspace }} />}
          <div>
            <Table
              label="Entries"
              rows={response.entries}
              keyOf={({ key }) => key.hex}
              none={response.next === '' ? 'No keys match.' : 'No entries on this page.'}
              columns={[
                { title: 'Key', cell: ({ key }) => <bdi class="literal">{keyText(key, false)}</bdi> },
                { title: 'Codec', cell: ({ codec }) => codecs[codec] ?? `custom (${codec})` },
                { title: 'Expires', cell: ({ expiresAtMs }) => (expiresAtMs === 0 ? 'never' : dateTime(expiresAtMs)) },
                { title: 'Revision', cell: ({ revision }) => revision },
                { title: 'Shard', cell: ({ shardId }) => <ShardLink id={shardId} /> },
                {
                  title: 'Stores',
                  cell: ({ storeIds }) => storeIds.map((id, at) => [at > 0 && ', ', <StoreLink key={id} id={id} />]),
                },
                // The widest column comes last, because the table scrolls.
                ...(withValues ? [{ title: 'Value', cell: showValue }] : []),
              ]}
            />
            {response.next !== '' && (
              <p>
                <a href={linkTo('data', { ...query, keyspace: response.keyspace, from: response.next })}>
                  Next entries
                </a>
              </p>
            )}
          </div>
        </div>
      </>
    );
  },
};

function Search({ response, query }: { response: Data; query: Readonly<Record<string, string>> }): VNode {
  const { keyspace, isHash } = response;
  const find = (event: SubmitEvent): void => {
    event.preventDefault();
    const typed = new FormData(event.currentTarget as HTMLFormElement).get('find');
    const text = typeof typed === 'string' ? typed : '';
    const { values = 'no' } = query;
    location.hash = linkTo('data', {
      keyspace,
      values,
      ...(text === '' ? {} : { find: text, prefix: prefixOf(text) }),
    });
  };
  const withValues = query['values'] === 'yes';
  return (
    <form role="search" onSubmit={find}>
      <KeyspaceSelect choice={response} choose={(wanted) => (location.hash = linkTo('data', { keyspace: wanted }))} />
      <label>
        {isHash ? 'Key ' : 'Key or prefix '}
        <input
          key={query['find'] ?? ''}
          type="search"
          name="find"
          defaultValue={query['find'] ?? ''}
          placeholder={'user/7, ["user", 7]'}
        />
      </label>
      <button type="submit">Find</button>
      <a href={linkTo('data', { ...query, keyspace, values: withValues ? 'no' : 'yes' })}>
        {withValues ? 'Hide values' : 'Show values'}
      </a>
    </form>
  );
}

/** Indexed by codec tag, as in src/client/kv/codecs.ts. */
const codecs = ['bytes', 'JSON', 'text', 'V8', 'counter'];

function showValue({ value, codec }: EntryRow): VNode {
  return <bdi class="literal">{value === null ? '' : valueText(value, codec)}</bdi>;
}
