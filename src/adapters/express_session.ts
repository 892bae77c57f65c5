import session from 'express-session';
import { type Entry, type Kv, SkerryError } from '../client/index.js';
import { lifeOf } from './plain_write.js';

export interface SkerryStoreOptions {
  /** Milliseconds that a session lives whose cookie names no end. Default: a day. */
  readonly ttl?: number;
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
 * What its interface does not keep:
 * - Two requests of one session that run at the same time overwrite each other's changes: the later end wins.
 *   Keep what must not be lost, a cart for example, in entries of its own.
 * - A session is saved as JSON.stringify() writes it if the codec rejects it: NaN then comes back as null.
 * - A request that still runs when its session is destroyed writes it once more.
 *
 * In a hash keyspace, give it `kv.at('{sessions}')`: `all()`, `length()` and `clear()` need keys that lie
 * together.
 */
export class SkerryStore extends session.Store {
  readonly #kv: Kv<session.SessionData>;
  readonly #ttlMs: number;

  constructor(kv: Kv, { ttl = ttlMsDefault }: SkerryStoreOptions = {}) {
    super();
    this.#kv = kv;
    this.#ttlMs = ttl;
  }

  override get(id: string, done: (error: unknown, data?: session.SessionData | null) => void): void {
    this.#settle(
      this.#kv.get(id).then((entry) => (entry.revision === null ? null : sessionOf(entry))),
      done,
    );
  }

  override set(id: string, data: session.SessionData, done?: Done): void {
    this.#settle(
      this.#write(id, data, (lifeMs) => this.#kv.set(id, this.#storable(id, data), { expireIn: lifeMs })),
      done,
    );
  }

  /** Changes the expiry and the cookie's life alone, so it does not undo what another request has changed. */
  override touch(id: string, data: session.SessionData, done?: () => void): void {
    this.#settle(
      this.#write(id, data, (lifeMs) => this.#touch(id, data, lifeMs)),
      done,
    );
  }

  override destroy(id: string, done?: Done): void {
    this.#settle(
      this.#kv.delete(id).then(() => undefined),
      done,
    );
  }

  override all(done: Done<Record<string, session.SessionData>>): void {
    this.#settle(this.#all(), done);
  }

  override length(done: Done<number>): void {
    this.#settle(
      this.#all().then((sessions) => Object.keys(sessions).length),
      done,
    );
  }

  override clear(done?: Done): void {
    this.#settle(this.#kv.deleteRange({}), done);
  }

  /**
   * The JSON codec rejects what JSON would change, such as NaN or a Buffer. Other session stores save such a
   * session as JSON.stringify() writes it, and express-session reports a failure only after the response.
   */
  #storable(id: string, data: session.SessionData): session.SessionData {
    try {
      this.#kv.atomic().set(id, data);
      return data;
    } catch (error) {
      if (!(error instanceof SkerryError) || error.details['reason'] !== 'CODEC') throw error;
      return JSON.parse(JSON.stringify(data)) as session.SessionData;
    }
  }

  /** Calls back outside the promise, so that an exception of the callback is no unhandled rejection. */
  #settle<T>(work: Promise<T>, done: Done<T> = () => undefined): void {
    const { runtime } = this.#kv;
    work.then(
      (result) => runtime.nextTurn(() => done(null, result)),
      (error: unknown) => runtime.nextTurn(() => done(error)),
    );
  }

  async #all(): Promise<Record<string, session.SessionData>> {
    const sessions: Record<string, session.SessionData> = {};
    for await (const entry of this.#kv.list({})) sessions[String(entry.key)] = sessionOf(entry);
    return sessions;
  }

  #touch(id: string, { cookie }: Partial<session.SessionData>, lifeMs: number): Promise<unknown> {
    if (cookie === undefined || !hasNewLife(cookie)) return this.#kv.touch(id, lifeMs);
    return this.#kv.update(id, (stored) => stored && { ...stored, cookie }, { expireIn: lifeMs });
  }

  async #write(
    id: string,
    { cookie }: Partial<session.SessionData>,
    live: (lifeMs: number) => Promise<unknown>,
  ): Promise<void> {
    // One that ends with the browser has null, or the false that was put into `expires`. What get() returned
    // has no maxAge.
    const lives = [cookie?.maxAge, cookie?.originalMaxAge];
    const lifeMs = lives.find((life) => Number.isFinite(life)) ?? this.#ttlMs;
    // What has expired already is no session any more.
    const { expireIn } = lifeOf(lifeMs);
    await (expireIn === undefined ? this.#kv.delete(id) : live(expireIn));
  }
}

/**
 * Whether this request has changed the cookie's life. Another one may have, too, so what is stored says
 * nothing. express-session sets the life anew with each request, and may lose some milliseconds of it.
 */
function hasNewLife({ originalMaxAge, loadedMaxAge }: session.Cookie & { loadedMaxAge?: number }): boolean {
  return loadedMaxAge !== undefined && Math.abs((originalMaxAge ?? 0) - loadedMaxAge) >= 1_000;
}

/** touch() mostly moves the entry's expiry alone, so that tells when the cookie ends. */
function sessionOf({ value, expiresAt }: Entry<session.SessionData>): session.SessionData {
  const { cookie } = value as Partial<session.SessionData>;
  if (cookie === undefined) return value;
  // Its class keeps this, and does not store it.
  Object.assign(cookie, { loadedMaxAge: cookie.originalMaxAge ?? 0 });
  if (typeof cookie.originalMaxAge === 'number') Object.assign(cookie, { expires: new Date(expiresAt ?? 0) });
  return value;
}
