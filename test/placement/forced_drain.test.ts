import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminClient } from '../../src/client/index.js';
import { startCluster } from '../../src/testing/index.js';
import { parsePolicy } from '../../src/tools/cli/placement_policy.js';
import { shardsOf, storesOf } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';

const usStoreId = 4;
const rejection = { details: { reason: 'TOO_FEW_STORES' } };

/** Three stores are in eu, and one is in us. */
async function setUp(t: Test, policy: string) {
  const cluster = await startCluster({ labels: ['eu', 'eu', 'eu', 'us'].map((region) => ({ region })) });
  t.teardown(() => cluster.stop());
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  await admin.createKeyspace('orders', { policy: parsePolicy(policy), wait: true });
  // Placement copies to a store only after it has seen that the store can be reached.
  await cluster.advance(5_000);
  const holders = async (): Promise<number[]> => storesOf(must((await shardsOf(admin, 'orders'))[0], 'a shard')).sort();
  return { cluster, admin, holders };
}

for (const policy of [
  'voters: 3\nleader: { region: us }',
  'voters: 3\nspread: { over: region, at_least: 2 }',
  'voters: 3\nlocations: [{ count: 1, on: { region: us } }]',
]) {
  t.test(`a drain that breaks a rule needs force: ${JSON.stringify(policy)}`, async (t) => {
    const { cluster, admin, holders } = await setUp(t, policy);
    await assertRejects(t, admin.drainStore(usStoreId), { ...rejection, message: /or pass --force$/ });
    await assertRejects(t, admin.planDrain(usStoreId), rejection);
    const { warnings } = await admin.planDrain(usStoreId, { force: true });
    assertMatch(t, warnings.at(-1), /^without --force, store 4 cannot be drained/);

    await admin.drainStore(usStoreId, { force: true });
    await admin.drainStore(usStoreId);
    await cluster.advance(60_000);
    t.strictSame(await holders(), [1, 2, 3]);

    await admin.drainStore(usStoreId, { cancel: true });
    await cluster.advance(60_000);
    t.ok((await holders()).includes(usStoreId), 'the rule is met again');
    await assertRejects(t, admin.drainStore(usStoreId), rejection, 'the force has ended with its drain');
  });
}

t.test('no drain takes a voter to a store without its labels', async (t) => {
  const { admin } = await setUp(t, 'voters: 3\non: { region: eu }');
  await assertRejects(t, admin.drainStore(1, { force: true }), { ...rejection, message: /change the policy first$/ });
});
