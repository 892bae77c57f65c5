import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { connect, type Kv } from '../../../src/client/index.js';
import { EngineError } from '../../../src/storage/engine.js';
import { ttlIndexRange } from '../../../src/storage/keys.js';
import { SimWorld } from '../../client/support/sim_world.js';
import { assertRejects } from '../../support/assertions.js';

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

  await world.test(t, 'locks are extended although the TTL index is corrupt', async (t, kv) => {
    const machine = must(world.cluster.stores[0], 'the store');
    (await kv.lock('unindexed')).lease.abandon();
    await kv.set('old', 1, { expireIn: 120_000 });
    machine.engine.corrupt(ttlIndexRange(0, 1).start);
    machine.setClockError(4 * hourMs);
    await kv.set('new', 1, { expireIn: 120_000 });
    t.equal(await has(kv, 'old'), false, 'the clock has stepped');
    t.equal((await kv.lock('unindexed', { wait: false })) === null, true, 'the lock has no second holder');
  });
}

const world = await SimWorld.startSingle();
await world.test(t, 'the clock does not step while the locks cannot be extended', async (t, kv) => {
  const machine = must(world.cluster.stores[0], 'the store');
  const held = await kv.lock('held', { ttl: 120_000 });
  await kv.set('old', 1, { expireIn: 120_000 });
  const scan = machine.engine.scan.bind(machine.engine);
  machine.engine.scan = () => Promise.reject(new EngineError('busy', 'too many reads are queued'));
  machine.setClockError(hourMs);
  await world.pass(12_000);
  machine.engine.scan = scan;
  await using rival = await connect(world.options());
  t.equal((await rival.lock('held', { wait: false })) === null, true, 'the lock has no second holder');
  t.equal(held.signal.aborted, false);
  t.equal(await has(kv, 'old'), false, 'the step follows');
});

await world.test(t, 'a corrupt lock does not hold up the step', async (t, kv) => {
  const machine = must(world.cluster.stores[0], 'the store');
  (await kv.lock('corrupt')).lease.abandon();
  await kv.set('old', 1, { expireIn: 120_000 });
  const { engine } = must(machine.store, 'a running store').replicas;
  const getMany = engine.getMany.bind(engine);
  engine.getMany = (keys, bytesMax) =>
    keys.some((key) => key.includes('corrupt'))
      ? Promise.reject(new EngineError('corruption', 'a block is corrupt'))
      : getMany(keys, bytesMax);
  machine.expectedFaults.add('corruption');
  machine.setClockError(2 * hourMs);
  await world.pass(2_000);
  t.equal(await has(kv, 'old'), false);
  await assertRejects(t, kv.lock('other', { wait: false }), { details: { reason: 'DATA_CORRUPT' } });
});
