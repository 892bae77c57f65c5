import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { authorizationKey, formatAuthorization } from '../../../src/access/token.js';
import type { Data, Page } from '../../../src/model/dashboard_responses.js';
import { prefixOf } from '../../../src/tools/dashboard/key_input.js';
import { keyText } from '../../../src/tools/dashboard/key_text.js';
import { Permission } from '../../../src/gen/skerry/v1/access.js';
import { DashboardService } from '../../../src/gen/skerry/v1/dashboard.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { rowsShownMax, treeChildrenShownMax } from '../../../placement/limits.js';
import { GuardedWorld } from '../../access/support/guarded_world.js';
import type { CreateKeyspaceOptions } from '../../../src/client/index.js';
import { assertMatch } from '../../support/assertions.js';

/** Sends requests as a browser does. An error is returned as its kind. */
async function browser(keyspace?: CreateKeyspaceOptions): Promise<{
  guarded: GuardedWorld;
  look: (about: Record<string, string>, token?: string, page?: Page) => Promise<Data | string>;
}> {
  const guarded = await GuardedWorld.start(keyspace);
  const { clock, cluster } = guarded.world;
  const [placement] = cluster.placements;
  const dial = cluster.environment.net.rpc.dial('browser', new VirtualRuntime(clock, 7));
  const channel = dial(must(placement, 'a placement member').name);
  const clusterId = must(placement?.member, 'a member').state.clusterId;
  const look = async (
    about: Record<string, string>,
    token = guarded.adminToken,
    page = 'data',
  ): Promise<Data | string> => {
    const headers = { [authorizationKey]: formatAuthorization(token) };
    const request = { clusterId, page, about };
    const { json, error } = await guarded.world.resolve(
      channel.unary(DashboardService.look, request, { timeoutMs: 10_000, headers }),
    );
    return error?.detail?.$case ?? (JSON.parse(json) as Data);
  };
  return { guarded, look };
}

function page(response: Data | string): Data {
  if (typeof response === 'string') throw new Error(response);
  return response;
}

const texts = ({ entries }: Data): string[] => entries.map(({ key }) => keyText(key, false));

t.test('lists keys by prefix across all shards', async (t) => {
  const { guarded, look } = await browser();
  const { world } = guarded;
  const kv = await guarded.connect('writer', guarded.adminToken);
  const names = Array.from({ length: rowsShownMax + 20 }, (_, n) => `${n % 2 === 0 ? 'a' : 'z'}/${1_000 + n}`);
  await world.resolve(Promise.all(names.map((name) => kv.set(name, { name }))));
  await world.resolve(kv.set(['user', 7, true], 'tuple'));
  const first = page(await look({}));
  t.equal(first.entries.length, rowsShownMax);
  t.ok(
    first.entries.every(({ value }) => value === null),
    'values were not requested',
  );
  const second = page(await look({ from: first.next }));
  t.equal(second.next, '');
  t.strictSame([...texts(first), ...texts(second)], [...names.sort(), '["user", 7, true]']);
  const [entry] = page(await look({ prefix: prefixOf('z/1001'), values: 'yes' })).entries;
  const { value, codec, revision, storeIds, expiresAtMs } = must(entry, 'the entry');
  t.strictSame(
    [Buffer.from(must(value, 'a value').hex, 'hex').toString(), codec, expiresAtMs],
    ['{"name":"z/1001"}', 1, 0],
  );
  t.equal(storeIds.length, 3);
  t.equal(revision, (await world.resolve(kv.get('z/1001'))).revision);
  const long = 'long/'.repeat(100);
  await world.resolve(kv.set(long, 1));
  t.strictSame(texts(page(await look({ prefix: prefixOf(long) }))), [long], 'a key is not cut, so it can be copied');
  t.strictSame(texts(page(await look({ prefix: prefixOf('["user", 7]') }))), ['["user", 7, true]']);
  t.strictSame(page(await look({ prefix: prefixOf('none') })).entries, []);
  t.equal(await look({ prefix: 'abc' }), 'invalidArgument');
  t.equal(await look({ keyspace: 'none' }), 'keyspaceNotFound');
});

t.test('shows a key only to a user who may read it', async (t) => {
  const { guarded, look } = await browser();
  const kv = await guarded.connect('writer', guarded.adminToken);
  await guarded.world.resolve(kv.set('a/1', 1));
  await guarded.world.resolve(kv.set('b/1', 1));
  const { token } = await guarded.user('half', [Permission.READ, 'a/'], [Permission.CLUSTER_READ]);
  t.strictSame(texts(page(await look({ prefix: prefixOf('a/') }, token))), ['a/1']);
  t.equal(await look({ prefix: prefixOf('b/') }, token), 'permissionDenied');
  t.equal(await look({}, token), 'permissionDenied');
  const from = Buffer.from('b').toString('hex');
  t.strictSame(texts(page(await look({ prefix: prefixOf('a/'), from }, token))), [], 'no way round the prefix');
  const reader = await guarded.user('reader', [Permission.READ]);
  t.equal(
    await look({ prefix: prefixOf('a/') }, reader.token),
    'permissionDenied',
    'the dashboard needs its own grant',
  );
});

t.test('finds a key in a hash keyspace, and lists all keys slot by slot', async (t) => {
  const { guarded, look } = await browser({ hash: true, shards: 4 });
  const kv = await guarded.connect('writer', guarded.adminToken);
  const names = Array.from({ length: 30 }, (_, n) => `key-${n}`);
  await guarded.world.resolve(Promise.all(names.map((name) => kv.set(name, name))));
  t.strictSame(texts(page(await look({ prefix: prefixOf('key-7') }))), ['key-7']);
  t.strictSame(texts(page(await look({}))).sort(), names.sort());
});

t.test('walks tuple keys as a tree', async (t) => {
  const { guarded, look } = await browser({ splitKeys: [Buffer.from(prefixOf('["user", 20]'), 'hex')] });
  const kv = await guarded.connect('writer', guarded.adminToken);
  const users = Array.from({ length: treeChildrenShownMax + 5 }, (_, id) => id);
  const keys = [
    'not a tuple',
    ['config'],
    ['user'],
    ['user\0'],
    ...users.map((id) => ['user', id]),
    ...Array.from({ length: 300 }, (_, n) => ['user', 3, 'order', n]),
    ['user', treeChildrenShownMax - 1, 'name'],
    [7, true],
  ];
  await guarded.world.resolve(Promise.all(keys.map((key) => kv.set(key, 1))));
  const open = async (tuple: string, children = '', token?: string) => {
    const node = must(page(await look({ prefix: prefixOf(tuple), children }, token)).tree, 'a node');
    const names = node.children.map(({ key, hasChildren }) => `${keyText(key, false)}${hasChildren ? '+' : ''}`);
    return { names, path: node.path.map((key) => keyText(key, false)), next: node.next };
  };
  t.strictSame(await open(''), { names: ['["config"]', '["user"]+', '["user\\u0000"]', '[7]+'], path: [], next: '' });
  const first = await open('["user"]');
  const second = await open('["user"]', first.next);
  t.strictSame([first.names.length, second.next], [treeChildrenShownMax, '']);
  t.strictSame(
    [...first.names, ...second.names],
    users.map((id) => `["user", ${id}]${id === 3 || id === treeChildrenShownMax - 1 ? '+' : ''}`),
  );
  const inner = { names: ['["user", 3, "order"]+'], path: ['["user"]', '["user", 3]'], next: '' };
  t.strictSame(await open('["user", 3]'), inner);
  t.equal(page(await look({ prefix: prefixOf('not') })).tree, null);
  const grant = Buffer.from(prefixOf('["user", 3]'), 'hex');
  const { token } = await guarded.user('one', [Permission.READ, grant], [Permission.CLUSTER_READ]);
  t.strictSame(await open('["user", 3]', '', token), inner);
  t.strictSame((await open('["user", 3]', prefixOf('["user", 4]'), token)).names, []);
  t.equal(await look({ prefix: prefixOf('["user"]') }, token), 'permissionDenied');
});

t.test('a cached page does not reveal a key to another user', async (t) => {
  const { guarded, look } = await browser();
  const { world } = guarded;
  const kv = await guarded.connect('writer', guarded.adminToken);
  const { token } = await guarded.user('ops', [Permission.CLUSTER_READ]);
  for (const machine of world.cluster.stores) machine.slowSyncMs = 150;
  await world.resolve(kv.set('secret', 1));
  await world.resolve(Promise.all(Array.from({ length: 1_000 }, () => kv.get('secret'))));
  await world.clock.advance(1_500);
  const secret = new RegExp(`secret|${prefixOf('secret')}`);
  for (const name of ['overview', 'hot', 'slow'] as const) {
    assertMatch(t, JSON.stringify(await look({}, guarded.adminToken, name)), secret, name);
    const restricted = await look({}, token, name);
    t.type(restricted, 'object');
    t.notOk(secret.test(JSON.stringify(restricted)), name);
  }
});
