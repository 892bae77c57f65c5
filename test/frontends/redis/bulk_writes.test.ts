import t, { type Test } from 'tap';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import type { TransactionAttempt } from '../../../src/client/core/transactions/raw_transaction.js';
import { SkerryError } from '../../../src/client/index.js';
import { BulkGate } from '../../../src/frontends/redis/bulk_gate.js';
import { bulkLimits } from '../../../src/frontends/redis/limits.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { computeHashToken } from '../../../src/model/slot.js';
import { createRandom } from '../../support/random.js';
import { redisFor } from './support.js';

type Inspect = (keys: string[], by: 'transaction' | 'write') => void;

/** Connects eight clients, and calls `inspect` with the keys of each transaction or atomic write before it commits. */
async function start(t: Test, inspect: Inspect = () => undefined) {
  const { connect } = await redisFor(t);
  const clients = Array.from({ length: 8 }, () => connect());
  await Promise.all(clients.map((redis) => redis.get('ready')));
  const transaction = Reflect.get(KeyspaceClient.prototype, 'transaction');
  t.teardown(() => void (KeyspaceClient.prototype.transaction = transaction));
  Reflect.set(
    KeyspaceClient.prototype,
    'transaction',
    function (this: KeyspaceClient, ...[body, options]: Parameters<typeof transaction>) {
      const inspected: typeof body = async (attempt) => {
        const result = await body(attempt);
        inspect(
          (await (attempt as TransactionAttempt).mutations()).map(({ key }) => String(key)),
          'transaction',
        );
        return result;
      };
      return transaction.call(this, inspected, options);
    },
  );
  const write = Reflect.get(KeyspaceClient.prototype, 'writeForFrontend');
  t.teardown(() => void (KeyspaceClient.prototype.writeForFrontend = write));
  KeyspaceClient.prototype.writeForFrontend = async function (request, options) {
    inspect(
      (request.mutations ?? []).map(({ key }) => String(key)),
      'write',
    );
    return write.call(this, request, options);
  };
  const sendAll = (toCommand: (client: number, at: number) => string[]) =>
    Promise.all(
      clients.map((redis, client) =>
        redis.pipeline(Array.from({ length: 32 }, (_, at) => toCommand(client, at))).exec(),
      ),
    );
  return { clients, sendAll, reader: connect() };
}

t.test('only pipelines of plain SETs for many shards or the same one share their commits', async (t) => {
  let largest = 0;
  const { sendAll } = await start(t, (keys) => (largest = Math.max(largest, keys.length)));
  const findTag = (shard: number): string | undefined =>
    Array.from({ length: 500 }, (_, at) => `{${at}}`).find((tag) => computeHashToken(Buffer.from(tag)) >> 12 === shard);
  const tags = Array.from({ length: 8 }, (_, shard) => findTag(shard));
  await sendAll((client, at) => ['set', `${tags[client] ?? ''}${at}`, 'a shard of its own']);
  await sendAll((client, at) => ['set', `${client}:${at}`, 'expires', 'EX', '100']);
  t.equal(largest, 32);
  await sendAll((client, at) => ['set', `${client}:${at}`, 'plain']);
  t.ok(largest > 32, `a commit had ${largest} keys`);
  largest = 0;
  await sendAll((client, at) => ['set', `{shared}${client}:${at}`, 'plain']);
  t.ok(largest > 32, `a commit in one shard had ${largest} keys`);
});

t.test('a connection does not get the error of another', async (t) => {
  let largest = 0;
  const { sendAll } = await start(t, (keys) => {
    if (!keys.some((key) => key.endsWith('5:7'))) return;
    largest = Math.max(largest, keys.length);
    throw new SkerryError('DEADLINE_EXCEEDED', 'the key is locked');
  });
  const replies = await sendAll((client, at) => ['set', `${client}:${at}`, 'v']);
  t.ok(largest > 32, 'the commit was shared');
  t.strictSame(
    replies.flatMap((all, client) => (all?.some(([error]) => error !== null) ? [client] : [])),
    [5],
  );
});

t.test('overlapping pipelines all finish, and a key ends with the last write of some connection', async (t) => {
  const random = createRandom();
  const { sendAll, reader } = await start(t);
  for (let round = 0; round < 5; round++) {
    const last = new Map<string, string[]>();
    const replies = await sendAll((client, at) => {
      const [key, value] = [`key${random.int(0, 99)}`, `${round}:${client}:${at}`];
      last.set(key, Object.assign(last.get(key) ?? [], { [client]: value }));
      return [client < round ? 'getset' : 'set', key, value];
    });
    t.strictSame(
      replies.flat().filter((reply) => reply?.[0] !== null),
      [],
    );
    const values = await reader.mget([...last.keys()]);
    t.ok([...last.values()].every((allowed, at) => allowed.includes(values[at] ?? '')));
  }
});

t.test('pipelines for a few shards share their commits only if they keep to the shards of this store', async (t) => {
  let largest = 0;
  const { clients, sendAll } = await start(t, (keys) => (largest = Math.max(largest, keys.length)));
  // Each client has its own slot in each of three shards, because commands for one slot share batches anyway.
  const findTag = (client: number, shard: number): string | undefined =>
    Array.from({ length: 500 }, (_, at) => `{${shard}/${client}/${at}}`).find(
      (tag) => computeHashToken(Buffer.from(tag)) >> 12 === shard,
    );
  const tags = clients.map((_, client) => [0, 1, 2].map((shard) => findTag(client, shard)));
  const toCommand = (client: number, at: number): string[] => ['set', `${tags[client]?.[at % 3] ?? ''}${at}`, 'v'];
  await Promise.all(
    clients.map((redis, client) => redis.pipeline([0, 1, 2, 3].map((at) => toCommand(client, at))).exec()),
  );
  t.ok(largest <= 4, 'a short pipeline can have these shards by chance');
  const leaderOf = Reflect.get(KeyspaceClient.prototype, 'leaderOf');
  const { restore } = t.capture(KeyspaceClient.prototype, 'leaderOf', function (this: KeyspaceClient, key: Buffer) {
    return key.includes('{1/') ? 99 : leaderOf.call(this, key);
  });
  await sendAll(toCommand);
  t.ok(largest <= 32, 'another store leads one of the shards');
  restore();
  await sendAll(toCommand);
  await sendAll(toCommand);
  t.ok(largest > 32, `a commit had ${largest} keys`);
});

t.test('a shared commit is one write, unless its commands need a transaction', async (t) => {
  const paths = new Set<string>();
  const { clients, sendAll, reader } = await start(t, (keys, by) => keys.length > 32 && paths.add(by));
  const findPaths = async (): Promise<string[]> => {
    paths.clear();
    await sendAll((client, at) => ['set', `${client}:${at % 24}`, `${at}`]);
    return [...paths];
  };
  t.strictSame(await findPaths(), ['write']);
  t.strictSame(await reader.mget('3:0', '3:7', '3:8'), ['24', '31', '8'], 'the last SET of a key wins');
  await Promise.all(clients.map((redis) => redis.select(1)));
  // The other databases have only one shard until it is split.
  const { restore } = t.capture(KeyspaceClient.prototype, 'shardOf', (row: Buffer) => row.readUInt8(2));
  t.strictSame(await findPaths(), ['write'], 'in another database');
  restore();
  t.strictSame(await clients[0]?.mget('3:0', '3:7', '3:8'), ['24', '31', '8']);
  await Promise.all(clients.map((redis) => redis.select(0)));
  await reader.config('SET', 'notify-keyspace-events', 'E$');
  t.strictSame(await findPaths(), ['transaction'], 'with notifications');
});

t.test('sharing pauses after an unusually slow commit, but not while all commits are slow', async (t) => {
  let nowMs = 0;
  const runtime = nodeRuntime();
  const gate = new BulkGate(
    Object.create(runtime, { nowMs: { value: () => nowMs }, nextTurn: { value: () => undefined } }) as typeof runtime,
    () => undefined,
  );
  const pausesAfter = (tookMs: number): boolean => {
    nowMs += bulkLimits.pauseMs;
    const end = gate.begin();
    nowMs += tookMs;
    end(true);
    return gate.isPaused;
  };
  t.strictSame([10, 900, 1_500].map(pausesAfter), [false, false, true]);
  t.strictSame([600, 700, 1_500, 2_000, 2_000, 2_500].map(pausesAfter), [false, false, false, false, false, false]);
  t.strictSame([5_000, 10, 1_500].map(pausesAfter), [true, false, true], 'an orphaned lock always pauses it');
});
