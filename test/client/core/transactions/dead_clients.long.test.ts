import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { reservationMs, transactionMsMax } from '../../../../src/base/limits.js';
import { Prng } from '../../../../src/base/prng.js';
import type { SkerryClient, WriteRequest } from '../../../../src/client/index.js';
import { rounds } from '../../../support/rounds.js';
import { SimWorld } from '../../support/sim_world.js';

/** The dying clients commit in the first shard, and the keys that they lock are in the other three. */
const splitKeys = ['c', 'g', 'm'];
/** How long a later client tries to get its lock. It spans several attempts of the waiting call. */
const intrusionMs = 600;

interface KeyUse {
  readonly key: string;
  readonly by: 'write' | 'check';
}

type Call = (client: SkerryClient, uses: Case['waiter']) => Promise<unknown>;

interface Case {
  readonly call: Call;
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

const write = (key: string): KeyUse => ({ key, by: 'write' });
const options = { timeoutMs: 60_000 };
const toKeys = (uses: readonly KeyUse[]): string[] => uses.map(({ key }) => key);
const toPrefix = ([{ key }]: Case['waiter']): string => key.slice(0, 1);

async function writeAll(client: SkerryClient, uses: readonly KeyUse[]): Promise<void> {
  if (!(await client.write(toRequest(uses), options)).ok) throw new Error('a dead client has committed');
}

/** The calls that wait in one shard. All their keys begin with the same letter. */
const shardCalls = new Map<string, Call>([
  ['a write', writeAll],
  ['a get', (client, [{ key }]) => client.get(key, options)],
  ['a batchGet', (client, uses) => client.batchGet(toKeys(uses), options)],
  ['a scan', (client, uses) => client.scan({ prefix: toPrefix(uses), ...options }).next()],
  ['a count', (client, uses) => client.count({ prefix: toPrefix(uses), ...options })],
  ['a range deletion', (client, uses) => client.deleteRange({ prefix: toPrefix(uses) }, options)],
  [
    'a queued write',
    (client, [{ key }, ...others]) =>
      Promise.all([writeAll(client, [write(key)]), writeAll(client, [write(key), ...others])]),
  ],
]);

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

/** Returns the virtual time that the waiting call has taken. */
async function measureWait({ call, waiter, intruders }: Case): Promise<number> {
  const world = await SimWorld.start({ splitKeys });
  const client = await world.connect();
  if (!(await lockAndDie(world, 'a', { key: waiter[0].key, by: 'write' }, () => false))) throw new Error('no lock');
  const beganMs = world.clock.nowMs;
  let endedMs: number | null = null;
  const called = call(client, waiter).finally(() => {
    endedMs = world.clock.nowMs;
  });
  for (const [at, intruder] of intruders.entries()) {
    await world.clock.advance(intruder.pauseMs);
    await lockAndDie(world, `b${at}`, intruder, () => endedMs !== null);
  }
  await world.resolve(called);
  client.close();
  return must<number>(endedMs, 'the end of the call') - beganMs;
}

function randomCase(prng: Prng, call: Call, span: 'one shard' | 'any shards'): Case {
  const choose = <T>(items: readonly T[]): T => must(items[prng.int(0, items.length - 1)], 'an item');
  const prefixes = span === 'one shard' ? [choose(['d', 'h', 'n'])] : ['d', 'h', 'n'];
  const by = (): KeyUse['by'] => (prng.chance(0.7) ? 'write' : 'check');
  const others = Array.from({ length: prng.int(1, 5) }, (_, at) => ({ key: `${choose(prefixes)}${at}`, by: by() }));
  const count = prng.int(1, 3);
  const intruders = Array.from({ length: count }, () => ({
    key: choose(others).key,
    by: by(),
    pauseMs: prng.int(500, Math.floor((transactionMsMax - 500) / count) - intrusionMs),
  }));
  return { call, waiter: [{ key: `${choose(prefixes)}-first`, by: by() }, ...others], intruders };
}

const cases = new Map<string, Case>();
const later = (key: string): Case['intruders'] => [{ ...write(key), pauseMs: 4_000 }];
for (const [name, call] of shardCalls) {
  cases.set(name, { call, waiter: [write('d1'), write('d2')], intruders: later('d2') });
}
cases.set('a write across shards', { call: writeAll, waiter: [write('d'), write('n')], intruders: later('n') });
for (let seed = 1; seed <= rounds(8); seed++) {
  cases.set(`a write to any shards, seed ${seed}`, randomCase(new Prng(seed), writeAll, 'any shards'));
}
for (let seed = 1; seed <= rounds(2); seed++) {
  for (const [at, [name, call]] of [...shardCalls].entries()) {
    cases.set(`${name}, seed ${seed}`, randomCase(new Prng(seed * shardCalls.size + at), call, 'one shard'));
  }
}

for (const [name, one] of cases) {
  await t.test(`a call that waits for a dead client is not overtaken by others that die: ${name}`, async (t) => {
    const waitedMs = await measureWait(one);
    t.ok(waitedMs > transactionMsMax - 100, 'the first dead client has blocked it');
    t.ok(waitedMs < transactionMsMax + 1_000, `it has waited for ${Math.round(waitedMs)} ms of virtual time`);
  });
}

/** Returns a world in which `d1` is locked by a dead client, and two healthy clients. */
async function startBlocked(): Promise<{ world: SimWorld; client: SkerryClient; other: SkerryClient }> {
  const world = await SimWorld.start({ splitKeys });
  const [client, other] = [await world.connect(), await world.connect()];
  if (!(await lockAndDie(world, 'a', write('d1'), () => false))) throw new Error('no lock');
  return { world, client, other };
}

async function measure(world: SimWorld, call: Promise<unknown>): Promise<number> {
  const beganMs = world.clock.nowMs;
  await world.resolve(call);
  return world.clock.nowMs - beganMs;
}

const commitAcrossShards = (client: SkerryClient): Promise<void> => writeAll(client, ['b1', 'b2', 'd2'].map(write));

for (const [name, call] of shardCalls) {
  await t.test(`${name} that waits delays no write in one shard, and no commit after its outcome`, async (t) => {
    const { world, client, other } = await startBlocked();
    const called = call(client, [write('d1'), write('d2')]);
    await world.clock.advance(1_000);
    t.ok((await measure(world, writeAll(other, [write('d2')]))) < 100);
    await world.resolve(called);
    t.ok((await measure(world, commitAcrossShards(other))) < 100);
    for (const one of [client, other]) one.close();
  });
}

for (const [name, keys] of [
  ['a write', ['d0', 'd2']],
  ['a commit', ['b1', 'b2', 'b3', 'd0', 'd2']],
] as const) {
  await t.test(`${name} that is queued behind the reservation of a waiting commit is not overtaken`, async (t) => {
    const { world, client, other } = await startBlocked();
    const beganMs = world.clock.nowMs;
    const first = writeAll(other, ['d0', 'd1', 'n1', 'n2', 'n3'].map(write));
    await world.clock.advance(1_000);
    const second = writeAll(client, keys.map(write));
    await world.clock.advance(2_500);
    t.notOk(await lockAndDie(world, 'b0', write('d2'), () => false), 'the later client gets no lock');
    await world.resolve(Promise.all([first, second]));
    t.ok(world.clock.nowMs - beganMs < transactionMsMax + 1_000);
    for (const one of [client, other]) one.close();
  });
}

await t.test('a reader that goes away stops blocking commits', async (t) => {
  const { world, client, other } = await startBlocked();
  const counted = Promise.allSettled([client.count({ prefix: 'd', ...options })]);
  await world.clock.advance(1_000);
  client.close();
  await counted;
  const waitedMs = await measure(world, commitAcrossShards(other));
  t.ok(waitedMs > reservationMs / 2 && waitedMs < 2 * reservationMs, `the commit has waited for ${waitedMs} ms`);
  other.close();
});
