import t from 'tap';
import type { AdminClient } from '../../../src/client/index.js';
import { formatGrant, grantsOf } from '../../../src/tools/cli/grant_text.js';
import { compareSettings } from '../../../src/tools/mirror/copy_settings.js';
import { Pair, startSites } from './support/mirror_rig.js';

async function putRole(admin: AdminClient, name: string, ...texts: string[]): Promise<void> {
  const keyspaces = await admin.listKeyspaces();
  const grants = texts.flatMap((text) => grantsOf(text, keyspaces));
  await admin.changeAccess({ $case: 'putRole', value: { name, grants } });
}

t.test('users, roles and limits are copied, but no user gets more than at the source', async (t) => {
  const sites = await startSites(t);
  const [from, to] = [sites[0].saved.admin, sites[1].saved.admin];
  await Pair.create(t, sites, {}, 'orders');
  for (const name of ['other', 'copy']) await to.createKeyspace(name, { replicas: 1, wait: true });
  await putRole(from, 'app', 'write:orders:cart/', 'read:default');
  await putRole(from, 'reader', 'read:*', 'cluster-read');
  await putRole(from, 'mirror', 'read:orders');
  await putRole(from, 'unrelated', 'read:default');
  await putRole(to, 'mirror', 'admin:copy');
  for (const name of ['app', 'reader', 'mirror', 'unrelated']) await from.setUser(name, [name]);
  await to.setUser('mirror', ['mirror']);
  for (const name of ['app', 'mirror']) await from.createToken(name);
  await from.setKeyspaceLimits('orders', { storageBytes: 1_000_000 });
  const compare = () =>
    compareSettings({ admin: from, name: 'orders' }, { admin: to, name: 'copy' }, sites[0].cluster.now());

  for (const { copy } of await compare()) await copy?.();
  const [{ roles, users, tokens }, keyspaces] = [await to.accessRules({ tokenHashes: true }), await to.listKeyspaces()];
  t.strictSame(
    Object.fromEntries(
      roles.map(({ name, grants }) => [name, grants.flatMap((one) => formatGrant(one, keyspaces) ?? [])]),
    ),
    { mirror: ['admin:copy'], app: ['write:copy:cart/'], reader: ['read:copy'] },
  );
  t.strictSame(users.map(({ name }) => name).sort(), ['app', 'mirror', 'reader']);
  const original = (await from.accessRules({ tokenHashes: true })).tokens.find(({ user }) => user === 'app');
  t.strictSame(
    tokens.map(({ user, hash }) => [user, hash]),
    [['app', original?.hash]],
  );
  t.equal(keyspaces.find(({ name }) => name === 'copy')?.limits?.storageBytes, 1_000_000);
  t.strictSame((await compare()).map(({ problem, copy }) => [problem, copy]).sort(), [
    ['role mirror lacks its grants on the keyspace, and has others here', undefined],
    ['role reader lacks grants that are not limited to a keyspace', undefined],
    ['user mirror lacks roles or tokens, but would have more access here than at the source', undefined],
  ]);
});
