import t from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { unrestricted } from '../../../src/access/authenticator.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { OpenStreams } from '../../../src/frontends/shared/index.js';
import { unauthenticated } from '../../../src/model/wire_errors.js';
import { audiences } from '../../../src/frontends/redis/channels.js';
import { noKeys } from '../../../src/frontends/redis/commands/command.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { Connection, type ClientSocket } from '../../../src/frontends/redis/connection.js';
import { transactionCommands } from '../../../src/frontends/redis/commands/transactions.js';
import type { Frontend, RedisSession } from '../../../src/frontends/redis/frontend.js';
import {
  awaitedKeysMax,
  unauthenticatedUnreadBytesMax,
  subscriptionsMax,
  transactionBytesMax,
  timeSliceMs,
  pendingRequestBytesMax,
  unreadBytesMax,
  unreadRepliesMax,
  watchedKeysMax,
} from '../../../src/frontends/redis/limits.js';
import { Statistics } from '../../../src/frontends/redis/monitoring/statistics.js';
import type { Task } from '../../../src/frontends/redis/slot_queues.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { until } from '../../placement/support/running_members.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';
import { WireClient } from './wire_client.js';
import { furtherTest } from '../../support/rounds.js';

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `name-${at}`);

/** Requires a token and accepts any. */
const admitWithToken: Frontend['admit'] = ({ tokenHash }) =>
  tokenHash === null ? { error: unauthenticated('MISSING') } : unrestricted;

/** Creates a connection whose commands stay pending until the test completes them. */
function heldConnection(
  wire: Partial<ClientSocket>,
  admit: Frontend['admit'] = () => unrestricted,
  memory: Frontend['memory'] = { incoming: new MemoryAccount(), commands: new MemoryAccount() },
  parts: Partial<Frontend> = {},
): { readonly connection: Connection; readonly tasks: Task[] } {
  const tasks: Task[] = [];
  const frontend = {
    runtime: nodeRuntime(),
    logger: silentLogger,
    commands,
    admit,
    streams: new OpenStreams(nodeRuntime(), () => true),
    memory,
    redirects: false,
    // Otherwise the order of the pipeline would hold back requests before the limits under test do.
    ordersPipelines: false,
    statistics: new Statistics(),
    settings: { slowMsMin: Infinity },
    queues: { submit: (task: Task) => tasks.push(task) },
    ...parts,
  } as unknown as Frontend;
  const nothing = (): void => undefined;
  const quiet = {
    writableLength: 0,
    write: () => true,
    pause: nothing,
    resume: nothing,
    end: nothing,
    destroy: nothing,
  };
  // Copy the descriptors, because the test's writableLength may be a getter.
  const whole = Object.defineProperties(quiet, Object.getOwnPropertyDescriptors(wire));
  return { tasks, connection: new Connection(frontend, 1, whole, { kind: 'anonymous' }) };
}

t.test('stops reading from a connection whose pending requests use too much memory', async (t) => {
  let resumed: () => void = () => undefined;
  const isRead = new Promise<void>((resolve) => (resumed = resolve));
  const seen = { isPaused: false };
  const { connection, tasks } = heldConnection({
    pause: () => (seen.isPaused = true),
    resume: () => resumed(),
  });
  const value = Buffer.alloc(1024 * 1024);
  const request = Buffer.concat([
    Buffer.from(`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${value.length}\r\n`),
    value,
    Buffer.from('\r\n'),
  ]);
  let sent = 0;
  for (; !seen.isPaused && sent < 100; sent++) connection.receive(request);
  t.equal(sent, pendingRequestBytesMax / value.length + 1);
  t.equal(tasks.length, sent - 1, 'the last one waits');
  for (const { settle } of tasks.splice(0)) settle('OK');
  await isRead;
  t.equal(tasks.length, 1);
});

t.test('disconnects a client with too many bytes of unread replies', async (t) => {
  const seen = { isCutOff: false };
  const { connection, tasks } = heldConnection({ destroy: () => (seen.isCutOff = true) });
  connection.receive(Buffer.from('GET k\r\n'.repeat(100)));
  t.equal(tasks.length, 100);
  const value = Buffer.alloc(8 * 1024 * 1024);
  // The first reply is late, so all others queue behind it.
  const [, ...others] = tasks;
  let answered = 0;
  for (; !seen.isCutOff && answered < others.length; answered++) others[answered]?.settle(value);
  t.equal(answered, unreadRepliesMax / value.length + 1);
  tasks[0]?.settle(value);
});

t.test('disconnects a client that waits to send its pipeline while the store waits for it to read', async (t) => {
  const clock = new VirtualClock();
  const streams = new OpenStreams(new VirtualRuntime(clock, 1), () => true);
  const warnings: unknown[] = [];
  const logger = { ...silentLogger, warn: (_fields: unknown, text?: string) => void warnings.push(text) };
  let unsentBytes = unreadBytesMax + 100;
  const wire = {
    get writableLength(): number {
      return unsentBytes;
    },
  };
  const { connection } = heldConnection(wire, undefined, undefined, { streams, logger });
  connection.receive(Buffer.from('GET'));
  await clock.advance(60_000);
  t.notOk(connection.isClosed, 'a client that can still send may pause');
  connection.receive(Buffer.from(' k\r\n'));
  for (unsentBytes--; unsentBytes > unreadBytesMax - 100; unsentBytes -= 40) await clock.advance(20_000);
  t.notOk(connection.isClosed, 'a slow reader is spared');
  await clock.advance(60_000);
  t.ok(connection.isClosed);
  t.match(warnings.join(), /shorter pipelines/);
});

const setRequest = (valueBytes: number): Buffer =>
  Buffer.from(`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${valueBytes}\r\n${'v'.repeat(valueBytes)}\r\n`);

t.test('pipelines share the memory of the store, and each connection can still run one command', async (t) => {
  const memory = { incoming: new MemoryAccount(), commands: new MemoryAccount({ bytesMax: 1_000_000 }) };
  const pipelines = [0, 1, 2, 3].map(() => heldConnection({}, undefined, memory));
  for (const { connection } of pipelines) for (let at = 0; at < 20; at++) connection.receive(setRequest(100_000));
  t.strictSame(
    pipelines.map(({ tasks }) => tasks.length),
    [5, 3, 1, 1],
  );
  for (const { connection } of pipelines) connection.kill();
  t.strictSame([memory.commands.bytes, memory.incoming.bytes], [0, 0]);
});

t.test('disconnects a client whose waiting replies overdraw the memory of the store', async (t) => {
  const memory = { incoming: new MemoryAccount(), commands: new MemoryAccount({ bytesMax: 60 * 2 ** 20 }) };
  const { connection, tasks } = heldConnection({}, undefined, memory);
  connection.receive(Buffer.from('GET k\r\n'.repeat(100)));
  const value = Buffer.alloc(8 * 2 ** 20);
  let answered = 0;
  while (!connection.isClosed && answered < 99) tasks[++answered]?.settle(value);
  t.strictSame([answered, memory.commands.bytes], [9, 0]);
});

t.test('incomplete requests and open transactions share the memory of the store', async (t) => {
  const memory = { incoming: new MemoryAccount({ bytesMax: 1_000_000 }), commands: new MemoryAccount() };
  const open = (input: Buffer) => {
    const written: string[] = [];
    const { connection } = heldConnection({ write: (bytes) => written.push(String(bytes)) > 0 }, undefined, memory);
    connection.receive(input);
    return { connection, written };
  };
  const multi = open(Buffer.concat([Buffer.from('MULTI\r\n'), setRequest(600_000)]));
  multi.connection.receive(setRequest(1));
  t.notMatch(multi.written.join(''), /^-/m, 'one request may exceed its fair share');
  const [large, small] = [open(setRequest(300_000).subarray(0, -9)), open(setRequest(1_000).subarray(0, -9))];
  t.match(large.written.join(''), /^-TRYAGAIN /);
  t.strictSame(small.written, []);
  large.connection.onClose();
  multi.connection.receive(Buffer.from('DISCARD\r\n'));
  t.ok(memory.incoming.bytes < 2_000);
  t.strictSame(open(setRequest(600_000).subarray(0, -9)).written, [], 'and then the next');
  t.match(open(setRequest(900_000).subarray(0, -9)).written.join(''), /^-ERR .*memory_bytes/);
});

t.test('rejects large requests from an unauthenticated client', (t) => {
  for (const begin of ['*11\r\n', '*2\r\n$4\r\nAUTH\r\n$16385\r\n']) {
    const written: string[] = [];
    const write = (bytes: Buffer): boolean => written.push(String(bytes)) > 0;
    heldConnection({ write }, admitWithToken).connection.receive(Buffer.from(begin));
    t.strictSame(written.splice(0), ['-NOAUTH Authentication required.\r\n']);
    // A client may pipeline a large request after AUTH.
    heldConnection({ write }, admitWithToken).connection.receive(Buffer.from(`AUTH token\r\n${begin}`));
    t.strictSame(written, ['+OK\r\n']);
  }
  t.end();
});

t.test('disconnects an unauthenticated client that does not read its replies at a low limit', (t) => {
  const seen = { isCutOff: false, unreadBytes: 0 };
  const wire = {
    get writableLength() {
      return seen.unreadBytes;
    },
    write: (bytes: Buffer) => (seen.unreadBytes += bytes.length) > 0,
    destroy: () => (seen.isCutOff = true),
  };
  const { connection } = heldConnection(wire, admitWithToken);
  for (let sent = 0; !seen.isCutOff && sent < 100; sent++) connection.receive(Buffer.from('GET k\r\n'.repeat(1_000)));
  t.ok(seen.isCutOff);
  t.ok(seen.unreadBytes <= unauthenticatedUnreadBytesMax);
  t.end();
});

t.test('a request of many empty arguments counts as large', (t) => {
  const written: string[] = [];
  const { connection } = heldConnection({ write: (bytes) => written.push(String(bytes)) > 0 });
  connection.receive(Buffer.from('*1048576\r\n$0\r\n\r\n'));
  t.strictSame(written, ['-ERR Protocol error: request is too large\r\n']);
  t.end();
});

furtherTest(t, 'rejects an oversized transaction and keeps the connection open', async (t) => {
  const { ports } = await redisFor(t);
  const client = new WireClient(ports[0] ?? 0);
  t.teardown(() => client.close());
  await client.call('MULTI');
  const value = 'x'.repeat(8 * 1024 * 1024);
  for (let bytes = value.length; bytes < transactionBytesMax; bytes += value.length) {
    t.equal(await client.call('SET', 'a', value), '+QUEUED');
  }
  t.match(await client.call('SET', 'a', value), /^-ERR a transaction can have at most 67108864 bytes/);
  t.match(await client.call('EXEC'), /^-EXECABORT/);
  t.equal(await client.call('EXISTS', 'a'), ':0');
});

furtherTest(t, 'limits the blocking keys, watched keys and subscriptions of a connection', async (t) => {
  const { connect } = await redisFor(t);
  const redis = connect();
  await assertRejects(t, redis.blpop(...names(awaitedKeysMax + 1), 0), {
    message: /^ERR a client can block on at most 1000 keys/,
  });
  await redis.watch(...names(watchedKeysMax));
  await redis.watch('name-0');
  await assertRejects(t, redis.watch('other'), { message: /^ERR a connection can watch at most 4096 keys/ });
  const words = { channel: 'subscribe', pattern: 'psubscribe', shard: 'ssubscribe' } as const;
  for (const audience of audiences) {
    const word = words[audience];
    const listener = connect();
    const max = subscriptionsMax[audience];
    t.equal(await listener[word](...names(max)), max);
    t.equal(await listener[word]('name-0'), max);
    await assertRejects(t, listener[word]('other'), {
      message: `ERR a connection can have at most ${max} subscriptions of each kind`,
    });
  }
});

t.test('replies to the requests before a malformed one first', async (t) => {
  const { ports } = await redisFor(t);
  const client = new WireClient(ports[0] ?? 0);
  t.teardown(() => client.close());
  client.write('*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n*2\r\n$4\r\nKEYS\r\n$1\r\n*\r\nGET a\r\n*1\r\n!\r\nGET a\r\n');
  t.equal(await client.next(), '+OK');
  t.equal(await client.next(), '*1 $1 a');
  t.equal(await client.next(), '$1 1');
  t.equal(await client.next(), "-ERR Protocol error: expected '$', got '!'");
});

t.test('executes the requests that a client sent before it closed its side', async (t) => {
  const { connect, ports } = await redisFor(t);
  const client = new WireClient(ports[0] ?? 0);
  for (const line of ['MULTI', 'SET a 1', 'EXEC', 'SET b 1']) client.send(...line.split(' '));
  client.end();
  const redis = connect();
  await until('all is written', async () => (await redis.get('b')) === '1');
  for (const reply of ['+OK', '+QUEUED', '*1 +OK', '+OK']) t.equal(await client.next(), reply);
});

t.test('a long transaction yields to the event loop', async (t) => {
  let nowMs = 0;
  let yields = 0;
  const nextTurn = (go: () => void): void => {
    yields++;
    setImmediate(go);
  };
  const run = (): number => (nowMs += timeSliceMs / 2 + 1);
  const part = { name: 'SLOW', args: [], command: { arity: 1, keys: noKeys, access: 'read', run } } as const;
  const nothing = (): undefined => undefined;
  const tx = {
    runAtomically: (command: () => unknown) => command(),
    releaseSavepoints: nothing,
    afterCommit: nothing,
  };
  const keys = { prepare: () => Promise.resolve(), tx };
  const session = {
    transaction: { commands: Array.from({ length: 10 }, () => part), bytes: 0, isBroken: false },
    watched: new Map(),
    failedWatch: null,
    frontend: { runtime: { nowMs: () => nowMs, nextTurn, random: () => 0.5 }, memory: {} },
    authorize: () => undefined,
    onKeys: (_keys: unknown, work: (found: unknown) => unknown) => work(keys),
  } as unknown as RedisSession;
  assertMatch(t, await transactionCommands['EXEC']?.run(session, []), { length: 10 });
  t.equal(yields, 4, 'after every second command');
});

t.test('QUIT closes the connection within a transaction, too', (t) => {
  const written: string[] = [];
  const write = (bytes: Buffer): boolean => written.push(String(bytes)) > 0;
  const { connection } = heldConnection({ write, end: () => written.push('end') });
  connection.receive(Buffer.from('MULTI\r\nQUIT\r\n'));
  t.equal(written.join(''), '+OK\r\n+OK\r\nend');
  t.end();
});
