import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { type AdminClient, connect, type Kv, type ShardInfo } from '../../src/client/index.js';
import { freePorts } from '../../src/tools/local_cluster/free_ports.js';
import { type StepResult, Workers } from '../cluster/scenario/workers.js';
import { changeShard, clusterFor, eventually, shardId, shardsOf } from '../cluster/support.js';
import { Link } from '../contract/link.js';
import { findAnomaly, type Transaction } from '../linearizability/list_append.js';
import { createRandom } from '../support/random.js';
import { succeed } from './mixed_load.js';
import { type ClientWorker, startWorkers, type WorkerRequest, type WorkerResponse } from './workers.js';

const random = createRandom();
const timeoutMs = 120_000;
const clientSource = 0;
/** The test keeps separating and joining a and k, while z is always in another shard. */
const regions = ['a', 'k', 'a', 'k', 'z'];

const toList = (text: unknown): number[] => (typeof text === 'string' ? text.split(' ').slice(1).map(Number) : []);

/** Appends to lists with transactions and checked writes, and adds to pairs of counters. */
class ListLoad {
  readonly loops = new Workers(100);
  readonly #history: Transaction[] = [];
  readonly #sums = new Map<string, number>();
  #lastElement = 0;

  constructor(clients: readonly ClientWorker[]) {
    for (const client of clients) {
      // The hot keys take the ways of contended writers, and the others mostly go straight to a leader.
      for (const spread of [2, 40]) {
        this.loops.add(() => this.#transact(client, chooseKeys(spread)));
        this.loops.add(() => this.#writeChecked(client, chooseKeys(spread)));
      }
      for (const region of ['k', 'z']) {
        this.loops.add(() => this.#increment(client, [`a/sum ${region}`, `${region}/sum`]));
      }
    }
  }

  async #transact(client: ClientWorker, keys: string[]): Promise<StepResult> {
    const writes = random.int(0, keys.length);
    // A count moves the attempt to a gateway.
    const counted = random.chance(0.2) ? { key: 'empty' } : {};
    const toRequest = (value: string): WorkerRequest => ({ op: 'lists', keys, writes, value, ...counted, timeoutMs });
    return this.#record(client, keys, writes, toRequest, ({ values }) => must(values, 'the lists'));
  }

  async #writeChecked(client: ClientWorker, keys: string[]): Promise<StepResult> {
    const read = await Promise.all(
      keys.map(async (key) => ({ key, ...(await succeed(client, { op: 'get', key, timeoutMs })) })),
    );
    const checks = read.map(({ key, revision = 0 }) => ({ key, revision }));
    const writes = random.int(1, keys.length);
    const toRequest = (added: string): WorkerRequest => {
      const puts = read.slice(0, writes).map(({ key, value }) => ({ key, value: `${value ?? ''}${added}` }));
      return { op: 'atomic', checks, puts, timeoutMs };
    };
    return this.#record(client, keys, writes, toRequest, () => read.map(({ value }) => value));
  }

  /** A rejected write is left out of the history, where its element would be an anomaly. */
  async #record(
    client: ClientWorker,
    keys: readonly string[],
    writes: number,
    toRequest: (added: string) => WorkerRequest,
    toTexts: (response: WorkerResponse) => readonly unknown[],
  ): Promise<StepResult> {
    const [element, beganMs] = [++this.#lastElement, performance.now()];
    const response = await succeed(client, toRequest(` ${element}`));
    if (response.applied === false) return 'done';
    const reads = new Map(keys.map((key, at) => [key, toList(toTexts(response)[at])]));
    const appends = new Map(keys.slice(0, writes).map((key) => [key, element]));
    this.#history.push({ name: `${client.language} ${element}`, reads, appends, beganMs, endedMs: performance.now() });
    return 'done';
  }

  async #increment(client: ClientWorker, increments: readonly string[]): Promise<StepResult> {
    await succeed(client, { op: 'atomic', increments, timeoutMs });
    for (const key of increments) this.#sums.set(key, (this.#sums.get(key) ?? 0) + 1);
    return 'done';
  }

  async check(t: Test, kv: Kv): Promise<void> {
    t.strictSame(this.loops.failures, [], 'every call learned its outcome');
    const [lists, sums] = [new Map<string, number[]>(), new Map<string, number>()];
    for await (const { key, value } of kv.list({})) {
      if (typeof value === 'bigint') sums.set(String(key), Number(value));
      else lists.set(String(key), toList(value));
    }
    t.equal(findAnomaly(this.#history, lists), null, 'the history is strictly serializable');
    t.strictSame(sums, this.#sums, 'each increment was applied once');
    t.comment(`${this.#history.length} transactions and checked writes, and the sums ${[...sums.values()].join()}`);
  }
}

function chooseKeys(spread: number): string[] {
  const choose = (): string => `${regions[random.int(0, regions.length - 1)]}/${spread}/${random.int(1, spread)}`;
  return [...new Set([choose(), choose()])];
}

const toBounds = ({ route }: ShardInfo): string[] =>
  [route?.shard?.startKey, route?.shard?.endKey].map((key) => Buffer.from(key ?? []).toString());

async function splitOrMerge(admin: AdminClient, isSplit: boolean): Promise<void> {
  const expected = isSplit ? ',f f,t t,' : ',t t,';
  const [, second] = await eventually(`the shards are ${expected}`, async () => {
    const shards = (await shardsOf(admin, 'default')).sort((a, b) =>
      toBounds(a).join() < toBounds(b).join() ? -1 : 1,
    );
    return shards.map(toBounds).join(' ') === expected ? shards : null;
  });
  await changeShard(
    admin,
    'default',
    (shards) => shards.find((one) => toBounds(one)[0] === ''),
    (first) =>
      isSplit
        ? admin.mergeShards({ shardId: shardId(must(second, 'a shard')), targetShardId: shardId(first), wait: true })
        : admin.splitShard({ shardId: shardId(first), splitKey: 'f', wait: true }),
  );
}

/** Runs the current clients against the servers in `root`. Returns a client of that cluster. */
export async function checkHistories(t: Test, root: string): Promise<Kv> {
  const ports = await freePorts(3);
  const links = await Promise.all(ports.map(() => Link.listen()));
  for (const [at, port] of ports.entries()) links[at]?.route(() => ({ port }));
  t.teardown(() => links.forEach((link) => link.close()));
  const cluster = await clusterFor(t, {
    root: () => root,
    placementFlags: ['--balance', 'false'],
    storeEnvironment: { NODE_OPTIONS: `--import ${new URL('../contract/source_address.js', import.meta.url).href}` },
    storeFlags: (number) => [
      '--address',
      `127.0.0.1:${ports[number - 1]}`,
      '--advertise-address',
      must(links[number - 1], 'a link').address,
    ],
  });
  await cluster.withAdmin((admin) => admin.createKeyspace('default', { splitKeys: ['t'], wait: true }));
  const workers = await startWorkers(cluster, packageRoot);
  const load = new ListLoad(workers);
  const { loops } = load;
  const disturb = async (direction: 'requests' | 'responses', fault: () => Promise<void>): Promise<void> => {
    await sleep(random.int(200, 400));
    for (const link of links) link.stall(clientSource, direction);
    await fault();
    for (const link of links) link.reset(clientSource);
  };
  let isSplit = false;
  try {
    for (const store of cluster.stores.slice(1)) {
      for (const direction of ['responses', 'responses', 'requests'] as const) {
        await loops.advance(2);
        await loops.atFullSpeed(disturb(direction, () => cluster.withAdmin((admin) => splitOrMerge(admin, isSplit))));
        isSplit = !isSplit;
      }
      await loops.advance(2);
      await loops.atFullSpeed(disturb('responses', () => store.kill()));
      await loops.advance(2);
      await store.start();
    }
  } finally {
    await loops.stop();
    await Promise.all(workers.map((worker) => worker.close()));
  }
  const kv = await connect({ ...cluster.connection, timeoutMs });
  t.teardown(() => kv.close());
  await load.check(t, kv);
  return kv;
}
