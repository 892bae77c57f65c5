import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { connect } from '../../src/client/index.js';
import { type ClientWorker, startWorkers } from '../clients/workers.js';
import { clusterFor } from '../cluster/support.js';
import { Actor } from '../contract/cast.js';
import { requiresClients } from './support/released_clients.js';
import { buildRelease } from './support/releases.js';

const jobs = ['a', 'b', 'c', 'd'];
/** Each consumer of the Go client starts at a random store. */
const consumersPerWorker = 4;

t.test('the consumers of both releases work at each step of an upgrade', requiresClients('742047d5'), async (t) => {
  const released = await buildRelease('742047d5');
  let root = released;
  const cluster = await clusterFor(t, { root: () => root });
  await cluster.createKeyspace('default', { shards: 1 });
  await using kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  const directory = join(cluster.dataDir, 'released');
  mkdirSync(directory);
  const workers = [
    ...(await startWorkers(cluster, packageRoot)),
    ...(await startWorkers(cluster, released, directory)),
  ];

  let queues = 0;
  const consume = async (worker: ClientWorker): Promise<unknown[]> => {
    const [actor, key] = [new Actor(worker), `queue ${queues++}`];
    for (const job of jobs) await kv.enqueue(key, job);
    const { id: handle, value } = await actor.run({ op: 'consume', key, ttlMs: 600_000 });
    const received = [value];
    while (received.length < jobs.length) received.push((await actor.run({ op: 'next', handle })).value);
    const left = await kv.queue(key).count();
    await actor.run({ op: 'cancel', handle });
    return [received, left];
  };
  try {
    root = packageRoot;
    for (const [upgraded, store] of [null, ...cluster.stores].entries()) {
      await store?.restart();
      const consumers = workers.flatMap((worker) => Array<ClientWorker>(consumersPerWorker).fill(worker));
      const expected = consumers.map(() => [jobs, 1]);
      t.strictSame(await Promise.all(consumers.map(consume)), expected, `with ${upgraded} upgraded stores`);
    }
  } finally {
    await Promise.all(workers.map((worker) => worker.close()));
  }
});
