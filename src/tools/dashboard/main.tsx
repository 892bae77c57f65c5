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
import { Positions } from './position.js';
import { shard } from './shard.js';
import { shards } from './shards.js';
import { slow } from './slow.js';
import { store } from './store.js';
import { stores } from './stores.js';
import { Component, Fragment, h, render, type VNode } from './vendor/preact.js';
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
  shards,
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
  'shards',
  'keys',
  'hot',
  'slow',
  'data',
  'moves',
  'events',
  'backups',
  'placement',
];
/** The navigation entry of each detail page. The parameter with the page's name selects what it shows. */
const parents: Partial<Record<Page, Page>> = { store: 'stores', keyspace: 'keyspaces', shard: 'shards' };
const tokenKey = 'skerry-token';
/** A request that takes this long is reported. It still gets its response. */
const lateMs = 3_000;
/** A request is repeated after this time. It exceeds placement's own timeout, whose error says more. */
const timeoutMs = 15_000;

/** What a URL fragment of the form `#page?name=value` selects. */
interface Route {
  readonly hash: string;
  readonly page: Page;
  readonly params: URLSearchParams;
}

function parseFragment(hash: string): Route {
  const [name = '', ...query] = hash.slice(1).split('?');
  const page = Object.keys(views).find((known): known is Page => known === name) ?? 'overview';
  return { hash, page, params: new URLSearchParams(query.join('?')) };
}

/** A response and the route that it belongs to. */
interface LoadedPage extends Route {
  readonly response: PageResponses[Page] & ClusterNamed;
  readonly atS: number;
}

interface State {
  readonly route: Route;
  /** The last successful response, which may be for an earlier route. */
  readonly loaded: LoadedPage | null;
  /** Placement's error in the last response for this route. */
  readonly rejection: { readonly status: number; readonly message: string } | null;
  /** Says why responses are missing, or is empty. It outlasts a navigation, because it affects every page. */
  readonly outage: string;
}

class Dashboard extends Component<object, State> {
  override state: State = { route: parseFragment(location.hash), loaded: null, rejection: null, outage: '' };
  #timer = 0;
  /** Aborts a request whose response is no longer needed. */
  #asking = new AbortController();
  readonly #positions = new Positions();
  /** True from a navigation until its first response is shown. */
  #isArriving = false;

  override componentDidMount(): void {
    addEventListener('hashchange', () => this.#navigate());
    // A hidden tab does not poll.
    document.addEventListener('visibilitychange', this.#poll);
    this.#poll();
  }

  override componentDidUpdate(): void {
    const { route, loaded, rejection } = this.state;
    const names = [views[route.page].title, loaded?.response.clusterName, 'Skerry'];
    document.title = names.filter((name) => name !== undefined).join(' – ');
    if (!this.#isArriving || (loaded?.hash !== route.hash && rejection === null)) return;
    this.#isArriving = false;
    this.#positions.restore();
  }

  #navigate(): void {
    const route = parseFragment(location.hash);
    const before = this.state.route;
    const isReturn = this.#positions.switchEntry();
    const isOtherList = route.params.get('from') !== before.params.get('from');
    if (!isReturn && (isOtherList || !hasSameSubject(route, before))) scrollTo(0, 0);
    this.#isArriving = true;
    this.setState({ route, rejection: null });
    this.#poll();
  }

  readonly #poll = (): void => {
    this.#asking.abort();
    clearTimeout(this.#timer);
    if (document.hidden) return;
    this.#asking = new AbortController();
    void this.#fetchPage(parseFragment(location.hash), this.#asking.signal);
  };

  async #fetchPage(route: Route, signal: AbortSignal): Promise<void> {
    const { everyMs, toQuery } = views[route.page];
    const query = toQuery?.(route.params) ?? route.params;
    const token = sessionStorage.getItem(tokenKey);
    const lateTimer = setTimeout(() => this.setState({ outage: 'Placement is not responding.' }), lateMs);
    this.#timer = setTimeout(this.#poll, timeoutMs);
    try {
      const reply = await fetch(`/api/${route.page}?${query.toString()}`, {
        headers: token === null ? {} : { authorization: `Bearer ${token}` },
        signal,
      });
      const response = (await reply.json()) as LoadedPage['response'] & { readonly error?: string };
      if (signal.aborted) return;
      if (reply.ok) this.setState({ loaded: { ...route, response, atS: Date.now() / 1_000 } });
      const rejection = reply.ok ? null : { status: reply.status, message: toSentence(response.error ?? '') };
      this.setState({ rejection, outage: '' });
    } catch {
      if (signal.aborted) return;
      // Browsers do not tell a page why its request has failed.
      this.setState({ outage: `Placement cannot be reached at ${location.host}. Check that this member is running.` });
    } finally {
      clearTimeout(lateTimer);
    }
    clearTimeout(this.#timer);
    this.#timer = setTimeout(this.#poll, everyMs);
  }

  readonly #signIn = (event: SubmitEvent): void => {
    event.preventDefault();
    const provided = new FormData(event.currentTarget as HTMLFormElement).get('token');
    if (typeof provided === 'string') sessionStorage.setItem(tokenKey, provided.trim());
    this.#poll();
  };

  readonly #signOut = (): void => {
    sessionStorage.removeItem(tokenKey);
    this.setState({ loaded: null });
    this.#poll();
  };

  override render(_props: object, state: State): VNode {
    const { page } = state.route;
    const { loaded } = state;
    const current = parents[page] ?? page;
    return (
      <div class="frame">
        <header>
          <a class="skip" href="#main" onClick={skip}>
            Skip to the content
          </a>
          <strong>Skerry</strong>
          {loaded !== null && <bdi class="cluster">{loaded.response.clusterName}</bdi>}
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
          {/* The key keeps the components of one page, such as its charts, from being reused for the next. */}
          <Content key={page} {...state} signIn={this.#signIn} />
        </main>
      </div>
    );
  }
}

function Content({ route, loaded, rejection, outage, signIn }: State & Parameters<typeof SignIn>[0]): VNode {
  // The cast is needed because the compiler cannot correlate the page and its response.
  const { controls, show } = views[route.page] as View<Page>;
  const trouble = outage !== '' ? outage : (rejection?.message ?? '');
  const wantsToken = rejection?.status === 401 || rejection?.status === 403;
  const last = loaded !== null && hasSameSubject(loaded, route) ? loaded : null;
  const isCurrent = last?.hash === route.hash;
  // The data for other parameters stays only while the new data loads, which keeps the focus and the position.
  const shown = !wantsToken && (isCurrent || trouble === '') ? last : null;
  // The URL changes before the route does, and a form must not fall behind the user's typing.
  const { params } = parseFragment(location.hash);
  return (
    <>
      {trouble !== '' && (
        <p class="trouble" role="alert">
          {trouble}
          {shown !== null && ` The data below is from ${timeOfDay(shown.atS)}.`}
        </p>
      )}
      {wantsToken && <SignIn signIn={signIn} />}
      {rejection?.status !== 401 && controls?.(last?.response ?? null, params)}
      {shown === null && trouble === '' && <p class="none loading">Loading…</p>}
      {shown !== null && (
        <div class={isCurrent && trouble === '' ? 'data' : 'data stale'} aria-busy={!isCurrent}>
          {show(shown.response, shown.params)}
        </div>
      )}
    </>
  );
}

/** Whether both routes show the same page and, on a detail page, the same store, keyspace or shard. */
function hasSameSubject(a: Route, b: Route): boolean {
  return a.page === b.page && (parents[a.page] === undefined || a.params.get(a.page) === b.params.get(a.page));
}

function toSentence(message: string): string {
  return `${message.charAt(0).toUpperCase()}${message.slice(1)}${message.endsWith('.') ? '' : '.'}`;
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
