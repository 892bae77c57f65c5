import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { shardSilenceMs } from '../../../src/client/limits.js';
import type { AdminClient, RoutedShard } from '../../../src/client/index.js';
import { inRange } from '../../../src/model/encoded_key.js';
import { computeHashToken } from '../../../src/model/slot.js';
import { MachineCluster } from '../../../src/testing/machines/machine_cluster.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { SimClock } from '../../sim/sim_clock.js';
import { listSeeds } from '../../support/seeds.js';

/*
 * A client writes keys and deletes ranges while some shards are unavailable and others split and merge. Its routes
 * are complete, missing or stale. The writes to healthy shards must finish meanwhile, and every key must end up as
 * if the calls had run one after another.
 */

const keys = Array.from({ length: 300 }, (_, at) => `k${String(at).padStart(3, '0')}`);
const patient = { timeoutMs: 120_000 };

const pick = <T>(random: Prng, items: readonly T[]): T => must(items[random.int(0, items.length - 1)], 'an item');

/** Two stores, of which the second is to fail. All shards begin on the first. */
class World {
  readonly clock = new SimClock();
  readonly cluster: MachineCluster;
  readonly #random: Prng;
  readonly #isHashed: boolean;
  #clients = 0;

  constructor(seed: number, random: Prng, isHashed: boolean) {
    const unexpected = (error: Error): never => {
      throw error;
    };
    const shape = { stores: 2, placements: 1, clockDrift: 0, syncMs: 2 };
    this.cluster = new MachineCluster(this.clock, shape, seed, { log: () => undefined, unexpected });
    this.#random = random;
    this.#isHashed = isHashed;
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.clock.resolve(promise, 300_000);
  }

  async start(shards: number): Promise<AdminClient> {
    const { cluster } = this;
    for (const machine of [...cluster.placements, must(cluster.stores[0], 'a store')]) {
      machine.boot();
      await this.run(machine.booted());
    }
    const admin = await this.run(cluster.admin());
    await this.run(admin.setSettings({ 'pause.balancing': true, 'pause.merges': true, store_down_ms: 1_800_000 }));
    const splitKeys = keys.filter((_, at) => at > 0 && at % Math.ceil(keys.length / shards) === 0);
    await cluster.createKeyspace('default', { replicas: 1, ...(this.#isHashed ? { shards } : { splitKeys }) });
    await this.bootSecond();
    await this.clock.advance(3_000);
    return admin;
  }

  async bootSecond(): Promise<void> {
    const machine = must(this.cluster.stores[1], 'a store');
    machine.boot();
    await this.run(machine.booted());
  }

  connect(options: { listedShards?: number } = {}): Promise<KeyspaceClient> {
    const runtime = new VirtualRuntime(this.clock, ++this.#clients);
    const dial = this.cluster.net.rpc.dial(`client-${this.#clients}`, runtime);
    const placement = this.cluster.environment.placementAddresses;
    return this.run(KeyspaceClient.connect({ placement, runtime, dial, ...options }));
  }

  /** Returns the last encoded key up to that of a key at which a shard may begin. */
  locate(key: string): Buffer {
    if (!this.#isHashed) return Buffer.from(key);
    const token = computeHashToken(Buffer.from(key));
    return Buffer.of(token >> 8, token & 0xfc);
  }

  /** Splits or merges a random shard of the first store, and returns the shards that a split has left. */
  async reshape(admin: AdminClient, mayMerge: boolean): Promise<RoutedShard[]> {
    const shards = await listShards(admin);
    const splitKey = this.locate(pick(this.#random, keys));
    const at = shards.findIndex(({ startKey, endKey }) => inRange(splitKey, startKey, endKey));
    const [shard, next] = [must(shards[at], 'the shard of a key'), shards[at + 1]];
    if (!isOnFirstStore(shard)) return [];
    if (mayMerge && next !== undefined && isOnFirstStore(next) && this.#random.chance(0.5))
      await admin.mergeShards({ shardId: shard.shardId, targetShardId: next.shardId, wait: true });
    else if (!splitKey.equals(shard.startKey)) {
      await admin.splitShard({ shardId: shard.shardId, splitKey, wait: true });
      return (await listShards(admin)).slice(at, at + 2);
    }
    return [];
  }
}

const isOnFirstStore = ({ replicas }: RoutedShard): boolean => replicas.every(({ storeId }) => storeId === 1);

async function listShards(admin: AdminClient): Promise<RoutedShard[]> {
  const shards: RoutedShard[] = [];
  for await (const { route } of admin.listShards('default')) shards.push(must(route?.shard, 'a shard'));
  return shards.sort((a, b) => Buffer.compare(a.startKey, b.startKey));
}

/** Moves a run of neighbours and halves of recent splits to the second store, and returns the keys of the first. */
async function failShards(world: World, admin: AdminClient, random: Prng): Promise<Set<string>> {
  const move = ({ shardId }: RoutedShard): Promise<unknown> =>
    world.run(admin.moveReplica({ shardId, fromStoreId: 1, toStoreId: 2, wait: true }));
  const before = await world.run(listShards(admin));
  const first = random.chance(0.4) ? 0 : random.int(0, before.length - 1);
  for (const shard of before.slice(first, first + random.int(0, 6))) await move(shard);
  for (let count = 0; count < 3; count++) {
    const halves = await world.run(world.reshape(admin, false));
    if (halves.length > 0) await move(pick(random, halves));
  }
  const healthy = (await world.run(listShards(admin))).filter(isOnFirstStore);
  must(world.cluster.stores[1], 'a store').kill();
  return new Set(keys.filter((key) => healthy.some((one) => inRange(world.locate(key), one.startKey, one.endKey))));
}

for (const seed of listSeeds(9)) {
  const isHashed = seed % 3 === 0;
  const routes = must((['complete', 'missing', 'stale'] as const)[Math.floor(seed / 3) % 3], 'a kind of routes');
  t.test(`seed ${seed}: ${isHashed ? 'a hash' : 'an ordered'} keyspace with ${routes} routes`, async (t) => {
    const random = new Prng(seed);
    const world = new World(seed, random, isHashed);
    const admin = await world.start(pick(random, [4, 16, 100]));
    const client = await world.connect(routes === 'complete' ? {} : { listedShards: 1 });
    const other = await world.connect();
    const model = new Map(keys.map((key) => [key, 'old']));
    const filler = routes === 'stale' ? client : other;
    await world.run(Promise.all(keys.map((key) => filler.set(key, 'old'))));
    const healthy = await failShards(world, admin, random);

    const reshaped = (async (): Promise<void> => {
      for (let count = 0; count < 6; count++) await world.reshape(admin, true);
    })();
    const healthyWrites: Promise<unknown>[] = [];
    const otherCalls: Promise<unknown>[] = [];
    const write = (key: string, value: string): void => {
      model.set(key, value);
      (healthy.has(key) ? healthyWrites : otherCalls).push(client.set(key, value, patient));
    };
    for (let round = 0; round < 4; round++) {
      for (let count = pick(random, [0, 5, 60]); count > 0; count--) write(pick(random, keys), `before ${round}`);
      const [start = '', end = ''] = [pick(random, keys), pick(random, keys)].sort();
      const prefix = start.slice(0, random.int(1, 2));
      const isPrefix = isHashed || start === end || random.chance(0.5);
      otherCalls.push(client.deleteRange(isPrefix ? { prefix, fullScan: true } : { start, end }, patient));
      for (const key of keys) if (isPrefix ? key.startsWith(prefix) : key >= start && key < end) model.delete(key);
      for (const key of keys) if (random.chance(0.2)) write(key, `after ${round}`);
      if (random.chance(0.5)) await world.clock.advance(pick(random, [1, 10, 700]));
    }
    // These would fail at their deadline if they waited for the second store.
    const outcomes = await world.run(Promise.allSettled([reshaped, ...healthyWrites]));
    t.strictSame(outcomes.filter(({ status }) => status === 'rejected').slice(0, 1), []);

    await world.bootSecond();
    await world.run(Promise.all(otherCalls));
    const values = await world.run(other.batchGet(keys));
    t.strictSame(
      keys.filter((key, at) => values[at]?.toString() !== model.get(key)),
      [],
    );
    const { inFlight, waiting } = client.stats();
    t.strictSame([inFlight, waiting], [0, 0]);
    for (const one of [client, other, admin]) one.close();
  });
}

for (const seed of listSeeds(18)) {
  const isHashed = seed % 3 === 0;
  const routes = must((['complete', 'missing', 'stale'] as const)[Math.floor(seed / 3) % 3], 'a kind of routes');
  t.test(`seed ${seed}: with ${routes} routes, the writes to healthy shards wait for no timer`, async (t) => {
    const random = new Prng(seed);
    const world = new World(seed, random, isHashed);
    const admin = await world.start(pick(random, [4, 16]));
    const client = await world.connect(routes === 'complete' ? {} : { listedShards: 1 });
    const filler = routes === 'stale' ? client : await world.connect();
    await world.run(Promise.all(keys.map((key) => filler.set(key, 'old'))));
    const healthy = await failShards(world, admin, random);

    const earlier = keys.filter(() => random.chance(0.02)).map((key) => client.set(key, 'earlier', patient));
    const deletion = client.deleteRange({ prefix: 'k', fullScan: true }, patient);
    const startMs = world.clock.nowMs;
    await world.run(Promise.all([...healthy].map((key) => client.set(key, 'new', patient))));
    const waitedMs = world.clock.nowMs - startMs;
    t.ok(waitedMs < shardSilenceMs, `${waitedMs} ms`);

    await world.bootSecond();
    await world.run(Promise.all([deletion, ...earlier]));
    const values = await world.run(client.batchGet(keys));
    t.strictSame(
      keys.filter((_, at) => values[at] !== null),
      [...healthy],
    );
    for (const one of [client, filler, admin]) one.close();
  });
}
