import type { KeyspaceChoice, Page } from '../../model/dashboard_responses.js';
import { count } from './format.js';
import { Component, createRef, Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo } from './view.js';

/** The components that select what a page shows. */

interface FindInputProps {
  /** The text in the URL. */
  readonly find: string;
  readonly placeholder: string;
  readonly onInput?: (text: string) => void;
}

/** A search field. It is overwritten only when the URL changes, so responses leave the text and the cursor alone. */
export class FindInput extends Component<FindInputProps> {
  readonly #input = createRef<HTMLInputElement>();

  override componentDidMount(): void {
    this.#showText();
  }

  override componentDidUpdate(before: FindInputProps): void {
    if (before.find !== this.props.find) this.#showText();
  }

  #showText(): void {
    const input = this.#input.current;
    if (input !== null && input.value !== this.props.find) input.value = this.props.find;
  }

  override render({ placeholder, onInput }: FindInputProps): VNode {
    return (
      <input
        ref={this.#input}
        type="search"
        name="find"
        placeholder={placeholder}
        onInput={({ currentTarget }) => onInput?.(currentTarget.value)}
      />
    );
  }
}

interface KeyspaceSelectProps {
  /** null if the page has no response. The name of the keyspace can then be typed. */
  readonly choice: KeyspaceChoice | null;
  readonly params: URLSearchParams;
  readonly link: (keyspace: string) => string;
}

export function KeyspaceSelect({ choice, params, link }: KeyspaceSelectProps): VNode {
  const keyspace = findKeyspace(choice, params);
  const choose = ({ currentTarget }: { readonly currentTarget: { readonly value: string } }): void => {
    location.hash = link(currentTarget.value);
  };
  if (choice === null) {
    return (
      <label>
        {'Keyspace '}
        <input key={keyspace} name="keyspace" size={12} defaultValue={keyspace} onChange={choose} />
      </label>
    );
  }
  const { keyspaces, keyspacesLeftOut } = choice;
  const isListed = keyspaces.some(({ name }) => name === keyspace);
  return (
    <>
      <label>
        {'Keyspace '}
        <select name="keyspace" value={keyspace} onChange={choose}>
          {!isListed && keyspace !== '' && <option value={keyspace}>{keyspace}</option>}
          {keyspaces.map(({ name, shards }) => (
            <option key={name} value={name}>{`${name} (${count(shards)})`}</option>
          ))}
        </select>
      </label>
      {keyspacesLeftOut > 0 && <p>{`and ${count(keyspacesLeftOut)} smaller keyspaces`}</p>}
    </>
  );
}

/** Returns the keyspace that the URL names, or else the one that placement has chosen. */
export function findKeyspace(choice: KeyspaceChoice | null, params: URLSearchParams): string {
  const named = params.get('keyspace') ?? '';
  return named === '' ? (choice?.keyspace ?? '') : named;
}

interface PagerProps {
  readonly page: Page;
  /** What the page lists, in the plural. */
  readonly items: string;
  readonly params: URLSearchParams;
  readonly response: { readonly keyspace: string; readonly next: string };
}

/** The links to other parts of a long list. They stay in view, so that they can keep the focus. */
export function Pager({ page, items, params, response: { keyspace, next } }: PagerProps): VNode | null {
  const { from = '', ...query } = Object.fromEntries(params);
  if (from === '' && next === '') return null;
  return (
    <p class="pager summary">
      {next !== '' && <a href={linkTo(page, { ...query, keyspace, from: next })}>{`Next ${items}`}</a>}
      {from !== '' && <a href={linkTo(page, { ...query, keyspace })}>{`First ${items}`}</a>}
    </p>
  );
}
