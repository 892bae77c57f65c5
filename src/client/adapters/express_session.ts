import session from 'express-session';
import type { Entry, Kv } from '../index.js';
import { toPublicFields } from '../kv/values/stored_form.js';
import { toExpiry } from './plain_write.js';
import { type Duration, toMs } from '../core/time_values.js';

export interface SkerryStoreOptions {
  /** The TTL in milliseconds of a session whose cookie has no expiry. Default: one day. */
  readonly ttl?: Duration;
}

const ttlMsDefault = 24 * 60 * 60 * 1000;

type Done<T = void> = (error: unknown, result?: T) => void;

/**
 * A session store for express-session.
 *
 *     import session from 'express-session';
 *     import { SkerryStore } from 'skerry/adapters/express-session';
 *
 *     const store = new SkerryStore(kv.at('sessions'));
 *     app.use(session({ store, secret, resave: false, saveUninitialized: false }));
 *
 * Limitations of the express-session interface:
 * - Concurrent requests of one session overwrite each other's changes, and the last to finish wins. Keep data
 *   that must not be lost, such as a shopping cart, in separate entries.
 * - A session that the codec refuses is not saved. express-session passes the error to the application's error
 *   handler only after the response, unless the request calls `req.session.save()`.
 *
 * In a hash keyspace, pass `kv.at('{sessions}')`, because `all()` and `length()` need the keys to
 * share a hash tag.
 */
export class SkerryStore extends session.Store {
  readonly #kv: Kv<session.SessionData>;
  readonly #ttlMs: number;
  /** The id under which a session was loaded or saved. If its entry is missing later, it has been destroyed. */
  readonly #storedIds = new WeakMap<object, string>();

  constructor(kv: Kv, { ttl = ttlMsDefault }: SkerryStoreOptions = {}) {
    super();
    this.#kv = kv;
    this.#ttlMs = toMs(ttl, 'ttl');
  }

  override get(id: string, done: (error: unknown, data?: session.SessionData | null) => void): void {
    this.#invokeCallback(
      this.#kv.get(id).then((entry) => (entry.revision === null ? null : this.#load(entry))),
      done,
    );
  }

  override createSession(
    ...[request, data]: Parameters<session.Store['createSession']>
  ): ReturnType<session.Store['createSession']> {
    const created = super.createSession(request, data);
    const id = this.#storedIds.get(data);
    if (id !== undefined) this.#storedIds.set(created, id);
    return created;
  }

  /** Does nothing if the session has been destroyed meanwhile, so that a running request cannot undo a logout. */
  override set(id: string, data: session.SessionData, done?: Done): void {
    this.#invokeCallback(
      this.#write(id, data, (ttlMs) => this.#save(id, data, ttlMs)),
      done,
    );
  }

  /** Updates only the TTL and the cookie, so that it does not overwrite another request's changes. */
  override touch(id: string, data: session.SessionData, done?: () => void): void {
    this.#invokeCallback(
      this.#write(id, data, (ttlMs) => this.#touch(id, data, ttlMs)),
      done,
    );
  }

  override destroy(id: string, done?: Done): void {
    this.#invokeCallback(
      this.#kv.delete(id).then(() => undefined),
      done,
    );
  }

  override all(done: Done<Record<string, session.SessionData>>): void {
    this.#invokeCallback(this.#all(), done);
  }

  override length(done: Done<number>): void {
    this.#invokeCallback(this.#kv.count({}), done);
  }

  override clear(done?: Done): void {
    this.#invokeCallback(this.#kv.clear(), done);
  }

  #load(entry: Entry<session.SessionData>): session.SessionData {
    const data = decodeSession(entry, this.#kv);
    this.#storedIds.set(data, String(entry.key));
    return data;
  }

  async #save(id: string, data: session.SessionData, expireIn: number): Promise<void> {
    // express-session defines a session as JSON data, so an instance of a class stands for its public fields.
    const cookie = Object.hasOwn(data, 'cookie') && { cookie: encodeCookie(data.cookie) };
    const fields = toPublicFields({ ...data, ...cookie }) as session.SessionData;
    if (this.#storedIds.get(data) === id) {
      await this.#kv.update(id, (stored) => stored && fields, { expireIn });
      return;
    }
    await this.#kv.set(id, fields, { expireIn });
    // A request can save its new session twice. Plain data is not tied to a request, and may be stored again.
    if ('save' in data) this.#storedIds.set(data, id);
  }

  /** Calls back outside the promise, so that an exception in the callback is not an unhandled rejection. */
  #invokeCallback<T>(work: Promise<T>, done: Done<T> = () => undefined): void {
    const { runtime } = this.#kv;
    work.then(
      (result) => runtime.nextTurn(() => done(null, result)),
      (error: unknown) => runtime.nextTurn(() => done(error)),
    );
  }

  async #all(): Promise<Record<string, session.SessionData>> {
    const sessions: Record<string, session.SessionData> = {};
    for await (const entry of this.#kv.list({})) sessions[String(entry.key)] = this.#load(entry);
    return sessions;
  }

  #touch(id: string, { cookie }: Partial<session.SessionData>, ttlMs: number): Promise<unknown> {
    if (cookie === undefined || !hasNewMaxAge(cookie)) return this.#kv.touch(id, ttlMs);
    return this.#kv.update(id, (stored) => stored && { ...stored, cookie: encodeCookie(cookie) }, { expireIn: ttlMs });
  }

  async #write(
    id: string,
    { cookie }: Partial<session.SessionData>,
    live: (ttlMs: number) => Promise<unknown>,
  ): Promise<void> {
    // A browser-session cookie has a maxAge of null, or false if `expires` was set to false. A session
    // returned by get() has no maxAge.
    const maxAges = [cookie?.maxAge, cookie?.originalMaxAge];
    const ttlMs = maxAges.find((ttl) => Number.isFinite(ttl)) ?? this.#ttlMs;
    // A session that has already expired is deleted.
    const { expireIn } = toExpiry(ttlMs);
    await (expireIn === undefined ? this.#kv.delete(id) : live(expireIn));
  }
}

/**
 * Whether this request has changed the cookie's lifetime. The stored value cannot show that, because another
 * request may also have changed it. The tolerance is needed because express-session resets the lifetime on
 * each request, and may lose a few milliseconds.
 */
function hasNewMaxAge({ originalMaxAge, loadedMaxAge }: session.Cookie & { loadedMaxAge?: number }): boolean {
  return loadedMaxAge !== undefined && Math.abs((originalMaxAge ?? 0) - loadedMaxAge) >= 1_000;
}

/** The form in which express-session expects a cookie back, with any codec. An invalid lifetime becomes null. */
function encodeCookie(cookie: session.Cookie | undefined): session.Cookie {
  return (cookie && JSON.parse(JSON.stringify(cookie))) as session.Cookie;
}

/** touch() usually updates only the entry's TTL, so the cookie's expiry is taken from the entry. */
function decodeSession(
  { value, expiresAt }: Entry<session.SessionData>,
  kv: Kv<session.SessionData>,
): session.SessionData {
  const { cookie } = value as Partial<session.SessionData>;
  if (cookie === undefined) return value;
  // The Cookie class preserves this property, but does not serialize it.
  Object.assign(cookie, { loadedMaxAge: cookie.originalMaxAge ?? 0 });
  if (typeof cookie.originalMaxAge !== 'number') return value;
  // The Cookie class compares it with the clock of this machine.
  const expiresMs = expiresAt === null ? 0 : kv.runtime.wallMs() + kv.findRemainingMs(expiresAt);
  Object.assign(cookie, { expires: new Date(expiresMs) });
  return value;
}
