import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { hasErrorCode } from '../../src/client/errors.js';
import { stopStoresMax } from '../../src/model/stop_check.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { listSeeds } from '../support/seeds.js';
import { startWholeCluster } from './support/whole_cluster.js';

const storeIds = [1, 2, 3, 4, 5, 6];
const splitKeys = ['b', 'c', 'd'];

/** A rejection is an expected result of a random request. */
function ignoreRejection(error: unknown): null {
  if (hasErrorCode(error, 'FAILED_PRECONDITION', 'ALREADY_EXISTS')) return null;
  throw error;
}

/** Returns how many stores were declared safe to stop, and how many were not. */
async function runRounds(t: Test, seed: number): Promise<{ allowed: number; denied: number }> {
  const prng = new Prng(seed);
  const pick = <T>(items: readonly T[]): T => must(items[prng.nextU32() % items.length], 'an item');
  const shape = { stores: storeIds.length, placements: 3 };
  const { clock, cluster, admin, connect } = await startWholeCluster(t, shape, {
    splitKeys,
    replicas: pick([3, 3, 5]),
  });
  const kv = await connect();
  const writeToAllShards = () => clock.resolve(Promise.all(['a', ...splitKeys].map((key) => kv.set(key, 'value'))));
  const machines = new Map(cluster.stores.map((machine) => [machine.storeId, machine]));
  const counts = { allowed: 0, denied: 0 };
  for (let round = 0; round < 5; round++) {
    const stopped = new Set<number>();
    const kill = (storeId: number): void => {
      if (!stopped.has(storeId)) machines.get(storeId)?.kill();
      stopped.add(storeId);
    };
    // The longer pause lets the shards hibernate.
    await clock.advance(pick([0, 20_000]));
    const shard = pick(cluster.shards());
    const move = { shardId: shard.shardId, fromStoreId: pick(shard.replicas).storeId, wait: false };
    const toStoreId = storeIds.find((id) => !shard.replicas.some(({ storeId }) => storeId === id));
    if (toStoreId !== undefined)
      await admin((client) => client.moveReplica({ ...move, toStoreId }).catch(ignoreRejection));
    if (pick([true, false])) kill(pick(storeIds));
    const leader = cluster.placements.find(({ member }) => member === cluster.placementLeader());
    if (pick([true, false, false])) {
      leader?.kill();
      leader?.boot();
    }
    await clock.advance(pick([50, 500, 4_000]));

    // Several administrators ask at the same time, and none stops its store before all have their response.
    const candidates = [...new Set([pick(storeIds), pick(storeIds), pick(storeIds)])];
    const verdicts = await admin((client) =>
      Promise.all(
        candidates.map(async (storeId) => {
          const store = await client.drainStore(storeId, { leadersOnly: true, ifSafe: true }).catch(ignoreRejection);
          return store !== null && (await client.checkStop(storeId)).safe;
        }),
      ),
    );
    const allowed = candidates.filter((_, at) => verdicts[at]);
    counts.allowed += allowed.length;
    counts.denied += candidates.length - allowed.length;
    await clock.advance(pick([0, 2_000]));
    for (const storeId of allowed) kill(storeId);
    await t.resolves(writeToAllShards(), `seed ${seed}, round ${round}: without ${[...stopped].join()}`);

    for (const storeId of stopped) machines.get(storeId)?.boot();
    for (const storeId of candidates) await admin((client) => client.drainStore(storeId, { cancel: true }));
    await clock.advance(5_000);
    for (const storeId of storeIds) {
      for (let polls = 0; !(await admin((client) => client.checkStop(storeId))).safe; polls++) {
        if (polls === 120) throw new Error(`seed ${seed}: store ${storeId} of a healthy cluster is not safe to stop`);
        await clock.advance(500);
      }
    }
  }
  return counts;
}

t.test('every shard keeps serving when all stores that were declared safe to stop are killed', async (t) => {
  const total = { allowed: 0, denied: 0 };
  for (const seed of listSeeds(4)) {
    const { allowed, denied } = await runRounds(t, seed);
    total.allowed += allowed;
    total.denied += denied;
  }
  t.ok(total.allowed > 0 && total.denied > 0, `${total.allowed} stops were allowed, and ${total.denied} denied`);
});

t.test('of two concurrent requests for maintenance that conflict, exactly one succeeds', async (t) => {
  const { clock, admin } = await startWholeCluster(t, { stores: 3, placements: 1 });
  await clock.advance(5_000);
  const stores = await admin((client) =>
    Promise.all([1, 2].map((id) => client.drainStore(id, { leadersOnly: true, ifSafe: true }).catch(ignoreRejection))),
  );
  t.equal(stores.filter((store) => store !== null).length, 1);
  assertMatch(t, await admin((client) => client.checkStop(3)), { safe: false, shardsAtRisk: 2 });
  await assertRejects(
    t,
    admin((client) => client.checkStop([1, 9])),
    { code: 'STORE_NOT_FOUND' },
  );
  for (const length of [0, stopStoresMax + 1]) {
    const tooMany = admin((client) => client.checkStop(Array.from({ length }, () => 1)));
    await assertRejects(t, tooMany, { code: 'INVALID_ARGUMENT', message: /name 1 to/ });
  }
});
