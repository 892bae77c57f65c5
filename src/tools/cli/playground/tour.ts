import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { plural } from '../../../base/plural.js';
import { type AdminClient, SkerryClient, SkerryError } from '../../../client/index.js';
import { forEachBounded } from '../../../client/core/bounded.js';
import { clusterView, describeHealth } from '../commands/cluster_command.js';
import { message, ProgressBar, write } from '../output.js';
import type { ShardView } from '../commands/shard_view.js';
import { transferInFlightMax } from '../limits.js';
import type { LocalCluster } from '../../local_cluster/local_cluster.js';
import { reportElections } from './elections.js';
import { changeRetryMs, healthAttemptsMax } from './limits.js';
import { cityKey, sampleCities } from './sample_cities.js';
import { formatMove, type Move, moveReplicaTo, splitShard } from './shard_changes.js';
import { formatShards, readShards } from './shard_table.js';

/**
 * The tour imports sample data, reads some of it back, splits a shard, moves a replica, and suggests commands
 * to try. It then reports the elections that follow the exit of a store, until it is aborted. `hasGrown`
 * means that an earlier tour on the same directory has already added a store.
 */
export function tour(cluster: LocalCluster, hasGrown: boolean, aborted: AbortSignal): Promise<void> {
  return cluster.withAdmin((admin) => runTour(cluster, admin, hasGrown, aborted));
}

async function runTour(
  cluster: LocalCluster,
  admin: AdminClient,
  hasGrown: boolean,
  aborted: AbortSignal,
): Promise<void> {
  const client = await SkerryClient.connect({ ...cluster.connection, timeoutMs: 30_000, shedLoad: false });
  for (const one of [client, admin]) aborted.addEventListener('abort', () => one.close(), { once: true });
  let move: Move;
  try {
    aborted.throwIfAborted();
    await importCities(client);
    await readSamples(client);
    move = await changeShards(cluster, admin, hasGrown);
    await say(`  The shards still have ${(await client.count({})).toLocaleString('en')} keys.`);
  } finally {
    client.close();
  }
  const { health, findings } = await readSettledStatus(admin);
  const shards = await readShards(admin);
  await say(`\nThe cluster now has ${plural(shards.length, 'shard')} on ${cluster.stores.length} stores:`);
  const status = [describeHealth(health, true), ...findings.map(({ problem }) => problem)].join('; ');
  await say(`${formatShards(shards)}  Status: ${status}\n`);
  await write(formatNextSteps(cluster, shards, move));
  try {
    await reportElections(admin, cluster.stores, shards, aborted);
  } catch (error) {
    if (aborted.aborted) return;
    if (!(error instanceof SkerryError)) throw error;
    // The user may kill placement or enable authentication, and the servers must keep running then.
    message(`The playground no longer reports elections: ${error.message}`);
    await once(aborted, 'abort');
  }
}

/** The balancer is moving leaders to the new store, so a shard can lack one for a moment. */
async function readSettledStatus(admin: AdminClient): Promise<ReturnType<typeof clusterView>> {
  for (let attempt = 1; ; attempt++) {
    const status = clusterView(await admin.clusterStatus());
    if (status.health === 'sound' || attempt === healthAttemptsMax) return status;
    await sleep(changeRetryMs);
  }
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

async function changeShards(cluster: LocalCluster, admin: AdminClient, hasGrown: boolean): Promise<Move> {
  await say('\nEach shard is a Raft group with its own leader. LEADER and VOTERS are store ids:');
  const shards = await readShards(admin);
  await say(formatShards(shards));
  const countReplicas = (id: number): number =>
    shards.filter(({ replicas }) => replicas.some(({ storeId }) => storeId === id)).length;
  const storeIds = cluster.stores.map(({ ready }) => ready.storeId ?? 0);
  const [emptiest = 0] = storeIds.sort((a, b) => countReplicas(a) - countReplicas(b));
  if (hasGrown && countReplicas(emptiest) < shards.length) {
    await say('Splitting a shard, and moving a replica:');
    await splitShard(admin);
    return moveReplicaTo(admin, emptiest);
  }
  await say('Splitting a shard, starting one more store, and moving a replica to it:');
  const [split, started] = await Promise.allSettled([splitShard(admin), cluster.addStore()]);
  // A store that is still starting would outlive the cleanup, so a failure waits for both steps.
  if (split.status === 'rejected') throw split.reason;
  if (started.status === 'rejected') throw started.reason;
  return moveReplicaTo(admin, started.value.ready.storeId ?? 0);
}

/** Suggests killing the store with the most leaders, unless a shard would lose its majority. */
function formatCrash(cluster: LocalCluster, shards: readonly ShardView[]): string {
  // Redis clients of the playground connect to the first store.
  const [victim] = cluster.stores
    .slice(1)
    .filter(({ running }) => running)
    .map(({ pid, ready: { storeId = 0 } }) => ({
      pid,
      storeId,
      led: shards.filter(({ leaderStoreId }) => leaderStoreId === storeId).length,
    }))
    .sort((a, b) => b.led - a.led);
  if (victim === undefined || shards.some(({ replicas }) => replicas.length < 3)) return '';
  return `  kill -9 ${victim.pid}    # store ${victim.storeId}; this terminal then shows which shards elect a leader\n`;
}

function formatNextSteps(cluster: LocalCluster, shards: readonly ShardView[], move: Move): string {
  // The balancer leaves a manually moved shard alone, so this command stays valid.
  const moveBack = formatMove({ ...move, fromStoreId: move.toStoreId, toStoreId: move.fromStoreId });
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
  npm exec -- ${moveBack}
${formatCrash(cluster, shards)}  npm exec -- skerry cluster health

The data is in ${cluster.dataDir}. Ctrl-C stops everything.
`;
}
