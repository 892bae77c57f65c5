import { must } from '../src/base/assert.js';
import { SkerryClient } from '../src/client/index.js';
import { type LocalCluster, startLocalCluster } from '../src/tools/local_cluster/local_cluster.js';
import { keepOutstanding } from './support/drive.js';
import { writableMsMax } from './support/limits.js';
import { cpuSeconds } from './support/process_meters.js';
import { scrape } from './support/prometheus_text.js';
import { workload } from './support/workload.js';

const specs = {
  peers: { kind: 'integers', about: 'fixed layouts, by peers per store (2, 4, 6)', default: '2,4,6', max: 6 },
  seconds: { kind: 'number', about: 'seconds per layout and round', default: 2, min: 0.1, max: 600 },
  rounds: { kind: 'integer', about: 'alternating rounds', default: 5, min: 1, max: 100 },
  warmup: { kind: 'number', about: 'seconds of load before the first round', default: 20, min: 0, max: 600 },
} as const;

const stores = 12;
const groups = 4;
const shards = 192;
const callers = 1_024;
const value = Buffer.alloc(256, 1);
const keys = Array.from({ length: 1_000 }, (_, at) => Buffer.from(`key-${at}`));

/** Three ways to divide the stores into groups of three. No two stores are in one group twice. */
const divisions = [
  [0, 1, 2, 3, 0, 1, 2, 3, 0, 1, 2, 3],
  [0, 1, 2, 3, 1, 0, 3, 2, 2, 3, 0, 1],
  [0, 1, 2, 3, 2, 3, 0, 1, 3, 2, 1, 0],
] as const;

/**
 * `npm run bench -- store_peers` measures how the CPU time of a put on 12 stores depends on the number of
 * peers with which a store shares shards. All layouts have the same shards and callers, and take turns in the
 * same processes. The baseline is four separate groups of three stores, each with its own client. The fixed
 * layouts use placement policies, and have the small client connections of a client that uses all stores.
 */
export const run = workload('store_peers', specs, async (options, report) => {
  const cluster = await startLocalCluster({
    stores,
    storeFlags: (number) => {
      const labels = divisions.map((division, at) => `division${at}=${division[number % stores] ?? 0}`);
      return ['--labels', [`host=h${number}`, ...labels].join()];
    },
    placementFlags: ['--shards-split-work', '0', '--balance', 'false'],
  });
  const opened: SkerryClient[] = [];
  const open = async (keyspaces: readonly string[], each: number): Promise<SkerryClient[]> => {
    const first = opened.length;
    for (const keyspace of keyspaces) {
      for (let at = 0; at < each; at++)
        opened.push(await SkerryClient.connect({ ...cluster.connection, keyspace, timeoutMs: writableMsMax }));
    }
    return opened.slice(first);
  };
  try {
    const layouts = new Map([['separate groups', await open(await createKeyspaces(cluster, 'separate', 1), 1)]]);
    layouts.set('default placement', await open(await createKeyspaces(cluster, 'default', 0), 1));
    for (const peers of options.peers) {
      const keyspaces = await createKeyspaces(cluster, `peers${peers}`, Math.ceil(peers / 2));
      layouts.set(`${peers} peers`, await open(keyspaces, Math.floor((groups * groups) / keyspaces.length)));
    }
    for (const clients of layouts.values()) await put(clients, options.warmup / layouts.size);
    for (let round = 0; round < options.rounds; round++) {
      const order = round % 2 === 0 ? [...layouts] : [...layouts].reverse();
      const costs = new Map<string, Costs>();
      for (const [name, clients] of order) costs.set(name, await measure(cluster, clients, options.seconds));
      const baseline = must(costs.get('separate groups'), 'the baseline');
      for (const [name, { cpuUs, frames, syncs }] of costs) {
        report.add(name, {
          'CPU us of the stores per put': cpuUs,
          'relative to separate groups': cpuUs / baseline.cpuUs,
          'frames per put': frames,
          'syncs per put': syncs,
        });
      }
    }
  } finally {
    for (const client of opened) client.close();
    await cluster.stop();
  }
});

/** Creates a keyspace on each group of the first divisions. Without a division, placement decides. */
async function createKeyspaces(cluster: LocalCluster, prefix: string, divisionCount: number): Promise<string[]> {
  const names = Array.from({ length: groups * Math.max(1, divisionCount) }, (_, at) => `${prefix}-${at}`);
  await cluster.withAdmin((admin) =>
    Promise.all(
      names.map((name, at) => {
        const votersOn = [{ key: `division${Math.floor(at / groups)}`, values: [`${at % groups}`] }];
        const policy = { voters: 3, votersOn, spread: '', spreadOver: 0, leaderOn: [], learners: [] };
        const options = { shards: shards / names.length, wait: true };
        return admin.createKeyspace(name, divisionCount === 0 ? options : { ...options, policy });
      }),
    ),
  );
  return names;
}

/** Returns the number of puts. */
async function put(clients: readonly SkerryClient[], seconds: number): Promise<number> {
  const outcomes = await Promise.all(
    clients.map((client) =>
      keepOutstanding(Math.round(callers / clients.length), seconds, () =>
        client.set(must(keys[Math.floor(Math.random() * keys.length)], 'a key'), value),
      ),
    ),
  );
  return outcomes.reduce((sum, { done }) => sum + done, 0);
}

interface Costs {
  readonly cpuUs: number;
  readonly frames: number;
  readonly syncs: number;
}

/** Returns the costs per put. The scrapes are outside the period whose CPU time counts. */
async function measure(cluster: LocalCluster, clients: readonly SkerryClient[], seconds: number): Promise<Costs> {
  const scrapeAll = (): Promise<Map<string, number>[]> =>
    Promise.all(cluster.stores.map((store) => scrape(store.ready.metrics ?? '')));
  const readCpuUs = (): number => cluster.stores.reduce((sum, { pid }) => sum + cpuSeconds(pid) * 1e6, 0);
  const before = await scrapeAll();
  const startUs = readCpuUs();
  const puts = await put(clients, seconds);
  const cpuUs = (readCpuUs() - startUs) / puts;
  const after = await scrapeAll();
  const perPut = (name: string): number =>
    after.reduce((sum, page, at) => sum + (page.get(name) ?? 0) - (before[at]?.get(name) ?? 0), 0) / puts;
  return { cpuUs, frames: perPut('skerry_transport_frames_sent_total'), syncs: perPut('skerry_raftlog_syncs_total') };
}
