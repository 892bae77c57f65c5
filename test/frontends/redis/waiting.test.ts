import assert from 'node:assert/strict';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { SkerryError } from '../../../src/client/index.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { type RedisCommand, extractKeys } from '../../../src/frontends/redis/commands/command.js';
import type { Keys } from '../../../src/frontends/redis/data/keys.js';
import { distinctSlots } from '../../../src/frontends/redis/data/rows.js';
import { waitersMax } from '../../../src/frontends/redis/limits.js';
import type { Reply } from '../../../src/frontends/redis/protocol/reply.js';
import type { Request } from '../../../src/frontends/redis/protocol/request_parser.js';
import { waitElsewhere } from '../../../src/frontends/redis/waiters.js';
import { assertMatch, assertRejects, assertThrows } from '../../support/assertions.js';
import { blocked, queuesFor, redisFor } from './support.js';
import { WireClient } from './wire_client.js';
import { furtherTest } from '../../support/rounds.js';

function commandOf(line: string): { readonly command: RedisCommand; readonly args: Request } {
  const [name = '', ...words] = line.split(' ');
  return { command: must(commands[name], name), args: words.map((word) => Buffer.from(word)) };
}

function withTransaction(client: KeyspaceClient, transaction: KeyspaceClient['transaction']): KeyspaceClient {
  return new Proxy(client, {
    get: (target, name) => {
      const found: unknown = name === 'transaction' ? transaction : Reflect.get(target, name, target);
      return typeof found === 'function' ? (found.bind(target) as unknown) : found;
    },
  });
}

t.test('blocked clients receive elements from any store, in arrival order', async (t) => {
  const { connect, ports } = await redisFor(t, {}, 2);
  const [redis, other] = [connect(), connect(ports[1])];
  const waiting: Promise<[string, string] | null>[] = [];
  for (let at = 1; at <= 5; at++) {
    waiting.push(connect().blpop('none', 'jobs', 0));
    await blocked(redis, at);
  }
  await other.rpush('jobs', 0, 1, 2);
  await blocked(redis, 2);
  await other.rpush('jobs', 3, 4, 5);
  t.strictSame(
    await Promise.all(waiting),
    [0, 1, 2, 3, 4].map((job) => ['jobs', String(job)]),
  );
  t.strictSame(await other.lrange('jobs', 0, -1), ['5']);
});

t.test('a client blocks until its timeout, and its pipelined requests run afterwards', async (t) => {
  const { cluster, connect, ports } = await redisFor(t);
  const redis = connect();
  const client = new WireClient(ports[0] ?? 0);
  t.teardown(() => client.close());
  client.send('BLMOVE', 'from', 'to', 'LEFT', 'LEFT', '60');
  client.send('ECHO', 'after');
  client.send('BLMPOP', '60', '2', 'a', 'b', 'LEFT');
  await blocked(redis, 1);
  // A key of another type does not unblock the client.
  await redis.set('from', 'text');
  await cluster.advance(60_000);
  t.equal(await client.next(), '*-1');
  t.equal(await client.next(), '$5 after');
  await blocked(redis, 1);
  await cluster.advance(60_000);
  t.equal(await client.next(), '*-1');
  await blocked(redis, 0);
});

t.test('clients can block on sorted sets', async (t) => {
  const { connect } = await redisFor(t);
  const redis = connect();
  const lowest = connect().bzpopmin('none', 'scores', 0);
  await blocked(redis, 1);
  const highest = connect().bzpopmax('scores', 0);
  await blocked(redis, 2);
  await redis.zadd('scores', 1, 'a', 2, 'b', 3, 'c');
  t.strictSame(await lowest, ['scores', 'a', '1']);
  t.strictSame(await highest, ['scores', 'c', '3']);
});

t.test('a disconnected client takes no element', async (t) => {
  const { connect, ports } = await redisFor(t);
  const redis = connect();
  const clients = [new WireClient(ports[0] ?? 0), new WireClient(ports[0] ?? 0)];
  t.teardown(() => clients[1]?.close());
  for (const [at, client] of clients.entries()) {
    client.write('BRPOP jobs 0\r\nECHO after\r\n');
    await blocked(redis, at + 1);
  }
  // Node.js does not report the end of a connection while it has unread data.
  clients[0]?.send('ECHO', 'more');
  clients[0]?.close();
  await blocked(redis, 1);
  await redis.rpush('jobs', 'one');
  t.equal(await clients[1]?.next(), '*2 $4 jobs $3 one');
});

t.test('puts an element back if its client disconnects while it is being taken', async (t) => {
  let leave = (): void => undefined;
  // The blocked client disconnects just as a write is sent.
  const { queues, waiters } = await queuesFor(t, (client) => {
    const transaction: KeyspaceClient['transaction'] = (body, options) =>
      client.transaction(async (attempt) => {
        const result = await body(attempt);
        leave();
        return result;
      }, options);
    return withTransaction(client, transaction);
  });
  const run = (line: string): Promise<Reply> => {
    const { command, args } = commandOf(line);
    const work = (keys: Keys): Reply | Promise<Reply> => command.run(keys, args, { authorize: () => undefined });
    return new Promise((settle) => {
      queues.submit({ keys: [], slots: distinctSlots(args.slice(0, 1)), run: work, settle });
    });
  };
  for (const [fill, pop, look] of [
    ['RPUSH list a b c', 'BLPOP list 0', 'LRANGE list 0 -1'],
    ['RPUSH more a b c', 'BLMPOP 0 1 more RIGHT COUNT 2', 'LRANGE more 0 -1'],
    ['ZADD set 1 a 2 b', 'BZPOPMAX set 0', 'ZRANGE set 0 -1 WITHSCORES'],
  ] as const) {
    await run(fill);
    const before = await run(look);
    const { command, args } = commandOf(pop);
    await new Promise<void>((resolve) => {
      leave = waiters.wait(must(command.waiting, pop), args, extractKeys(command, args), () => resolve()).cancel;
    });
    t.strictNotSame(await run(look), before, `${pop} has taken something`);
    t.strictSame(await run(look), before);
  }
});

/** Pops for a client that leaves during the pop. The next transactions fail with these errors. */
async function leaveDuringPop(t: Test, failures: SkerryError[]) {
  let leave = (): void => undefined;
  let hasLeft = false;
  const errors: string[] = [];
  const failAfterLeaving = (client: KeyspaceClient): KeyspaceClient =>
    withTransaction(client, (body, options) => {
      const failure = hasLeft ? failures.shift() : undefined;
      if (failure !== undefined) return Promise.reject(failure);
      return client.transaction(async (attempt) => {
        const result = await body(attempt);
        leave();
        return result;
      }, options);
    });
  const logger = { ...silentLogger, error: (_: object, message: string) => void errors.push(message) };
  const { queues, waiters } = await queuesFor(t, failAfterLeaving, logger);
  const call = (line: string): Promise<Reply> => {
    const { command, args } = commandOf(line);
    const run = (keys: Keys): Reply | Promise<Reply> => command.run(keys, args, { authorize: () => undefined });
    return new Promise((settle) => queues.submit({ keys: [], slots: distinctSlots(args.slice(0, 1)), run, settle }));
  };
  await call('RPUSH jobs one');
  const { command, args } = commandOf('BLPOP jobs 0');
  const { cancel } = waiters.wait(must(command.waiting, 'it waits'), args, extractKeys(command, args), () => undefined);
  leave = (): void => {
    hasLeft = true;
    cancel();
  };
  await waiters.settled();
  return { errors, length: await call('LLEN jobs') };
}

t.test('an element is put back after an outage and a full quota', async (t) => {
  const codes = ['STORE_UNAVAILABLE', 'QUOTA_EXCEEDED'] as const;
  const failures = codes.map((code) => new SkerryError(code, 'it has failed'));
  t.strictSame(await leaveDuringPop(t, failures), { errors: [], length: 1 });
  t.strictSame(failures, []);
});

t.test('an element that may have been put back is not put back again', async (t) => {
  const outcome = await leaveDuringPop(t, [new SkerryError('UNDETERMINED', 'the outcome is unknown')]);
  assertMatch(t, outcome, { errors: [/it may be lost/], length: 0 });
});

t.test('logs an error if an element can never be put back', async (t) => {
  const outcome = await leaveDuringPop(t, [new SkerryError('INVALID_ARGUMENT', 'the command is invalid')]);
  assertMatch(t, outcome, { errors: [/failed to put back an element/], length: 0 });
});

t.test('on shutdown, an attempt in progress gets its element and all other clients must reconnect', async (t) => {
  const { queues, waiters } = await queuesFor(t);
  const { command, args } = commandOf('RPUSH jobs one');
  const push = (keys: Keys): Reply | Promise<Reply> => command.run(keys, args, { authorize: () => undefined });
  await new Promise((settle) => queues.submit({ keys: [], slots: distinctSlots(args.slice(0, 1)), run: push, settle }));
  const wait = (): Promise<Reply> => {
    const { command, args } = commandOf('BLPOP jobs 0');
    return new Promise((settle) => {
      waiters.wait(must(command.waiting, 'it waits'), args, extractKeys(command, args), settle);
    });
  };
  const waiting = [wait(), wait()];
  waiters.close();
  waiting.push(wait());
  t.strictSame(await Promise.all(waiting), [[Buffer.from('jobs'), Buffer.from('one')], waitElsewhere, waitElsewhere]);
  t.equal(waiters.count, 0);
});

furtherTest(t, 'a stream entry wakes few of the 200 consumers of a group, and a rewind serves all', async (t) => {
  const { queues, waiters } = await queuesFor(t);
  const run = (line: string): Promise<Reply> => {
    const { command, args } = commandOf(line);
    const work = (keys: Keys): Reply | Promise<Reply> => command.run(keys, args, { authorize: () => undefined });
    return new Promise((settle) =>
      queues.submit({ keys: [], slots: distinctSlots([Buffer.from('s')]), run: work, settle }),
    );
  };
  let attempts = 0;
  const wait = (consumer: number): Promise<Reply> => {
    const { command, args } = commandOf(`XREADGROUP GROUP g ${consumer} COUNT 1 BLOCK 0 STREAMS s >`);
    const waiting = must(command.waiting, 'it waits');
    const take: typeof waiting.take = (...found) => {
      attempts++;
      return waiting.take(...found);
    };
    return new Promise((settle) => waiters.wait({ ...waiting, take }, args, extractKeys(command, args), settle));
  };
  await run('XGROUP CREATE s g $ MKSTREAM');
  const reads = Array.from({ length: 200 }, (_, at) => wait(at));
  const entries = 20;
  await run('XLEN s');
  attempts = 0;
  for (let at = 0; at < entries; at++) {
    await run('XADD s * a 1');
    await reads[at];
  }
  // The first state that the watch delivers wakes all consumers.
  t.ok(attempts <= 2 * reads.length + 4 * entries, `${attempts} attempts`);
  await run('XGROUP SETID s g 0');
  await Promise.all(reads.slice(0, 2 * entries));
  t.equal(waiters.count, reads.length - 2 * entries);
  await run('XGROUP DESTROY s g');
  for (const reply of await Promise.all(reads.slice(2 * entries))) assert.match((reply as Error).message, /NOGROUP/);
});

t.test('an element moves from list to list through blocked clients', async (t) => {
  const { connect } = await redisFor(t);
  const redis = connect();
  const second = connect().blpop('b', 0);
  const first = connect().brpoplpush('a', 'b', 0);
  await blocked(redis, 2);
  await redis.lpush('a', 'x');
  t.equal(await first, 'x');
  t.strictSame(await second, ['b', 'x']);
});

t.test('an element that one client cannot take goes to the next', async (t) => {
  const { connect } = await redisFor(t);
  const redis = connect();
  await redis.set('text', 'x');
  const first = assertRejects(t, connect().blmove('jobs', 'text', 'LEFT', 'LEFT', 0), { message: /^WRONGTYPE/ });
  await blocked(redis, 1);
  const second = connect().blmove('jobs', 'done', 'LEFT', 'LEFT', 0);
  await blocked(redis, 2);
  await redis.lpush('jobs', 'one');
  await first;
  await blocked(redis, 0);
  t.equal(await second, 'one');
});

t.test('limits the number of blocked clients of a store', async (t) => {
  const { waiters } = await queuesFor(t);
  const { waiting } = must(commands['BLPOP'], 'BLPOP');
  const args = [Buffer.from('jobs'), Buffer.from('0')];
  const wait = (): (() => void) =>
    waiters.wait(must(waiting, 'it waits'), args, args.slice(0, 1), () => undefined).cancel;
  const leave = Array.from({ length: waitersMax }, wait);
  assertThrows(t, wait, { message: /^ERR this store already has 10000 blocked clients/ });
  leave[0]?.();
  leave.push(wait());
  for (const one of leave) one();
  t.equal(waiters.count, 0);
});
