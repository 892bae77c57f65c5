import t from 'tap';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { StoreState } from '../../../src/gen/skerry/v1/meta.js';
import { PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import type { RecoverPlanResponse } from '../../../src/gen/skerry/v1/recover.js';
import { RecoverService } from '../../../src/gen/skerry/v1/recover.js';
import { assertMatch } from '../../support/assertions.js';
import { ScriptedCluster, reasonOf } from '../support/scripted_cluster.js';
import { failedPrecondition, recoveryOutdatedReason } from '../../../src/model/wire_errors.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';

/** Three stores with four shards on all of them. */
async function fourShards(): Promise<ScriptedCluster> {
  const cluster = await ScriptedCluster.start(3, { times: { storeDisconnectMs: 1_500, storeDownMs: 600_000 } });
  await cluster.createKeyspace('orders');
  return cluster;
}

/** Stops stores 2 and 3. Store 1 cannot lead without them. */
function loseTwo(cluster: ScriptedCluster): void {
  cluster.store(2).disconnect();
  cluster.store(3).disconnect();
  cluster.store(1).send({ noLongerLed: [...cluster.world.shards.keys()] });
}

function plan(cluster: ScriptedCluster, deadStoreIds: number[]): Promise<RecoverPlanResponse> {
  return cluster.call(RecoverService.plan, { deadStoreIds });
}

t.test('dead stores must be known and disconnected, and all other stores must be connected', async (t) => {
  const cluster = await fourShards();
  t.strictSame((await plan(cluster, [])).shards, []);
  t.equal((await plan(cluster, [])).error, undefined, 'a plan needs no dead store');
  t.equal(reasonOf((await plan(cluster, [9])).error), 'storeNotFound');
  t.equal(reasonOf((await plan(cluster, [1])).error), 'failedPrecondition STORE_ALIVE');
  t.match(JSON.stringify((await plan(cluster, [1])).error), /store 1 still counts as connected: check the id.* 2 s/);
  cluster.store(2).disconnect();
  cluster.store(3).disconnect();
  await cluster.until(
    'only the third is missed',
    async () => reasonOf((await plan(cluster, [2])).error) === 'failedPrecondition STORE_SILENT',
  );
});

t.test('a plan is applied once it is confirmed, and its dead stores cannot rejoin', async (t) => {
  const cluster = await fourShards();
  loseTwo(cluster);
  await cluster.until('both are missed', async () => (await plan(cluster, [2, 3])).shards.length === 4);
  const { planId, confirmation, shards, unrecoverable } = await plan(cluster, [3, 2, 3]);
  t.equal((await plan(cluster, [2, 3])).planId, planId, 'the same again is the same plan');
  t.strictSame(unrecoverable, []);
  assertMatch(t, shards[0], { storeId: 1, lastIndex: 9, voters: 3, votersLeft: 1 });
  const request = { deadStoreIds: [2, 3], planId, confirmation, wait: true };
  const unconfirmed = await cluster.call(RecoverService.apply, { ...request, confirmation: 'yes' });
  t.equal(reasonOf(unconfirmed.error), 'invalidArgument NOT_CONFIRMED');
  const stale = await cluster.call(RecoverService.apply, { ...request, planId: 'other' });
  t.equal(reasonOf(stale.error), 'failedPrecondition PLAN_CHANGED');
  t.equal((await plan(cluster, [2, 3])).planId, planId, 'a rejected request changes nothing');

  const applied = await cluster.call(RecoverService.apply, request);
  assertMatch(t, applied, { error: undefined, shards: 4, underWay: 0 });
  t.strictSame((await cluster.call(RecoverService.status, {})).shards, []);
  const { stores } = await cluster.call(AdminService.listStores, {});
  t.strictSame(
    stores.map((s) => s.state),
    [StoreState.UP, StoreState.TOMBSTONE, StoreState.TOMBSTONE],
  );
  const back = { storeId: 2, address: 'b:1', directoryId: 'store-2', supportedVersions };
  t.equal(
    reasonOf((await cluster.call(PlacementService.registerStore, back)).error),
    'failedPrecondition STORE_TOMBSTONE',
  );
  t.strictSame((await plan(cluster, [2, 3])).shards, [], 'nothing is left to recover');
  const repeated = await cluster.call(RecoverService.apply, request);
  t.equal(reasonOf(repeated.error), 'failedPrecondition PLAN_CHANGED');
  t.match(JSON.stringify(repeated.error), /nothing is left to apply/);
});

t.test(
  'the replicas of a shard without a leader are down if their stores are, whatever it last reported',
  async (t) => {
    const cluster = await fourShards();
    const listDown = async (): Promise<string[]> => {
      const { shards } = await cluster.call(AdminService.listShards, {});
      return shards.map(({ route, progress }) =>
        (route?.shard?.replicas ?? [])
          .filter(({ replicaId }) => progress.some((one) => one.replicaId === replicaId && one.down))
          .map(({ storeId }) => storeId)
          .sort()
          .join(),
      );
    };
    t.strictSame(await listDown(), ['', '', '', '']);
    loseTwo(cluster);
    await cluster.until('both are missed', async () => (await plan(cluster, [2, 3])).shards.length === 4);
    t.strictSame(await listDown(), ['2,3', '2,3', '2,3', '2,3']);
  },
);

t.test('a recovery that its store rejects is listed with the reason, and is retried until it succeeds', async (t) => {
  const cluster = await fourShards();
  const left = cluster.store(1);
  left.ignored.add('restartReplica');
  loseTwo(cluster);
  await cluster.until('both are missed', async () => (await plan(cluster, [2, 3])).shards.length === 4);
  const { planId, confirmation } = await plan(cluster, [2, 3]);
  const request = { deadStoreIds: [2, 3], planId, confirmation, wait: false };
  assertMatch(t, await cluster.call(RecoverService.apply, request), { shards: 4, underWay: 4 });
  const status = () => cluster.call(RecoverService.status, {});
  t.equal((await status()).shards.length, 4);
  const orders = () => left.commands.filter((c) => c.command?.$case === 'restartReplica');
  await cluster.until('the store gets the command', () => orders().length >= 4);
  const commandId = orders()[0]?.commandId ?? 0;
  const error = {
    message: 'not now',
    detail: { $case: 'failedPrecondition' as const, value: { reason: 'FORCE', storeIds: [] } },
  };
  left.send({ results: [{ commandId, error }] });
  await cluster.until('the reason is reported', async () =>
    (await status()).shards.some((s) => s.detail === 'not now'),
  );
  left.ignored.delete('restartReplica');
  await cluster.until('the command is resent', async () => (await status()).shards.length === 0);
  t.pass();
});

t.test('a step that its store rejects permanently ends, and the next plan covers its shard', async (t) => {
  const cluster = await fourShards();
  const left = cluster.store(1);
  left.ignored.add('restartReplica');
  loseTwo(cluster);
  await cluster.until('both are missed', async () => (await plan(cluster, [2, 3])).shards.length === 4);
  const { planId, confirmation } = await plan(cluster, [2, 3]);
  await cluster.call(RecoverService.apply, { deadStoreIds: [2, 3], planId, confirmation });
  t.strictSame((await plan(cluster, [])).shards, [], 'a choice is not made twice');
  const findOrder = () => left.commands.findLast((c) => c.command?.$case === 'restartReplica');
  await cluster.until('the store gets a command', () => findOrder() !== undefined);
  left.send({
    results: [{ commandId: findOrder()?.commandId ?? 0, error: failedPrecondition(recoveryOutdatedReason) }],
  });
  await cluster.until('the step ends', async () => (await cluster.call(RecoverService.status, {})).shards.length === 3);
  t.equal((await plan(cluster, [])).shards.length, 1);
});
