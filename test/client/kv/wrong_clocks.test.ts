import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { RateLimiterSkerry } from '../../../src/client/adapters/rate_limiter_flexible.js';
import { connect, type Kv } from '../../../src/client/index.js';
import { openKv } from '../../../src/frontends/deno_kv/kv/kv.js';
import type { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertMatch } from '../../support/assertions.js';
import { errorOf } from '../support/set_up.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.start({});
const hourMs = 3_600_000;
const trueClock = world.newProcess();

function startProcess(errorMs: number): VirtualRuntime {
  const runtime = world.newProcess();
  runtime.stepWall(errorMs);
  return runtime;
}

/** Returns the seconds from now until each message is due. */
async function listDelays(kv: Kv, name: string): Promise<number[]> {
  const messages = await Array.fromAsync(kv.queue(name).list());
  return messages.map(({ dueAt }) => Math.round((dueAt - trueClock.wallMs()) / 1000));
}

const delay = 30_000;
const waysToEnqueue: Record<string, (kv: Kv, name: string) => Promise<unknown>> = {
  enqueue: (kv, name) => kv.enqueue(name, 1, { delay }),
  atomic: (kv, name) => kv.atomic().set(name, 1).enqueue(name, 1, { delay }).commit(),
  transaction: (kv, name) => kv.transaction((tx) => void tx.enqueue(name, 1, { delay })),
};

for (const [way, enqueue] of Object.entries(waysToEnqueue)) {
  await world.test(t, `the delay of ${way} counts from the cluster time, also after a suspension`, async (t, kv) => {
    const runtime = startProcess(-hourMs);
    await using wrong = await connect(world.options(runtime));
    await enqueue(wrong, `${way}-first`);
    t.strictSame(await listDelays(kv, `${way}-first`), [30]);
    runtime.sleep();
    await world.pass(10_000);
    runtime.resume();
    await enqueue(wrong, `${way}-suspended`);
    t.strictSame(await listDelays(kv, `${way}-suspended`), [30]);
    runtime.stepWall(2 * hourMs);
    await enqueue(wrong, `${way}-jumped`);
    t.strictSame(await listDelays(kv, `${way}-jumped`), [30]);
  });
}

await world.test(t, 'writes that wait for the time keep their order, and close() can drain them', async (t, kv) => {
  const wrong = await connect(world.options(startProcess(hourMs)));
  const writes = [
    wrong.atomic().set('state', 'first').enqueue('ordered', 0).commit(),
    wrong.set('state', 'second'),
    ...[1, 2, 3].map((number) => wrong.enqueue('ordered', number)),
  ];
  await Promise.all([wrong.close({ drain: true }), ...writes]);
  t.equal((await kv.get('state')).value, 'second');
  t.strictSame(await Array.fromAsync(kv.queue('ordered').list(), ({ value }) => value), [0, 1, 2, 3]);
});

await world.test(t, 'an enqueue that gets no time fails within its limits, and has no effect', async (t, kv) => {
  await using cutOff = await connect(world.options(world.newProcess(), 'cut-off'));
  world.dropResponses('cut-off');
  const timedOut = await errorOf(cutOff.enqueue('never', 1, { timeoutMs: 500 }));
  assertMatch(t, timedOut, { code: 'DEADLINE_EXCEEDED', retryable: true, message: /cluster time/ });
  const stop = new AbortController();
  const aborted = errorOf(cutOff.enqueue('never', 1, { signal: stop.signal }));
  stop.abort();
  assertMatch(t, await aborted, { code: 'ABORTED' });
  world.cluster.net.healAll();
  t.equal(await kv.queue('never').count(), 0);
});

for (const errorMs of [hourMs, -hourMs]) {
  const clock = `a clock that is ${errorMs > 0 ? 'ahead' : 'behind'}`;

  await world.test(t, `a consumer with ${clock} neither takes nor loses a claimed message`, async (t, kv) => {
    const name = `claims${errorMs}`;
    await using wrong = await connect(world.options(startProcess(errorMs)));
    const signals: AbortSignal[] = [];
    const hold = ({ signal }: { signal: AbortSignal }): Promise<void> => new Promise(() => signals.push(signal));
    const options = { visibilityTimeout: 2_000, concurrency: 1 };
    for (const [at, client] of [kv, wrong].entries()) {
      await kv.enqueue(name, at);
      client.queue(name).consume(hold, options);
      await world.pass(1_000);
    }
    await kv.enqueue(name, 'later', { delay: 60_000 });
    for (const client of [kv, wrong]) client.queue(name).consume(hold, options);
    await world.pass(10_000);
    t.strictSame(
      signals.map(({ aborted }) => aborted),
      [false, false],
    );
  });

  await world.test(t, `${clock} changes no lifetime in a transaction or a rate limiter`, async (t) => {
    await using wrong = await connect(world.options(startProcess(errorMs)));
    const { expiresAt } = await wrong.transaction((tx) => tx.set('brief', 1, { expireIn: 30_000 }).get('brief'));
    t.equal(Math.round((must(expiresAt, 'an expiry') - trueClock.wallMs()) / 1000), 30);
    const limiter = new RateLimiterSkerry({ storeClient: wrong, points: 5, duration: 30 });
    await limiter.consume(`user${errorMs}`);
    t.equal(Math.round((await limiter.consume(`user${errorMs}`)).msBeforeNext / 1000), 30);
  });

  await world.test(t, `${clock} changes no expiry and no delay of openKv()`, async (t) => {
    using deno = await openKv(world.options(startProcess(errorMs)));
    await deno.atomic().set(['brief'], 1, { expireIn: 5_000 }).enqueue('hello', { delay: 5_000 }).commit();
    const received: unknown[] = [];
    void deno.listenQueue((value) => void received.push(value));
    await world.pass(4_000);
    t.strictSame([(await deno.get(['brief'])).value, received], [1, []]);
    await world.pass(2_000);
    t.strictSame([(await deno.get(['brief'])).value, received], [null, ['hello']]);
  });
}
