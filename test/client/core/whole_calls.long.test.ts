import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { connect, type Kv, SkerryError } from '../../../src/client/index.js';
import { SimWorld } from '../support/sim_world.js';
import { withSlowStores } from '../support/slow_stores.js';
import { times } from './transactions/support.js';

/* Calls of several steps at three times their peak, in virtual time. Each store serves 1,000 operations per second. */

const world = await SimWorld.start({ shards: 6, replicas: 1 });
const timeoutMs = 2_000;
const measuredMs = 2_000;
let lastId = 0;

type Call = (id: number) => Promise<unknown>;

/** Returns the calls per millisecond of callers that await their calls. */
async function measurePeak(call: Call): Promise<number> {
  const beganMs = world.clock.nowMs;
  const [callers, rounds] = [300, 3];
  await times(callers, async () => {
    for (let round = 0; round < rounds; round++) await call(++lastId);
  });
  return (callers * rounds) / (world.clock.nowMs - beganMs);
}

/** Returns what has become of the calls that began after the onset of the overload. */
async function overload(call: Call, perMs: number) {
  const onsetEndMs = world.clock.nowMs + 2 * timeoutMs;
  const seen = { doneMs: [] as number[], refusedMs: [] as number[], otherErrors: new Set<unknown>() };
  const calls: Promise<unknown>[] = [];
  for (let due = 0; world.clock.nowMs < onsetEndMs + measuredMs;) {
    const beganMs = world.clock.nowMs;
    const record = (durations: number[]): unknown =>
      beganMs >= onsetEndMs && durations.push(world.clock.nowMs - beganMs);
    const fail = (error: unknown): unknown => {
      const code = error instanceof SkerryError ? error.code : error;
      return code === 'CLIENT_OVERLOADED'
        ? record(seen.refusedMs)
        : beganMs >= onsetEndMs && seen.otherErrors.add(code);
    };
    for (due += 20 * perMs; calls.length < due;) calls.push(call(++lastId).then(() => record(seen.doneMs), fail));
    await world.pass(20);
  }
  await Promise.all(calls);
  return seen;
}

const percentile = (values: number[], share: number): number =>
  Math.round(must(values.sort((a, b) => a - b)[Math.floor(share * values.length)], 'a sample'));

const loads: Record<string, (kv: Kv) => Promise<Call>> = {
  transactions: async (kv) => (id) =>
    kv.transaction(async (tx) => {
      for (const { key } of await tx.getMany([`from ${id}`, `to ${id}`])) tx.set(key, id);
    }),
  'writes of a collection': async (kv) => {
    const indexes = { byEmail: { on: ['email'], unique: true }, byTeam: { on: ['team'] } } as const;
    const users = await kv.collection('users', { key: 'id', indexes });
    return (id) => users.set({ id, email: `${id}@example.com`, team: id % 100 });
  },
};

for (const [name, prepare] of Object.entries(loads)) {
  const run = async () => {
    await using kv = await connect({ ...withSlowStores(world, 1), timeoutMs });
    const call = await prepare(kv);
    const peak = await measurePeak(call);
    return { peak, ...(await overload(call, 3 * peak)) };
  };
  t.test(`overloaded ${name} are refused at once, or finish soon`, async (t) => {
    const { peak, doneMs, refusedMs, otherErrors } = await world.resolve(run());
    t.strictSame([...otherErrors], []);
    t.ok(doneMs.length >= 0.8 * peak * measuredMs, `${doneMs.length} of ${Math.round(peak * measuredMs)} are served`);
    t.ok(
      percentile(doneMs, 0.5) < 1_000,
      `half take ${percentile(doneMs, 0.5)} ms, and 99% ${percentile(doneMs, 0.99)} ms`,
    );
    t.ok(percentile(refusedMs, 0.9) < 20, `90% of the refusals take ${percentile(refusedMs, 0.9)} ms`);
  });
}

for (const [name, prepare] of Object.entries(loads)) {
  const run = async (): Promise<PromiseSettledResult<unknown>[]> => {
    await using kv = await connect({ ...withSlowStores(world, 1), timeoutMs });
    const call = await prepare(kv);
    const perStep = 3 * 20 * (await measurePeak(call));
    const outcomes = [];
    // Serving it takes 1.5 of the 2 seconds of the timeout.
    for (let step = 0; step < 25; step++) {
      outcomes.push(Promise.allSettled(Array.from({ length: perStep }, () => call(++lastId))));
      await world.pass(20);
    }
    return (await Promise.all(outcomes)).flat();
  };
  t.test(`a short spike of ${name} is served`, async (t) => {
    const failures = (await world.resolve(run())).filter((outcome) => outcome.status === 'rejected');
    t.strictSame(failures.slice(0, 1), [], `${failures.length} calls failed`);
  });
}

t.test('transactions that queue up to check one key are refused before they read it', async (t) => {
  // The stores are fast, but a commit takes so long that the limit on the checks of a key sets the pace.
  world.cluster.net.setConditions(0, 0, 80);
  const run = async () => {
    await using kv = await connect({ ...world.options(), timeoutMs });
    const call: Call = (id) =>
      kv.transaction(async (tx) => void tx.set(`row ${id}`, [(await tx.get('settings')).value]));
    const peak = await measurePeak(call);
    return { peak, ...(await overload(call, 3 * peak)) };
  };
  const { peak, doneMs, refusedMs, otherErrors } = await world.resolve(run());
  t.strictSame([...otherErrors], []);
  t.ok(doneMs.length >= 0.8 * peak * measuredMs, `${doneMs.length} of ${Math.round(peak * measuredMs)} are served`);
  t.ok(percentile(doneMs, 0.5) < 1_000, `half take ${percentile(doneMs, 0.5)} ms`);
  t.ok(percentile(refusedMs, 0.9) < 20, `90% of the refusals take ${percentile(refusedMs, 0.9)} ms`);
});
