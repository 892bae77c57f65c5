import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { clusterFor, eventually, metric, stableLeaders } from './support.js';

const heartbeatsPerSecond = 5;
/**
 * A store sends each of its two peers one coalesced heartbeat and one response per interval. A busy machine
 * only lowers the rate. The margin allows for the beginning and the end of a measurement.
 */
const framesPerSecondMax = 2 * 2 * heartbeatsPerSecond * 1.5;
/** It includes the time before and after the shards hibernate. */
const measurementMs = 4_000;

t.test('idle frames per second between two stores do not depend on the number of shards', async (t) => {
  // Leader transfers and elections would add frames.
  const cluster = await clusterFor(t, stableLeaders);
  const addresses = cluster.stores.map((store) => must(store.ready.metrics, 'a metrics address'));
  /** Sums a metric over all stores and labels. */
  const total = async (name: string): Promise<number> => {
    const pages = await Promise.all(addresses.map((address) => metric(address, name)));
    if (pages.some((samples) => samples.size === 0)) throw new Error(`a store has no ${name}`);
    return pages.flatMap((samples) => [...samples.values()]).reduce((a, b) => a + b, 0);
  };
  for (const [keyspace, shards, inAll] of [
    ['few', 16, 16],
    ['many', 1_008, 1_024],
  ] as const) {
    await cluster.withAdmin((admin) => admin.createKeyspace(keyspace, { shards, wait: true }));
    // A keyspace is ready once its shards have leaders, but replication to the followers continues.
    await eventually('every replica has applied the first entry of its leader', async () =>
      (await total('skerry_entries_applied_total')) >= 3 * inAll ? true : null,
    );
    const startMs = performance.now();
    const before = await total('skerry_transport_frames_sent_total');
    await sleep(measurementMs);
    const frames = (await total('skerry_transport_frames_sent_total')) - before;
    const rate = frames / ((performance.now() - startMs) / 1_000) / addresses.length;
    t.ok(rate > 0, 'the stores send heartbeats');
    t.ok(rate < framesPerSecondMax, `each store sends ${rate.toFixed(1)} frames/s with ${inAll} shards`);
  }
});
