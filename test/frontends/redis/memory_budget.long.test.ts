import t from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { KeyEntry, RawTransaction } from '../../../src/client/index.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { keyspaceCommands } from '../../../src/frontends/redis/commands/keyspace.js';
import { RowTransaction } from '../../../src/frontends/redis/data/row_transaction.js';
import { type CollectionType, encodeHead, headTag, stringTag } from '../../../src/frontends/redis/data/head.js';
import { Keys } from '../../../src/frontends/redis/data/keys.js';
import { areaStart, generationBytes } from '../../../src/frontends/redis/data/rows.js';
import type { RedisSession } from '../../../src/frontends/redis/frontend.js';
import { commandMemoryBytesMax } from '../../../src/frontends/redis/limits.js';
import { assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

const transactionOptions = { discard: () => undefined };
const elementBytes = 8 * 1024 * 1024;
const elementsFitting = Math.floor(commandMemoryBytesMax / elementBytes) - 1;

/** A fake transaction with a collection of large names and values that all share one buffer. */
function transactionWith(type: CollectionType, size: number): RawTransaction {
  const shared = Buffer.alloc(elementBytes, 'x');
  // For a stream, this encodes a single field.
  shared.writeUInt32BE(elementBytes - 4);
  const entry = { revision: 1, expiresAtMs: 0 };
  const string = { ...entry, value: shared, tag: stringTag };
  const head = encodeHead({ type, size, first: 0, generation: Buffer.alloc(generationBytes) });
  // The names differ in length. Those of hashes are short, so that only the values count.
  const keyAt = (at: number): Buffer => shared.subarray(0, type === 'set' || type === 'zset' ? elementBytes - at : 99);
  return {
    prefetch: () => Promise.resolve(),
    add: () => undefined,
    getEntry: (key: Buffer) =>
      Promise.resolve(String(key).endsWith('string') ? string : { ...entry, value: head, tag: headTag }),
    getEntries: (keys: readonly Buffer[]) => Promise.resolve(keys.map(() => string)),
    async *scan(): AsyncGenerator<Partial<KeyEntry>> {
      await Promise.resolve();
      for (let at = 0; at < size; at++) yield { ...entry, key: keyAt(at), value: shared, tag: stringTag };
    },
  } as unknown as RawTransaction;
}

for (const [type, line] of [
  ['list', 'LRANGE k 0 -1'],
  ['list', 'SORT k ALPHA'],
  ['hash', 'HGETALL k'],
  ['hash', 'HSCAN k 0 COUNT 1000'],
  ['hash', 'COPY k other REPLACE'],
  ['set', 'SMEMBERS k'],
  ['set', 'SDIFF k'],
  ['zset', 'ZRANGE k 0 -1'],
  ['stream', 'XRANGE k - +'],
] as const) {
  t.test(`${line} does not take all memory`, async (t) => {
    const [name = '', ...args] = line.split(' ');
    const run = async (size: number): Promise<unknown> => {
      const keys = new Keys(new RowTransaction(transactionWith(type, size), transactionOptions), nodeRuntime());
      const words = args.map((arg) => Buffer.from(arg));
      return must(commands[name], name).run(keys, words, { authorize: () => undefined });
    };
    await t.resolves(run(elementsFitting));
    await assertRejects(t, run(elementsFitting + 2), { name: 'RedisError', message: /read in parts with SCAN/ });
  });
}

for (const [type, line, word] of [
  ['list', 'SORT k ALPHA', 'GET #'],
  ['set', 'SRANDMEMBER k -', ''],
  ['hash', 'HRANDFIELD k - WITHVALUES', ''],
  ['hash', 'HMGET k', 'field'],
  ['hash', 'MGET', 'string'],
] as const) {
  t.test(`what is in the reply of ${line} several times takes memory each time`, async (t) => {
    const run = async (times: number): Promise<unknown> => {
      const keys = new Keys(new RowTransaction(transactionWith(type, 2), transactionOptions), nodeRuntime());
      const whole = `${line.replace('-', String(-times))}${` ${word}`.repeat(word === '' ? 0 : times)}`;
      const [name = '', ...words] = whole.split(' ').map((one) => Buffer.from(one));
      return must(commands[String(name)], line).run(keys, words, { authorize: () => undefined });
    };
    await t.resolves(run(2));
    await assertRejects(t, run(elementsFitting + 2), {
      name: 'RedisError',
      message: /needs more than 268435456 bytes of memory/,
    });
  });
}

t.test('rejects a union of very many sets at the memory limit', async (t) => {
  // The union records for each element which sets contain it.
  const size = 4_000;
  const value = encodeHead({ type: 'set', size, first: 0, generation: Buffer.alloc(generationBytes) });
  const transaction = {
    prefetch: () => Promise.resolve(),
    getEntry: () => Promise.resolve({ value, tag: headTag, revision: 1 }),
    async *scan(): AsyncGenerator<Partial<KeyEntry>> {
      await Promise.resolve();
      for (let at = 0; at < size; at++) yield { key: Buffer.alloc(100 + at), value: Buffer.alloc(0) };
    },
  } as unknown as RawTransaction;
  const keys = new Keys(new RowTransaction(transaction, transactionOptions), nodeRuntime());
  const names = Array.from({ length: 10_000 }, () => Buffer.from('k'));
  const united = Promise.resolve(must(commands['SUNION'], 'SUNION').run(keys, names, { authorize: () => undefined }));
  await assertRejects(t, united, { name: 'RedisError', message: /read in parts with SCAN/ });
});

t.test('limits the memory of the strings that a script or transaction creates', async (t) => {
  const redis = (await redisFor(t)).connect();
  const far = elementBytes - 2;
  const making = `for at = 1, 40 do redis.call('setrange', 'k' .. at, ${far}, 'x') end`;
  const tooMuch = /^ERR the operation needs more than 268435456 bytes of memory; split it into parts/;
  await assertRejects(t, redis.eval(making, 0), { message: /^ERR a transaction can change at most \d+ bytes/ });
  // The undo log keeps every version of a string until the script ends.
  const appending = `redis.call('setrange', 'k', ${far - 40}, 'x') for _ = 1, 40 do redis.call('append', 'k', 'x') end`;
  await assertRejects(t, redis.eval(appending, 0), { message: tooMuch });
  const transaction = redis.multi();
  for (let at = 0; at < 40; at++) transaction.setrange('k', far, 'x');
  t.strictSame((await transaction.exec())?.at(-1), [null, far + 1], 'here the last one is enough');
});

t.test('limits the memory of KEYS', async (t) => {
  const key = Buffer.concat([areaStart(0, 0), Buffer.alloc(elementBytes)]);
  const client = {
    async *scan(): AsyncGenerator<Partial<KeyEntry>> {
      await Promise.resolve();
      for (let at = 0; at < elementsFitting + 2; at++) yield { key };
    },
  };
  const snapshots = { read: (_database: number, read: (rows: unknown) => unknown) => read(client) };
  const session = {
    frontend: { snapshots, memory: { commands: new MemoryAccount() } },
    database: 0,
  } as unknown as RedisSession;
  const run = async (): Promise<unknown> => must(keyspaceCommands['KEYS'], 'KEYS').run(session, [Buffer.from('*')]);
  await assertRejects(t, run(), { name: 'RedisError', message: /read in parts with SCAN/ });
});

t.test('elements that a command only counts do not count toward its memory limit', async (t) => {
  const keys = (type: CollectionType): Keys =>
    new Keys(new RowTransaction(transactionWith(type, elementsFitting + 2), transactionOptions), nodeRuntime());
  const words = ['1', 'k'].map((arg) => Buffer.from(arg));
  const counted = must(commands['SINTERCARD'], 'SINTERCARD').run(keys('set'), words, { authorize: () => undefined });
  t.equal(await counted, elementsFitting + 2);
});
