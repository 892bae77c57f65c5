import { must } from '../../../src/base/assert.js';
import { AdminClient } from '../../../src/client/index.js';
import type { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { BenchCluster, keyspace } from '../bench_cluster.js';
import { writableMsMax } from '../limits.js';
import { EtcdClient } from '../peers/etcd_client.js';
import { startEtcdTarget } from '../peers/etcd_target.js';
import type { Target } from '../peers/target.js';
import { scrape } from '../prometheus_text.js';
import { type FilteredServer, groupIdOf } from './packet_filter.js';
import type { SlowDisk } from './slow_disk.js';

export interface Server extends FilteredServer {
  readonly pid: number;
}

/** Three servers, one of which suffers a fault. */
export interface Subject extends Pick<Target, 'put' | 'get'>, AsyncDisposable {
  readonly victim: Server;
  readonly peers: readonly Server[];
  /** Whether the peers lead everything. */
  hasFailedOver(): Promise<boolean>;
  /** Returns the cause for each server that the system has marked as slow. */
  slowCauses(): Promise<string[]>;
}

/** Writes the initial data. */
type Load = (target: Pick<Target, 'put'>) => Promise<void>;

const shards = 64;

/** Starts Skerry. The victim leads a third of the shards. With `isCold`, its reads go to table files. */
export async function startSkerrySubject(disk: SlowDisk, load: Load, isCold: boolean): Promise<Subject> {
  const cluster = await BenchCluster.start({
    storeEnvironment: disk.environment(),
    storeFlags: isCold ? ['--engine-cache-bytes', '1048576', '--engine-value-cache-bytes', '0'] : [],
  });
  await cluster.createKeyspace({ shards });
  const client = await cluster.connect({ inFlightOps: 65_536 });
  const put: Target['put'] = (key, value) => client.set(key, value);
  await load({ put });
  const { stores } = cluster.local;
  // The restart also writes the memtables to table files.
  await Promise.all(stores.map((store) => store.stop()));
  await Promise.all(stores.map((store, index) => startWithGroupId(store, groupIdOf(index))));
  await cluster.local.createKeyspace(keyspace);
  const [victim, ...peers] = stores.map(({ pid, address }, index) => ({
    pid,
    groupId: groupIdOf(index),
    port: Number(address.split(':')[1]),
  }));
  const admin = await AdminClient.connect({ ...cluster.local.connection, timeoutMs: writableMsMax });
  return {
    victim: must(victim, 'a store'),
    peers,
    put,
    get: (key) => client.get(key),
    async hasFailedOver() {
      const pages = await Promise.all(stores.slice(1).map(({ ready }) => scrape(ready.metrics ?? '')));
      return pages.reduce((sum, page) => sum + (page.get('skerry_leaders') ?? 0), 0) >= shards;
    },
    slowCauses: async () =>
      (await admin.listStores()).flatMap(({ storeId, slowCause }) =>
        slowCause === undefined ? [] : `${slowCause} of store ${storeId}`,
      ),
    async [Symbol.asyncDispose]() {
      admin.close();
      cluster.local.killNow();
      await cluster.stop();
    },
  };
}

/** A child inherits the group id, and start() spawns it before it returns. */
function startWithGroupId(store: ServerProcess, groupId: number): Promise<void> {
  const original = process.getgid?.() ?? 0;
  process.setgid?.(groupId);
  const started = store.start();
  process.setgid?.(original);
  return started;
}

/**
 * Starts etcd. The victim is its leader. The client uses only the followers, which is the best case for etcd,
 * because the client never has to fail over.
 */
export async function startEtcdSubject(disk: SlowDisk, load: Load): Promise<Subject> {
  const etcd = await startEtcdTarget({ launcher: disk.launcher(), groupIdOf });
  await load(etcd);
  const members = etcd.members.map(({ pid, address, peerPort }, index) => ({
    pid,
    address,
    port: peerPort,
    groupId: groupIdOf(index),
  }));
  const peers = members.filter(({ address }) => address !== etcd.leaderAddress);
  const clients = peers.map(({ address }) => new EtcdClient(address, 2));
  let calls = 0;
  const nextClient = (): EtcdClient => must(clients[calls++ % clients.length], 'a client');
  return {
    victim: must(
      members.find((member) => !peers.includes(member)),
      'the leader',
    ),
    peers,
    put: (key, value) => nextClient().put(key, value),
    get: (key) => nextClient().get(key),
    hasFailedOver: async () => (await Promise.all(clients.map((client) => client.isLeader()))).includes(true),
    slowCauses: () => Promise.resolve([]),
    async [Symbol.asyncDispose]() {
      for (const client of clients) client.close();
      etcd.killNow();
      await etcd.stop();
    },
  };
}
