import t from 'tap';
import { clusterFor, eventually, metric } from './support.js';

// The timeout only detects hangs. It is generous because the machine may be busy.
t.setTimeout(300_000);

/** Returns a store's counter, summed over all peers. */
async function counted(address: string | undefined, name: string): Promise<number> {
  if (address === undefined) throw new Error('the store serves no metrics');
  const samples = await metric(address, name);
  if (samples.size === 0) throw new Error(`the store has no ${name}`);
  return [...samples.values()].reduce((a, b) => a + b, 0);
}

t.test('idle frames per second between two stores do not depend on the number of shards', async (t) => {
  const cluster = await clusterFor(t);
  const addresses = cluster.stores.map((store) => store.ready.metrics);
  const framesSent = (address: string | undefined): Promise<number> =>
    counted(address, 'skerry_transport_frames_sent_total');
  const entriesApplied = (address: string | undefined): Promise<number> =>
    counted(address, 'skerry_entries_applied_total');
  /** Measures the frames per second and store while the cluster is idle. */
  const idleRate = async (): Promise<number> => {
    let applied = '';
    let unchangedPolls = 0;
    // A keyspace is ready once its shards have leaders, but replication to the followers continues
    // afterwards.
    await eventually('no replica has anything left to apply', async () => {
      const now = (await Promise.all(addresses.map(entriesApplied))).join();
      unchangedPolls = now === applied ? unchangedPolls + 1 : 0;
      applied = now;
      return unchangedPolls >= 10 ? true : null;
    });
    const before = await Promise.all(addresses.map(framesSent));
    const start = performance.now();
    await new Promise((resolve) => setTimeout(resolve, 6000));
    const after = await Promise.all(addresses.map(framesSent));
    const seconds = (performance.now() - start) / 1000;
    return after.reduce((sum, count, i) => sum + count - (before[i] ?? 0), 0) / seconds / cluster.stores.length;
  };
  await cluster.createKeyspace('few', { shards: 16 });
  // A stalled store skips heartbeats, which would lower the baseline.
  const few = Math.max(await idleRate(), await idleRate());
  await cluster.createKeyspace('many', { shards: 1008 });
  // Leader transfers and elections add frames, so a period that had some is measured again. Frames per shard
  // would show in every period.
  let many = await idleRate();
  for (let retries = 0; retries < 3 && many >= few * 1.5; retries++) many = await idleRate();
  t.comment(`idle frames/s per store: ${few.toFixed(1)} with 16 shards, ${many.toFixed(1)} with 1,024`);
  t.ok(few > 0, 'stores do send heartbeats');
  // Each peer exchanges one coalesced heartbeat and its response per interval, regardless of the shard count.
  // The margin allows for heartbeats that a busy event loop skips.
  t.ok(many < few * 1.5, `${many.toFixed(1)} frames/s with 1,024 shards, ${few.toFixed(1)} with 16`);
});
