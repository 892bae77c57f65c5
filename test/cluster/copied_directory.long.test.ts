import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { exitCodes } from '../../src/base/config/exit_codes.js';
import { connect } from '../../src/client/index.js';
import { startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { until } from '../placement/support/running_members.js';

const flags: string[] = [];
const cluster = await startLocalCluster({ placements: 3, storeFlags: () => flags });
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

await t.test('all servers are restored from copies of different ages, by the steps of the manual', async (t) => {
  const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => kv.close());
  for (const [at, server] of servers.entries()) {
    await kv.set('progress', at);
    await server.stop();
    copyDirectory(server, '', '.snapshot');
    await server.start();
  }
  const lost = await cluster.withAdmin((admin) => admin.createKeyspace('lost'));
  await Promise.all(servers.map((server) => server.stop()));
  for (const server of servers) copyDirectory(server, '.snapshot', '');

  flags.push('--accept-restore', 'drill');
  await Promise.all(cluster.stores.map((store) => store.start()));
  const member = must(cluster.placements[0], 'a member');
  const members = cluster.placementAddresses.map((address, at) => [at + 1, address] as const);
  const config = join(cluster.dataDir, 'placement.yaml');
  const dataDir = join(cluster.dataDir, member.name);
  writeFileSync(config, JSON.stringify({ member_id: 1, members: Object.fromEntries(members), data_dir: dataDir }));
  const plan = await runSkerry(['recover', 'placement', 'plan', '--config', config]);
  const command = /skerry (recover placement apply .*) "(.*)"/.exec(plan.stdout.toString() + plan.stderr);
  const [, words = '', sentence = ''] = must(command, `a command in the plan: ${plan.stderr}`);
  t.equal((await runSkerry([...words.split(' '), sentence])).code, 0);
  await member.start();

  const restored = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => restored.close());
  t.equal((await restored.get(must(cluster.stores[1], 'a store').name)).value, 4);
  // The two newest snapshots of the stores have this write, so every majority has it.
  t.ok(Number((await restored.get('progress')).value) >= servers.length - 2);
  await restored.set('progress', 'restored');
  t.equal((await restored.get('progress')).value, 'restored');
  const created = await cluster.withAdmin((admin) => admin.createKeyspace('new'));
  t.ok(created.keyspaceId > lost.keyspaceId, 'the id of the lost keyspace is not used again');
  t.ok([member, ...cluster.stores].every(({ running }) => running));
});
