import t from 'tap';
import { packEntries } from '../../../src/tools/backup/chunk.js';
import { restoreAccess, restoreMetadata, saveAccess, saveMetadata } from '../../../src/tools/backup/saved_settings.js';
import { hashToken } from '../../../src/access/token.js';
import { backupReportPrefix } from '../../../src/model/backup_report.js';
import { Permission } from '../../../src/gen/skerry/v1/access.js';
import { ScriptedCluster } from '../../placement/support/scripted_cluster.js';
import { assertMatch } from '../../support/assertions.js';

const none = Buffer.alloc(0);
const grant = (keyspaceId: number) => ({ permission: Permission.READ, keyspaceId, prefix: none });

t.test('users are restored with their roles and tokens, and existing users are unchanged', async (t) => {
  const { group, ...before } = await clusterWith('orders', 'gone');
  const admin = await group.admin();
  const [orders = 0, gone = 0] = before.ids;
  const put = async (name: string, ...ids: number[]): Promise<void> => {
    await group.clock.resolve(admin.changeAccess({ $case: 'putRole', value: { name, grants: ids.map(grant) } }));
  };
  await put('shop', orders, gone, 0);
  await put('other', 0);
  await group.clock.resolve(admin.setUser('web', ['shop', 'other']));
  await group.clock.resolve(admin.setUser('root', ['admin']));
  const { token } = await group.clock.resolve(admin.createToken('web'));
  await group.clock.resolve(admin.createToken('root'));
  const saved = await group.clock.resolve(saveAccess(admin));
  t.notOk(JSON.stringify(saved).includes(token));

  // Here the id of `orders` belongs to another keyspace.
  const there = await clusterWith('secrets', 'orders');
  const { clock } = there.group;
  const other = await there.group.admin();
  await clock.resolve(other.setUser('root', ['admin']));
  await clock.resolve(other.changeAccess({ $case: 'putRole', value: { name: 'other', grants: [] } }));
  t.strictSame(await clock.resolve(restoreAccess(other, saved)), {
    users: 1,
    tokens: 1,
    kept: ['role other', 'user root'],
    missing: ['gone'],
    isOpen: false,
  });
  const rules = await clock.resolve(other.accessRules({ tokenHashes: true }));
  assertMatch(t, rules.roles, [
    { name: 'other', grants: [] },
    { name: 'shop', grants: [{ keyspaceId: there.ids[1] }, { keyspaceId: 0 }] },
  ]);
  t.strictSame(
    rules.tokens.map(({ user, hash }) => [user, Buffer.from(hash)]),
    [['web', hashToken(token)]],
    'a token of the original cluster is valid in the restored one',
  );
  assertMatch(t, await clock.resolve(restoreAccess(other, saved)), { users: 0, tokens: 0 }, 'it can be repeated');
  t.equal((await clock.resolve(other.accessRules())).tokens[0]?.hash.length, 0, 'only a backup asks for hashes');
});

t.test('the first administrator of a new cluster gets its saved tokens, unless it has its own', async (t) => {
  const start = async (hasToken: boolean) => {
    const { group } = await clusterWith();
    const admin = await group.admin();
    await group.clock.resolve(admin.setUser('admin', ['admin']));
    if (hasToken) await group.clock.resolve(admin.createToken('admin'));
    return { admin, clock: group.clock };
  };
  const source = await start(true);
  const saved = await source.clock.resolve(saveAccess(source.admin));
  for (const hasToken of [false, true]) {
    const { admin, clock } = await start(hasToken);
    t.equal((await clock.resolve(restoreAccess(admin, saved))).tokens, hasToken ? 0 : 1);
  }
});

t.test('only missing entries of the metadata table are restored', async (t) => {
  const { group } = await ScriptedCluster.start(1);
  const meta = await group.meta();
  for (const [key, value] of [
    ['a', '1'],
    ['b', '2'],
    [`${backupReportPrefix}/backups`, 'of this cluster alone'],
  ] as const) {
    await group.clock.resolve(meta.set(key, value));
  }
  const { chunk, content } = await group.clock.resolve(saveMetadata(meta));
  const entries = [
    { key: Buffer.from('a'), row: Buffer.from('1') },
    { key: Buffer.from('b'), row: Buffer.from('2') },
  ];
  assertMatch(t, chunk, { entries: 2, bytes: content.length });
  t.strictSame(content, packEntries(entries));

  const there = (await ScriptedCluster.start(1)).group;
  const other = await there.meta();
  await there.clock.resolve(other.set('b', 'mine'));
  t.strictSame(await there.clock.resolve(restoreMetadata(other, entries)), { entries: 1, kept: ['b'] });
  t.equal((await there.clock.resolve(other.get('a')))?.value.toString(), '1');
  t.equal((await there.clock.resolve(other.get('b')))?.value.toString(), 'mine');
});

async function clusterWith(...names: string[]): Promise<{ readonly group: ScriptedCluster['group']; ids: number[] }> {
  const cluster = await ScriptedCluster.start(1);
  const ids: number[] = [];
  for (const name of names) {
    const { keyspace } = await cluster.createKeyspace(name, { shards: 1, replicaCount: 1 });
    ids.push(keyspace?.keyspaceId ?? 0);
  }
  return { group: cluster.group, ids };
}
