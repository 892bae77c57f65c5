import t from 'tap';
import { startCluster } from '../../../src/testing/index.js';

const cluster = await startCluster({ processes: true, keyspace: { splitKeys: ['g', 'm', 't'] } });
t.teardown(() => cluster.stop());
t.setTimeout(500_000);
const kv = await cluster.connect({ timeoutMs: 120_000 });
const neighbour = await cluster.connect({ timeoutMs: 120_000 });

/** Runs `work` while another client keeps writing to the last shard, and reports its longest wait. */
async function besideWrites(work: () => Promise<unknown>): Promise<void> {
  let isOver = false;
  let longestMs = 0;
  const writes = (async () => {
    while (!isOver) {
      const beganMs = performance.now();
      await neighbour.increment('z');
      longestMs = Math.max(longestMs, performance.now() - beganMs);
    }
  })();
  await Promise.all([work().finally(() => (isOver = true)), writes]);
  t.comment(`the longest write to another shard took ${Math.round(longestMs)} ms`);
}

t.test('one transaction changes 100,000 keys', async (t) => {
  await besideWrites(async () => {
    await kv.transaction((tx) => {
      for (let at = 0; at < 100_000; at++) tx.set(`${at % 10 === 0 ? 'h' : 'a'}${at}`, at);
    });
    const revisions = new Map<string, number>();
    for await (const { revision } of kv.list({ end: 'm' })) revisions.set(revision, (revisions.get(revision) ?? 0) + 1);
    t.strictSame([...revisions.values()], [100_000]);
  });
});

t.test('one transaction writes 64 MiB while a store is down', async (t) => {
  const value = 'x'.repeat(1024 * 1024);
  await cluster.stores[0]?.kill();
  await besideWrites(async () => {
    await kv.transaction((tx) => {
      for (let at = 0; at < 64; at++) tx.set(`n${at}`, value);
    });
    let whole = 0;
    for await (const entry of kv.list({ prefix: 'n' })) if (entry.value === value) whole++;
    t.equal(whole, 64);
  });
});
