import t from 'tap';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { sleep } from '../../src/base/runtime.js';
import type { AdminClient } from '../../src/client/index.js';
import { connect, SkerryClient, SkerryError } from '../../src/client/index.js';
import { dataRange } from '../../src/storage/keys.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { confirmedDropRetentionMs, deletedLeadersCheckMs } from '../../placement/limits.js';
import { findConfirmationWaitMs } from '../../placement/leader/drop_confirmations.js';
import { listDrops } from '../../placement/state/drop_records.js';
import { SimCluster } from '../sim/cluster.js';
import { planOf } from '../sim/plan.js';
import { keyspaceName } from '../sim/workload.js';
import { VirtualClock, VirtualRuntime } from '../../src/testing/simulated/virtual_runtime.js';
import { assertRejects } from '../support/assertions.js';
import { listSeeds } from '../support/seeds.js';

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

  /** Cuts the links of these machines to the others, in both directions. */
  separate(names: readonly string[], others: readonly { name: string }[]): void {
    for (const name of names) {
      for (const other of others.filter((one) => one.name !== name)) {
        this.cluster.net.cut(name, other.name);
        this.cluster.net.cut(other.name, name);
      }
    }
  }

  /** Connects a new client that asks this member first. */
  connectAt({ name }: { name: string }, connectTimeoutMs = 10_000): Promise<SkerryClient> {
    const runtime = new VirtualRuntime(this.clock, 7);
    const placement = [name, ...this.cluster.environment.placementSeeds()];
    const dial = this.cluster.net.rpc.dial('new-client', runtime);
    return this.clock.resolve(
      SkerryClient.connect({ placement, keyspace: keyspaceName, runtime, dial, connectTimeoutMs }),
    );
  }

  /** Resolves to whether the drop has succeeded, or is undetermined. */
  async tryDrop(): Promise<boolean> {
    try {
      await this.admin.dropKeyspace(keyspaceName);
      return true;
    } catch (error) {
      if (error instanceof SkerryError && error.code === 'UNDETERMINED') return false;
      throw error;
    }
  }

  /** Returns the store of every running replica that a store would serve. */
  listServing(): number[] {
    return this.cluster.running().flatMap(({ machine, store }) => {
      const serving = [...store.replicas.machines()].filter(
        ({ phase, shard }) => phase === 'normal' && !store.replicas.droppedKeyspaces.has(shard.keyspaceId),
      );
      return serving.map(() => machine.storeId);
    });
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
  t.equal(await clock.resolve(stage.tryDrop()), false);
  await assertRejects(t, clock.resolve(client.get('a0')), { code: 'KEYSPACE_NOT_FOUND' });
  const askedFor = (id: number): Promise<string | undefined> => stage.errorOfShard(shardId, id);
  t.equal(await askedFor(keyspaceId), 'keyspaceNotFound');
  t.equal(
    await askedFor(keyspaceId + 1),
    'shardNotFound',
    'an id that may not be applied here yet does not count as dropped',
  );
  await stage.untilGone(keyspaceId);
  t.strictSame(await clock.resolve(admin.listOperators()), [], 'nothing is done to its shards any more');

  disconnected.boot = boot;
  disconnected.boot();
  await clock.until(() => disconnected.store !== null, 'the store is back');
  await stage.untilGone(keyspaceId);
  t.equal((await clock.resolve(admin.dropKeyspace(keyspaceName))).keyspaceId, keyspaceId);
  await assertRejects(t, clock.resolve(admin.dropKeyspace(keyspaceName)), {
    code: 'KEYSPACE_NOT_FOUND',
    message: /skerry keyspace list/,
  });
  const again = await clock.resolve(admin.createKeyspace(keyspaceName, { shards: 2, wait: true }));
  t.not(again.keyspaceId, keyspaceId);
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

t.test('a drop returns only when a slow store has stopped serving the keyspace', async (t) => {
  const stage = await Stage.begin();
  const { clock, cluster, admin, client } = stage;
  await clock.resolve(client.set('a', 'x'));
  // The client does not hear of the drop, and the stores hear of it late.
  stage.separate(['client'], cluster.placements);
  for (const machine of cluster.stores) machine.pause();
  const dropping = admin.dropKeyspace(keyspaceName);
  const replicasAtReturn = dropping.then(() => stage.listServing().length);
  await clock.advance(500);
  for (const machine of cluster.stores) machine.resume();
  t.equal(await clock.resolve(replicasAtReturn), 0);
  await assertRejects(t, clock.resolve(client.get('a')), { code: /^(DEADLINE_EXCEEDED|KEYSPACE_NOT_FOUND)$/ });
});

t.test('a replica that cannot be destroyed yet does not serve its dropped keyspace', async (t) => {
  const stage = await Stage.begin();
  const { clock, cluster, client } = stage;
  await clock.resolve(client.set('a', 'x'));
  stage.separate(['client'], cluster.placements);
  // This is what happens to a replica that installs a snapshot, or that a split is about to start.
  for (const { store } of cluster.running()) store.replicas.destroy = () => Promise.resolve(false);
  t.equal(await clock.resolve(stage.tryDrop()), false);
  for (const { store } of cluster.running())
    t.equal(store.kv.getNow(client.keyspaceId, Buffer.from('a'), []), undefined);
  await assertRejects(t, clock.resolve(client.get('a')), { code: /^(DEADLINE_EXCEEDED|KEYSPACE_NOT_FOUND)$/ });
  await assertRejects(t, clock.resolve(client.set('a', 'y')), { code: /^(DEADLINE_EXCEEDED|KEYSPACE_NOT_FOUND)$/ });
});

t.test('a drop is undetermined and keeps its name while a store that is cut off serves the keyspace', async (t) => {
  const stage = await Stage.begin(3);
  const { clock, cluster, admin, client } = stage;
  await clock.resolve(client.set('a', 'x'));
  stage.separate(['client', ...cluster.stores.map(({ name }) => name)], cluster.placements);
  await clock.advance(15_000);
  const undetermined = { code: 'UNDETERMINED', message: /may still serve it: 1, 2, 3, 4; start them.*repeat the drop/ };
  await assertRejects(t, clock.resolve(admin.dropKeyspace(keyspaceName)), undetermined);
  t.equal(String(await clock.resolve(client.get('a'))), 'x');

  const leader = must(
    cluster.placements.find(({ member }) => member === cluster.placementLeader()),
    'a leader',
  );
  leader.powerCut();
  leader.boot();
  await clock.advance(15_000);
  await assertRejects(t, clock.resolve(admin.dropKeyspace(keyspaceName)), undetermined);
  await assertRejects(t, clock.resolve(admin.createKeyspace(keyspaceName)), { code: 'FAILED_PRECONDITION' });
  t.match(
    JSON.stringify((await clock.resolve(admin.clusterStatus())).warnings),
    /have not confirmed the drop of keyspace/,
  );

  cluster.net.healAll();
  await clock.advance(5_000);
  t.equal((await clock.resolve(admin.dropKeyspace(keyspaceName))).keyspaceId, client.keyspaceId);
  t.strictSame(stage.listServing(), []);
  t.strictSame(listDrops(must(cluster.placementLeader(), 'a leader').state), []);
});

t.test('the removal of a lost store frees the name, and a later drop concerns the new keyspace', async (t) => {
  const stage = await Stage.begin();
  const { clock, cluster, admin } = stage;
  const lost = must(cluster.stores[0], 'a store');
  lost.kill();
  await clock.advance(15_000);
  const startMs = clock.nowMs;
  t.equal(await clock.resolve(stage.tryDrop()), false);
  t.ok(clock.nowMs - startMs < 500, 'it does not wait for disconnected stores');
  await assertRejects(t, clock.resolve(admin.createKeyspace(keyspaceName)), {
    code: 'FAILED_PRECONDITION',
    message: new RegExp(`is not free yet.*may still serve it: ${lost.storeId};`),
  });
  await clock.resolve(admin.removeStore(lost.storeId));
  const { keyspaceId } = await clock.resolve(admin.createKeyspace(keyspaceName, { wait: true }));
  t.equal((await clock.resolve(admin.dropKeyspace(keyspaceName))).keyspaceId, keyspaceId);
  t.strictSame(stage.listServing(), []);
});

t.test('the record of a drop that is never repeated expires', async (t) => {
  const stage = await Stage.begin();
  const { clock, cluster } = stage;
  const store = must(cluster.stores[0], 'a store');
  store.kill();
  t.equal(await clock.resolve(stage.tryDrop()), false);
  store.boot();
  await clock.advance(5_000);
  const { state } = must(cluster.placementLeader(), 'a leader');
  t.equal(listDrops(state).length, 1);
  cluster.placements[0]?.setClockError(confirmedDropRetentionMs);
  await clock.advance(1_000);
  t.strictSame(listDrops(state), []);
});

t.test('a new client does not take the name from a member that has missed the drop', async (t) => {
  const stage = await Stage.begin(3);
  const { clock, cluster, admin } = stage;
  const leader = cluster.placementLeader();
  const lagging = must(
    cluster.placements.findLast(({ member }) => member !== leader),
    'a follower',
  );
  stage.separate([lagging.name], cluster.placements);
  const { keyspaceId } = await clock.resolve(admin.dropKeyspace(keyspaceName));
  await assertRejects(t, stage.connectAt(lagging), { code: 'KEYSPACE_NOT_FOUND' });
  const again = await clock.resolve(admin.createKeyspace(keyspaceName, { wait: true }));
  t.not(again.keyspaceId, keyspaceId);
  t.equal((await stage.connectAt(lagging)).keyspaceId, again.keyspaceId);
});

t.test('a client connects and reads while placement has no quorum', async (t) => {
  const stage = await Stage.begin(3);
  const { clock, cluster, client } = stage;
  await clock.resolve(client.set('a', 'x'));
  for (const machine of cluster.placements.slice(1)) machine.pause();
  await clock.advance(5_000);
  for (const timeoutMs of [100, 300, 1_000, 10_000]) {
    const startMs = clock.nowMs;
    const late = await stage.connectAt(must(cluster.placements[0], 'a member'), timeoutMs);
    t.ok(clock.nowMs - startMs <= Math.min(timeoutMs + 1, 3_100), `connects within ${timeoutMs} ms`);
    t.equal(String(await clock.resolve(late.get('a'))), 'x');
  }
});

t.test('after a successful drop under random faults, no store can serve the keyspace', async (t) => {
  let confirmed = 0;
  for (const seed of listSeeds(8)) {
    const prng = new Prng(seed);
    const pick = <T>(items: readonly T[]): T => must(items[prng.int(0, items.length - 1)], 'an item');
    const stage = await Stage.begin(3);
    const { clock, cluster, admin, client } = stage;
    await clock.resolve(client.set('a', 'x'));
    stage.separate(['client'], cluster.placements);
    const { shardId } = must(cluster.shards()[0], 'a shard');
    await clock.resolve(admin.splitShard({ shardId, splitKey: Buffer.from('c'), wait: false }));
    await clock.advance(prng.int(0, 30));
    const member = pick(cluster.placements);
    const faults = [
      () => stage.separate([pick(cluster.stores).name], cluster.placements),
      () => stage.separate([member.name], cluster.placements),
      () => pick(cluster.stores).kill(),
      () => member.kill(),
      () => cluster.net.healAll(),
    ];
    const dropping = stage.tryDrop().then((isDone) => ({ isDone, serving: stage.listServing() }));
    for (let step = prng.int(1, 4); step > 0; step--) {
      pick(faults)();
      await clock.advance(prng.int(0, 10));
    }
    const { isDone, serving } = await clock.resolve(dropping);
    await assertRejects(t, stage.connectAt(member), { code: 'KEYSPACE_NOT_FOUND' });
    if (!isDone) continue;
    t.strictSame(serving, [], `seed ${seed}`);
    confirmed++;
    await assertRejects(t, clock.resolve(client.get('a')), { code: /^(DEADLINE_EXCEEDED|KEYSPACE_NOT_FOUND)$/ });
  }
  t.ok(confirmed > 0, 'some drops reach all stores');
});

t.test('a store that has confirmed a drop restarts without the replicas that it was creating', async (t) => {
  for (const step of ['starting a half', 'staging a snapshot', 'installing a snapshot'] as const) {
    for (const delayMs of [500, 15_000]) {
      const stage = await Stage.begin();
      const { clock, cluster, admin, client } = stage;
      await clock.resolve(client.set('a', 'x'));
      const { shardId, replicas } = must(cluster.shards()[0], 'a shard');
      const fromStoreId = must(replicas[1], 'a second replica').storeId;
      const free = cluster.stores.find((store) => !replicas.some((r) => r.storeId === store.storeId));
      const slow = must(step === 'starting a half' ? cluster.stores.find((one) => one !== free) : free, 'a store');
      const local = must(slow.store, 'a running store').replicas;
      const runtime = new VirtualRuntime(clock, 9);
      let isDelayed = false;
      const delay = (): Promise<void> => ((isDelayed = true), sleep(runtime, delayMs));
      // A new leader of placement does not know the shards of a dropped keyspace.
      const remember = local.droppedKeyspaces.set.bind(local.droppedKeyspaces);
      local.droppedKeyspaces.set = (keyspaceId) => remember(keyspaceId, new Set());
      const start = local.start.bind(local);
      local.start = async (machine, extra) => {
        if (step === 'starting a half') await delay();
        const wrap = machine.wrapStagingFile.bind(machine);
        machine.wrapStagingFile = (descriptor, file) => {
          const writer = wrap(descriptor, file);
          const finish = writer.finish.bind(writer);
          if (step === 'staging a snapshot') writer.finish = () => delay().then(finish);
          return writer;
        };
        await start(machine, extra);
      };
      const sync = local.engine.sync.bind(local.engine);
      local.engine.sync = async () => {
        if (step === 'installing a snapshot' && local.machine(shardId)?.phase === 'installing' && !isDelayed)
          await delay();
        await sync();
      };
      await clock.resolve(
        step === 'starting a half'
          ? admin.splitShard({ shardId, splitKey: Buffer.from('c'), wait: false })
          : admin.moveReplica({ shardId, fromStoreId, toStoreId: slow.storeId, wait: false }),
      );
      await clock.until(() => isDelayed, step);
      const isDone = await clock.resolve(stage.tryDrop());
      // From now on, nothing reminds the store of the drop, and its own periodic check comes too late.
      stage.separate([slow.name], cluster.placements);
      local.destroy = () => Promise.resolve(false);
      await clock.advance(delayMs + 100);
      slow.kill();
      slow.boot();
      await clock.until(() => slow.store !== null, 'the store is back');
      const isLate = delayMs > 500 && step !== 'staging a snapshot';
      t.strictSame([isDone, stage.listServing()], [!isLate, isLate ? [slow.storeId] : []], `${step} for ${delayMs} ms`);
    }
  }
});

t.test('a drop ends the open snapshots of its keyspace', async (t) => {
  const stage = await Stage.begin();
  const { clock, cluster, admin } = stage;
  const runtime = new VirtualRuntime(clock, 8);
  const dial = cluster.net.rpc.dial('reader', runtime);
  const kv = await clock.resolve(
    connect({ placement: cluster.environment.placementSeeds(), keyspace: keyspaceName, runtime, dial }),
  );
  await clock.resolve(kv.set('a', 'x'));
  const snapshot = await clock.resolve(kv.snapshot());
  stage.separate(['reader'], cluster.placements);
  await clock.resolve(admin.dropKeyspace(keyspaceName));
  t.equal(Math.max(...cluster.running().map(({ store }) => store.kv.readSnapshots.count)), 0);
  await assertRejects(t, clock.resolve(snapshot.get('a')), { code: 'KEYSPACE_NOT_FOUND' });
});

t.test('a store confirms a drop before it has removed the logs', async (t) => {
  const { clock, cluster, admin } = await Stage.begin();
  for (const { store } of cluster.running()) store.replicas.forget = () => new Promise(() => undefined);
  t.equal((await clock.resolve(admin.dropKeyspace(keyspaceName))).name, keyspaceName);
});

t.test('the wait for a silent store ends in time, although a gRPC deadline is later than the timeout', (t) => {
  for (const timeoutMs of [300, 1_000, 1_001, 2_000, 2_001, 3_000, 10_000]) {
    const waitMs = findConfirmationWaitMs(1_000 * (Math.ceil(timeoutMs / 1_000) + 2));
    t.ok(waitMs > 0 && waitMs <= 0.75 * timeoutMs, `${waitMs} of ${timeoutMs} ms`);
  }
  t.end();
});

t.test('a new leader waits for the stores to find it', async (t) => {
  const { clock, cluster, admin } = await Stage.begin(3);
  const slow = must(cluster.stores[0], 'a store');
  slow.pause();
  const leader = cluster.placementLeader();
  cluster.placements.find(({ member }) => member === leader)?.kill();
  await clock.until(() => ![null, leader].includes(cluster.placementLeader()), 'there is a new leader');
  const dropping = admin.dropKeyspace(keyspaceName);
  await clock.advance(2_600);
  slow.resume();
  t.equal((await clock.resolve(dropping)).name, keyspaceName);
});
