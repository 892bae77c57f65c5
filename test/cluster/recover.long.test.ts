import t from 'tap';
import { SkerryClient, SkerryError } from '../../src/client/index.js';
import { assertMatch } from '../support/assertions.js';
import { runHosted } from '../tools/cli/support/run_hosted.js';
import { clusterFor, eventually, shardId, shardsOf, storesOf } from './support.js';

const keyspace = 'default';
const shards = 20;
const keys = Array.from({ length: 200 }, (_, i) => `key/${i}`);

t.test(
  'recovery after the permanent loss of two of five stores restores their shards with all acknowledged writes',
  async (t) => {
    // The timeout spans several heartbeats, so that a slow store is not considered disconnected.
    const placementFlags = ['--store-disconnect-ms', '5000', '--balance', 'false'];
    const cluster = await clusterFor(t, { stores: 5, placementFlags });
    await cluster.createKeyspace(keyspace, { shards });
    const client = await SkerryClient.connect({ placement: cluster.placement });
    t.teardown(() => client.close());
    await Promise.all(keys.map((key) => client.set(key, `${key} before`)));
    await cluster.withAdmin(async (admin) => {
      // Verifying at one log index ensures that every replica has all acknowledged writes.
      for (const shard of await shardsOf(admin, keyspace)) {
        const outcome = await eventually('every replica was compared', async () => {
          const compared = await admin.verifyShard(shardId(shard));
          return compared.outcome === 'unchecked' ? null : compared.outcome;
        });
        t.equal(outcome, 'consistent');
      }
      const [one, two] = cluster.stores;
      const dead = [one?.ready.storeId ?? 0, two?.ready.storeId ?? 0];
      const rejection = await admin.planRecovery(dead).catch((error: unknown) => error);
      assertMatch(t, rejection, { details: { reason: 'STORE_ALIVE' } }, 'running stores cannot be declared dead');
      const before = await shardsOf(admin, keyspace);
      const lost = before.filter((s) => storesOf(s).filter((id) => dead.includes(id)).length === 2).map(shardId);
      t.ok(lost.length > 0, `${lost.length} of ${shards} shards have two of three voters there`);
      await one?.kill('SIGKILL');
      await two?.kill('SIGKILL');

      const plan = await eventually('a plan for the shards without a majority', async () => {
        try {
          const found = await admin.planRecovery(dead);
          return found.shards.length === lost.length ? found : null;
        } catch (error) {
          // Placement has not detected the lost stores yet.
          if (error instanceof SkerryError && error.code === 'FAILED_PRECONDITION') return null;
          throw error;
        }
      });
      t.strictSame(
        plan.shards.map((s) => s.shardId),
        lost.sort((a, b) => a - b),
      );
      t.strictSame(plan.unrecoverable, []);
      const planCommand = ['--placement', cluster.placement, 'recover', 'plan', '--dead-stores', dead.join(', ')];
      const printed = await runHosted(planCommand);
      t.match(printed.stdout.toString(), /^SHARD +KEYSPACE +KEYS +VOTERS LEFT +KEEPS +LOG ENDS AT +LOSES\b/);
      t.ok(printed.stderr.includes(`skerry recover apply --dead-stores ${dead.join()} --plan `), printed.stderr);
      const unconfirmed = await admin.applyRecovery(dead, plan.planId, 'yes').catch((error: unknown) => error);
      assertMatch(t, unconfirmed, { code: 'INVALID_ARGUMENT' }, 'the sentence must be typed');
      const other = await admin.applyRecovery(dead, 'another', plan.confirmation).catch((error: unknown) => error);
      assertMatch(t, other, { details: { reason: 'PLAN_CHANGED' } }, 'and the plan be the one that was read');
      t.strictSame(await admin.applyRecovery(dead, plan.planId, plan.confirmation, { wait: true }), {
        error: undefined,
        shards: lost.length,
        underWay: 0,
      });
      t.strictSame(await admin.recoveryStatus(), []);
      t.match((await runHosted(planCommand)).stderr, /cannot recover 0\nthere is nothing to apply\n$/);

      for (const key of keys) t.equal((await client.get(key))?.toString(), `${key} before`, key);
      await Promise.all(keys.map((key) => client.set(key, `${key} after`)));
      await eventually(
        'every shard has three replicas on the stores that are left',
        async () => {
          const now = await shardsOf(admin, keyspace);
          return now.every((s) => storesOf(s).length === 3 && !storesOf(s).some((id) => dead.includes(id)))
            ? true
            : null;
        },
        120_000,
      );

      for (const store of [one, two]) {
        // The store may briefly become ready before placement rejects it.
        await store?.start().catch(() => undefined);
        await eventually(`${store?.name} has ended`, () => (store?.running === true ? null : true));
      }
      for (const key of keys) t.equal((await client.get(key))?.toString(), `${key} after`, key);
    });
  },
);
