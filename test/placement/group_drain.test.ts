import t, { type Test } from 'tap';
import { AdminCaller } from '../../src/client/admin/admin_caller.js';
import { connectToPlacement } from '../../src/client/core/connections/cluster_options.js';
import { AdminClient } from '../../src/client/index.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { StoreState } from '../../src/gen/skerry/v1/meta.js';
import { startCluster } from '../../src/testing/index.js';
import { shardsOf, storesOf } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';

const tooFew = { details: { reason: 'TOO_FEW_STORES' } };

async function setUp(t: Test, stores: number) {
  const cluster = await startCluster({ stores });
  t.teardown(() => cluster.stop());
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  await admin.setSettings({ 'pause.balancing': true });
  const listHolders = async (): Promise<number[]> => (await shardsOf(admin, 'default')).flatMap(storesOf).sort();
  const holders = await listHolders();
  const spares = (await admin.listStores()).map(({ storeId }) => storeId).filter((id) => !holders.includes(id));
  const listDraining = async (): Promise<number[]> =>
    (await admin.listStores()).flatMap(({ storeId, state }) => (state === 'draining' ? storeId : []));
  return { cluster, admin, holders, spares, listHolders, listDraining };
}

t.test('several drains start together or not at all, also in the first seconds of a cluster', async (t) => {
  const { cluster, admin, holders, spares, listHolders, listDraining } = await setUp(t, 5);
  await assertRejects(t, admin.planDrain(holders), tooFew);
  await assertRejects(t, admin.drainStores(holders), tooFew);
  await assertRejects(t, admin.drainStores([...spares, 99]), { code: 'STORE_NOT_FOUND' });
  await assertRejects(t, admin.drainStores([]), { code: 'INVALID_ARGUMENT' });
  t.strictSame(await listDraining(), []);

  const two = holders.slice(0, 2);
  t.strictSame(await admin.planDrain(two), { replicas: 2, blockedReplicas: 0, warnings: [] });
  t.strictSame(await admin.drainStores([...two, ...two]), { warnings: [] });
  t.strictSame(await listDraining(), two);
  await cluster.advance(30_000);
  t.strictSame(await listHolders(), [...holders.slice(2), ...spares].sort());
});

t.test('the drain of a store that a running drain needs is rejected, unless it is forced', async (t) => {
  const { cluster, admin, holders, spares } = await setUp(t, 4);
  const [[storeId = 0], [spare = 0]] = [holders, spares];
  const started = admin.drainStore(storeId);
  await assertRejects(t, admin.drainStore(spare), { ...tooFew, message: /could then not finish.*--force$/ });
  await started;
  const caller = new AdminCaller(await connectToPlacement(cluster.connection), 60_000);
  t.teardown(() => caller.connection.placement.close());
  const request = { storeId: spare, storeIds: [], cancel: false, leadersOnly: false, stoppingWith: [] };
  await assertRejects(t, caller.change(AdminService.drainStore, request), tooFew, 'an absent force is false');
  assertMatch(t, await caller.change(AdminService.drainStore, { ...request, force: true }), {
    store: { state: StoreState.DRAINING },
  });
});
