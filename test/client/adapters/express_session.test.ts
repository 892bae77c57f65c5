import { promisify } from 'node:util';
import type { SessionData } from 'express-session';
import t from 'tap';
import { SkerryStore } from '../../../src/client/adapters/express_session.js';
import { codecs, type Kv } from '../../../src/client/index.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const sessions = (await cluster.connect()).at('sessions');

async function saved(kv: Kv, data: object): Promise<unknown> {
  const store = new SkerryStore(kv);
  await promisify(store.set.bind(store))('id', data as SessionData);
  return promisify(store.get.bind(store))('id');
}

t.test('a session with values that JSON would change is refused', async (t) => {
  for (const extra of [NaN, Infinity, 1n, Buffer.from('salt'), new Map([[1, 2]]), new Date(NaN)]) {
    await assertRejects(t, saved(sessions, { user: 7, extra }), { code: 'INVALID_ARGUMENT', message: /value\.extra/ });
  }
  t.strictSame(await saved(sessions.typed(codecs.v8), { extra: NaN }), { extra: NaN }, 'another codec keeps it');
});

t.test('an instance of a class is saved as its public fields, as in other stores', async (t) => {
  class Cart {
    items = ['lamp'];
  }
  t.strictSame(await saved(sessions, { cart: new Cart() }), { cart: { items: ['lamp'] } });
});

t.test('a cookie with an invalid or very long lifetime does not lose the session', async (t) => {
  for (const maxAge of [NaN, Infinity, 1e15]) {
    assertMatch(t, await saved(sessions, { user: 7, cookie: { maxAge, originalMaxAge: maxAge } }), { user: 7 });
  }
});
