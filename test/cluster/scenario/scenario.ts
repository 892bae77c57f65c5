import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { SlowDisk } from '../../../bench/support/faults/slow_disk.js';
import { must } from '../../../src/base/assert.js';
import { AdminClient, connect, type Kv, SkerryClient, type ShardInfo } from '../../../src/client/index.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { opTimeoutMaxMs } from '../../../store/limits.js';
import { type Ended, ended, startSkerry } from '../../tools/cli/support/run_skerry.js';
import { clusterFor, eventually, isSettled, readKnob, shardId, shardsOf, storesOf } from '../support.js';
import { BankChecker } from './bank_checker.js';
import type { Checker } from './checker.js';
import { FeedChecker } from './feed_checker.js';
import { OrderService } from './order_service.js';
import { QueueChecker } from './queue_checker.js';
import { RegisterChecker } from './register_checker.js';
import { WatchChecker } from './watch_checker.js';
import { hangMs } from './workers.js';

/** With fewer than 32 shards, they would be large enough to be split by the thresholds of the last phases. */
export const shardCount = readKnob('SHARDS', 32, 32);
/** The limit of a wait for a change of all shards. It only detects hangs. */
export const changeMsMax = hangMs + shardCount * 600;
/** How many shards are described when such a wait fails. */
const shardsShownMax = 8;
const logCharactersShown = 2_000;

/**
 * What the phases share: a cluster with TLS that starts with three placement members and three stores,
 * and the running checkers. The registers and the bank use the hash keyspace `default`, the watches use
 * `watched`, and the order service uses `shop`.
 */
export interface Scenario {
  readonly cluster: LocalCluster;
  /** The additional flags with which a placement member starts the next time. */
  readonly placementFlags: string[];
  /** The same for a store. */
  readonly storeFlags: string[];
  /** The disk of all stores, or null on a system where it cannot be slowed down. */
  readonly disk: SlowDisk | null;
  readonly admin: AdminClient;
  /** A client of `default`. */
  readonly client: SkerryClient;
  readonly registers: RegisterChecker;
  readonly bank: BankChecker;
  readonly watches: WatchChecker;
  readonly orders: OrderService;
  readonly queue: QueueChecker;
  readonly feed: FeedChecker;
  /** The checkers that have not been stopped. */
  readonly checkers: Set<Checker>;
  /** The continuous backup of `shop`. */
  readonly archive: { readonly directory: string; stop(): Promise<Ended> };
  /** These clients are closed when the scenario ends. */
  open(keyspace: string, placement?: string): Promise<SkerryClient>;
  openTyped(keyspace: string): Promise<Kv<number>>;
}

export async function startScenario(t: Test): Promise<Scenario> {
  const placementFlags: string[] = [];
  const storeFlags: string[] = [];
  const disk = process.platform === 'linux' ? new SlowDisk() : null;
  const storeEnvironment = disk?.environment();
  const cluster = await clusterFor(t, { tls: true, placements: 3, placementFlags, storeFlags, storeEnvironment });
  const connection = { ...cluster.connection, timeoutMs: opTimeoutMaxMs, connectTimeoutMs: hangMs };
  const admin = await AdminClient.connect({ ...cluster.connection, timeoutMs: hangMs });
  t.teardown(() => admin.close());
  const open = async (keyspace: string, placement = cluster.placement): Promise<SkerryClient> => {
    const client = await SkerryClient.connect({ ...connection, keyspace, placement });
    t.teardown(() => client.close());
    return client;
  };
  const openTyped = async (keyspace: string): Promise<Kv<number>> => {
    // A transaction's timeout includes its wait for all other orders.
    const kv = await connect<number>({ ...connection, keyspace, timeoutMs: 300_000 });
    t.teardown(() => kv.close());
    return kv;
  };
  const shopSplitKeys = [['receipt'], ['stock']].map((key) => KeyCodec.whole.encode(key));
  await Promise.all([
    admin.createKeyspace('default', { shards: shardCount, wait: true }),
    admin.createKeyspace('watched', { splitKeys: ['key-30'], wait: true }),
    admin.createKeyspace('shop', { splitKeys: shopSplitKeys, wait: true }),
  ]);

  const shop = await openTyped('shop');
  await shop.raw.history.setRetention(3_600_000);
  const archive = startArchiver(t, cluster);
  const client = await open('default');
  const registers = new RegisterChecker(client, 48);
  const bank = await BankChecker.start([await open('default'), await open('default'), await open('default')]);
  const watches = new WatchChecker(await open('watched'), await open('watched'));
  const orders = await OrderService.start([shop, await openTyped('shop')]);
  const [queue, feed] = [new QueueChecker(orders), new FeedChecker(orders)];
  t.teardown(() => {
    // Closing the clients ends the calls in flight.
    for (const load of [registers, bank.tellers, watches.writers, orders.regulars]) void load.stop();
  });
  const checkers = new Set<Checker>([registers, bank, watches, orders, queue, feed]);
  const parts = { registers, bank, watches, orders, queue, feed, checkers };
  return { cluster, placementFlags, storeFlags, disk, admin, client, archive, open, openTyped, ...parts };
}

function startArchiver(t: Test, { dataDir, environment }: LocalCluster): Scenario['archive'] {
  const directory = join(dataDir, 'archive');
  const flags = ['--to', directory, '--keyspace', 'shop', '--continuous', '--archive-interval', '1000'];
  const archiver = startSkerry(['backup', 'create', ...flags], { env: environment });
  const end = ended(archiver);
  const stopWith = (signal: NodeJS.Signals): Promise<Ended> => {
    archiver.kill(signal);
    return end;
  };
  t.teardown(() => stopWith('SIGKILL'));
  return { directory, stop: () => stopWith('SIGTERM') };
}

/** Returns the store that was started as the `number`-th, counting from 1. */
export function storeOf({ cluster }: Scenario, number: number): ServerProcess {
  return must(cluster.stores[number - 1], `store ${number}`);
}

export const idOf = (store: ServerProcess): number => must(store.ready.storeId, 'the id of a store');

/** Waits until the shards of a keyspace meet a condition, and returns them. '' selects all shards. */
export function untilShards(
  { admin, cluster }: Scenario,
  what: string,
  keyspace: string,
  holds: (shards: readonly ShardInfo[]) => boolean,
): Promise<ShardInfo[]> {
  const poll = async (): Promise<ShardInfo[] | null> => {
    const shards = await shardsOf(admin, keyspace);
    return holds(shards) ? shards : null;
  };
  return eventually(what, poll, changeMsMax).catch(async (error: unknown) => {
    const shards = (await shardsOf(admin, keyspace)).sort((a, b) => Number(isHealthy(a)) - Number(isHealthy(b)));
    const lines = shards.slice(0, shardsShownMax).map(async (shard) => {
      const why = JSON.stringify(await admin.whyShard(shardId(shard)));
      return `shard ${shardId(shard)} on ${storesOf(shard).join()}: ${JSON.stringify(shard.progress)} ${why}`;
    });
    throw new Error([String(error), ...describeStopped(cluster), ...(await Promise.all(lines))].join('\n'), {
      cause: error,
    });
  });
}

/** Returns the last log lines of the servers that are not running. */
function describeStopped({ stores, placements }: LocalCluster): string[] {
  const stopped = [...stores, ...placements].filter(({ running }) => !running);
  return stopped.map(({ name, logFile }) => `${name}: ${readFileSync(logFile, 'utf8').slice(-logCharactersShown)}`);
}

/** Whether the shard is settled, and has this many replicas, which have all caught up. */
export function isHealthy(shard: ShardInfo, replicas = 3): boolean {
  const caughtUp = shard.progress.filter(({ down, pending }) => !down && !pending);
  return isSettled(shard) && storesOf(shard).length === replicas && caughtUp.length === replicas;
}

export async function untilHealthy(scenario: Scenario, without: readonly ServerProcess[] = []): Promise<void> {
  const avoids = (shard: ShardInfo): boolean => without.every((store) => !storesOf(shard).includes(idOf(store)));
  const what = `every shard is healthy${without.map(({ name }) => ` without ${name}`).join('')}`;
  await untilShards(scenario, what, '', (shards) => shards.every((shard) => isHealthy(shard) && avoids(shard)));
}

/** Waits until the registers, the bank and the watched keys have all been written again. */
export async function advanceLoad({ registers, bank, watches }: Scenario): Promise<void> {
  await Promise.all([registers.advance(), bank.tellers.advance(1), watches.advance()]);
}

export async function checkAll(t: Test, { checkers }: Scenario): Promise<void> {
  await Promise.all([...checkers].map((checker) => checker.check(t)));
}
