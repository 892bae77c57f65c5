import t from 'tap';
import { type CommandLine, elementFor, growthFamilies } from './growth_cases.js';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { SkerryClient } from '../../../src/client/index.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { Keys } from '../../../src/frontends/redis/data/keys.js';
import { RowTransaction } from '../../../src/frontends/redis/data/row_transaction.js';
import { startCluster } from '../../../src/testing/index.js';
import { MemoryRows } from './memory_rows.js';
import { variants } from '../../support/rounds.js';

const runtime = nodeRuntime();
const options = { discard: () => undefined };
const range = <T>(count: number, make: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => make(at));

async function runAll(tx: RowTransaction, lines: readonly CommandLine[]): Promise<unknown[]> {
  const replies: unknown[] = [];
  for (const [name, ...args] of lines) {
    const words = args.map((arg) => Buffer.from(String(arg)));
    replies.push(await must(commands[name], name).run(new Keys(tx, runtime), words, { authorize: () => undefined }));
  }
  await tx.flush();
  return replies;
}

for (const [familyName, { fill, cases }] of variants(Object.entries(growthFamilies))) {
  t.test(`the rows that ${familyName} commands read and write do not grow with the collection`, async (t) => {
    const calls = 40;
    const costsAt = async (size: number): Promise<MemoryRows['counts'][]> => {
      const filled = new MemoryRows();
      await runAll(new RowTransaction(filled.transaction(), options), fill('key', range(size, Number)));
      const costs: MemoryRows['counts'][] = [];
      for (const one of cases) {
        const rows = filled.clone();
        for (let call = 1; call <= calls; call++) {
          await runAll(
            new RowTransaction(rows.transaction(), options),
            one.commands('key', elementFor(call, size), size),
          );
        }
        costs.push(rows.counts);
      }
      return costs;
    };
    const [small, large] = [await costsAt(1_000), await costsAt(8_000)];
    // The larger sorted set has one more level in its rank index.
    for (const [at, { name }] of cases.entries()) {
      const grown = (['reads', 'rowsRead', 'rowsWritten'] as const).filter(
        (count) => (large[at]?.[count] ?? NaN) > 2 * (small[at]?.[count] ?? NaN),
      );
      t.strictSame(grown, [], name, { counts: [small[at], large[at]] });
    }
  });
}

t.test('a small sorted set costs no read or write for a rank index', async (t) => {
  const rows = new MemoryRows();
  await runAll(new RowTransaction(rows.transaction(), options), growthFamilies.zset.fill('key', range(100, Number)));
  const { counts } = rows;
  t.strictSame(counts, { reads: 1, rowsRead: 1, rowsWritten: 201 });
  await runAll(new RowTransaction(rows.transaction(), options), [['ZPOPMIN', 'key']]);
  t.strictSame(counts, { reads: 3, rowsRead: 3, rowsWritten: 204 });
});

t.test('repeated pops from a list read ahead, and see the writes in between', async (t) => {
  const rows = new MemoryRows();
  await runAll(new RowTransaction(rows.transaction(), options), [['RPUSH', 'key', ...range(100, Number)]]);
  const pops = (count: number): CommandLine[] => range(count, () => ['LPOP', 'key']);
  const lines: CommandLine[] = [...pops(2), ['LSET', 'key', 1, 'changed'], ...pops(8)];
  const before = rows.counts.reads;
  const replies = await runAll(new RowTransaction(rows.transaction(), options), lines);
  t.strictSame(replies.slice(3, 6).map(String), ['2', 'changed', '4']);
  t.equal(rows.counts.reads - before - 1, 2, 'two reads of elements besides that of the key');
});

t.test('the requests of a transaction grow linearly, although its pops leave deleted rows to skip', async (t) => {
  const cluster = await startCluster();
  const client = await SkerryClient.connect(cluster.connection);
  t.teardown(async () => {
    client.close();
    await cluster.stop();
  });
  const sent = (): number => client.stats().stores.reduce((sum, { operations }) => sum + operations, 0);
  const transact = async (lines: readonly CommandLine[]): Promise<{ replies: string[]; requests: number }> => {
    const before = sent();
    const { value } = await client.transaction((raw) => runAll(new RowTransaction(raw, options), lines));
    return { replies: value.map((reply) => String((reply as unknown[])[0])), requests: sent() - before };
  };
  await transact([['ZADD', 'key', ...range(400, (at) => [at, at]).flat()]]);
  const pops = 50;
  for (const [name, first, step] of [
    ['ZPOPMIN', 0, 1],
    ['ZPOPMAX', 399, -1],
  ] as const) {
    const { replies, requests } = await transact(range(pops, () => [name, 'key']));
    t.strictSame(
      replies,
      range(pops, (at) => String(first + step * at)),
    );
    t.ok(requests < 3 * pops, `${name} sent ${requests} requests`);
  }
  const { replies } = await transact([
    ['ZPOPMIN', 'key'],
    ['ZPOPMIN', 'key'],
    ['ZADD', 'key', 0, 'low'],
    ['ZPOPMIN', 'key'],
  ]);
  t.equal(replies[3], 'low', 'a row that is added among the deleted ones is found');
});
