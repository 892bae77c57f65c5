import t from 'tap';
import { reservationMs } from '../../../../src/base/limits.js';
import { Prng } from '../../../../src/base/prng.js';
import { outsideCallbacks } from '../../../../src/client/core/nested_writes.js';
import { connect, type Kv } from '../../../../src/client/index.js';
import { rounds } from '../../../support/rounds.js';
import { SimWorld } from '../../support/sim_world.js';
import { times } from './support.js';

/* A callback may await the write of another caller, which waits for the transaction's reservation. */

const world = await SimWorld.startSingle({ splitKeys: ['m'] });
const rival = await world.resolve(connect(world.options()));

/** Makes a transaction conflict until it has a reservation of `key` that it renews, and then calls `wait`. */
function whileReserved(kv: Kv, key: string, wait: () => Promise<unknown>): Promise<unknown> {
  let attempts = 0;
  return kv.transaction(async (tx) => {
    await tx.get(key);
    if (++attempts <= 2) await rival.set(key, attempts);
    else if (attempts === 3) await outsideCallbacks(wait);
    tx.set(`${key} done`, true);
  });
}

await world.test(t, 'a callback awaits a write behind a range deletion', async (t, kv) => {
  const write = () => Promise.all([kv.set('a', 0), kv.deleteRange({ start: 'a', end: 'c' }), kv.set('b', 1)]);
  await whileReserved(kv, 'a', write);
  const values = (await kv.getMany(['a', 'b', 'a done'])).map(({ value }) => value);
  t.strictSame(values, [null, 1, true]);
});

await world.test(t, 'a callback that is always slow keeps its reservation', async (t, kv) => {
  const writes: Promise<unknown>[] = [];
  await kv.transaction(async (tx) => {
    await tx.get('slow');
    writes.push(outsideCallbacks(() => world.pass(1).then(() => kv.set('slow', 0))));
    await world.pass(2 * reservationMs);
    tx.set('slow', 1);
  });
  t.equal((await Promise.all(writes)).length, 3);
});

for (let seed = 1; seed <= rounds(20); seed++) {
  await world.test(t, `transactions that await random writes all finish, seed ${seed}`, async (t, kv) => {
    const prng = new Prng(seed);
    await using second = await connect(world.options());
    const keyAt = (at: number): string => `${'anbocp'.charAt(at)}${seed}`;
    const pick = (): string => keyAt(prng.int(0, 5));
    const write = (client: Kv): Promise<unknown> => {
      if (prng.chance(0.25)) return client.deleteRange({ start: pick() });
      return prng.chance(0.5) ? client.set(pick(), 0) : client.atomic().set(pick(), 0).set(pick(), 1).commit();
    };
    const transactions = times(3, (at) => {
      const client = prng.chance(0.5) ? kv : second;
      return whileReserved(client, keyAt(at), () => world.pass(100).then(() => times(5, () => write(client))));
    });
    await t.resolves(transactions);
  });
}
