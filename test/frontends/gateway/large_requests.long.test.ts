import { createHash } from 'node:crypto';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { runSliced, sliceWorkMax } from '../../../src/base/slices.js';
import { KeyQueues, type QueuedWrite } from '../../../src/client/core/router/key_queues.js';
import { ShardCache } from '../../../src/client/core/router/shard_cache.js';
import { WatchPart } from '../../../src/client/core/watch/watch_part.js';
import { watchOpensPerIterationMax } from '../../../src/client/limits.js';
import { toWriteHeader } from '../../../src/frontends/gateway/idempotency.js';
import { Mutation, NewMessage, WriteRequest } from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { startCluster } from '../../../src/testing/index.js';
import { eventually } from '../../cluster/support.js';
import { bytes, Caller, gatewayFor, messageOf, putOf } from './support.js';

/** The largest requests must not stall a store. These tests count the work in each turn of the event loop. */

const cluster = await startCluster({ stores: 1, keyspace: { splitKeys: ['key 3', 'key 6'] } });
t.teardown(() => cluster.stop());
const caller = new Caller(t, (await gatewayFor(t, cluster)).address);
t.beforeEach(() => cluster.clear());

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `key ${at}`);

/** Counts the calls of a method while `run` is pending. Returns the most that one turn has made. */
async function countPerTurn(
  owner: object,
  name: string,
  run: (total: () => number) => Promise<unknown>,
  weigh: (first: unknown) => number = () => 1,
): Promise<number> {
  const method = Reflect.get(owner, name) as (...args: unknown[]) => unknown;
  const counts = { total: 0, beforeTurn: 0, most: 0 };
  Reflect.set(owner, name, function (this: unknown, ...args: unknown[]) {
    counts.total += weigh(args[0]);
    counts.most = Math.max(counts.most, counts.total - counts.beforeTurn);
    return Reflect.apply(method, this, args);
  });
  const beginTurn = (): void => {
    counts.beforeTurn = counts.total;
    next = setImmediate(beginTurn);
  };
  let next = setImmediate(beginTurn);
  try {
    await run(() => counts.total);
  } finally {
    clearImmediate(next);
    Reflect.set(owner, name, method);
  }
  return counts.most;
}

const keys = names(6 * sliceWorkMax);
const mutations = keys.map((key) => putOf(key, 'v'));
const checks = keys.map((key) => ({ key: bytes(key), revision: 0 }));
const writes = {
  plain: { mutations },
  checked: { mutations, checks },
  idempotent: { mutations, checks, idempotencyKey: 'once' },
};

const countHashed = ({ moreKeys, prepared }: QueuedWrite): number =>
  1 + moreKeys.length - (prepared?.nodes.length ?? 0);

/** The methods that some pass calls for each key. */
const passes: readonly { work: string; owner: object; name: string; weigh?: (first: unknown) => number }[] = [
  { work: 'decoded mutations', owner: Mutation, name: 'decode' },
  // Each pass that validates, groups or plans the keys makes a string of every key.
  { work: 'strings', owner: Buffer.prototype as Buffer, name: 'toString', weigh: (as) => Number(as === 'latin1') },
  { work: 'routed keys', owner: ShardCache.prototype, name: 'find' },
  {
    work: 'hashed keys',
    owner: KeyQueues.prototype,
    name: 'enter',
    weigh: (write) => countHashed(write as QueuedWrite),
  },
];

for (const [kind, request] of Object.entries(writes)) {
  t.test(`a large ${kind} write decodes, indexes and queues only a part of its keys in one turn`, async (t) => {
    const options = { deadline: Date.now() + 120_000 };
    let write = async (): Promise<void> => void t.ok((await caller.write(request, options)).applied);
    for (const { work, owner, name, weigh } of passes) {
      const inner = write;
      write = async () => {
        const most = await countPerTurn(owner, name, inner, weigh);
        t.ok(most > 0 && most < keys.length, `${most} ${work} in one turn, for ${keys.length} keys`);
      };
    }
    await write();
  });
}

t.test('a large watch starts and stops only a part of its keys in one turn', async (t) => {
  const watched = names(16 * watchOpensPerIterationMax).map(bytes);
  let stream: ReturnType<Caller['watch']> | undefined;
  const started = await countPerTurn(WatchPart.prototype, 'run', async () => {
    stream = caller.watch({ keys: watched });
    for (let count = 0; count < watched.length;) count += must(await stream.next(), 'a response').changes.length;
  });
  const stopped = await countPerTurn(WatchPart.prototype, 'stop', (total) => {
    stream?.cancel();
    return eventually('the end of all parts', () => (total() === watched.length ? true : null));
  });
  // The counter's turns and those of the watch can begin at different points of an iteration.
  t.ok(Math.max(started, stopped) <= 2 * watchOpensPerIterationMax, `${started} started, ${stopped} stopped`);
});

t.test('the digest of a write equals that of its whole encoding, which earlier releases have stored', async (t) => {
  const holding = keys.map((key) => ({ name: bytes(key), token: 1 }));
  const fields = { keyspace: 'a', reservedKeys: true, idempotencyKey: 'b', isTransaction: false };
  const request = WriteRequest.create({ ...fields, checks, holding, mutations });
  const messages = [messageOf('c', 1), messageOf('d', 2)].map((message) => NewMessage.create(message));
  const whole = WriteRequest.encode({ ...request, keyspace: '', reservedKeys: false });
  for (const message of messages) whole.bytes(NewMessage.encode(message).finish());
  const digest = (await runSliced(nodeRuntime(), toWriteHeader(request, messages))).subarray(1);
  t.strictSame(digest, createHash('sha256').update(whole.finish()).digest().subarray(0, digest.length));
});
