import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { connect, type Kv, SkerryError } from '../../../src/client/index.js';
import { createRandom } from '../../support/random.js';
import { SimWorld } from '../support/sim_world.js';

/*
 * A load that succeeds with `shedLoad: false` also succeeds without that option. Each seed draws a spike,
 * which first runs without shedding. It then runs with shedding, and a timeout just above its slowest call.
 */

const spikesPerKind = 3;
const seeds = createRandom();
/** The margin covers the random delays of the network, which differ between the two runs. */
const timeoutMargin = 1.15;
const world = await SimWorld.startSingle({ splitKeys: ['m'] });

interface Kind {
  readonly name: string;
  readonly inFlightOps?: number;
  readonly linkMs: number;
  readonly calls: number;
  readonly call: (kv: Kv<number>, at: number, stallMs: number) => Promise<unknown>;
}

const kinds: readonly Kind[] = [
  { name: 'puts in a small window', inFlightOps: 2, linkMs: 20, calls: 200, call: (kv, at) => kv.set(`k${at}`, at) },
  { name: 'puts of a distant client', linkMs: 200, calls: 1_200, call: (kv, at) => kv.set(`k${at}`, at) },
  {
    name: 'updates of one key, of which one stalls',
    linkMs: 2,
    calls: 100,
    call: (kv, at, stallMs) => kv.update('hot', () => world.pass(at === 30 ? stallMs : 30).then(() => at)),
  },
];

async function runSpike(kind: Kind, seed: number, options: { timeoutMs: number; shedLoad?: boolean }) {
  const random = new Prng(seed);
  const count = random.int(kind.calls, 1.5 * kind.calls);
  const durationMs = random.int(1_500, 3_000);
  const stallMs = random.int(30, 600);
  world.cluster.net.setConditions(0, 0, kind.linkMs);
  await using kv = await connect<number>({ ...world.options(), inFlightOps: kind.inFlightOps, ...options });
  await kv.set('first', 1, { timeoutMs: 60_000 });
  const failures = new Set<unknown>();
  let slowestMs = 0;
  const calls: Promise<unknown>[] = [];
  while (calls.length < count) {
    const beganMs = world.clock.nowMs;
    const succeed = (): number => (slowestMs = Math.max(slowestMs, world.clock.nowMs - beganMs));
    const fail = (error: unknown): unknown => failures.add(error instanceof SkerryError ? error.code : error);
    const burst = random.int(1, kind.calls / 20);
    for (let at = 0; at < burst; at++) calls.push(kind.call(kv, calls.length, stallMs).then(succeed, fail));
    await world.pass((burst * durationMs) / count);
  }
  await Promise.all(calls);
  return { failures: [...failures], slowestMs };
}

for (const kind of kinds) {
  t.test(`a spike that can be served is not shed: ${kind.name}`, async (t) => {
    for (let spike = 0; spike < spikesPerKind; spike++) {
      const seed = seeds.int(1, 1_000_000);
      const patient = await world.resolve(runSpike(kind, seed, { timeoutMs: 60_000, shedLoad: false }));
      const timeoutMs = Math.ceil(patient.slowestMs * timeoutMargin);
      const { failures } = await world.resolve(runSpike(kind, seed, { timeoutMs }));
      t.strictSame([patient.failures, failures], [[], []], `seed ${seed}, with a timeout of ${timeoutMs} ms`);
    }
  });
}
