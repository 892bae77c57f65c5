import { must } from '../src/base/assert.js';
import { plural } from '../src/base/plural.js';
import { settleTicks } from './support/placement_model/even_cluster.js';
import { SimCluster } from './support/placement_model/sim_cluster.js';
import { ownCpuMs } from './support/process_meters.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  hosts: { kind: 'integer', about: 'machines in the cluster', default: 125, min: 4, max: 10_000 },
  processes: { kind: 'integer', about: 'stores per machine', default: 8, min: 1, max: 128 },
  shards: { kind: 'integer', about: 'shards in the cluster', default: 1_000_000, min: 1, max: 10_000_000 },
  seconds: { kind: 'integer', about: 'simulated seconds per phase', default: 10, min: 1, max: 3_600 },
} as const;

const shardsPerKeyspace = 16_384;
const newKeyspaceShards = 16;
const ticksPerSecond = 4;

/**
 * `npm run bench -- placement_scale` runs the planner on a large simulated cluster, on virtual time and
 * without I/O. It reports the CPU time that the leader's decisions take per simulated second, and their
 * longest pause, in a balanced cluster, after a machine is added, and after a machine is lost.
 */
export const run = workload('placement_scale', specs, ({ hosts, processes, shards, seconds }, report) => {
  const costsMs: number[] = [];
  const cluster = new SimCluster({ storeDownMs: 4_000, timed: (_what, decide) => costsMs.push(cpuMs(decide)) });
  const addHost = (host: number): number[] =>
    Array.from({ length: processes }, () => cluster.addStore({ host: `h${host}` }));
  const storeIds = Array.from({ length: hosts }, (_, host) => addHost(host));
  const loadMs = cpuMs(() => addShards(cluster, storeIds, shards));
  cluster.run(settleTicks);
  report.add(`${plural(shards, 'shard')} on ${plural(hosts * processes, 'store')}`, {
    'CPU s to load all descriptors and reports': loadMs / 1_000,
    'heap MiB, the model included': process.memoryUsage().heapUsed / 2 ** 20,
  });
  const measure = (): Figures => {
    costsMs.length = 0;
    const finished = cluster.finished.length;
    cluster.run(seconds * ticksPerSecond);
    return {
      'CPU ms per second': costsMs.reduce((sum, ms) => sum + ms, 0) / seconds,
      'longest pause, CPU ms': Math.max(...costsMs),
      'operators finished per second': (cluster.finished.length - finished) / seconds,
    };
  };
  report.add('balanced', measure());
  addHost(hosts);
  report.add('a machine was added', measure());
  for (const storeId of must(storeIds[0], 'a machine')) cluster.kill(storeId);
  report.add('a machine was lost', measure());
  const createMs = cpuMs(() => cluster.createKeyspace(newKeyspaceShards));
  report.add(`a keyspace of ${newKeyspaceShards} shards is created`, { 'longest pause, CPU ms': createMs });
});

function cpuMs(work: () => void): number {
  const startMs = ownCpuMs();
  work();
  return ownCpuMs() - startMs;
}

/** Deals the shards out to the stores in turn, with followers on two other machines that vary by round. */
function addShards(cluster: SimCluster, storeIds: readonly (readonly number[])[], shards: number): void {
  const hosts = storeIds.length;
  const place = (at: number): number[] => {
    const round = Math.floor(at / hosts);
    const step = 1 + (round % Math.floor((hosts - 1) / 2));
    return [0, step, 2 * step].map((offset) => {
      const stores = must(storeIds[(at + offset) % hosts], 'a machine');
      return must(stores[round % stores.length], 'a store');
    });
  };
  for (let first = 0; first < shards; first += shardsPerKeyspace) {
    const length = Math.min(shardsPerKeyspace, shards - first);
    cluster.createPlacedKeyspace(Array.from({ length }, (_, at) => place(first + at)));
  }
}
