import t from 'tap';
import { cloneStore } from '../../sim/directory_copies.js';
import { startWholeCluster } from '../support/whole_cluster.js';

for (const ageMs of [0, 5_000]) {
  for (const hasOwnAddress of [true, false]) {
    const address = hasOwnAddress ? 'its own address' : 'the address of the original';
    t.test(`a clone that is ${ageMs} ms old and has ${address} exits, and disturbs nothing`, async (t) => {
      const { clock, cluster, store } = await startWholeCluster(t, { stores: 3, placements: 1 });
      await clock.advance(2_000);
      // The store with the highest id never dials, so only placement can refuse its clone.
      const byId = [store(0), store(1), store(2)].sort((a, b) => a.storeId - b.storeId);
      for (const original of byId.filter((_, at) => at !== 1)) {
        const { runtime, storeId } = original;
        const runId = original.ancestry?.present().runs.at(-1)?.runId;
        const clone = cloneStore(cluster, original, storeId);
        if (!hasOwnAddress) clone.advertiseAddress = original.name;
        let isRefused = false;
        clone.onRefused = () => (isRefused = true);
        await clock.advance(ageMs);
        clone.boot();
        const followed = new Set<number | undefined>();
        const addresses = new Set<string | undefined>();
        await clock.until(() => {
          followed.add(byId[1]?.ancestry?.peers.recall(storeId)?.runs.at(-1)?.runId);
          addresses.add(cluster.placementLeader()?.state.stores.get(storeId)?.address);
          return isRefused;
        }, 'the clone exits');
        t.strictSame([[...followed], [...addresses]], [[runId], [original.name]]);
        t.equal(original.runtime, runtime, 'the original keeps running');
      }
    });
  }
}

t.test('a clone with accept_restore exits while its original runs, and cannot replace it later', async (t) => {
  const { clock, cluster, store } = await startWholeCluster(t, { stores: 3, placements: 1 });
  const original = store(0);
  const clone = cloneStore(cluster, original, 1);
  await clock.advance(5_000);
  let refusals = 0;
  clone.onRefused = () => (refusals += 1);
  clone.acceptRestore = 'monday';
  clone.boot();
  await clock.advance(10_000);
  t.equal(refusals, 1);
  original.kill();
  clone.boot();
  await clock.advance(10_000);
  t.equal(refusals, 2);
  original.boot();
  await clock.until(() => (original.ancestry?.present().acceptedSequence ?? 0) > 0, 'a peer accepts the original');
});

for (const fault of ['kill', 'powerCut', 'pause'] as const) {
  t.test(`a store can move to another address immediately after ${fault}()`, async (t) => {
    const { clock, cluster, store } = await startWholeCluster(t, { stores: 3, placements: 1 });
    const original = store(0);
    await clock.advance(3_000);
    original[fault]();
    const moved = cloneStore(cluster, original, 1);
    moved.boot();
    const address = (): string | undefined => cluster.placementLeader()?.state.stores.get(moved.storeId)?.address;
    await clock.until(() => address() === moved.name, 'placement records the address');
    await clock.until(() => (moved.ancestry?.present().acceptedSequence ?? 0) > 0, 'a peer accepts the store');
    t.equal(moved.state, 'running');
  });
}
