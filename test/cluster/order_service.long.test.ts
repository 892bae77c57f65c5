import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { connect, type Kv, SkerryError, type Snapshot } from '../../src/client/index.js';
import { KeyCodec } from '../../src/client/kv/key_codec.js';
import type { ServerProcess } from '../../src/local_cluster/server_process.js';
import { ended, runSkerry, startSkerry } from '../cli/support/run_skerry.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { clusterFor, eventually } from './support.js';

/*
 * Runs an order service that uses the features together, over TLS: transactions on one popular item, a queue,
 * snapshot reports, a change feed and a continuous backup. A store is killed, the quota is reached, and a
 * prefix that was deleted by mistake is restored.
 */

t.setTimeout(500_000);

const initialStock = 1_000_000;
/** Each buyer places two orders concurrently. */
const buyers = 100;

const cluster = await clusterFor(t, { tls: true });
const env = cluster.environment;
const archive = join(t.testdir(), 'archive');
const timeoutMs = 300_000;

async function skerry(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runSkerry(['--timeout', '120000', ...args], { env });
  if (code !== 0) throw new Error(`skerry ${args.join(' ')} exited with ${String(code)}: ${stderr}`);
  return stdout.toString();
}

async function open(keyspace: string): Promise<Kv<number>> {
  const client = await connect<number>({ ...cluster.connection, keyspace, timeoutMs });
  t.teardown(() => client.close());
  return client;
}

await skerry('keyspace', 'create', 'shop', '--split-key', '["receipt"]', '--split-key', '["stock"]');
await skerry('keyspace', 'history', 'set', 'shop', '--retain', '1h');
const kv = await open('shop');
const shops = [kv, await open('shop')];
await kv.set(['stock', 'popular'], initialStock);

const archiver = startSkerry(['backup', 'create', '--to', archive, '--continuous', '--archive-interval', '1000'], {
  env,
});
t.teardown(() => void archiver.kill('SIGKILL'));
const archiverEnded = ended(archiver);

let orders = 0;

async function placeOrder(buyer: number, shop = kv): Promise<void> {
  const id = crypto.randomUUID();
  await shop.transaction(async (tx) => {
    const { value: stock } = await tx.get(['stock', 'popular']);
    const earlier = await tx.count({ prefix: ['order', buyer] });
    tx.set(['stock', 'popular'], must(stock, 'the stock') - 1);
    tx.set(['order', buyer, earlier, id], 1);
    tx.enqueue('emails', buyer);
  });
  orders++;
}

const placeOrders = (count: number): Promise<unknown> =>
  Promise.all(shops.flatMap((shop) => Array.from({ length: count }, (_, buyer) => placeOrder(buyer, shop))));

/** Returns the stock plus the ordered items, which is constant. */
async function countItems(source: Kv<number> | Snapshot<number>): Promise<number> {
  let items = (await source.get(['stock', 'popular'])).value ?? 0;
  for await (const { value } of source.list({ prefix: ['order'] })) items += value;
  return items;
}

const emails = kv.queue('emails');
const startConsumer = (handle: (id: string) => Promise<unknown>) =>
  emails.consume(
    async ({ id }) => {
      await handle(id);
    },
    {
      concurrency: 8,
      onError: (error) => t.comment(String(error)),
    },
  );
const drained = (): Promise<true> =>
  eventually('the queue is empty', async () => (await emails.count()) === 0 || null, 120_000);

t.test('orders on one item are serializable and complete while a store is killed', async (t) => {
  const consumer = startConsumer((id) => kv.set(['receipt', id], 1));
  const copy = new Map<string, number>();
  const copyTotals = new Set<number>();
  const stopFeed = new AbortController();
  const feed = (async () => {
    for await (const batch of kv.changes({}, { snapshot: true, transactions: true, signal: stopFeed.signal })) {
      for (const change of batch.changes) {
        if (change.type !== 'set' || JSON.stringify(change.key).includes('receipt')) continue;
        copy.set(JSON.stringify(change.key), change.entry.value);
      }
      if (!batch.initial) copyTotals.add([...copy.values()].reduce((sum, value) => sum + value, 0));
    }
  })();
  const feedEnded = assertRejects(t, feed, { code: 'ABORTED' });

  const report = async (): Promise<void> => {
    await using snapshot = await kv.snapshot();
    t.equal(await countItems(snapshot), initialStock, 'a snapshot report adds up');
  };
  const placed = placeOrders(buyers);
  const killLeader = async (): Promise<ServerProcess> => {
    await eventually('some orders are placed', () => orders > 20 || null, timeoutMs);
    await report();
    const leader = await eventually('the client knows the leader of the stock', () => {
      const leaderId = kv.raw.leaderOf(KeyCodec.whole.encode(['stock', 'popular']));
      return cluster.stores.find(({ ready }) => ready.storeId === leaderId) ?? null;
    });
    await leader.kill();
    await report();
    return leader;
  };
  const [victim] = await Promise.all([killLeader(), placed]);
  await victim.start();

  t.equal((await kv.get(['stock', 'popular'])).value, initialStock - 2 * buyers);
  const numbers: unknown[] = [];
  for await (const key of kv.list({ prefix: ['order'] }).keys()) numbers.push(key[2]);
  t.strictSame(
    numbers,
    Array.from({ length: 2 * buyers }, (_, i) => i % 2),
    'each count saw the earlier order',
  );
  await drained();
  await consumer.stop();
  t.equal(await kv.count({ prefix: ['receipt'] }), orders, 'every order has one receipt');
  await eventually('the copy has all orders', () => copy.size === orders + 1 || null);
  stopFeed.abort();
  await feedEnded;
  t.strictSame([...copyTotals], [initialStock], 'the copy never had a part of a transaction');
});

t.test('at the quota, orders are rejected whole, and the queue and the archive continue', async (t) => {
  await placeOrders(5);
  await skerry('keyspace', 'limits', 'set', 'shop', '--storage', '1KiB');
  const rejection = await eventually('the quota applies', () =>
    placeOrder(0).then(
      () => null,
      (error: unknown) => error,
    ),
  );
  t.type(rejection, SkerryError);
  assertMatch(t, rejection, { code: 'QUOTA_EXCEEDED' });
  await using snapshot = await kv.snapshot();
  t.equal(await countItems(snapshot), initialStock);
  const consumer = startConsumer(() => Promise.resolve());
  await drained();
  await consumer.stop();
  await skerry('keyspace', 'limits', 'set', 'shop', '--storage', 'none');
});

t.test('a prefix that was deleted by mistake is restored as it was just before', async (t) => {
  await using before = await kv.snapshot();
  await kv.deleteRange({ prefix: ['order'] });
  t.equal(await kv.count({ prefix: ['order'] }), 0);
  archiver.kill('SIGTERM');
  assertMatch(t, await archiverEnded, { code: 0 });
  await skerry('backup', 'restore', '--from', archive, '--at', before.revision, '--as', 'before');
  const restored = await open('before');
  t.equal(await restored.count({ prefix: ['order'] }), orders);
  t.equal(await countItems(restored), initialStock);
});
