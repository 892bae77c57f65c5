import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { startLocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { type RouteServer, startRouteServer } from './support/route_server.js';
import { workload } from './support/workload.js';

const specs = {
  shards: { kind: 'integers', about: 'numbers of shards', default: '64,100000', max: 1_000_000 },
  stores: { kind: 'integer', about: 'modelled stores', default: 100, min: 3, max: 10_000 },
  listing: { kind: 'text', about: 'the routes that clients request', default: 'default', among: ['default', 'full'] },
  runs: { kind: 'integer', about: 'runs', default: 5, min: 1, max: 1_000 },
} as const;

const client = fileURLToPath(new URL('./support/parts/first_get.js', import.meta.url));

/** `npm run bench -- routes --shards 64,100000` measures what a new client pays for its first get. */
export const run = workload('routes', specs, async ({ shards, stores, listing, runs }, report) => {
  const cluster = await startLocalCluster({ stores: 1 });
  const servers = new Map<number, RouteServer>();
  try {
    await cluster.createKeyspace('default', { splitKeys: ['users/'] });
    for (const count of shards) servers.set(count, await startRouteServer(cluster.placementAddresses, count, stores));
    for (let round = 0; round < runs; round++) {
      for (const [count, { address, sentBytes }] of servers) {
        const before = sentBytes();
        const { stdout } = await promisify(execFile)(process.execPath, [client, address, listing, String(count)]);
        report.add(`${count} shards`, { 'client CPU ms': Number(stdout), 'route bytes': sentBytes() - before });
      }
    }
  } finally {
    for (const server of servers.values()) await server.close();
    await cluster.stop();
  }
});
