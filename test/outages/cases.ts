import assert from 'node:assert/strict';
import { scrape } from '../../bench/support/prometheus_text.js';
import { must } from '../../src/base/assert.js';
import { cut, type Fault, freeze, kill, stop } from './faults.js';
import type { LoadedCluster } from './loaded_cluster.js';
import { Outage } from './outage.js';

export interface Case {
  readonly stores: number;
  /** The durations of its outage that the whole job runs. */
  readonly seconds: readonly number[];
  /** Takes servers away. Returns their outages in the order in which they are to end. */
  readonly begin: (cluster: LoadedCluster, durationMs: number) => Promise<Outage[]>;
}

/** A store's log normally stays below 1 GiB. Five stores on one machine need up to a minute for this much. */
const fullLogBytes = 512 * 2 ** 20;

/** A machine fails, on which the busiest store and the placement leader ran. */
function loseMachine(fault: Fault): Case {
  return {
    stores: 3,
    seconds: [10, 60, 600],
    begin: async (cluster, durationMs) => {
      const servers = [must((await cluster.rankStores())[0], 'a store'), await cluster.findPlacementLeader()];
      return [await Outage.begin(cluster, servers, fault, durationMs)];
    },
  };
}

async function stopTwoStores(cluster: LoadedCluster, durationMs: number): Promise<Outage[]> {
  return [await Outage.begin(cluster, (await cluster.rankStores()).slice(0, 2), stop, durationMs)];
}

/** The stores retain the log of an import for one that is stopped. Another is killed then, and returns first. */
async function killWithFullLog(cluster: LoadedCluster, durationMs: number): Promise<Outage[]> {
  const stopped = await Outage.begin(cluster, (await cluster.rankStores()).slice(-1), stop, durationMs);
  await cluster.import(fullLogBytes);
  const store = must((await cluster.rankStores())[0], 'a store');
  const liveBytes = (await scrape(store.ready.metrics ?? '')).get('skerry_raftlog_live_bytes') ?? 0;
  assert.ok(liveBytes >= fullLogBytes, `the log of ${store.name} is not full: it retains only ${liveBytes} bytes`);
  return [await Outage.begin(cluster, [store], kill, durationMs), stopped];
}

export const cases: Readonly<Record<string, Case>> = {
  stop: loseMachine(stop),
  freeze: loseMachine(freeze),
  cut: loseMachine(cut),
  'two-stores': { stores: 5, seconds: [60], begin: stopTwoStores },
  'full-log': { stores: 5, seconds: [10], begin: killWithFullLog },
};
