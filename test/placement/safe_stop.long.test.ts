import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { AdminCaller } from '../../src/client/admin/admin_caller.js';
import { connectToPlacement } from '../../src/client/core/connections/cluster_options.js';
import { hasErrorCode } from '../../src/client/errors.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { stopStoresMax } from '../../src/model/stop_check.js';
import { parsePolicy } from '../../src/tools/cli/placement_policy.js';
import { keyspaceName } from '../sim/workload.js';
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

t.test('of two callers that reserve several stores in turns, one gets all its stores', async (t) => {
  const { clock, admin } = await startWholeCluster(t, { stores: 5, placements: 1 }, { replicas: 5 });
  await clock.advance(5_000);
  const reserve = (storeId: number, stoppingWith: number[]) =>
    admin((client) => client.drainStore(storeId, { leadersOnly: true, ifSafe: true, stoppingWith }));
  await reserve(1, [2]);
  await assertRejects(t, reserve(3, [4]), { details: { reason: 'QUORUM_AT_RISK' } });
  await reserve(2, [1]);
  t.equal((await admin((client) => client.checkStop([1, 2]))).safe, true);
});

t.test('a change that makes a shard depend on a store in maintenance can be forced', async (t) => {
  const shape = { stores: 3, placements: 1 };
  const { clock, cluster, admin, runtime, dial } = await startWholeCluster(t, shape, { splitKeys: ['g', 'm'] });
  const options = { placement: cluster.environment.placementSeeds(), runtime, dial };
  const caller = new AdminCaller(await clock.resolve(connectToPlacement(options)), 60_000);
  t.teardown(() => caller.connection.placement.close());
  await admin((client) => client.drainStore(2, { leadersOnly: true }));
  await clock.advance(5_000);
  const removal = (at: number) => ({ shardId: must(cluster.shards()[at], 'a shard').shardId, storeId: 3, wait: true });
  await assertRejects(
    t,
    admin((client) => client.removeReplica(removal(0))),
    { details: { reason: 'QUORUM_AT_RISK' }, message: /in maintenance; end the maintenance .* --force/ },
  );
  const plan = await admin((client) => client.removeReplica({ ...removal(0), dryRun: true }));
  t.equal(plan.warnings.at(-1), 'the change will be rejected without --force');

  const forced = await admin((client) => client.removeReplica({ ...removal(0), force: true }));
  t.equal(forced.state, 'success');
  t.match(forced.warnings?.values.join(), /would depend on a store that may be stopped/);
  const withoutForce = clock.resolve(caller.operator(AdminService.removeReplica, removal(1)));
  await assertRejects(t, withoutForce, { details: { reason: 'QUORUM_AT_RISK' } }, 'an absent force is false');
});

t.test('no manual change makes a shard depend on a store that is being drained', async (t) => {
  const { clock, cluster, admin } = await startWholeCluster(t, { stores: 4, placements: 1 }, { replicas: 3 });
  await clock.advance(5_000);
  const { shardId, replicas } = must(cluster.shards()[0], 'a shard');
  const [drained = 0, removed = 0] = replicas.map(({ storeId }) => storeId);
  const spare = must(
    cluster.stores.find(({ storeId }) => replicas.every((replica) => replica.storeId !== storeId)),
    'a store',
  );
  // The drain stays unfinished while its only target is silent.
  spare.pause();
  await admin((client) => client.drainStore(drained));
  await clock.advance(30_000);
  t.equal((await admin((client) => client.checkStop(drained))).safe, true);
  await assertRejects(
    t,
    admin((client) => client.removeReplica({ shardId, storeId: removed })),
    { details: { reason: 'QUORUM_AT_RISK' }, message: /being drained/ },
  );
});

for (const [replicas, voters] of [
  [3, 1],
  [5, 1],
  [5, 3],
] as const) {
  t.test(`maintenance does not keep shards from going from ${replicas} voters to ${voters}`, async (t) => {
    const shape = { stores: replicas + 1, placements: 1 };
    const { clock, cluster, admin } = await startWholeCluster(t, shape, {
      splitKeys: [...splitKeys, 'e', 'f'],
      replicas,
    });
    await admin((client) => client.drainStore(1, { leadersOnly: true }));
    await clock.advance(5_000);
    await admin((client) => client.setKeyspacePolicy(keyspaceName, parsePolicy(`voters: ${voters}`)));
    await clock.advance(30_000);
    t.strictSame(new Set(cluster.shards().map((shard) => shard.replicas.length)), new Set([voters]));
    t.equal((await admin((client) => client.checkStop(1))).safe, true);
  });
}
