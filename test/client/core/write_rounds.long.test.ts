import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { connect } from '../../../src/client/index.js';
import { createRandom } from '../../support/random.js';
import { SimWorld } from '../support/sim_world.js';

/* The callers of one client compete for a key. The tests run in virtual time. */

const random = createRandom();
const world = await SimWorld.start({ splitKeys: ['m'] });
const kv = await world.resolve(connect<number>(world.options()));
const { client, runtime } = kv.queue('unused').toConsumerSettings({});

/** Tries once to change a key, and returns whether it did. */
type Attempt = (key: string, thinkMs: number) => Promise<boolean>;

async function readAndThink(key: string, thinkMs: number): Promise<{ value: string; revision: number }> {
  const { value, revision } = must(await client.getEntry(key), 'the entry');
  if (thinkMs > 0) await world.pass(thinkMs);
  return { value: String(value), revision };
}

let lastValue = 0;
const checking =
  (alsoSets: readonly string[]): Attempt =>
  async (key, thinkMs) => {
    const { revision } = await readAndThink(key, thinkMs);
    const mutations = [key, ...alsoSets].map((one) => ({ type: 'set', key: one, value: `${++lastValue}` }) as const);
    return (await client.write({ checks: [{ key, revision }], mutations })).ok;
  };
const swapping: Attempt = async (key, thinkMs) =>
  (await client.compareAndSwap(key, (await readAndThink(key, thinkMs)).value, `${++lastValue}`)).swapped;
const setting: Attempt = async (key) => (await client.set(key, `${++lastValue}`)) > 0;
/** The Deno KV frontend and the gateway verify some checks in a transaction. */
const verifying: Attempt = async (name, thinkMs) => {
  const key = Buffer.from(name);
  const checks = [{ key, revision: (await readAndThink(name, thinkMs)).revision }];
  const { value } = await client.transaction(
    async (tx): Promise<number[]> => {
      if ((await tx.getEntry(key))?.revision !== checks[0]?.revision) return [0];
      tx.add({ type: 'set', key, value: `${++lastValue}` });
      return [];
    },
    { keys: [key], checked: { checks, mutations: checks, listFailed: (failed) => failed } },
  );
  return value.length === 0;
};

let lastKey = 0;
async function createKey(): Promise<string> {
  const key = `a${++lastKey}`;
  await client.set(key, '');
  return key;
}

/** Returns the longest series of losses from the time at which rounds begin, until each has won three times. */
async function compete(callers: readonly (readonly [Attempt, number])[], lossesMax: number): Promise<number> {
  const key = await createKey();
  const firstRoundMs = runtime.nowMs() + 550;
  let [unfinished, longest] = [callers.length, 0];
  const run = async ([attempt, thinkMs]: readonly [Attempt, number]): Promise<void> => {
    for (let wins = 0, losses = 0; unfinished > 0 && longest <= lossesMax;) {
      const hasWon = await attempt(key, thinkMs);
      if (runtime.nowMs() < firstRoundMs) continue;
      losses = hasWon ? 0 : losses + 1;
      longest = Math.max(longest, losses);
      if (losses === 0 && ++wins === 3) unfinished--;
    }
  };
  await Promise.all(callers.map(run));
  return longest;
}

const kinds = { 'one shard': checking([]), 'two shards': checking(['z']), swapping, verifying };
for (const [name, attempt] of Object.entries(kinds)) {
  for (const [rivalName, rival] of Object.entries({ 'its own kind': attempt, 'blind writes': setting })) {
    t.test(`a slow caller wins against ${rivalName}: ${name}`, async (t) => {
      const callers = [[rival, 0] as const, [attempt, 15] as const];
      t.ok((await world.resolve(compete(callers, 8))) <= 8);
    });
  }
}

t.test('each of a random set of callers wins within a bounded number of attempts', async (t) => {
  const attempts = [checking([]), checking(['z']), swapping, setting];
  for (let round = 0; round < 4; round++) {
    const callers = Array.from({ length: random.int(2, 8) }, () => {
      const thinkMs = random.int(0, 1) * random.int(1, 40);
      return [must(attempts[random.int(0, 3)], 'an attempt'), thinkMs] as const;
    });
    const lossesMax = 8 + 3 * callers.length;
    const longest = await world.resolve(compete(callers, lossesMax));
    t.ok(longest <= lossesMax, `${callers.length} callers lost at most ${longest} times in a row`);
  }
});

/** Returns the share of its time that a loop of writes spends in slow ones while `disturb` runs. */
async function measureStalls(disturb: (key: string) => Promise<unknown>): Promise<number> {
  const key = await createKey();
  const beganMs = runtime.nowMs();
  const state = { isOver: false, stalledMs: 0 };
  const disturbed = disturb(key).finally(() => (state.isOver = true));
  while (!state.isOver) {
    const startMs = runtime.nowMs();
    await setting(key, 0);
    if (runtime.nowMs() - startMs > 30) state.stalledMs += runtime.nowMs() - startMs;
    await world.pass(10);
  }
  await disturbed;
  return state.stalledMs / (runtime.nowMs() - beganMs);
}

t.test('a slow caller that joins later is counted too', async (t) => {
  const joining: Attempt = async (key, thinkMs) => {
    if (runtime.nowMs() < joinMs) await world.pass(joinMs - runtime.nowMs());
    return checking([])(key, thinkMs);
  };
  const joinMs = runtime.nowMs() + 800;
  // It loses until the count of the callers has expired.
  const longest = await world.resolve(
    compete(
      [
        [checking([]), 10],
        [checking([]), 12],
        [joining, 60],
      ],
      45,
    ),
  );
  t.ok(longest <= 45, `${longest} losses`);
});

t.test('a single race, and races for an absent key, delay nobody', async (t) => {
  const race = async (key: string): Promise<void> => {
    await Promise.all(Array.from({ length: 20 }, () => checking([])(key, 20)));
    for (let at = 0; at < 20; at++) await client.compareAndSwap(key, null, 'taken');
  };
  t.equal(await world.resolve(measureStalls(race)), 0);
});

t.test('a caller that can never win costs the others a small share of their time', async (t) => {
  const lose = async (key: string): Promise<void> => {
    for (let at = 0; at < 100; at++) await client.compareAndSwap(key, 'never', '').then(() => world.pass(20));
  };
  const share = await world.resolve(measureStalls(lose));
  t.ok(share < 0.2, `${share}`);
});

t.test('a steady arrival of new callers is not withheld for long', async (t) => {
  const arrive = async (): Promise<number> => {
    const key = await createKey();
    const calls: Promise<number>[] = [];
    for (let at = 0; at < 500; at++) {
      const startMs = runtime.nowMs();
      calls.push((at % 4 === 0 ? swapping : setting)(key, 3).then(() => runtime.nowMs() - startMs));
      await world.pass(2);
    }
    return Math.max(...(await Promise.all(calls)));
  };
  const longestMs = await world.resolve(arrive());
  t.ok(longestMs < 200, `${longestMs} ms`);
});
