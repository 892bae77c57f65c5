import t from 'tap';
import { Permissions } from '../../../src/access/permissions.js';
import { hashToken } from '../../../src/access/token.js';
import { unauthenticated } from '../../../src/model/wire_errors.js';
import { encodeKey } from '../../../src/frontends/deno_kv/kv/key_codec.js';
import { Permission } from '../../../src/gen/skerry/v1/access.js';
import { Watch } from '../../../src/gen/skerry/deno/v1/kv_connect.js';
import { assertRejects } from '../../support/assertions.js';
import { denoKvFor } from './support.js';

/** An access token identifies a user, whose grants are checked for each key. */
const grant = (permission: Permission, ...key: string[]) => ({ permission, keyspaceId: 0, prefix: encodeKey(key) });
const reader = new Permissions({ name: 'rea', number: 1 }, [grant(Permission.READ)]);
const owner = new Permissions({ name: 'owen', number: 2 }, [
  grant(Permission.READ, 'own'),
  grant(Permission.WRITE, 'own'),
]);
const users = new Map([
  ['reader', reader],
  ['owner', owner],
]);

const { connect, url } = await denoKvFor(t, {
  admit: ({ tokenHash }) => {
    const found = [...users].find(([token]) => tokenHash?.equals(hashToken(token)));
    return found === undefined ? { error: unauthenticated('TOKEN_UNKNOWN') } : { permissions: found[1] };
  },
});

t.test('limits a user to its grants', async (t) => {
  const [own, read] = await Promise.all([connect('owner'), connect('reader')]);
  await own.set(['own', 1], 'a');
  t.equal((await own.get(['own', 1])).value, 'a');
  t.equal((await read.get(['own', 1])).value, 'a');
  await t.rejects(read.set(['own', 1], 'b'), /403.*grant write/);
  await t.rejects(own.set(['other'], 'b'), /403.*grant write/);
  await t.rejects(own.get(['other']), /403.*grant read/);
  await t.rejects(
    own
      .atomic()
      .check({ key: ['other'], versionstamp: null })
      .set(['own', 2], 1)
      .commit(),
    /403/,
  );
  await t.rejects(own.list({ prefix: [] }).next(), /403.*grant read/);
  t.equal((await own.list({ prefix: ['own'] }).next()).value?.value, 'a');
});

t.test('rejects an unknown token, and ends the watch of a revoked one', async (t) => {
  await t.rejects(connect('stranger'), /401/);
  const own = await connect('owner');
  const post = (path: string, body: Uint8Array | string, headers = {}): Promise<Response> =>
    fetch(`${url}${path}`, { method: 'POST', body, headers: { authorization: 'Bearer reader', ...headers } });
  const { databaseId } = (await (await post('/', '{"supportedVersions":[3]}')).json()) as { databaseId: string };
  const request = Watch.encode({ keys: [{ key: encodeKey(['own', 'watched']) }] }).finish();
  const watch = await post('/data/watch', request, { 'x-denokv-version': '3', 'x-denokv-database-id': databaseId });
  const reader = watch.body?.getReader();
  t.equal((await reader?.read())?.done, false);
  users.delete('reader');
  await own.set(['own', 'watched'], 1);
  await assertRejects(t, async () => reader?.read(), { name: 'TypeError' });
  t.equal((await post('/', '{"supportedVersions":[3]}')).status, 401);
});
