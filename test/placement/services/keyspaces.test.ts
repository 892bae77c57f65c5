import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { hashSplitKeys } from '../../../src/model/encoded_key.js';
import type { CreateKeyspaceRequest } from '../../../src/gen/skerry/v1/admin.js';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { KeyspaceState, Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import type { WatchRoutesResponse } from '../../../src/gen/skerry/v1/placement.js';
import { PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import { ScriptedCluster, reasonOf, withoutBalance } from '../support/scripted_cluster.js';

t.test('a created keyspace has every shard on three stores with leaders spread evenly', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  const created = await cluster.createKeyspace('orders', { shards: 64 });
  t.equal(created.error, undefined);
  const { keyspaceId, state } = must(created.keyspace, 'the keyspace');
  t.equal(state, KeyspaceState.READY);
  const { routes, more } = await cluster.call(PlacementService.listRoutes, { keyspaceId });
  t.equal(more, false);
  t.strictSame(
    routes.map((r) => Buffer.from(r.shard?.startKey ?? [])),
    hashSplitKeys(64),
    'the shards cover all slots in order',
  );
  for (const { storeId } of cluster.stores) {
    const led = routes.filter((r) => r.leaderStoreId === storeId).length;
    t.ok(led === 21 || led === 22, `store ${storeId} leads ${led} of 64`);
  }
  const found = await cluster.call(PlacementService.getKeyspace, { name: 'orders' });
  t.equal(found.keyspace?.keyspaceId, keyspaceId);
  const last = { keyspaceId, encodedKey: Buffer.from([0xff, 0xff, 1]) };
  const route = await cluster.call(PlacementService.lookupRoute, last);
  t.strictSame(route.route?.shard?.shardId, routes.at(-1)?.shard?.shardId);
  t.equal(route.stores.length, 3, 'with the addresses of its stores');
  const shardId = must(routes[0]?.shard, 'a shard').shardId;
  const byId = await cluster.call(PlacementService.getShardById, { shardId });
  t.equal(byId.route?.shard?.shardId, shardId);
});

t.test('routes are listed a page at a time', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  const { keyspace } = await cluster.createKeyspace('paged', { shards: 10 });
  const { keyspaceId } = must(keyspace, 'the keyspace');
  const starts: string[] = [];
  let startKey: Uint8Array = Buffer.alloc(0);
  for (;;) {
    const page = await cluster.call(PlacementService.listRoutes, { keyspaceId, startKey, limit: 4 });
    starts.push(...page.routes.map((r) => Buffer.from(r.shard?.startKey ?? []).toString('hex')));
    if (!page.more) break;
    startKey = page.routes.at(-1)?.shard?.endKey ?? Buffer.alloc(0);
  }
  t.strictSame(
    starts,
    hashSplitKeys(10).map((key) => key.toString('hex')),
  );
});

t.test('an ordered keyspace starts with the given split keys, sorted', async (t) => {
  const cluster = await ScriptedCluster.start(1);
  const splitKeys = [Buffer.from('m'), Buffer.from('f')];
  const range = { partitioning: Partitioning.RANGE, shards: 0, splitKeys, replicaCount: 1 };
  const created = await cluster.createKeyspace('names', range);
  t.equal(created.error, undefined);
  t.equal(created.keyspace?.initialShards, 3);
  t.strictSame(
    (await cluster.shards('names')).map((s) => Buffer.from(s.route?.shard?.startKey ?? []).toString()),
    ['', 'f', 'm'],
  );
});

t.test('rejects invalid keyspace requests with typed errors', async (t) => {
  const cluster = await ScriptedCluster.start(1);
  const create = async (part: Partial<CreateKeyspaceRequest>): Promise<string> =>
    reasonOf((await cluster.createKeyspace('x', part)).error);
  const range = { partitioning: Partitioning.RANGE, shards: 0 };
  const refused: [Partial<CreateKeyspaceRequest>, string][] = [
    [{ clusterId: 0, name: '' }, 'invalidArgument NAME_EMPTY'],
    [{ clusterId: cluster.clusterId + 1 }, 'clusterMismatch'],
    [{ name: '' }, 'invalidArgument NAME_EMPTY'],
    [{ name: 'x'.repeat(129) }, 'invalidArgument NAME_TOO_LONG'],
    [{ name: 'a b' }, 'invalidArgument NAME_INVALID'],
    [{ shards: 16_385 }, 'invalidArgument SHARDS_OUT_OF_RANGE'],
    [{ replicaCount: 8 }, 'invalidArgument REPLICA_COUNT_OUT_OF_RANGE'],
    [{ splitKeys: [Buffer.from('a')] }, 'invalidArgument SPLIT_KEYS_NOT_ALLOWED'],
    [{ ...range, splitKeys: [Buffer.from('a'), Buffer.from('a')] }, 'invalidArgument SPLIT_KEY_TWICE'],
    [{ ...range, splitKeys: [Buffer.alloc(0)] }, 'invalidArgument KEY_EMPTY'],
    [{ ...range, splitKeys: [Buffer.alloc(5000)] }, 'invalidArgument KEY_TOO_LARGE'],
    [{ replicaCount: 3 }, 'failedPrecondition TOO_FEW_STORES'],
  ];
  for (const [part, reason] of refused) t.equal(await create(part), reason);
  const askFor = (name: string) => cluster.call(PlacementService.getKeyspace, { name });
  const first = reasonOf((await askFor('default')).error);
  t.equal(first, 'failedPrecondition TOO_FEW_STORES', 'including the keyspace that is created on first use');
  t.equal(await create({ name: 'default', replicaCount: 1, shards: 2 }), 'none');
  const { keyspace } = await askFor('default');
  t.equal(keyspace?.initialShards, 2, 'an existing keyspace is used unchanged');
  t.equal(await create({ name: 'once', replicaCount: 1 }), 'none');
  t.equal(await create({ name: 'once', replicaCount: 1 }), 'alreadyExists');
  t.equal(reasonOf((await askFor('none')).error), 'keyspaceNotFound');
});

t.test(
  'rejects requests for unknown objects, and drains that leave too few stores, with specific errors',
  async (t) => {
    const cluster = await ScriptedCluster.start(1);
    await cluster.createKeyspace('one', { replicaCount: 1 });
    const { getShardById, lookupRoute, allocateIds } = PlacementService;
    const { getShard, drainStore, cancelOperator } = AdminService;
    const answers = [
      await cluster.call(getShardById, { shardId: 99 }),
      await cluster.call(lookupRoute, { keyspaceId: 99, encodedKey: Buffer.alloc(2) }),
      await cluster.call(getShard, { shardId: 99 }),
      await cluster.call(drainStore, { storeId: 99 }),
      await cluster.call(cancelOperator, { operatorId: 99 }),
      await cluster.call(allocateIds, { count: 0 }),
      await cluster.call(drainStore, { storeId: 1 }),
    ];
    t.strictSame(
      answers.map(({ error }) => reasonOf(error)),
      [
        'shardNotFound',
        'keyspaceNotFound',
        'shardNotFound',
        'storeNotFound',
        'operatorNotFound',
        'invalidArgument COUNT_OUT_OF_RANGE',
        'failedPrecondition TOO_FEW_STORES',
      ],
    );
  },
);

t.test('watchers get all routes first, and then each change', async (t) => {
  const cluster = await ScriptedCluster.start(3, withoutBalance);
  const { keyspace } = await cluster.createKeyspace('seen', { shards: 8 });
  await cluster.createKeyspace('other', { shards: 8 });
  const { keyspaceId } = must(keyspace, 'the keyspace');
  const frames: WatchRoutesResponse[] = [];
  const request = { clusterId: cluster.clusterId, keyspaceId };
  cluster.channel().serverStream(PlacementService.watchRoutes, request, {
    frame: (frame) => void frames.push(frame),
    closed: (reason) => t.fail(reason),
  });
  await cluster.until('the listing is complete', () => frames.some((f) => f.initialDone));
  const routes = frames.flatMap((f) => f.routes);
  t.equal(routes.length, 8, 'those of its keyspace');
  t.equal(frames.flatMap((f) => f.stores).length, 3);
  const { shard, leaderStoreId } = must(routes[0], 'a route');
  const { shardId, replicas } = must(shard, 'its shard');
  const { storeId } = must(
    replicas.find((r) => r.storeId !== leaderStoreId),
    'a follower',
  );
  const seen = frames.length;
  await cluster.call(AdminService.transferLeader, { shardId, storeId, wait: true });
  const newRoutes = (): WatchRoutesResponse['routes'] => frames.slice(seen).flatMap((f) => f.routes);
  await cluster.until('the new leader receives the reports', () =>
    newRoutes().some((r) => r.leaderStoreId === storeId),
  );
  t.ok(
    newRoutes().every((r) => r.shard?.shardId === shardId),
    'and nothing else',
  );
});

t.test('the state survives a restart', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  const { group } = cluster;
  await cluster.createKeyspace('kept', { shards: 600 });
  const before = await cluster.shards('kept');
  const machine = group.leader;
  machine.powerCut();
  for (const store of cluster.stores) store.disconnect();
  machine.boot();
  await group.untilLed();
  t.equal(group.memberOf(machine).state.clusterId, cluster.clusterId);
  const isUnheard = async (): Promise<boolean> => (await cluster.call(AdminService.getClusterStatus, {})).storesUnheard;
  t.equal(await isUnheard(), true, 'the cluster is not reported as healthy before the stores report');
  for (const store of cluster.stores) store.connect(cluster.channel());
  await cluster.until('all stores have reported', async () => !(await isUnheard()));
  const after = await cluster.shards('kept');
  t.strictSame(
    after.map((s) => s.route?.shard),
    before.map((s) => s.route?.shard),
  );
  const { firstId } = await cluster.call(PlacementService.allocateIds, { count: 1 });
  const used = after.flatMap((s) => s.route?.shard?.replicas.map((r) => r.replicaId) ?? []);
  t.ok(firstId > Math.max(...used), 'no id is handed out twice');
});
