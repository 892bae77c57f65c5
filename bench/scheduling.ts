import {
  addStores,
  filledCluster,
  measureWork,
  settle,
  type StoreShape,
  ticksPerMinute,
} from './support/placement_model/filled_cluster.js';
import type { SimCluster } from './support/placement_model/sim_cluster.js';
import type { HotRange } from './support/placement_model/sim_traffic.js';
import type { Figures } from './support/report.js';
import { parseSelection, workload } from './support/workload.js';

const meanShardBytes = 192 * 2 ** 20;
const storeDownMs = 10_000;

interface Change extends StoreShape {
  readonly about: string;
  readonly stores: number;
  readonly cause: (cluster: SimCluster) => void;
}

const changes: Readonly<Record<string, Change>> = {
  add: { about: '1 store joins 20', stores: 20, cause: (cluster) => addStores(cluster, 1) },
  double: { about: '10 stores are doubled', stores: 10, cause: (cluster) => addStores(cluster, 10) },
  disks: {
    about: '2 stores of 10 TiB join 10 of 1 TiB',
    stores: 10,
    tebibytes: 1,
    cause: (cluster) => addStores(cluster, 2, { tebibytes: 10 }),
  },
  'lose-12': { about: '1 of 12 stores is lost', stores: 12, cause: (cluster) => cluster.kill(1) },
  lose: { about: '1 of 20 stores is lost', stores: 20, cause: (cluster) => cluster.kill(1) },
  'lose-60': { about: '1 of 60 stores is lost', stores: 60, cause: (cluster) => cluster.kill(1) },
  zone: {
    about: '1 of 4 zones of 5 stores is lost',
    stores: 20,
    zones: 4,
    cause: (cluster) => [1, 5, 9, 13, 17].forEach((storeId) => cluster.kill(storeId)),
  },
};

/** The widths are in shards. */
const hotRanges: Readonly<Record<string, Omit<HotRange, 'from'> & { readonly about: string }>> = {
  narrow: { about: '200,000 reads/s on 1 shard', width: 1, readsPerS: 200_000 },
  wide: { about: '200,000 reads/s on 40 shards', width: 40, readsPerS: 200_000 },
  writes: { about: '60,000 writes/s on 20 shards', width: 20, writesPerS: 60_000 },
};

const names = [...Object.keys(changes), ...Object.keys(hotRanges)];
const specs = {
  cases: { kind: 'text', about: 'the cases to run', default: names.join() },
  gib: { kind: 'integer', about: 'GiB per store', default: 20, min: 5, max: 10_000 },
} as const;

/**
 * `npm run bench -- scheduling` runs the planner with its default limits on modelled stores, on virtual time.
 * It measures the quality of the decisions, which does not depend on the machine.
 */
export const run = workload('scheduling', specs, ({ cases, gib }, report) => {
  const countShards = (stores: number): number => Math.round((stores * gib * 2 ** 30) / (3 * meanShardBytes));
  for (const name of parseSelection('cases', cases, names)) {
    const [change, hot] = [changes[name], hotRanges[name]];
    if (change !== undefined) {
      const cluster = filledCluster({ ...change, shards: countShards(change.stores) }, { storeDownMs });
      report.add(change.about, measureChange(cluster, change));
    } else if (hot !== undefined) {
      const shards = countShards(20);
      const cluster = filledCluster({ stores: 20, shards });
      cluster.traffic.range = { ...hot, from: Math.floor(shards / 3) / shards, width: hot.width / shards };
      report.add(hot.about, measureSpreading(cluster));
    }
  }
});

/** The minimum to copy is what the live stores lack of their share by capacity. */
function measureChange(cluster: SimCluster, { cause }: Change): Figures {
  const { copiedBytes, nowMs: startMs } = cluster;
  const earlier = cluster.finished.length;
  cause(cluster);
  const alive = [...cluster.stores.values()].filter((store) => store.alive);
  const bytesOn = (storeId: number): number => cluster.view.usage.on(storeId).bytes;
  const total = sum([...cluster.stores.keys()].map(bytesOn));
  const capacity = sum(alive.map(({ capacityBytes }) => capacityBytes));
  const shareOf = (capacityBytes: number): number => (total * capacityBytes) / capacity;
  const minimum = sum(alive.map((store) => Math.max(0, shareOf(store.capacityBytes) - bytesOn(store.storeId))));
  settle(cluster);
  const repairs = cluster.finished.slice(earlier).filter(({ plan }) => plan.kind === 'replace-down-replica');
  const repairedMs = repairs.at(-1)?.finishedAtMs;
  const leaders = alive.map(({ storeId }) => cluster.view.leaders.countOn(storeId));
  return {
    'copied / minimum': (cluster.copiedBytes - copiedBytes) / minimum,
    ...(repairedMs !== undefined && { 'repair s': (repairedMs - startMs - storeDownMs) / 1_000 }),
    'most bytes / share': Math.max(...alive.map((store) => bytesOn(store.storeId) / shareOf(store.capacityBytes))),
    'most leaders / mean': (Math.max(...leaders) * alive.length) / cluster.shards.size,
  };
}

function measureSpreading(cluster: SimCluster): Figures {
  const shards = cluster.shards.size;
  const figures: Record<string, number> = {};
  for (let minute = 1; minute <= 5; minute++) {
    cluster.run(ticksPerMinute);
    const { busyStores, busiestOverMean } = measureWork(cluster);
    if (minute !== 1 && minute !== 5) continue;
    figures[`busiest store / mean after ${minute} min`] = busiestOverMean;
    figures[`busy stores after ${minute} min`] = busyStores;
  }
  return { ...figures, splits: cluster.shards.size - shards };
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
