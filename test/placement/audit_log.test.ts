import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { auditTo, type AuditEntry } from '../../placement/audit_log.js';
import { authorizationKey, formatAuthorization } from '../../src/access/token.js';
import { must } from '../../src/base/assert.js';
import { silentLogger } from '../../src/base/logger.js';
import { Permission } from '../../src/gen/skerry/v1/access.js';
import { BatchWriteRequest, KvService } from '../../src/gen/skerry/v1/kv.js';
import { GuardedWorld } from '../access/support/guarded_world.js';
import { keyspaceName } from '../sim/workload.js';
import { assertMatch } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

t.test('logs administrative calls with their user, including rejected ones, without keys or hashes', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const { audited } = must(world.cluster.placements[0], 'a placement machine');
  const ada = await guarded.user('ada', [Permission.READ, 'secret']);
  audited.length = 0;
  const { token } = ada;
  const asAda = await world.resolve(world.cluster.admin(token));
  const [shardId = 0] = world.shardIds();
  const splitKey = Buffer.from('secret');
  t.equal(await guarded.outcome(() => asAda.splitShard({ shardId, splitKey, wait: false })), 'PERMISSION_DENIED');
  t.equal(await guarded.outcome(() => asAda.listStores()), 'PERMISSION_DENIED');
  t.equal(await guarded.outcome(() => admin.dropKeyspace('nothing')), 'KEYSPACE_NOT_FOUND');
  t.equal(await guarded.outcome(() => admin.createToken('ada')), 'ok');
  const short = audited.map(({ user, token, call, outcome }) => [user, token, call, outcome]);
  t.strictSame(short, [
    ['ada', ada.tokenId, 'Admin.SplitShard', 'permissionDenied'],
    ['root', 1, 'Admin.DropKeyspace', 'keyspaceNotFound'],
    ['root', 1, 'Access.Change', 'ok'],
  ]);
  t.strictSame(audited[0]?.request, { shardId, splitKey: '6 bytes', wait: false });
  const text = JSON.stringify(audited);
  t.notOk(text.includes('secret') || text.includes(token));
  asAda.close();
  admin.close();
});

t.test('logs range deletes and keyspace drops with their user, without keys', async (t) => {
  const guarded = await GuardedWorld.start({ splitKeys: ['m'] });
  const { world, admin } = guarded;
  const placement = must(world.cluster.placements[0], 'a placement machine');
  const ada = await guarded.user('ada', [Permission.WRITE, 'secret/']);
  const asAda = await guarded.connect('ada', ada.token);
  const asRoot = await guarded.connect('root', guarded.adminToken);
  const [firstShardId, secondShardId] = world.shardIds();
  const takeEntries = async (): Promise<AuditEntry[]> => {
    await world.clock.advance(20_000);
    return placement.audited.splice(0);
  };
  await takeEntries();

  await world.resolve(asAda.set('secret/1', 1));
  await world.resolve(asAda.delete('secret/1'));
  await world.resolve(asAda.deleteRange({ prefix: 'secret/' }));
  const request = { keyspace: keyspaceName, shardId: secondShardId, startKey: '7 bytes', endKey: '7 bytes' };
  const entries = await takeEntries();
  assertMatch(t, entries, [{ user: 'ada', token: ada.tokenId, call: 'Kv.DeleteRange', request, outcome: 'ok' }]);
  t.equal(entries.length, 1, 'other writes are not logged');
  t.notMatch(JSON.stringify(entries), /secret/);

  t.equal(await guarded.outcome(() => asAda.deleteRange({ prefix: 'other/' })), 'PERMISSION_DENIED');
  assertMatch(t, await takeEntries(), [{ user: 'ada', outcome: 'permissionDenied' }]);

  const follower = must(
    world.cluster.stores.find((machine) => machine !== world.leaderOf(firstShardId ?? 0)),
    'a follower',
  );
  const channel = world.cluster.net.rpc.dial('grpc', world.newProcess())(follower.name);
  const header = { clusterId: follower.clusterId, shardId: firstShardId ?? 0, allowForward: true };
  const mutations = [{ key: Buffer.from('a'), op: { $case: 'deleteRange', value: Buffer.from('b') } as const }];
  const headers = { [authorizationKey]: formatAuthorization(guarded.adminToken) };
  const batch = BatchWriteRequest.create({ header, mutations });
  await world.resolve(channel.unary(KvService.batchWrite, batch, { timeoutMs: 5_000, headers }));
  const forwarded = await takeEntries();
  assertMatch(t, forwarded, [{ user: 'root', request: { storeId: follower.storeId }, outcome: 'ok' }]);
  t.equal(forwarded.length, 1, 'a forwarded range delete is logged once');

  await world.resolve(asRoot.getMany(['a', 'z']));
  for (const store of world.cluster.stores) world.cluster.net.cut(store.name, placement.name);
  await world.resolve(asRoot.deleteRange({ start: 'a', end: 'z' }));
  t.strictSame(await takeEntries(), []);
  world.cluster.net.healAll();
  const delayed = (await takeEntries()).map(({ request }) => request['shardId']);
  t.strictSame(
    delayed.sort(),
    [firstShardId, secondShardId],
    'the stores keep their records while placement is unreachable',
  );

  await world.resolve(admin.dropKeyspace(keyspaceName));
  assertMatch(t, await takeEntries(), [
    { user: 'root', call: 'Admin.DropKeyspace', request: { name: keyspaceName }, outcome: 'ok' },
  ]);
});

t.test('a log file may be renamed at any time', async (t) => {
  const path = join(testDirectory(t), 'audit.jsonl');
  const audit = auditTo(path, silentLogger);
  const entry: AuditEntry = { time: '', user: 'ada', token: 1, call: 'Admin.SplitShard', request: {}, outcome: 'ok' };
  audit(entry);
  audit(entry);
  renameSync(path, `${path}.1`);
  audit({ ...entry, user: 'bob' });
  const read = (name: string): AuditEntry[] =>
    readFileSync(name, 'utf8')
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as AuditEntry);
  t.strictSame(read(`${path}.1`), [entry, entry]);
  t.strictSame(
    read(path).map(({ user }) => user),
    ['bob'],
  );
  auditTo(join(path, 'no', 'folder'), silentLogger)(entry);
  t.notOk(existsSync(join(path, 'no')), 'a log that cannot be written fails no call');
});
