import { type AdminClient, SkerryClient, SkerryError } from '../../../client/index.js';
import { forEachBounded } from '../../../client/core/bounded.js';
import { OperatorState } from '../../../gen/skerry/v1/admin.js';
import { clusterText, clusterView } from '../commands/cluster_command.js';
import { ProgressBar, write } from '../output.js';
import { shardView, type ShardView } from '../commands/shard_view.js';
import { transferInFlightMax } from '../limits.js';
import type { LocalCluster } from '../../local_cluster/local_cluster.js';
import { cityKey, sampleCities } from './sample_cities.js';

/** The tour imports sample data, reads some of it back, moves a replica, and suggests commands to try. */
export async function tour(cluster: LocalCluster, aborted: AbortSignal): Promise<void> {
  const client = await SkerryClient.connect({ ...cluster.connection, timeoutMs: 30_000, shedLoad: false });
  const closeClient = (): void => client.close();
  aborted.addEventListener('abort', closeClient, { once: true });
  try {
    await importCities(client);
    await readSamples(client);
    await cluster.withAdmin((admin) => moveOneReplica(cluster, admin, client));
    await cluster.withAdmin(async (admin) => {
      await say('\nThe cluster now (skerry cluster status):\n');
      await write(`${clusterText(clusterView(await admin.clusterStatus()))}\n`);
    });
  } finally {
    aborted.removeEventListener('abort', closeClient);
    client.close();
  }
  await write(formatNextSteps(cluster));
  if (!aborted.aborted) await new Promise((resolve) => aborted.addEventListener('abort', resolve, { once: true }));
}

async function say(text: string): Promise<void> {
  await write(`${text}\n`);
}

async function importCities(client: SkerryClient): Promise<void> {
  const cities = sampleCities();
  await say(`\nImporting ${cities.length.toLocaleString('en')} fictional cities, each a durable write:`);
  const progress = new ProgressBar('cities imported', cities.length);
  await forEachBounded(cities, transferInFlightMax, async (city) => {
    await client.set(cityKey(city), JSON.stringify(city));
    progress.add(1);
  });
  progress.finish();
}

async function readSamples(client: SkerryClient): Promise<void> {
  await say('\nReading some of it back:');
  const key = 'city/IS/1';
  const value = await client.get(key);
  await say(`  get ${key}\n    ${value?.toString('utf8') ?? 'no value'}`);
  let count = 0;
  let largest = { name: '', population: 0 };
  for await (const { value: row } of client.scan({ prefix: 'city/IS/' })) {
    count++;
    const city = JSON.parse(row.toString('utf8')) as { name: string; population: number };
    if (city.population > largest.population) largest = city;
  }
  await say(`  scan --prefix city/IS/: ${count} cities, the largest is ${largest.name}`);
  const missing = await client.get('city/IS/0');
  await say(`  get city/IS/0: ${missing === null ? 'no such city' : 'unexpectedly found'}`);
}

/** Starts another store, moves a replica of one shard to it, and shows that no data is missing. */
async function moveOneReplica(cluster: LocalCluster, admin: AdminClient, client: SkerryClient): Promise<void> {
  await say('\nStarting one more store and moving a replica to it:');
  const server = await cluster.addStore();
  const target = server.ready.storeId ?? 0;
  const { before, from } = await moveFollowerTo(admin, target);
  const after = shardView(await admin.getShard(before.shardId));
  await say(`  skerry shard move-replica ${before.shardId} --from ${from} --to ${target}`);
  await say(
    `  shard ${before.shardId} before: ` +
      `${listLocations(before)}\n  shard ${before.shardId} after:  ${listLocations(after)}`,
  );
  const rows = await client.count({});
  await say(`  all shards together still have ${rows.toLocaleString('en')} keys`);
}

function listLocations(shard: ShardView): string {
  const stores = shard.replicas.map((r) => r.storeId).join(', ');
  return (
    `replicas on stores ${stores}; leader on ${shard.leaderStoreId}; ` +
    `epoch ${shard.epoch.confVer}.${shard.epoch.version}`
  );
}

/**
 * Moves a follower of the first shard that has no running operator. Placement balances towards the new store
 * at the same time, so it may begin to move the chosen shard first; then the next shard is tried.
 */
async function moveFollowerTo(admin: AdminClient, target: number): Promise<{ before: ShardView; from: number }> {
  let lastError: unknown = new Error('there is no shard without a replica on the new store');
  for await (const { route } of admin.listShards('default')) {
    const before = shardView(await admin.getShard(route?.shard?.shardId ?? 0));
    const from = before.replicas.find((r) => r.storeId !== before.leaderStoreId)?.storeId;
    if (from === undefined || before.operator !== null || before.replicas.some((r) => r.storeId === target)) continue;
    try {
      const move = { shardId: before.shardId, fromStoreId: from, toStoreId: target, wait: true };
      const { state, reason } = await admin.moveReplica(move);
      if (state === OperatorState.SUCCESS) return { before, from };
      lastError = new Error(`the move of shard ${before.shardId} did not succeed: ${reason}`);
    } catch (error) {
      const taken = error instanceof SkerryError && ['FAILED_PRECONDITION', 'ALREADY_EXISTS'].includes(error.code);
      if (!taken) throw error;
      lastError = error;
    }
  }
  throw lastError;
}

function formatNextSteps(cluster: LocalCluster): string {
  // Suggest killing the second store, because Redis clients of the playground connect to the first.
  // With fewer than three stores, the shards would lose their quorum.
  const victim = cluster.stores.length >= 3 ? cluster.stores[1] : undefined;
  const crash =
    victim === undefined
      ? ''
      : `  kill -9 ${victim.pid}        # ${victim.name}; ` +
        'then keep reading and writing, and run: skerry cluster health\n';
  const exports = Object.entries(cluster.environment)
    .filter(([, value]) => value !== '')
    .map(([name, value]) => `  export ${name}=${value}`);
  const link = cluster.dashboard === '' ? '' : `The cluster live, in a browser: ${cluster.dashboard}\n\n`;
  return `${link}What to try next, in another terminal:

${exports.join('\n')}
  npm exec -- skerry kv set greeting hello
  npm exec -- skerry kv get greeting
  npm exec -- skerry kv scan --prefix city/IS/ --limit 5
  npm exec -- skerry shard list
  npm exec -- skerry store list
${crash}
The data is in ${cluster.dataDir}. Ctrl-C stops everything.
`;
}
