import t, { type Test } from 'tap';
import { reservationMs } from '../../../../src/base/limits.js';
import { outsideCallbacks } from '../../../../src/client/core/nested_writes.js';
import { connect, type Kv } from '../../../../src/client/index.js';
import { assertMatch, assertRejects } from '../../../support/assertions.js';
import { errorOf } from '../../support/set_up.js';
import { SimWorld } from '../../support/sim_world.js';
import { collect, once, times } from './support.js';
import { hasAllRounds, variants } from '../../../support/rounds.js';

/* The tests run in virtual time, so their timeouts do not depend on the machine's speed. */

const world = await SimWorld.start({ splitKeys: ['g', 'm', 't'] });
const newClient = () => connect<number>(world.options());
const [kv, other] = await world.resolve(Promise.all([newClient(), newClient()]));

function test(name: string, body: (t: Test) => Promise<void>): void {
  t.test(name, (t) => world.resolve(kv.deleteRange({ start: 'a', end: 'z' }).then(() => body(t))));
}

/** Runs `work` in a few loops while `main` runs. */
async function beside<T>(work: (at: number) => Promise<unknown>, main: () => Promise<T>): Promise<T> {
  let isOver = false;
  let round = 0;
  const loops = times(8, async () => {
    while (!isOver) await work(round++);
  });
  try {
    await times(3, () => other.set('warm-up', 0));
    return await main();
  } finally {
    isOver = true;
    await loops;
  }
}

test('200 updates of one key in one client take one attempt each', async (t) => {
  let attempts = 0;
  const results = await times(200, () => kv.update('a', (old) => (attempts++, (old ?? 0) + 1)));
  t.equal(attempts, 200);
  t.equal(new Set(results.map(({ revision }) => revision)).size, 200);
  t.equal((await kv.get('a')).value, 200);
});

test('updates of one key from eight clients are queued fairly', async (t) => {
  const clients = await times(8, () => newClient());
  let attempts = 0;
  await times(200, async (at) => clients[at % 8]?.update('a', (old) => (attempts++, (old ?? 0) + 1)));
  t.equal((await kv.get('a')).value, 200);
  t.ok(attempts < 260, `${attempts} attempts`);
});

if (hasAllRounds) {
  test('transfers in opposite key orders neither deadlock nor lose money', async (t) => {
    const accounts = ['a', 'b', 'h', 'i', 'n', 'u'];
    let attempts = 0;
    await times(200, (at) =>
      (at % 2 === 0 ? kv : other).transaction(async (tx) => {
        attempts++;
        const from = await tx.get(accounts[at % 6] ?? '');
        tx.set(from.key, (from.value ?? 0) - 1);
        const to = await tx.get(accounts[(at * 5 + (at >> 3)) % 6] ?? '');
        tx.set(to.key, (to.value ?? 0) + 1);
      }),
    );
    t.equal(
      (await kv.getMany(accounts)).reduce((sum, { value }) => sum + (value ?? 0), 0),
      0,
    );
    t.ok(attempts < 3 * 200, `${attempts} attempts`);
  });
}

/** Takes an item from the stock, and numbers the order by a count of the buyer's earlier orders. */
function placeOrder(client: Kv<number>, buyer: number, onAttempt?: () => void): Promise<number> {
  return client.transaction(async (tx) => {
    onAttempt?.();
    const { value: sold } = await tx.get('a');
    const earlier = await tx.count({ start: `b${buyer}/`, end: `b${buyer}0` });
    tx.set('a', (sold ?? 0) + 1).set(`b${buyer}/${earlier}`, 1);
    return earlier;
  });
}

function sentOperations(client: Kv<number>): number {
  return Object.values(client.raw.stats().stores).reduce((sum, { operations }) => sum + operations, 0);
}

if (hasAllRounds) {
  test('a transaction that has waited for a key does not repeat its counts while it holds the key', async (t) => {
    await using client = await newClient();
    const before = sentOperations(client);
    await times(100, (buyer) => placeOrder(client, buyer));
    t.equal((await kv.get('a')).value, 100);
    // The first attempt gets and counts. The second locks the range, validates it, commits and releases it.
    t.equal(Math.round((sentOperations(client) - before) / 100), 6, 'operations per transaction');
  });
}

for (const clientCount of variants([1, 3])) {
  test(`counts that change while ${clientCount} clients wait are read again, with few extra attempts`, async (t) => {
    const clients = await times(clientCount, () => newClient());
    let attempts = 0;
    const numbers = await times(60, (at) => placeOrder(clients[at % clientCount] ?? kv, 0, () => attempts++));
    t.strictSame(
      numbers.sort((a, b) => a - b),
      Array.from({ length: 60 }, (_, at) => at),
    );
    t.ok(attempts <= 2 * 60 + 4 * clientCount, `${attempts} attempts`);
  });
}

for (const outcome of ['commits', 'writes nothing', 'throws'] as const) {
  test(`a retry that ${outcome} does not rely on a count that has changed`, async (t) => {
    await using client = await newClient();
    const interfere = once(() => other.set('a', 1));
    const insert = once(() => other.set('c', 1));
    let attempts = 0;
    const result = client.transaction(async (tx) => {
      await tx.get('a');
      if (++attempts === 2) await insert();
      const count = await tx.count({ start: 'c', end: 'd' });
      await interfere();
      if (attempts > 1 && outcome === 'throws') throw new Error(`counted ${count}`);
      if (attempts === 1 || outcome === 'commits') tx.set('b', count);
      return count;
    });
    if (outcome === 'throws') await assertRejects(t, result, { message: 'counted 1' });
    else t.equal(await result, 1);
    t.equal((await kv.get('b')).value, outcome === 'commits' ? 1 : null);
  });
}

const smallWrite = (at: number) =>
  other
    .atomic()
    .set(`a${at % 50}`, 1)
    .set(`u${at % 50}`, 1)
    .commit();

for (const [kind, shards] of [
  ['across shards', 'ahnu'],
  ['in one shard', 'a'],
] as const) {
  test(`a large write ${kind} is not starved by small transactions`, async (t) => {
    const write = kv.atomic();
    for (const shard of shards) for (let at = 0; at < 50; at++) write.set(`${shard}${at}`, 2);
    t.ok((await beside(smallWrite, () => write.commit({ timeoutMs: 1_000 }))).ok);
  });
}

test('a transaction that reads a busy range is not starved', async (t) => {
  const read = () => kv.transaction((tx) => collect(tx.list({ start: 'a', end: 'v' })), { timeoutMs: 1_000 });
  const entries = await beside(smallWrite, read);
  t.equal(entries.length % 2, 0, 'it sees whole writes');
});

test('a write is not starved by transactions that keep locking its range', async (t) => {
  const count = async (at: number) => {
    await world.pass((at % 8) / 10);
    return other.transaction((tx) => tx.count({}), { readOnly: true });
  };
  await t.resolves(beside(count, () => times(5, (at) => kv.set(`h${at}`, 1, { timeoutMs: 1_000 }))));
});

test('a transaction that lost a conflict also reserves the keys that it only writes', async (t) => {
  const conflicts = [once(() => other.set('p', 1)), once(() => other.set('p', 2))];
  const write = () =>
    kv.transaction(
      async (tx) => {
        await tx.get('p');
        await conflicts.shift()?.();
        for (let at = 0; at < 50; at++) tx.set(`a${at}`, 2).set(`u${at}`, 2);
      },
      { timeoutMs: 1_000 },
    );
  await t.resolves(beside(smallWrite, write));
});

test('a transaction is not starved by the plain writes of its own client', async (t) => {
  const copy = () =>
    kv.transaction(async (tx) => void tx.set('a', (await tx.get('a')).value ?? 0), { timeoutMs: 1_000 });
  await t.resolves(beside((at) => kv.set('a', at), copy));
});

test('an update that waits for another update of the same key does not deadlock', async (t) => {
  const nested = once(() => outsideCallbacks(() => kv.update('a', () => 10)));
  t.equal((await kv.update('a', (old) => nested().then(() => (old ?? 0) + 1))).value, 11);
});

test('a reservation delays writers while its client is running, and only briefly afterwards', async (t) => {
  const crashing = await newClient();
  let attempts = 0;
  let ended: Promise<unknown> | undefined;
  await new Promise<void>((reserved) => {
    const change = async (): Promise<number> => {
      if (++attempts === 1) return other.set('a', 1).then(() => 2);
      reserved();
      return new Promise(() => undefined);
    };
    ended = errorOf(crashing.update('a', change, { timeoutMs: 10 * reservationMs }));
  });
  await assertRejects(t, other.set('a', 3, { timeoutMs: 2 * reservationMs }), {
    code: /DEADLINE_EXCEEDED|UNDETERMINED/,
  });
  crashing.raw.close();
  assertMatch(t, await ended, { code: 'CLIENT_CLOSED' });
  await t.resolves(other.set('a', 4, { timeoutMs: 2 * reservationMs }));
});

test('a waiting transaction ends at its deadline, on its signal and when the client closes', async (t) => {
  const client = await newClient();
  const running = errorOf(client.update('a', () => new Promise<number>(() => undefined)));
  const controller = new AbortController();
  const aborted = client.update('a', () => 1, { signal: controller.signal });
  const closed = client.update('a', () => 1);
  controller.abort();
  await assertRejects(t, aborted, { code: 'ABORTED' });
  await assertRejects(
    t,
    client.update('a', () => 1, { timeoutMs: 100 }),
    { code: 'DEADLINE_EXCEEDED' },
  );
  await Promise.all([client.close(), assertRejects(t, closed, { code: 'CLIENT_CLOSED' })]);
  assertMatch(t, await running, { code: 'CLIENT_CLOSED' });
});

if (hasAllRounds) {
  test('contended updates survive the loss of each store', async (t) => {
    let done = 0;
    const updates = times(200, async (at) => {
      await (at % 2 === 0 ? kv : other).update('a', (old) => (old ?? 0) + 1, { timeoutMs: 60_000 });
      if (++done % 50 !== 0) return;
      world.cluster.stores[done / 50 - 2]?.boot();
      world.cluster.stores[done / 50 - 1]?.kill();
    });
    await updates;
    t.equal((await kv.get('a')).value, 200);
  });
}
