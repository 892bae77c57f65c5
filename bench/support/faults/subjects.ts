import { must } from '../../../src/base/assert.js';
import { AdminClient } from '../../../src/client/index.js';
import type { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { BenchCluster, keyspace } from '../bench_cluster.js';
import { writableMsMax } from '../limits.js';
import type { LoadGenerator } from '../load/generator.js';
import type { LoadRequest } from '../load/protocol.js';
import { readerOf } from '../load/readers.js';
import { startGoGenerator } from '../load/systems.js';
import { startEtcdTarget } from '../peers/etcd_target.js';
import { type FilteredServer, groupIdOf } from './packet_filter.js';
import type { SlowDisk } from './slow_disk.js';

export interface Server extends FilteredServer {
  readonly pid: number;
}

/** Three servers, one of which suffers a fault. */
export interface Subject extends AsyncDisposable {
  readonly victim: Server;
  readonly peers: readonly Server[];
  /** The system's own Go client. */
  readonly generator: LoadGenerator;
  /** Returns the cause for each server that the system has marked as slow. */
  slowCauses(): Promise<string[]>;
}

type Data = Pick<LoadRequest, 'keys' | 'valueBytes'>;

const shards = 64;

/** Starts Skerry. The victim leads a third of the shards. With `isCold`, its reads go to table files. */
export async function startSkerrySubject(disk: SlowDisk, data: Data, isCold: boolean): Promise<Subject> {
  const cluster = await BenchCluster.start({
    storeEnvironment: disk.environment(),
    storeFlags: isCold ? ['--engine-cache-bytes', '1048576', '--engine-value-cache-bytes', '0'] : [],
  });
  await cluster.createKeyspace({ shards });
  const client = await cluster.connect();
  const reader = readerOf((key) => client.get(key));
  const generator = await startGoGenerator('skerry', cluster.local.placementAddresses, reader, `-keyspace=${keyspace}`);
  await generator.fill('fill', data);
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
    generator,
    slowCauses: async () =>
      (await admin.listStores()).flatMap(({ storeId, slowCause }) =>
        slowCause === undefined ? [] : `${slowCause} of store ${storeId}`,
      ),
    async [Symbol.asyncDispose]() {
      await generator[Symbol.asyncDispose]();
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
export async function startEtcdSubject(disk: SlowDisk, data: Data): Promise<Subject> {
  const etcd = await startEtcdTarget({ launcher: disk.launcher(), groupIdOf });
  const members = etcd.members.map(({ pid, address, peerPort }, index) => ({
    pid,
    address,
    port: peerPort,
    groupId: groupIdOf(index),
  }));
  const peers = members.filter(({ address }) => address !== etcd.leaderAddress);
  const followers = peers.map(({ address }) => address);
  const generator = await startGoGenerator(
    'etcd',
    followers,
    readerOf((key) => etcd.get(key)),
  );
  await generator.fill('fill', data);
  return {
    victim: must(
      members.find((member) => !peers.includes(member)),
      'the leader',
    ),
    peers,
    generator,
    slowCauses: () => Promise.resolve([]),
    async [Symbol.asyncDispose]() {
      await generator[Symbol.asyncDispose]();
      etcd.killNow();
      await etcd.stop();
    },
  };
}
