import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { connect, type Kv } from '../../../src/client/index.js';
import { SimWorld } from '../../client/support/sim_world.js';

const hourMs = 3_600_000;
const has = async (kv: Kv, key: string): Promise<boolean> => (await kv.get(key)).value !== null;

for (const jumpMs of [50_000, 8 * hourMs, -8 * hourMs]) {
  const world = await SimWorld.startSingle();
  await world.test(t, `after a jump of ${jumpMs} ms, a restart of the only store changes no expiry`, async (t, kv) => {
    const machine = must(world.cluster.stores[0], 'the store');
    const read = (): Promise<boolean[]> => Promise.all([has(kv, 'old'), has(kv, 'new')]);
    await kv.set('old', 1, { expireIn: 30_000 });
    machine.setClockError(jumpMs);
    await kv.set('new', 1, { expireIn: 30_000 });
    t.strictSame(await read(), [jumpMs < 0, true]);
    machine.kill();
    machine.boot();
    t.strictSame(await read(), [jumpMs < 0, true]);
    await world.pass(35_000);
    t.strictSame(await read(), [false, false]);
  });
}

for (const keyspace of [{}, { shards: 2 }]) {
  const world = await SimWorld.startSingle(keyspace);
  await world.test(t, 'locks keep their remaining time when only the clock of the store jumps', async (t, kv) => {
    const held = await kv.lock('held');
    await using rival = await connect(world.options());
    for (const errorMs of [hourMs, 0, 3 * hourMs]) {
      (await kv.lock('abandoned')).lease.abandon();
      must(world.cluster.stores[0], 'the store').setClockError(errorMs);
      for (const name of ['held', 'abandoned']) t.equal(await rival.lock(name, { wait: false }), null, name);
      await world.pass(17_000);
      t.equal(held.signal.aborted, false);
      await must(await rival.lock('abandoned', { wait: false }), 'the expired lock').release();
    }
  });
}
