import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { AdminClient } from '../../src/client/index.js';
import { FaultCluster } from './faults/fault_cluster.js';
import { ProxyNetwork } from './faults/proxy_network.js';
import { eventually, shardsOf, storesOf } from './support.js';

/** After close(), a process that uses the client library exits by itself, whatever its connections do. */

/** It is far below the two minutes after which the kernel gives up a connect and thereby hides a leak. */
const exitMsMax = 45_000;
/** By then the clients have given up their connections, and their next attempts are pending. */
const reconnectingMs = 3_000;
const timeout = 10 * 60_000;
t.setTimeout(2 * timeout);

/** Starts two busy applications, causes a fault, and closes their clients while the fault lasts. */
async function closeDuring(test: Test, cluster: FaultCluster, name: string, fault: () => Promise<void>): Promise<void> {
  for (const [seed, storeProtocol] of (['tcp', 'grpc'] as const).entries()) {
    await cluster.startClient('application', { name: `${storeProtocol}-client-${test.count}`, seed, storeProtocol });
  }
  await cluster.command('check', 'available');
  await fault();
  for (const client of cluster.clients) client.endInput();
  for (const client of cluster.clients) {
    test.equal(await client.exited(exitMsMax), 0, `${client.name} exits ${name}`, { output: client.output });
  }
  cluster.clients.length = 0;
}

/** Drains and removes the first store, and replaces the second one after killing it. */
async function replaceStores(cluster: FaultCluster): Promise<void> {
  const admin = await AdminClient.connect({ placement: cluster.placement, tls: cluster.tls, timeoutMs: 60_000 });
  try {
    const stores = await admin.listStores();
    const [drained = 0, killed = 0] = ['store-1', 'store-2'].map(
      (name) => stores.find(({ labels }) => labels.some(({ value }) => value === name))?.storeId,
    );
    const isEmpty = async (storeId: number): Promise<true | null> =>
      (await shardsOf(admin, '')).every((shard) => !storesOf(shard).includes(storeId)) || null;
    await cluster.addStore();
    await cluster.addStore();
    await admin.drainStore(drained);
    await eventually('the drained store has no replica', () => isEmpty(drained), 180_000);
    for (const store of cluster.stores.splice(0, 2)) await store.kill();
    await admin.drainStore(killed);
    await eventually('the killed store has no replica', () => isEmpty(killed), 180_000);
  } finally {
    admin.close();
  }
  await cluster.command('check', 'available');
}

for (const hasTls of [false, true]) {
  await t.test(`close() lets the process exit, ${hasTls ? 'with' : 'without'} TLS`, { timeout }, async (t) => {
    const network = new ProxyNetwork();
    const cluster = new FaultCluster(network, hasTls);
    t.teardown(() => cluster.close());
    await cluster.start(1);
    const servers = (): FaultCluster['stores'] => [...cluster.members, ...cluster.stores];

    if (hasTls) {
      await closeDuring(t, cluster, 'while handshakes are pending', async () => {
        for (const server of servers()) server.signal('SIGSTOP');
        await sleep(reconnectingMs);
      });
      for (const server of servers()) server.signal('SIGCONT');
    } else {
      await closeDuring(t, cluster, 'after a store was drained and another replaced', () => replaceStores(cluster));
    }

    await closeDuring(t, cluster, 'when its connections have just become silent', async () => {
      await cluster.command('pause', 'paused');
      await Promise.all(network.servers.map((host) => host.command({ kind: 'abandon' })));
    });

    await closeDuring(t, cluster, hasTls ? 'while retries are pending' : 'while connects are pending', async () => {
      if (hasTls) await Promise.all(servers().map((server) => server.kill()));
      else await Promise.all(network.servers.map((host) => host.dropPackets(true)));
      await sleep(reconnectingMs);
    });
  });
}
