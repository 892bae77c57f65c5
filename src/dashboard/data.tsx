import type { Data, EntryRow } from './answers.js';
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
  show: (answer, about) => {
    const asked = Object.fromEntries(about);
    const withValues = asked['values'] === 'yes';
    const { tree } = answer;
    const hasTree = tree !== null && (tree.path.length > 0 || tree.children.length > 0 || tree.next !== '');
    return (
      <>
        <Search answer={answer} asked={asked} />
        <div class="browser">
          {hasTree && <TupleTree node={tree} query={{ ...asked, keyspace: answer.keyspace }} />}
          <div>
            <Table
              label="Entries"
              rows={answer.entries}
              keyOf={({ key }) => key.hex}
              none={answer.next === '' ? 'No keys match.' : 'No entries on this page.'}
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
            {answer.next !== '' && (
              <p>
                <a href={linkTo('data', { ...asked, keyspace: answer.keyspace, from: answer.next })}>Next entries</a>
              </p>
            )}
          </div>
        </div>
      </>
    );
  },
};

function Search({ answer, asked }: { answer: Data; asked: Readonly<Record<string, string>> }): VNode {
  const { keyspace, isHash } = answer;
  const find = (event: SubmitEvent): void => {
    event.preventDefault();
    const typed = new FormData(event.currentTarget as HTMLFormElement).get('find');
    const text = typeof typed === 'string' ? typed : '';
    const { values = 'no' } = asked;
    location.hash = linkTo('data', {
      keyspace,
      values,
      ...(text === '' ? {} : { find: text, prefix: prefixOf(text) }),
    });
  };
  const withValues = asked['values'] === 'yes';
  return (
    <form role="search" onSubmit={find}>
      <KeyspaceSelect choice={answer} choose={(wanted) => (location.hash = linkTo('data', { keyspace: wanted }))} />
      <label>
        {isHash ? 'Key ' : 'Key or prefix '}
        <input
          key={asked['find'] ?? ''}
          type="search"
          name="find"
          defaultValue={asked['find'] ?? ''}
          placeholder={'user/7, ["user", 7]'}
        />
      </label>
      <button type="submit">Find</button>
      <a href={linkTo('data', { ...asked, keyspace, values: withValues ? 'no' : 'yes' })}>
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
