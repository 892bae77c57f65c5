import type { Data, EntryRow } from '../../model/dashboard_responses.js';
import { FindInput, findKeyspace, KeyspaceSelect, Pager } from './controls.js';
import { dateTime } from './format.js';
import { prefixOf } from './key_input.js';
import { keyText, valueText } from './key_text.js';
import { ShardLink, StoreLink, Table } from './parts.js';
import { TupleTree } from './tuple_tree.js';
import { h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Browses entries and shows where they are stored. Values are shown only on request. */
export const data: View<'data'> = {
  title: 'Data',
  everyMs: 10_000,
  // A link has the prefix as well, because its text may be shortened.
  toQuery: (params) =>
    new URLSearchParams({ prefix: prefixOf(params.get('find') ?? ''), ...Object.fromEntries(params) }),
  controls: renderSearch,
  show: (response, params) => {
    const query = Object.fromEntries(params);
    const withValues = query['values'] === 'yes';
    const { tree } = response;
    const hasTree = tree !== null && (tree.path.length > 0 || tree.children.length > 0 || tree.next !== '');
    return (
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
          <Pager page="data" items="entries" params={params} response={response} />
        </div>
      </div>
    );
  },
};

function renderSearch(response: Data | null, params: URLSearchParams): VNode {
  const query = Object.fromEntries(params);
  const { find = '', values = 'no' } = query;
  const keyspace = findKeyspace(response, params);
  const search = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    location.hash = linkTo('data', { ...(Object.fromEntries(form) as Record<string, string>), values });
  };
  const withValues = values === 'yes';
  return (
    <form role="search" onSubmit={search}>
      <KeyspaceSelect choice={response} params={params} link={(name) => linkTo('data', { keyspace: name })} />
      <label>
        {response?.isHash === true ? 'Key ' : 'Key or prefix '}
        <FindInput find={find} placeholder={'user/7, ["user", 7]'} />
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
