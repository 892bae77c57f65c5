import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { extractKeys } from '../../../src/frontends/redis/commands/command.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { distinctSlots } from '../../../src/frontends/redis/data/rows.js';
import { concurrentReadsMax } from '../../../src/frontends/redis/limits.js';
import { ok, type Reply, wrongType } from '../../../src/frontends/redis/protocol/reply.js';
import type { Task } from '../../../src/frontends/redis/slot_queues.js';
import { queuesFor, redisFor } from './support.js';

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

t.test('commands on the row of one key need no transaction, and keep their order', async (t) => {
  const calls: string[] = [];
  const { queues } = await queuesFor(t, (client) => {
    const spy = (name: keyof KeyspaceClient): unknown => {
      if (name === 'transaction') calls.push(name);
      if (name === 'getEntry' || name === 'getEntryForFrontend') calls.push('getEntry');
      const member: unknown = Reflect.get(client, name);
      return typeof member === 'function' ? member.bind(client) : member;
    };
    return new Proxy(client, { get: (_client, name) => spy(name as keyof KeyspaceClient) });
  });
  const call = (name: string, ...words: string[]): Promise<Reply> => {
    const command = must(commands[name], name);
    const args = words.map((word) => Buffer.from(word));
    const keys = extractKeys(command, args);
    const run: Task['run'] = (found) => command.run(found, args, { authorize: () => undefined });
    const single = { command, args };
    return new Promise((settle) => queues.submit({ keys, slots: distinctSlots(keys), run, single, settle }));
  };
  t.strictSame(await call('SETEX', 'a', '100', 'one'), ok);
  const replies = await Promise.all([call('GET', 'a'), call('STRLEN', 'a'), call('HLEN', 'a'), call('EXISTS', 'a')]);
  t.strictSame(replies, [Buffer.from('one'), 3, wrongType(), 1]);
  t.strictSame(calls, ['getEntry', 'getEntry'], 'the reads behind the first share one request');
  const ordered = await Promise.all([call('GET', 'a'), call('SET', 'a', 'two'), call('GET', 'a')]);
  t.strictSame(ordered, [Buffer.from('one'), ok, Buffer.from('two')]);
  await call('SET', '{a}b', 'other');
  const mixed = await Promise.all([call('GET', 'a'), call('GET', '{a}b'), call('GET', 'a'), call('GET', '{a}c')]);
  t.strictSame(mixed.map(String), ['two', 'other', 'two', 'null'], 'the keys of one slot have their own rows');
});

t.test('the reads of a batch run concurrently, unless it also writes', async (t) => {
  const { queues } = await queuesFor(t);
  const key = Buffer.from('key');
  const findConcurrency = async (isReadOnly: (at: number) => boolean): Promise<number> => {
    let [running, most] = [0, 0];
    const submit = (at: number): Promise<Reply> => {
      const run: Task['run'] = async (keys) => {
        most = Math.max(most, ++running);
        await keys.row(key);
        running--;
        return at;
      };
      const task = { keys: [key], slots: distinctSlots([key]), isReadOnly: isReadOnly(at), run };
      return new Promise((settle) => queues.submit({ ...task, settle }));
    };
    t.strictSame(await Promise.all(range(50).map(submit)), range(50));
    return most;
  };
  t.equal(await findConcurrency(() => true), concurrentReadsMax);
  t.equal(await findConcurrency((at) => at !== 20), 1);
});

t.test('three stores', async (t) => {
  const { cluster, connect, ports } = await redisFor(t, {}, 3);
  const [writer, reader] = [connect(), connect(ports[1])];

  await t.test('pipelined ranks never go back while another store adds members', async (t) => {
    await writer.zadd('board', ...range(300).flatMap((at) => [at, `m${at}`]));
    const writes = (async () => {
      for (const at of range(20)) await writer.zadd('board', -1 - at, `new${at}`);
      return true;
    })();
    const added: number[] = [];
    for (let isOver = false; !isOver;) {
      isOver = await Promise.race([writes, Promise.resolve(false)]);
      const ranks = range(20).map(async (at) => Number(await reader.zrank('board', `m${14 * at}`)) - 14 * at);
      added.push(...(await Promise.all(ranks)));
    }
    t.strictSame(
      added,
      added.toSorted((a, b) => a - b),
    );
    t.equal(added.at(-1), 20);
  });

  await t.test('MGET never sees a key that moves between shards twice, or not at all', async (t) => {
    const keys = ['a', 'b', 'c'] as const;
    await writer.set('a', 'token');
    const moves = (async () => {
      for (const at of range(30)) await writer.rename(keys[at % 3] ?? '', keys[(at + 1) % 3] ?? '');
      return true;
    })();
    const counts = new Set<number>();
    while (!(await Promise.race([moves, Promise.resolve(false)]))) {
      counts.add((await reader.mget(...keys)).filter((value) => value !== null).length);
    }
    t.strictSame([...counts], [1]);
  });

  for (const fault of ['stall', 'kill'] as const) {
    await t.test(`a pipeline keeps its order when it meets a leader after ${fault}()`, async (t) => {
      const keys = range(24).map((at) => `${fault}:${at}`);
      await Promise.all(keys.map((key) => writer.set(key, '0')));
      const store = must(cluster.stores[2], 'the third store');
      await store[fault]();
      const replies = await Promise.all(
        keys.map((key) => Promise.all([writer.get(key), writer.incr(key), writer.get(key), writer.mget(key, 'none')])),
      );
      t.strictSame(
        replies,
        keys.map(() => ['0', 1, '1', ['1', null]]),
      );
      await store.start();
    });
  }
});
