import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { AdminClient } from '../../src/client/index.js';
import { freePorts, releasePorts } from '../../src/tools/local_cluster/free_ports.js';
import { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { skipWithoutGo } from '../clients/go_toolchain.js';
import { skipWithoutPython } from '../clients/python_toolchain.js';
import { startWorkers } from '../clients/workers.js';
import { testDirectory } from '../support/test_directory.js';
import { eventually } from './support.js';

const options = { skip: skipWithoutGo || skipWithoutPython, timeout: 300_000 };
const timeoutMs = 60_000;
const keys = Array.from({ length: 12 }, (_, at) => `key-${at}`);

/** For three members and then three stores, the positions of their addresses after each restart. */
const layouts = {
  'each kind rotates': [1, 2, 0, 4, 5, 3],
  'members and stores mix': [3, 0, 5, 1, 2, 4],
  'all but one member get unused addresses': [6, 7, 0, 8, 9, 10],
};

await t.test('all servers restart at other addresses, and running clients follow', options, async (t) => {
  const dataDir = testDirectory(t);
  const ports = await freePorts(11);
  let layout = [0, 1, 2, 3, 4, 5];
  const addressOf = (at: number): string => `127.0.0.1:${ports[must(layout[at], 'a position')]}`;
  const addressesOf = (positions: readonly number[]): string[] => positions.map(addressOf);
  const create = (kind: 'placement' | 'store', at: number, flags: () => string[]): ServerProcess =>
    new ServerProcess({
      name: `${kind}-${at}`,
      binary: `skerry-${kind}`,
      logFile: join(dataDir, `${kind}-${at}.log`),
      flags: () => [...flags(), '--data-dir', join(dataDir, `${kind}-${at}`), '--metrics-address', '127.0.0.1:0'],
    });
  const founder = create('placement', 0, () => ['--member-id', '1', '--members', `1=${addressOf(0)}`]);
  const joiners = [1, 2].map((at) =>
    create('placement', at, () => ['--address', addressOf(at), '--join', addressOf(0)]),
  );
  const stores = [3, 4, 5].map((at) =>
    create('store', at, () => ['--address', addressOf(at), '--placement', addressOf(0), '--labels', `host=h${at}`]),
  );
  const servers = [founder, ...joiners, ...stores];
  t.teardown(async () => {
    await Promise.all(servers.map((server) => server.kill()));
    await releasePorts(ports);
  });

  for (const server of [founder, ...stores]) await server.start();
  const admin = await AdminClient.connect({ placement: [addressOf(0)], timeoutMs });
  t.teardown(() => admin.close());
  for (const at of [1, 2]) await admin.addMember(addressOf(at));
  await Promise.all(joiners.map((server) => server.start()));
  await eventually('the new members vote', async () =>
    (await admin.listMembers()).every(({ role }) => role === 'voter'),
  );
  // With one replica of each shard, only the right store has a key.
  await admin.createKeyspace('default', { shards: 6, replicas: 1, wait: true });
  const placement = addressesOf([0, 1, 2]);
  const workers = await startWorkers({ dataDir, placement: placement.join(), connection: { placement } }, packageRoot);
  t.teardown(() => Promise.all(workers.map((worker) => worker.close())));

  let count = 0;
  const checkClients = async (name: string): Promise<void> => {
    for (const worker of workers) {
      const replies = await Promise.all(keys.map((key) => worker.call({ op: 'increment', key, timeoutMs })));
      count++;
      t.strictSame(
        replies.map(({ value, message }) => message ?? Number(value)),
        keys.map(() => count),
        `${name}: ${worker.language} increments each key once`,
      );
    }
  };
  await checkClients('at the start');
  for (const [name, next] of Object.entries(layouts)) {
    await Promise.all(servers.map((server) => server.kill()));
    layout = next;
    await Promise.all(servers.map((server) => server.start()));
    await checkClients(name);
    const observer = await AdminClient.connect({ placement: [addressOf(0)], timeoutMs });
    await eventually('all members are reachable at their addresses', async () => {
      const members = (await observer.listMembers()).filter(({ reachable }) => reachable);
      return members.map(({ address }) => address).join() === addressesOf([0, 1, 2]).join();
    });
    t.strictSame(
      (await observer.listStores()).map(({ address }) => address),
      addressesOf([3, 4, 5]),
    );
    observer.close();
  }
});
