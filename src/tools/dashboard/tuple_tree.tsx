import type { KeyText, TupleNode } from '../../model/dashboard_responses.js';
import { keyText } from './key_text.js';
import { h, type VNode } from './vendor/preact.js';
import { linkTo } from './view.js';

interface TupleTreeProps {
  readonly node: TupleNode;
  /** The parameters of the page. */
  readonly query: Readonly<Record<string, string>>;
}

/**
 * Shows the path from the root to the selected tuple, and that tuple's children. Selecting a tuple lists the
 * entries below it.
 */
export function TupleTree({ node: { path, children, next }, query }: TupleTreeProps): VNode {
  const { keyspace = '', values = 'no' } = query;
  const linkToTuple = (key: KeyText): string =>
    linkTo('data', { keyspace, values, find: keyText(key, false), prefix: key.hex });
  const childList = (
    <ul>
      {children.map(({ key, hasChildren }) => (
        <li key={key.hex} class={hasChildren ? 'branch' : 'leaf'}>
          <a href={linkToTuple(key)}>
            <bdi class="literal">{formatLastPart(key, path.at(-1))}</bdi>
          </a>
        </li>
      ))}
      {next !== '' && (
        <li class="leaf">
          <a href={linkTo('data', { ...query, children: next })}>More…</a>
        </li>
      )}
    </ul>
  );
  const nested = path.reduceRight(
    (inner, key, at) => (
      <ul>
        <li class={at === path.length - 1 && children.length === 0 ? 'leaf' : 'open'}>
          <a href={linkToTuple(key)} aria-current={at === path.length - 1 ? 'true' : undefined}>
            <bdi class="literal">{formatLastPart(key, path[at - 1])}</bdi>
          </a>
          {inner}
        </li>
      </ul>
    ),
    childList,
  );
  return (
    <section class="tree" aria-label="Tuple keys">
      <a href={linkTo('data', { keyspace, values })} aria-current={path.length === 0 ? 'true' : undefined}>
        All keys
      </a>
      {nested}
    </section>
  );
}

/** The text of a tuple is that of its parent, with a comma, a space and the last part before the bracket. */
function formatLastPart(key: KeyText, parent: KeyText | undefined): string {
  const text = keyText(key, false);
  if (!text.startsWith('[')) return text;
  return text.slice(parent === undefined ? 1 : keyText(parent, false).length + 1, -1);
}
