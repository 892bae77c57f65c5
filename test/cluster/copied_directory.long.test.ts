import { cpSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { exitCodes } from '../../src/base/config/exit_codes.js';
import { connect } from '../../src/client/index.js';
import { startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { until } from '../placement/support/running_members.js';

const flags: string[] = [];
const cluster = await startLocalCluster({ placements: 3, storeFlags: () => flags, placementFlags: flags });
t.teardown(() => cluster.stop());
await cluster.createKeyspace('default');
const servers = [...cluster.placements, ...cluster.stores];

function copyDirectory({ name }: ServerProcess, from: string, to: string): void {
  const target = join(cluster.dataDir, name + to);
  rmSync(target, { recursive: true, force: true });
  cpSync(join(cluster.dataDir, name + from), target, { recursive: true });
}

/** Each write needs this server for its majority, so the other one that runs has seen its log advance. */
async function writeWith(server: ServerProcess, kind: readonly ServerProcess[]): Promise<void> {
  const absent = kind.find((other) => other !== server);
  await absent?.stop();
  for (let i = 0; i < 5; i++) {
    // A client's first write also allocates its session at placement.
    const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
    await kv.set(server.name, i);
    await kv.close();
  }
  await absent?.start();
}

for (const kind of [cluster.stores, cluster.placements]) {
  const server = kind[1];
  if (server === undefined) throw new Error('three servers');
  await t.test(`${server.name} exits on an old copy with the remedy, and returns with its latest one`, async (t) => {
    await server.stop();
    copyDirectory(server, '', '.old');
    await server.start();
    await writeWith(server, kind);
    await server.stop();
    copyDirectory(server, '', '.latest');
    copyDirectory(server, '.old', '');
    // A store that only its peers expose is ready for a moment.
    await Promise.allSettled([server.start()]);
    await until('the copy exits', () => !server.running);
    const message = /is an old copy or a clone.* has seen this server in a state .*empty.* --accept-restore NAME/;
    await until('its message is in the log', () => message.test(readFileSync(server.logFile, 'utf8')));
    await t.rejects(server.start(), new RegExp(`ended with code ${exitCodes.usage}[^]*${message.source}`));
    copyDirectory(server, '.latest', '');
    await server.start();
    await writeWith(server, kind);
    t.ok(servers.every(({ running }) => running));
  });
}

await t.test('all servers start from copies of different ages with --accept-restore', async (t) => {
  // A member that lags would form a majority with the old copy, which then needs a recovery of placement.
  await writeWith(must(cluster.placements[0], 'a member'), cluster.placements);
  await Promise.all(servers.map((server) => server.stop()));
  const [store, member] = [cluster.stores[1], cluster.placements[1]];
  if (store === undefined || member === undefined) throw new Error('three servers');
  for (const server of [store, member]) copyDirectory(server, '.old', '');
  flags.push('--accept-restore', 'drill');
  await Promise.all(servers.map((server) => server.start()));
  const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => kv.close());
  t.equal((await kv.get(store.name)).value, 4);
  await writeWith(member, cluster.placements);
  t.ok(servers.every(({ running }) => running));
});
