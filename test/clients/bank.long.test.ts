import { randomUUID } from 'node:crypto';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { connect } from '../../src/client/index.js';
import { hangMs, Workers } from '../cluster/scenario/workers.js';
import { changeShard, clusterFor, eventually, shardId, shardsOf } from '../cluster/support.js';
import { skipWithoutGo } from './go_toolchain.js';
import { succeed } from './mixed_load.js';
import { skipWithoutPython } from './python_toolchain.js';
import { type ClientWorker, startWorkers } from './workers.js';
import { createRandom } from '../support/random.js';

const random = createRandom();

const options = { skip: skipWithoutGo || skipWithoutPython };
const accounts = Array.from({ length: 8 }, (_, at) => `account/${at}`);
const timeoutMs = 120_000;

/** A transfer moves 1, stores its id under `receipt/ID`, and enqueues the id. */
interface Transfer {
  readonly from: string;
  readonly to: string;
  isAcknowledged: boolean;
}

t.test(
  'a bank in three languages keeps its total while stores and clients die and shards split',
  options,
  async (t) => {
    const cluster = await clusterFor(t, { stores: 3, placementFlags: ['--balance', 'false'] });
    await cluster.withAdmin((admin) => admin.createKeyspace('default', { splitKeys: ['account/4'], wait: true }));
    await using kv = await connect({ ...cluster.connection, timeoutMs });
    for (const account of accounts) await kv.set(account, 100);
    let clients = await startWorkers(cluster, packageRoot);
    const retired = new Set<ClientWorker>();
    const transfers = new Map<string, Transfer>();
    const handled = new Set<unknown>();

    const transfer = async (client: ClientWorker): Promise<void> => {
      const first = random.int(0, accounts.length - 1);
      const from = must(accounts[first], 'an account');
      const to = must(accounts[(first + random.int(1, accounts.length - 1)) % accounts.length], 'an account');
      const [value, record] = [randomUUID(), { from, to, isAcknowledged: false }];
      transfers.set(value, record);
      await succeed(client, {
        op: 'transfer',
        keys: [from, to],
        key: `receipt/${value}`,
        value,
        queue: 'transfers',
        timeoutMs,
      });
      record.isAcknowledged = true;
    };
    const failures: unknown[] = [];
    /** Only a client that the test has ended may fail. */
    const report = (client: ClientWorker, error: unknown): 'failed' => {
      if (!retired.has(client)) failures.push(String(error));
      return 'failed';
    };
    const consume = async (client: ClientWorker): Promise<void> => {
      const first = await succeed(client, { op: 'consume', key: 'transfers', ttlMs: 2_000, timeoutMs });
      for (let next = first; ; next = await succeed(client, { op: 'next', handle: first.id, timeoutMs })) {
        handled.add(next.value);
      }
    };
    const startConsumers = (): void => {
      for (const client of clients) consume(client).catch((error: unknown) => report(client, error));
    };
    /** Kills the clients that are processes, and closes the one in this process with its calls in flight. */
    const end = async (ending: readonly ClientWorker[]): Promise<void> => {
      for (const client of ending) retired.add(client);
      for (const client of ending) client.signal?.('SIGKILL');
      await Promise.allSettled(ending.map((client) => client.close()));
    };

    const loops = new Workers(50);
    for (const at of [0, 1, 2, 0, 1, 2]) {
      loops.add(async () => {
        const client = must(clients[at], 'a client');
        const result = await transfer(client).then(
          () => 'done' as const,
          (error: unknown) => report(client, error),
        );
        if (failures.length > 0) throw new Error(failures.join('\n'));
        return result;
      });
    }
    loops.add(async () => {
      const entries = await kv.transaction((tx) => tx.getMany<number>(accounts), { readOnly: true });
      const total = entries.reduce((sum, { value }) => sum + (value ?? 0), 0);
      if (total !== 100 * accounts.length) throw new Error(`a snapshot has the total ${total}`);
      return 'done';
    });
    startConsumers();
    try {
      for (const [round, store] of cluster.stores.entries()) {
        await loops.advance(2);
        const splitKey = `account/${5 + round}`;
        const split = cluster.withAdmin((admin) =>
          changeShard(
            admin,
            'default',
            (shards) => shards.at(-1),
            (shard) => admin.splitShard({ shardId: shardId(shard), splitKey, wait: true }),
          ),
        );
        await loops.atFullSpeed(split);
        await loops.atFullSpeed(loops.advance(1).then(() => store.kill()));
        await loops.advance(2);
        await store.start();
        const [old, next] = [clients, await startWorkers(cluster, packageRoot)];
        await loops.atFullSpeed(loops.advance(1).then(() => ((clients = next), end(old))));
        startConsumers();
      }
      await loops.advance(2);
      await loops.stop();
      t.strictSame(loops.failures, [], 'every snapshot had the total, and no transfer of a running client failed');
      t.equal((await cluster.withAdmin((admin) => shardsOf(admin, 'default'))).length, 5);

      const receipts = [...transfers.keys()].map((id) => `receipt/${id}`);
      const [balances, found] = await kv.transaction(
        async (tx) => [await tx.getMany<number>(accounts), await tx.getMany<string>(receipts)] as const,
        { readOnly: true },
      );
      const committed = new Set(found.flatMap(({ value }) => value ?? []));
      const expected = new Map(accounts.map((account) => [account, 100]));
      for (const [id, { from, to }] of transfers) {
        if (committed.has(id)) expected.set(from, (expected.get(from) ?? 0) - 1).set(to, (expected.get(to) ?? 0) + 1);
      }
      t.strictSame(
        balances.map(({ value }) => value),
        [...expected.values()],
        'each committed transfer was applied once',
      );
      const lost = [...transfers].filter(([id, { isAcknowledged }]) => isAcknowledged && !committed.has(id));
      t.strictSame(lost, [], 'every acknowledged transfer has committed');
      await eventually('the queue is empty', async () => (await kv.queue('transfers').count()) === 0 || null, hangMs);
      t.strictSame([...handled].sort(), [...committed].sort(), 'exactly the committed messages were handled');
      t.strictSame(failures, [], 'no consumer of a running client failed');
      t.comment(`${committed.size} of ${transfers.size} transfers have committed`);
    } finally {
      const stopped = loops.stop();
      await end(clients);
      await stopped;
    }
  },
);
