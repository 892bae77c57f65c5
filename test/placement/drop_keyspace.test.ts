import t from 'tap';
import { must } from '../../src/base/assert.js';
import type { AdminClient } from '../../src/client/index.js';
import { SkerryClient } from '../../src/client/index.js';
import { dataRange } from '../../src/storage/keys.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { deletedLeadersCheckMs } from '../../placement/limits.js';
import { SimCluster } from '../sim/cluster.js';
import { planOf } from '../sim/plan.js';
import { keyspaceName } from '../sim/workload.js';
import { VirtualClock, VirtualRuntime } from '../../src/testing/simulated/virtual_runtime.js';
import { assertRejects } from '../support/assertions.js';

const none = Buffer.alloc(0);

/** Four real stores and a placement group on a virtual clock. */
class Stage {
  readonly clock: VirtualClock;
  readonly cluster: SimCluster;
  readonly admin: AdminClient;
  readonly client: SkerryClient;

  private constructor(clock: VirtualClock, cluster: SimCluster, admin: AdminClient, client: SkerryClient) {
    this.clock = clock;
    this.cluster = cluster;
    this.admin = admin;
    this.client = client;
  }

  static async begin(placements = 1): Promise<Stage> {
    const clock = new VirtualClock();
    const unexpected = (error: Error): never => {
      throw error;
    };
    const plan = { ...planOf(3), stores: 4, placements, clockDrift: 0, syncMs: 1 };
    const cluster = new SimCluster(clock, plan, 3, { log: () => undefined, unexpected });
    await cluster.begin({ splitKeys: ['h', 'p'] });
    const runtime = new VirtualRuntime(clock, 5);
    const client = await clock.resolve(
      SkerryClient.connect({
        placement: cluster.environment.placementSeeds(),
        keyspace: keyspaceName,
        runtime,
        dial: cluster.net.rpc.dial('client', runtime),
      }),
    );
    return new Stage(clock, cluster, await clock.resolve(cluster.admin()), client);
  }

  /** Counts the replicas and rows of a keyspace on all stores. */
  async left(keyspaceId: number): Promise<{ replicas: number; rows: number }> {
    const { start, end } = dataRange(keyspaceId, none, none);
    let replicas = 0;
    let rows = 0;
    for (const { machine, store } of this.cluster.running()) {
      for (const { shard, phase } of store.replicas.machines())
        if (shard.keyspaceId === keyspaceId || phase === 'uninitialized') replicas++;
      const limits = { limit: 10_000, maxBytes: 1 << 24, reverse: false, valueBytesMax: 0 };
      rows += (await this.clock.resolve(machine.engine.scan({ start, end, ...limits }))).rows.length;
    }
    return { replicas, rows };
  }

  /** The error that placement returns to a store that looks up the shard of a leaderless replica. */
  async errorOfShard(shardId: number, keyspaceId: number): Promise<string | undefined> {
    const { net, environment } = this.cluster;
    const channel = net.rpc.dial(
      'asker',
      new VirtualRuntime(this.clock, 6),
    )(must(environment.placementSeeds()[0], 'a member'));
    const request = { clusterId: this.client.clusterId, shardId, keyspaceId, startKey: none };
    const { error } = await this.clock.resolve(
      channel.unary(PlacementService.getShardById, request, { timeoutMs: 1_000 }),
    );
    return error?.detail?.$case;
  }

  async untilGone(keyspaceId: number): Promise<void> {
    for (let polls = 0; polls < 600; polls++) {
      const { replicas, rows } = await this.left(keyspaceId);
      if (replicas + rows === 0) return;
      await this.clock.advance(100);
    }
    throw new Error(`there is still ${JSON.stringify(await this.left(keyspaceId))}`);
  }
}

t.test('drops a keyspace while its shards move, split and merge and a store is down', async (t) => {
  const stage = await Stage.begin();
  const { clock, cluster, admin, client } = stage;
  for (let i = 0; i < 60; i++) await clock.resolve(client.set(`${String.fromCharCode(97 + (i % 26))}${i}`, 'x'));
  const [first, second, third] = cluster.shards();
  const { keyspaceId, shardId, replicas } = must(first, 'a shard');
  const disconnected = must(
    cluster.stores.find((store) => store.storeId === replicas[0]?.storeId),
    'its store',
  );
  const free = must(
    cluster.stores.find((store) => !replicas.some((r) => r.storeId === store.storeId)),
    'another one',
  );
  const other = must(replicas[1], 'a second replica').storeId;
  await clock.resolve(admin.moveReplica({ shardId, fromStoreId: other, toStoreId: free.storeId, wait: false }));
  await clock.resolve(
    admin.splitShard({ shardId: must(second, 'a shard').shardId, splitKey: Buffer.from('k'), wait: false }),
  );
  const into = must(second, 'a shard').shardId;
  await clock.resolve(
    admin
      .mergeShards({ shardId: must(third, 'a shard').shardId, targetShardId: into, wait: false })
      // The merge may be rejected because its target is busy or on other stores, which is fine here.
      .catch(() => null),
  );
  const boot = disconnected.boot.bind(disconnected);
  disconnected.boot = () => undefined;
  disconnected.kill();
  const dropped = await clock.resolve(admin.dropKeyspace(keyspaceName));
  t.equal(dropped.keyspaceId, keyspaceId);
  await assertRejects(t, clock.resolve(client.get('a0')), { code: 'KEYSPACE_NOT_FOUND' });
  await assertRejects(t, clock.resolve(admin.dropKeyspace(keyspaceName)), {
    code: 'KEYSPACE_NOT_FOUND',
    message: /skerry keyspace list/,
  });
  const askedFor = (id: number): Promise<string | undefined> => stage.errorOfShard(shardId, id);
  t.equal(await askedFor(keyspaceId), 'keyspaceNotFound');
  t.equal(
    await askedFor(keyspaceId + 1),
    'shardNotFound',
    'an id that may not be applied here yet does not count as dropped',
  );
  await stage.untilGone(keyspaceId);
  t.strictSame(await clock.resolve(admin.listOperators(false, 0)), [], 'nothing is done to its shards any more');

  const again = await clock.resolve(admin.createKeyspace(keyspaceName, { shards: 2, wait: true }));
  t.not(again.keyspaceId, keyspaceId);
  disconnected.boot = boot;
  disconnected.boot();
  await clock.until(() => disconnected.store !== null, 'the store is back');
  await stage.untilGone(keyspaceId);
  t.equal(cluster.shards().length, 2);
});

t.test('a replica without its first snapshot is removed although the leader changes during the drop', async (t) => {
  const stage = await Stage.begin(3);
  const { clock, cluster, admin } = stage;
  const { keyspaceId, shardId, replicas } = must(cluster.shards()[0], 'a shard');
  const free = must(
    cluster.stores.find((store) => !replicas.some((r) => r.storeId === store.storeId)),
    'a store without the shard',
  );
  const arriving = must(free.store, 'a running store').replicas;
  arriving.acceptSnapshot = () => false;
  const fromStoreId = must(replicas[1], 'a second replica').storeId;
  await clock.resolve(admin.moveReplica({ shardId, fromStoreId, toStoreId: free.storeId, wait: false }));
  await clock.until(() => arriving.machine(shardId)?.phase === 'uninitialized', 'the learner exists');
  await clock.advance(1_000);
  const leader = must(cluster.placementLeader(), 'a leader');
  await clock.resolve(leader.proposer.propose({ kind: 'shrinkKeyspace', keyspaceId, count: 1 }));
  await clock.advance(200);
  cluster.placements.find(({ member }) => member === leader)?.kill();
  await stage.untilGone(keyspaceId);
  t.equal(arriving.machine(shardId), undefined);
});

t.test('the followers forget the leaders of the shards of a dropped keyspace', async (t) => {
  const { clock, cluster, admin } = await Stage.begin(3);
  const countLeaders = (): number[] => cluster.placements.map(({ member }) => must(member, 'a member').leaders.size);
  await clock.until(() => countLeaders().every((count) => count === 3), 'every member knows the leaders');
  await clock.resolve(admin.dropKeyspace(keyspaceName));
  // Only placement's time matters here, and idle stores would take most of the work.
  for (const machine of cluster.stores) machine.kill();
  await clock.advance(deletedLeadersCheckMs);
  t.strictSame(countLeaders(), [0, 0, 0]);
});
