import t, { type Test } from 'tap';
import { outsideCallbacks } from '../../../src/client/core/nested_writes.js';
import { connect, type Kv, type KvOptions } from '../../../src/client/index.js';
import { waitingOpBytes } from '../../../src/client/limits.js';
import { SimWorld } from '../support/sim_world.js';
import { times } from './transactions/support.js';

/* The tests run in virtual time. */

const world = await SimWorld.start({ splitKeys: [['m']] });
const small = { inFlightOps: 4, waitingBytes: 50 * waitingOpBytes };

function test(name: string, options: Partial<KvOptions<unknown>>, body: (t: Test, kv: Kv) => Promise<void>): void {
  const run = async (t: Test): Promise<void> => {
    await using kv = await connect({ ...world.options(), ...options });
    await body(t, kv);
  };
  t.test(name, (t) => world.resolve(run(t)));
}

function countRejected(outcomes: readonly PromiseSettledResult<unknown>[]): number {
  return outcomes.filter(({ status }) => status === 'rejected').length;
}

test('a burst of commits across shards leaves memory to the other calls of those shards', small, async (t, kv) => {
  const commit = (at: number): Promise<unknown> => kv.atomic().set(['a', at], at).set(['z', at], at).commit();
  const burst = Promise.allSettled(Array.from({ length: 200 }, (_, at) => commit(at)));
  const others = Promise.allSettled(Array.from({ length: 10 }, (_, at) => kv.set([at < 5 ? 'b' : 'y', at], at)));
  t.ok(kv.raw.stats().waiting <= 50, 'the limit holds');
  t.equal(countRejected(await others), 0);
  t.ok(countRejected(await burst) >= 150);
});

test('a transaction that has begun is not refused for lack of memory', small, async (t, kv) => {
  let burst: Promise<PromiseSettledResult<unknown>[]> = Promise.resolve([]);
  await kv.transaction(async (tx) => {
    await tx.get('begun');
    burst = Promise.allSettled(
      Array.from({ length: 200 }, (_, at) => outsideCallbacks(() => kv.set(`burst ${at}`, at))),
    );
    await tx.get('begun too');
    tx.set('begun', 1);
  });
  t.equal((await kv.get('begun')).value, 1);
  t.ok(countRejected(await burst) > 100);
});

test('callbacks that wait for other calls do not hold the slots that those need', { inFlightOps: 1 }, async (t, kv) => {
  await times(20, (at) =>
    kv.transaction(async (tx) => {
      await tx.get(`outer ${at}`);
      const innermost = (): Promise<unknown> => outsideCallbacks(() => kv.set(`innermost ${at}`, at));
      await outsideCallbacks(() => kv.update(`inner ${at}`, () => innermost().then(() => at)));
      tx.set(`outer ${at}`, at);
    }),
  );
  t.equal((await kv.get('outer 19')).value, 19);
  t.equal(kv.raw.stats().inFlight + kv.raw.stats().waiting, 0);
});

test('the polls of queue consumers wait for a slot like other calls', { inFlightOps: 2 }, async (t, kv) => {
  const consumers = Array.from({ length: 20 }, (_, at) => kv.queue(`queue ${at}`).consume(() => undefined));
  let inFlightMax = 0;
  for (let ms = 0; ms < 500; ms++) {
    inFlightMax = Math.max(inFlightMax, kv.raw.stats().inFlight);
    await world.pass(1);
  }
  await Promise.all(consumers.map((consumer) => consumer.stop()));
  t.equal(inFlightMax, 2);
});
