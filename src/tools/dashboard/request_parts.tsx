import type { Finding, KeyText, RequestFilter } from '../../model/dashboard_responses.js';
import { keyText } from './key_text.js';
import { ShardLink, State, StoreLink } from './parts.js';
import { type ComponentChildren, h, type VNode } from './vendor/preact.js';
import { linkTo } from './view.js';

/** Components of the pages that explain why requests are slow. */

export function Findings({ findings }: { findings: readonly Finding[] }): VNode | null {
  if (findings.length === 0) return null;
  return (
    <section class="health" aria-label="Likely causes of slow requests">
      <h2>
        <State tone="warning">Likely causes of slow requests</State>
      </h2>
      <ul>
        {findings.map(({ text, storeId, shardId }, at) => (
          <li key={at} class="summary">
            <bdi>{text}</bdi>
            {storeId === 0 ? <ShardLink id={shardId} /> : <StoreLink id={storeId} />}
            {storeId === 0 ? <a href={linkTo('hot')}>hot keys</a> : <a href={linkTo('slow')}>slow requests</a>}
          </li>
        ))}
      </ul>
    </section>
  );
}

/** Names the filter that the link to the page has set, and offers to remove it. */
export function FilterNote({ page, filter }: { page: 'hot' | 'slow'; filter: RequestFilter }): VNode | null {
  const { keyspace, storeId, shardId } = filter;
  const parts = [
    ...(keyspace === '' ? [] : [`keyspace ${keyspace}`]),
    ...(storeId === 0 ? [] : [`store ${storeId}`]),
    ...(shardId === 0 ? [] : [`shard ${shardId}`]),
  ];
  if (parts.length === 0) return null;
  return (
    <p>
      {`Only ${parts.join(', ')}. `}
      <a href={linkTo(page)}>Show all</a>
    </p>
  );
}

/** Links a key to its entry in the data browser. */
export function showKey({ key, keyspace }: { key: KeyText | null; keyspace: string }): ComponentChildren {
  if (key === null) return <span class="none">hidden: needs the read grant</span>;
  if (key.hex === '') return '–';
  const text = keyText(key, false);
  return (
    <a class="key" title={text} href={linkTo('data', { keyspace, find: text, prefix: key.hex })}>
      <bdi class="literal">{text}</bdi>
    </a>
  );
}
