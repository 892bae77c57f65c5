import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { transactionMsMax } from '../../../../src/base/limits.js';
import { Prng } from '../../../../src/base/prng.js';
import type { WriteRequest } from '../../../../src/client/index.js';
import { rounds } from '../../../support/rounds.js';
import { SimWorld } from '../../support/sim_world.js';

/** The dying clients commit in the first shard, and the keys that they lock are in the other three. */
const splitKeys = ['c', 'g', 'm'];
/** How long a later client tries to get its lock. It spans several attempts of the waiting write. */
const intrusionMs = 600;

interface KeyUse {
  readonly key: string;
  readonly by: 'write' | 'check';
}

interface Case {
  /** The first dead client has locked the first key. */
  readonly waiter: readonly [KeyUse, ...KeyUse[]];
  /** Each later client begins after a pause, and dies as soon as it has its lock. */
  readonly intruders: readonly (KeyUse & { readonly pauseMs: number })[];
}

function toRequest(uses: readonly KeyUse[]): WriteRequest {
  return {
    mutations: uses.filter(({ by }) => by === 'write').map(({ key }) => ({ type: 'set', key, value: 'new' })),
    checks: uses.filter(({ by }) => by === 'check').map(({ key }) => ({ key, revision: 0 })),
  };
}

/** Returns whether the client got its lock. It dies before it can send its commit, or after `intrusionMs`. */
async function lockAndDie(world: SimWorld, name: string, use: KeyUse, isTooLate: () => boolean): Promise<boolean> {
  const countLocks = (): number =>
    world.cluster
      .running()
      .flatMap(({ store }) => [...store.replicas.machines()])
      .flatMap(({ locks }) => [...locks.all()])
      .filter(({ lock }) => Buffer.from(lock.primaryKey).toString().startsWith(name)).length;
  const client = await world.connectSilent();
  const own = [`${name}-1`, `${name}-2`].map((key) => ({ key, by: 'write' }) as const);
  const written = Promise.allSettled([client.write(toRequest([...own, use]))]);
  const endMs = world.clock.nowMs + intrusionMs;
  while (countLocks() === 0 && world.clock.nowMs < endMs && !isTooLate()) await world.clock.advance(0.1);
  client.close();
  await written;
  return countLocks() > 0;
}

/** Returns the virtual time that the waiting write has taken. */
async function measureWait({ waiter, intruders }: Case): Promise<number> {
  const world = await SimWorld.start({ splitKeys });
  const client = await world.connect();
  if (!(await lockAndDie(world, 'a', { key: waiter[0].key, by: 'write' }, () => false))) throw new Error('no lock');
  const beganMs = world.clock.nowMs;
  let endedMs: number | null = null;
  const written = client.write(toRequest(waiter), { timeoutMs: 60_000 }).finally(() => {
    endedMs = world.clock.nowMs;
  });
  for (const [at, intruder] of intruders.entries()) {
    await world.clock.advance(intruder.pauseMs);
    await lockAndDie(world, `b${at}`, intruder, () => endedMs !== null);
  }
  if (!(await world.resolve(written)).ok) throw new Error('a dead client has committed');
  client.close();
  return must<number>(endedMs, 'the end of the write') - beganMs;
}

function randomCase(prng: Prng): Case {
  const choose = <T>(items: readonly T[]): T => must(items[prng.int(0, items.length - 1)], 'an item');
  const prefixes = prng.chance(0.5) ? [choose(['d', 'h', 'n'])] : ['d', 'h', 'n'];
  const by = (): KeyUse['by'] => (prng.chance(0.7) ? 'write' : 'check');
  const others = Array.from({ length: prng.int(1, 5) }, (_, at) => ({ key: `${choose(prefixes)}${at}`, by: by() }));
  const count = prng.int(1, 3);
  const intruders = Array.from({ length: count }, () => ({
    key: choose(others).key,
    by: by(),
    pauseMs: prng.int(500, Math.floor((transactionMsMax - 500) / count) - intrusionMs),
  }));
  return { waiter: [{ key: `${choose(prefixes)}-first`, by: by() }, ...others], intruders };
}

const write = (key: string): KeyUse => ({ key, by: 'write' });
const cases = new Map<string, Case>([
  ['in one shard', { waiter: [write('d1'), write('d2')], intruders: [{ ...write('d2'), pauseMs: 4_000 }] }],
  ['across shards', { waiter: [write('d'), write('n')], intruders: [{ ...write('n'), pauseMs: 4_000 }] }],
]);
for (let seed = 1; seed <= rounds(15); seed++) cases.set(`with seed ${seed}`, randomCase(new Prng(seed)));

for (const [name, one] of cases) {
  await t.test(`a write that waits for a dead client is not overtaken by others that die, ${name}`, async (t) => {
    const waitedMs = await measureWait(one);
    t.ok(waitedMs > transactionMsMax - 100, 'the first dead client has blocked it');
    t.ok(waitedMs < transactionMsMax + 1_000, `it has waited for ${Math.round(waitedMs)} ms of virtual time`);
  });
}
