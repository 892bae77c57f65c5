import { format } from 'node:util';
import { compileFunction } from 'node:vm';
import t from 'tap';
import { z } from 'zod';
import { codecs, type Consumer, type Kv } from '../../src/client/index.js';
import { SimWorld } from '../client/support/sim_world.js';
import { blocks } from '../support/pages.js';

/** Runs the JavaScript examples of the pages for developers, exactly as they are printed there. */

interface Page {
  readonly ids: number[];
  readonly cursor: string | null;
}

interface Recipes {
  dateRoundTrips(kv: Kv, date: Date): Promise<unknown[]>;
  newestOrderIds(orders: unknown, status: string, page: { limit: number; cursor: string | null }): Promise<Page>;
  deposit(kv: Kv, requestId: string, account: string, amount: number): Promise<unknown>;
  placeOrder(kv: Kv, id: number, item: string): Promise<void>;
  sendReceipts(kv: Kv, mailer: { send(order: number): void }): Consumer;
  isAllowed(kv: Kv, user: string, limit: number): Promise<boolean>;
}

const source = blocks('docs/recipes.md', 'js').join('\n');
const names = [...source.matchAll(/^(?:async )?function (\w+)/gm)].map(([, name]) => name);
const load = compileFunction(`${source}\nreturn { ${names.join(', ')} };`, ['codecs']) as (given: unknown) => Recipes;
const recipes = load(codecs);

// The indexes are in other shards than their data.
const splitKeys = ['orderB', 'request', 'sale#', 'users#'].map((part) => Buffer.from(`\xf9\x02${part}`, 'latin1'));
const world = await SimWorld.start({ splitKeys });

/** Makes concurrent calls, and returns the numbers of those that succeed. The others must fail as expected. */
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

for (const page of ['client', 'transactions', 'collections', 'queues', 'history']) {
  await world.test(t, `the examples of ${page}.md print what their comments say`, async (t, kv) => {
    const code = blocks(`docs/${page}.md`, 'js')
      .join('\n')
      .replace(/^import .*/gm, '');
    const run = compileFunction(`return (async () => {${code}})()`, ['kv', 'z', 'codecs', 'console']) as (
      ...given: unknown[]
    ) => Promise<void>;
    const printed: string[] = [];
    await run(kv, z, codecs, { log: (...parts: unknown[]) => printed.push(format(...parts)) });
    t.ok(printed.length > 0, 'the page has such examples');
    t.strictSame(
      printed,
      [...code.matchAll(/console\.log.* \/\/ (.*)/g)].map(([, comment]) => comment),
    );
  });
}

await world.test(t, 'a secondary index follows its attribute, and can be read in pages', async (t, kv) => {
  const orders = await kv.collection('sale', { key: 'id', indexes: { byStatus: { on: ['status', 'createdAt'] } } });
  const save = (id: number, status: string): Promise<string> => orders.set({ id, status, createdAt: id });
  await Promise.all([1, 2, 3, 4, 5].map((id) => save(id, 'open')));
  await Promise.all([save(2, 'paid'), save(2, 'sent')]);
  t.equal(await kv.count({ prefix: ['sale#indexes', 1] }), 5);
  t.equal(await orders.index('byStatus').count({ prefix: ['lost'] }), 0);
  const { ids, cursor } = await recipes.newestOrderIds(orders, 'open', { limit: 2, cursor: null });
  t.strictSame(ids, [5, 4]);
  await save(6, 'open');
  t.strictSame(await recipes.newestOrderIds(orders, 'open', { limit: 2, cursor }), { ids: [3, 1], cursor: null });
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
