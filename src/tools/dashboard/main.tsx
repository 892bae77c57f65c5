import type { ClusterNamed, PageResponses, Page } from '../../model/dashboard_responses.js';
import { backups } from './backups.js';
import { data } from './data.js';
import { events } from './events.js';
import { timeOfDay } from './format.js';
import { hot } from './hot.js';
import { keys } from './keys.js';
import { keyspace, keyspaces } from './keyspaces.js';
import { moves } from './moves.js';
import { overview } from './overview.js';
import { placement } from './placement.js';
import { shard } from './shard.js';
import { slow } from './slow.js';
import { store } from './store.js';
import { stores } from './stores.js';
import { Component, type ComponentChildren, Fragment, h, render, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/**
 * The dashboard polls placement for the page that the URL names and renders the response.
 *
 * All data from the cluster, especially user keys, is rendered as text and never as markup. The token is kept
 * in this tab's sessionStorage and sent only in a header, so other sites cannot use it.
 */

const views: { readonly [P in Page]: View<P> } = {
  overview,
  stores,
  store,
  keyspaces,
  keyspace,
  keys,
  hot,
  slow,
  shard,
  data,
  moves,
  events,
  backups,
  placement,
};
const listed: readonly Page[] = [
  'overview',
  'stores',
  'keyspaces',
  'keys',
  'hot',
  'slow',
  'data',
  'moves',
  'events',
  'backups',
  'placement',
];
/** The navigation entry that each detail page belongs to. */
const parents: Partial<Record<Page, Page>> = { store: 'stores', keyspace: 'keyspaces', shard: 'keys' };
const tokenKey = 'skerry-token';

/** Parses a URL fragment of the form `#page?name=value`. */
function parseFragment(hash: string): { page: Page; params: URLSearchParams } {
  const [name = '', query = ''] = hash.slice(1).split('?');
  const page = Object.keys(views).find((known): known is Page => known === name) ?? 'overview';
  return { page, params: new URLSearchParams(query) };
}

/** A response and the page that it belongs to. */
interface LoadedPage {
  readonly page: Page;
  readonly params: URLSearchParams;
  readonly response: PageResponses[Page] & ClusterNamed;
}

interface State {
  readonly hash: string;
  readonly shown: LoadedPage | null;
  readonly shownAtS: number;
  /** The error of the last request, or an empty string if it succeeded. */
  readonly trouble: string;
  /** True if the user is not authenticated or lacks permission for this page. */
  readonly wantsToken: boolean;
}

class Dashboard extends Component<object, State> {
  override state: State = { hash: location.hash, shown: null, shownAtS: 0, trouble: '', wantsToken: false };
  #timer = 0;
  /** Aborts a request whose response is no longer needed. */
  #asking = new AbortController();

  override componentDidMount(): void {
    addEventListener('hashchange', () => this.#go());
    // A hidden tab does not poll.
    document.addEventListener('visibilitychange', () => this.#go());
    this.#go();
  }

  override componentDidUpdate(): void {
    const { hash, shown } = this.state;
    const names = [views[parseFragment(hash).page].title, shown?.response.clusterName, 'Skerry'];
    document.title = names.filter((name) => name !== undefined).join(' – ');
  }

  readonly #go = (): void => {
    const { hash } = location;
    const { page } = parseFragment(hash);
    if (page !== parseFragment(this.state.hash).page) scrollTo(0, 0);
    this.setState({ hash });
    this.#asking.abort();
    clearTimeout(this.#timer);
    if (document.hidden) return;
    this.#asking = new AbortController();
    void this.#fetchPage(hash, this.#asking.signal);
  };

  async #fetchPage(hash: string, signal: AbortSignal): Promise<void> {
    const { page, params } = parseFragment(hash);
    const token = sessionStorage.getItem(tokenKey);
    try {
      const reply = await fetch(`/api/${page}?${params.toString()}`, {
        headers: token === null ? {} : { authorization: `Bearer ${token}` },
        signal,
      });
      const response = (await reply.json()) as LoadedPage['response'] & { readonly error?: string };
      if (signal.aborted) return;
      const { error = '' } = response;
      const wantsToken = reply.status === 401 || reply.status === 403;
      if (reply.ok) this.setState({ shown: { page, params, response }, shownAtS: Date.now() / 1_000 });
      this.setState({ trouble: error, wantsToken });
    } catch (error) {
      if (signal.aborted) return;
      this.setState({ trouble: `No response from placement (${String(error)}).`, wantsToken: false });
    }
    this.#timer = setTimeout(this.#go, views[page].everyMs);
  }

  readonly #signIn = (event: SubmitEvent): void => {
    event.preventDefault();
    const provided = new FormData(event.currentTarget as HTMLFormElement).get('token');
    if (typeof provided === 'string') sessionStorage.setItem(tokenKey, provided.trim());
    this.#go();
  };

  readonly #signOut = (): void => {
    sessionStorage.removeItem(tokenKey);
    this.setState({ shown: null });
    this.#go();
  };

  override render(_props: object, { hash, shown, shownAtS, trouble, wantsToken }: State): VNode {
    const { page } = parseFragment(hash);
    const current = parents[page] ?? page;
    return (
      <div class="frame">
        <header>
          <a class="skip" href="#main" onClick={skip}>
            Skip to the content
          </a>
          <strong>Skerry</strong>
          {shown !== null && <bdi class="cluster">{shown.response.clusterName}</bdi>}
          <nav aria-label="Pages">
            {listed.map((name) => (
              <a key={name} href={linkTo(name)} aria-current={name === current ? 'page' : undefined}>
                {views[name].title}
              </a>
            ))}
          </nav>
          {sessionStorage.getItem(tokenKey) !== null && (
            <button type="button" onClick={this.#signOut}>
              Sign out
            </button>
          )}
        </header>
        <main id="main" tabIndex={-1}>
          <h1>{views[page].title}</h1>
          {trouble !== '' && (
            <p class="trouble" role="alert">
              {trouble}
              {shown?.page === page && !wantsToken && ` The data below is from ${timeOfDay(shownAtS)}.`}
            </p>
          )}
          {wantsToken ? <SignIn signIn={this.#signIn} /> : shown?.page === page && renderPage(shown)}
        </main>
      </div>
    );
  }
}

/** Renders a page. The cast is needed because the compiler cannot correlate the page and its response. */
function renderPage({ page, response, params }: LoadedPage): ComponentChildren {
  const { show } = views[page] as View<Page>;
  // The key keeps the components of one page, such as its charts, from being reused for the next.
  return <Fragment key={page}>{show(response, params)}</Fragment>;
}

/** Focuses the content directly, because the URL fragment selects the page and cannot be an anchor. */
function skip(event: MouseEvent): void {
  event.preventDefault();
  document.getElementById('main')?.focus();
}

function SignIn({ signIn }: { signIn: (event: SubmitEvent) => void }): VNode {
  return (
    <form class="sign-in" onSubmit={signIn}>
      <label>
        {'Token '}
        <input type="password" name="token" required autoComplete="off" spellcheck={false} />
      </label>
      <button type="submit">Sign in</button>
      <p>
        {'The token needs the cluster-read grant. Create one with '}
        <code>skerry token create NAME</code>
        {'. The token is stored only in this tab.'}
      </p>
    </form>
  );
}

render(<Dashboard />, document.body);
