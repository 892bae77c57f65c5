import session from 'express-session';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { inspect, promisify } from 'node:util';
import t, { type Test } from 'tap';
import { SkerryStore } from '../../../src/client/adapters/express_session.js';
import { codecs, type Kv } from '../../../src/client/index.js';
import { assertMatch } from '../../support/assertions.js';
import { kvFor } from './support.js';

/** Runs the real express-session in HTTP servers, against a real cluster. */

const kv = await kvFor(t);

type Handle = (session: session.Session & { visits?: number }, request: IncomingMessage) => unknown;

/** One process of a web service, and a browser with its cookies. */
async function browserOf(
  t: Test,
  entries: Kv,
  options: object,
  handle: Handle,
): Promise<(path: string) => Promise<unknown>> {
  const middleware = session({
    ...{ store: new SkerryStore(entries), secret: 'secret', resave: false, saveUninitialized: false },
    ...options,
  });
  const server: Server = createServer((request: IncomingMessage, response: ServerResponse) => {
    const next = (error?: unknown): void => {
      if (error !== undefined) return void response.writeHead(500).end(inspect(error));
      const answer = handle((request as unknown as { session: session.Session }).session, request);
      void Promise.resolve(answer).then((answer) => response.end(JSON.stringify(answer)));
    };
    middleware(request as Parameters<typeof middleware>[0], response as Parameters<typeof middleware>[1], next);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  const { port } = server.address() as AddressInfo;
  let cookie = '';
  return async (path) => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers: { cookie, connection: 'close' } });
    cookie = response.headers.get('set-cookie')?.split(';')[0] ?? cookie;
    return response.json();
  };
}

t.test('a session persists across requests until it is destroyed', async (t) => {
  const entries = kv.at('sessions', 'visits');
  const get = await browserOf(t, entries, { cookie: { maxAge: 60_000 } }, (session, { url }) => {
    if (url === '/out') return new Promise((resolve) => session.destroy(() => resolve('bye')));
    return (session.visits = (session.visits ?? 0) + 1);
  });
  t.strictSame([await get('/'), await get('/'), await get('/')], [1, 2, 3]);
  for await (const { expiresAt } of entries.list({})) {
    const leftMs = (expiresAt ?? 0) - Date.now();
    t.ok(leftMs > 0 && leftMs < 61_000, 'it expires with its cookie');
  }
  t.equal(await get('/out'), 'bye');
  t.equal(await get('/'), 1);
});

t.test('a session with a browser-session cookie uses the TTL of the store', async (t) => {
  const entries = kv.at('sessions', 'browser');
  const get = await browserOf(t, entries, { cookie: { maxAge: 60_000 } }, (session) => {
    Object.assign(session.cookie, { expires: false });
    return (session.visits = (session.visits ?? 0) + 1);
  });
  t.strictSame([await get('/'), await get('/')], [1, 2]);
  for await (const { expiresAt } of entries.list({})) t.ok((expiresAt ?? 0) > Date.now() + 3_600_000);
});

t.test('a request that changes only the cookie lifetime persists the change', async (t) => {
  const entries = kv.at('sessions', 'remembered');
  const get = await browserOf(t, entries, { cookie: { maxAge: 60_000 }, rolling: true }, (session, { url }) => {
    if (url === '/in') session.visits = 1;
    if (url === '/remember') session.cookie.maxAge = 3_600_000;
    return session.visits;
  });
  t.strictSame([await get('/in'), await get('/remember'), await get('/')], [1, 1, 1]);
  for await (const { value, expiresAt } of entries.list({})) {
    t.ok((expiresAt ?? 0) > Date.now() + 3_000_000);
    assertMatch(t, value, { visits: 1 });
  }
});

t.test('a request that began before a lifetime change does not revert it', async (t) => {
  const entries = kv.at('sessions', 'overlapping');
  let began = (): void => undefined;
  let release = (): void => undefined;
  const hasBegun = new Promise<void>((resolve) => (began = resolve));
  const isReleased = new Promise<void>((resolve) => (release = resolve));
  const options = { cookie: { maxAge: 60_000 }, rolling: true };
  const get = await browserOf(t, entries, options, async (session, { url }) => {
    if (url === '/in') session.visits = 1;
    if (url === '/remember') session.cookie.maxAge = 3_600_000;
    if (url === '/slow') {
      began();
      await isReleased;
    }
    return session.visits;
  });
  await get('/in');
  const slow = get('/slow');
  await hasBegun;
  await get('/remember');
  release();
  t.strictSame([await slow, await get('/')], [1, 1]);
  for await (const { expiresAt } of entries.list({})) t.ok((expiresAt ?? 0) > Date.now() + 3_000_000);
});

t.test('a session that is read and written back keeps its cookie lifetime', async (t) => {
  const entries = kv.at('sessions', 'written');
  const get = await browserOf(t, entries, { cookie: { maxAge: 60_000 } }, (session) => (session.visits = 1));
  await get('/');
  const store = new SkerryStore(entries);
  const all = await new Promise<Record<string, session.SessionData>>((resolve) =>
    store.all((_error, found) => resolve(found as Record<string, session.SessionData>)),
  );
  for (const [id, data] of Object.entries(all)) await new Promise((resolve) => store.set(id, data, resolve));
  for await (const { expiresAt } of entries.list({})) t.ok((expiresAt ?? Infinity) < Date.now() + 61_000);
});

t.test('a request that is still running does not undo a logout', async (t) => {
  for (const codec of [codecs.json, codecs.v8]) {
    const entries = kv.at('sessions', 'logout', codec.tag).typed(codec);
    const get = await browserOf(t, entries, { cookie: { maxAge: 60_000 } }, async (loaded, request) => {
      const current = (): typeof loaded => (request as unknown as { session: typeof loaded }).session;
      for (const step of request.url?.split('/') ?? []) {
        const session = current();
        // Another request, or another process, destroys the session.
        if (step === 'logout') await entries.delete(session.id);
        else if (step === 'save' || step === 'reload' || step === 'regenerate') {
          await promisify(session[step].bind(session))();
        }
        current().visits = (current().visits ?? 0) + 1;
      }
      return true;
    });
    for (const path of ['/logout', '/save/logout', '/logout/save/save', '/reload/logout', '/regenerate/save/logout']) {
      await get('/');
      await get('/save');
      t.equal(await entries.count({}), 1);
      await get(path);
      t.equal(await entries.count({}), 0, path);
    }
    await get('/save/logout');
    t.equal(await entries.count({}), 0, 'a new session is not recreated by its second save');
    await get('/');
    await get('/logout/regenerate');
    t.equal(await entries.count({}), 1, 'a regenerated session is saved');
  }
});
