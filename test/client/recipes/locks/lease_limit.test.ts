import t from 'tap';
import { connect, type Kv } from '../../../../src/client/kv/kv.js';
import { leaseEntriesMax } from '../../../../src/client/limits.js';
import type { Lease } from '../../../../src/client/recipes/locks/lease.js';
import { assertMatch, assertRejects } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';

const world = await SimWorld.start({});
const ttl = 3_600_000;

/** Fills all but `free` slots of a lease with writes that never finish. */
function fill(lease: Lease, free: number): (revision: null) => void {
  return lease.begin(Array.from({ length: leaseEntriesMax - free }, (_, i) => Buffer.from(`filler ${i}`)));
}

const removals: Record<string, (kv: Kv) => Promise<unknown>> = {
  'delete()': (kv) => kv.delete('job/1'),
  'an atomic delete': (kv) => kv.atomic().delete('job/1').commit(),
  'deleteRange()': (kv) => kv.deleteRange({ prefix: 'job/' }),
  'update()': (kv) => kv.update('job/1', () => null),
  'a set without the lease': (kv) => kv.set('job/1', 2),
  'a set with another lease': async (kv) => kv.set('job/1', 2, { lease: await kv.lease({ ttl }) }),
};

for (const [name, remove] of Object.entries(removals)) {
  await world.test(t, `${name} frees a place in a lease immediately`, async (t, kv) => {
    const lease = await kv.lease({ ttl });
    const end = fill(lease, 1);
    await Promise.all([kv.set('job/1', 0, { lease }), kv.set('job/1', 1, { lease })]);
    await assertRejects(t, kv.set('job/2', 1, { lease }), { message: /which is the limit: use several/ });
    await world.pass(100);
    await remove(kv);
    await t.resolves(kv.set('job/2', 1, { lease }));
    end(null);
  });
}

await world.test(
  t,
  'an entry stays in its lease after a failed delete or the deletion of another range',
  async (t, kv) => {
    const lease = await kv.lease({ ttl: 4_000 });
    await kv.set('kept', 1, { lease });
    await kv.atomic().check({ key: 'kept', revision: null }).delete('kept').commit();
    await kv.deleteRange({ start: 'a', end: 'kept' });
    await world.pass(10_000);
    t.equal((await kv.get('kept')).value, 1);
  },
);

await world.test(t, 'entries that another client deletes do not fill a lease', async (t, kv) => {
  await using other = await connect(world.options());
  const lease = await kv.lease({ ttl });
  const end = fill(lease, 2_000);
  for (let round = 0; round < 12; round++) {
    const write = kv.atomic();
    for (let i = 0; i < 250; i++) write.set(['busy', round, i], true, { lease });
    t.ok((await write.commit()).ok);
    await other.deleteRange({ prefix: ['busy'] });
    await world.pass(100);
  }
  end(null);
});

await world.test(t, 'the reason of a lost lease has the error of its last renewal as its cause', async (t, kv) => {
  const lease = await kv.lease({ ttl: 20_000 });
  await kv.set('worker', 1, { lease });
  const admin = await world.cluster.admin();
  await admin.dropKeyspace(world.options().keyspace);
  admin.close();
  await world.pass(20_000);
  assertMatch(t, lease.signal.reason, { code: 'ABORTED', cause: { code: 'KEYSPACE_NOT_FOUND' } });
});
