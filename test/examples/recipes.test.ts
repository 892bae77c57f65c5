import { readFileSync } from 'node:fs';
import { compileFunction } from 'node:vm';
import t from 'tap';
import { codecs, type Consumer, type Kv } from '../../src/client/index.js';
import { SimWorld } from '../client/support/sim_world.js';
import { assertMatch } from '../support/assertions.js';

/** Runs the examples of docs/recipes.md, exactly as they are printed there. */

interface Page {
  readonly ids: number[];
  readonly cursor: string | null;
}

interface Recipes {
  dateRoundTrips(kv: Kv, date: Date): Promise<unknown[]>;
  saveUser(kv: Kv, user: { id: number; email: string }): Promise<void>;
  findUserByEmail(kv: Kv, email: string): Promise<{ id: number } | null>;
  saveOrder(kv: Kv, order: { id: number; status: string; createdAt: number }): Promise<void>;
  oldestOrders(kv: Kv, status: string, limit: number): Promise<{ id: number }[]>;
  newestOrderIds(kv: Kv, status: string, page: { limit: number; cursor: string | null }): Promise<Page>;
  deposit(kv: Kv, requestId: string, account: string, amount: number): Promise<unknown>;
  placeOrder(kv: Kv, id: number, item: string): Promise<void>;
  sendReceipts(kv: Kv, mailer: { send(order: number): void }): Consumer;
  isAllowed(kv: Kv, user: string, limit: number): Promise<boolean>;
}

const blocks = [...readFileSync('docs/recipes.md', 'utf8').matchAll(/^```js\n(.*?)^```/gms)];
const source = blocks.map(([, code]) => code).join('\n');
const names = [...source.matchAll(/^(?:async )?function (\w+)/gm)].map(([, name]) => name);
const load = compileFunction(`${source}\nreturn { ${names.join(', ')} };`, ['codecs']) as (given: unknown) => Recipes;
const recipes = load(codecs);

// The indexes are in other shards than their data.
const splitKeys = ['orderB', 'request', 'userB'].map((part) => Buffer.from(`\xf9\x02${part}`, 'latin1'));
const world = await SimWorld.start({ splitKeys });

/**
 * Makes concurrent calls, and returns the numbers of those that succeed. The others must fail as expected.
 */
async function winners(count: number, expected: string, call: (at: number) => Promise<unknown>): Promise<number[]> {
  const outcomes = await Promise.allSettled(Array.from({ length: count }, (_, at) => call(at)));
  return outcomes.flatMap((outcome, at) => {
    if (outcome.status === 'fulfilled') return [at];
    if (String(outcome.reason).includes(expected)) return [];
    throw outcome.reason;
  });
}

await world.test(t, 'JSON turns a Date into a string, and codecs.v8 keeps it', async (t, kv) => {
  const date = new Date(0);
  t.strictSame(await recipes.dateRoundTrips(kv, date), [date.toISOString(), date]);
});

await world.test(t, 'a unique index has one owner per address, and frees the old address', async (t, kv) => {
  const owners = await winners(10, 'taken', (id) => recipes.saveUser(kv, { id, email: 'a@example.com' }));
  const [id = -1] = owners;
  t.equal(owners.length, 1);
  await recipes.saveUser(kv, { id, email: 'a@example.com' });
  assertMatch(t, await recipes.findUserByEmail(kv, 'a@example.com'), { id });
  await recipes.saveUser(kv, { id, email: 'b@example.com' });
  t.equal(await recipes.findUserByEmail(kv, 'a@example.com'), null);
});

await world.test(t, 'a secondary index follows its attribute, and can be read in pages', async (t, kv) => {
  const save = (id: number, status: string): Promise<void> => recipes.saveOrder(kv, { id, status, createdAt: id });
  await Promise.all([1, 2, 3, 4, 5].map((id) => save(id, 'open')));
  await Promise.all([save(2, 'paid'), save(2, 'sent')]);
  t.equal(await kv.count({ prefix: ['orderByStatus'] }), 5);
  t.strictSame(
    (await recipes.oldestOrders(kv, 'open', 2)).map(({ id }) => id),
    [1, 3],
  );
  t.strictSame(await recipes.oldestOrders(kv, 'lost', 2), []);
  const { ids, cursor } = await recipes.newestOrderIds(kv, 'open', { limit: 2, cursor: null });
  t.strictSame(ids, [5, 4]);
  await save(6, 'open');
  t.strictSame(await recipes.newestOrderIds(kv, 'open', { limit: 2, cursor }), { ids: [3, 1], cursor: null });
});

await world.test(t, 'a repeated request is applied once, and gets the same response', async (t, kv) => {
  const responses = await Promise.all([1, 2, 3].map(() => recipes.deposit(kv, 'first', 'ada', 10)));
  t.strictSame(responses, Array(3).fill({ balance: 10 }));
  t.strictSame(await recipes.deposit(kv, 'second', 'ada', 5), { balance: 15 });
});

await world.test(t, 'the outbox sends a receipt for exactly the orders that have committed', async (t, kv) => {
  await kv.set(['stock', 'lamp'], 3);
  const placed = await winners(10, 'sold out', (at) => recipes.placeOrder(kv, 100 + at, 'lamp'));
  t.equal(placed.length, 3);
  const sent: number[] = [];
  recipes.sendReceipts(kv, { send: (order) => void sent.push(order - 100) });
  while ((await kv.queue('receipts').count()) > 0) await world.pass(100);
  t.strictSame(sent.sort(), placed);
});

await world.test(t, 'the rate limit starts again ten seconds after the first request', async (t, kv) => {
  const allowed = [await recipes.isAllowed(kv, 'ada', 1)];
  for (const ms of [6_000, 5_000]) {
    await world.pass(ms);
    allowed.push(await recipes.isAllowed(kv, 'ada', 1));
  }
  t.strictSame(allowed, [true, false, true]);
});
