import { getEventListeners } from 'node:events';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { clientOwner } from '../../../src/client/core/write_caller.js';
import { connect } from '../../../src/client/index.js';
import { atomicWrite } from '../../../src/frontends/deno_kv/data/atomic_write.js';
import { encodeSummand } from '../../../src/frontends/deno_kv/data/values.js';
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
    { keys: [key], checked: { checks, mutations: checks, caller: clientOwner, listFailed: (failed) => failed } },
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

t.test('a single race, and races for an absent key, delay no caller', async (t) => {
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

/** Runs `observe` while slow callers keep a key in rounds, the first of which lasts for most of a second. */
async function duringRounds<T>(observe: (key: string) => Promise<T>): Promise<T> {
  const key = await createKey();
  const state = { isOver: false };
  const callers = Array.from({ length: 14 }, async () => {
    while (!state.isOver) await checking([])(key, 60);
  });
  const result = await observe(key);
  state.isOver = true;
  await Promise.all(callers);
  return result;
}

/** Repeats a write for two seconds, and returns the time that the slowest one took. */
async function measureSlowest(write: () => Promise<unknown>): Promise<number> {
  let slowestMs = 0;
  for (const endMs = runtime.nowMs() + 2_000; runtime.nowMs() < endMs;) {
    const startMs = runtime.nowMs();
    await write();
    slowestMs = Math.max(slowestMs, runtime.nowMs() - startMs);
    await world.pass(20);
  }
  return slowestMs;
}

t.test('a round does not end the lease of a write that it withholds', async (t) => {
  const lease = await world.resolve(kv.lease({ ttl: 1_000 }));
  await world.resolve(duringRounds((key) => measureSlowest(() => kv.set(key, 1, { lease }))));
  t.equal(lease.signal.aborted, false);
  await world.resolve(lease.release());
});

t.test('a write returns long before any of its entries expires', async (t) => {
  for (const expiry of [() => ({ expireInMs: 400 }), () => ({ expiresAtMs: Math.floor(runtime.wallMs()) + 400 })]) {
    const write = (key: string): Promise<unknown> =>
      client.write({
        mutations: [
          { type: 'set', key, value: '' },
          { type: 'set', key: 'a-expiring', value: '', ...expiry() },
        ],
      });
    const slowestMs = await world.resolve(duringRounds((key) => measureSlowest(() => write(key))));
    t.ok(slowestMs <= 100, `${slowestMs} ms`);
  }
});

t.test('so does a write of Deno KV that needs a transaction', async (t) => {
  const value = encodeSummand({ kind: 'u64', n: 1n });
  const write = (key: string): Promise<unknown> => {
    const mutations = [
      { type: 'set', key: Buffer.from(key), value, expiresAtMs: 0 },
      { type: 'set', key: Buffer.from('a-expiring'), value, expiresAtMs: Math.floor(runtime.wallMs()) + 400 },
      { type: 'min', key: Buffer.from('a-least'), value },
    ] as const;
    return atomicWrite({ client, runtime, latest: 0 }, { checks: [], mutations, messages: [] }, clientOwner);
  };
  const slowestMs = await world.resolve(duringRounds((key) => measureSlowest(() => write(key))));
  t.ok(slowestMs <= 100, `${slowestMs} ms`);
});

t.test('withheld writes share one listener of their signal, which returns their results', async (t) => {
  const controller = new AbortController();
  const { signal } = controller;
  const observe = async (key: string): Promise<number> => {
    for (;;) {
      const writes = Promise.all(Array.from({ length: 3 }, () => client.set(key, '', { signal })));
      if ((await Promise.race([writes, world.pass(50).then(() => null)])) === null) {
        t.equal(getEventListeners(signal, 'abort').length, 1);
        controller.abort();
        const abortedMs = runtime.nowMs();
        await writes;
        return runtime.nowMs() - abortedMs;
      }
      await world.pass(20);
    }
  };
  t.equal(await world.resolve(duringRounds(observe)), 0);
  t.equal(getEventListeners(signal, 'abort').length, 0);
});

t.test('the writes of a key return in the order of their calls', async (t) => {
  const key = await world.resolve(createKey());
  const returned: number[] = [];
  const writeBurst = (): Promise<unknown> =>
    Promise.all(Array.from({ length: 3 }, () => client.set(key, '').then((revision) => returned.push(revision))));
  const lose = (): Promise<unknown> => client.compareAndSwap(key, 'never', '');
  await world.resolve(Promise.all([measureSlowest(writeBurst), measureSlowest(lose)]));
  t.ok(returned.every((revision, at) => revision >= (returned[at - 1] ?? 0)));
});

t.test('a caller that may not hold a key delays none of its writers', async (t) => {
  const caller = { mayHold: (): boolean => false };
  const mutations = [{ type: 'set', key: Buffer.from('a-own'), value: '' }] as const;
  const losers = {
    write: (key: Buffer) => {
      const request = { checks: [{ key, revision: 1 }], mutations, caller };
      return client.writeForFrontend(request, {});
    },
    transaction: (key: Buffer) =>
      client.transaction(() => Promise.resolve([0]), {
        checked: { checks: [{ key, revision: 1 }], mutations, caller, listFailed: (failed) => failed },
      }),
  };
  for (const [name, lose] of Object.entries(losers)) {
    t.equal(await world.resolve(measureStalls((key) => measureSlowest(() => lose(Buffer.from(key))))), 0, name);
  }
});
