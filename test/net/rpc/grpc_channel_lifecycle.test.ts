import dns from 'node:dns';
import { once } from 'node:events';
import {
  createServer as createHttp2Server,
  type Http2Server,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import t, { type Test } from 'tap';
import type { Runtime } from '../../../src/base/runtime.js';
import type { RpcChannel } from '../../../src/net/rpc/channel.js';
import { dialGrpc, type IsWorthWaiting } from '../../../src/net/rpc/grpc_channel.js';
import { frameMessage } from '../../../src/net/rpc/grpc_format.js';
import {
  closeGraceMs,
  connectAttemptMs,
  connectionResetsMax,
  idlePingIntervalMs,
  pingIntervalMs,
  pingTimeoutMs,
  slowAcceptMsMax,
  slowPingMsMax,
} from '../../../src/net/rpc/limits.js';
import { eventually } from '../../cluster/support.js';
import { assertRejects } from '../../support/assertions.js';
import { followClientSockets } from '../../support/client_sockets.js';
import { echoMethod } from './answering_worker.js';

/** The channel uses real sockets, but its timers fire only when the test advances them. */
class ManualTimers implements Pick<Runtime, 'nextTurn' | 'after'> {
  readonly pending = new Set<{ readonly dueMs: number; readonly fn: () => void }>();
  #nowMs = 0;

  nextTurn(fn: () => void): void {
    setImmediate(fn);
  }

  after(delayMs: number, fn: () => void): { cancel(): void } {
    const timer = { dueMs: this.#nowMs + delayMs, fn };
    this.pending.add(timer);
    return { cancel: () => void this.pending.delete(timer) };
  }

  advance(ms: number): void {
    this.#nowMs += ms;
    for (const timer of [...this.pending]) if (timer.dueMs <= this.#nowMs && this.pending.delete(timer)) timer.fn();
  }
}

async function listen(test: Test, server: Server): Promise<number> {
  server.on('connection', (socket: Socket) => {
    socket.on('error', () => undefined);
    test.teardown(() => void socket.destroy());
  });
  test.teardown(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

/** A channel to an HTTP/2 server that completes no call, through a relay that can stop forwarding. */
async function setUp(test: Test, host = '127.0.0.1', isWorthWaiting?: IsWorthWaiting, callsMax?: number) {
  const server = createHttp2Server();
  server.on('stream', (stream: ServerHttp2Stream) => stream.on('error', () => undefined));
  const serverPort = await listen(test, server);
  const relayed: Socket[] = [];
  const relay = createServer({ allowHalfOpen: true }, (near) => {
    const far = connect(serverPort, '127.0.0.1').on('error', () => undefined);
    test.teardown(() => void far.destroy());
    near.pipe(far).pipe(near);
    relayed.push(near, far);
  });
  const port = await listen(test, relay);
  const sockets = followClientSockets(test, port);
  const timers = new ManualTimers();
  const channel = dialGrpc(timers, null, 'ping', isWorthWaiting, callsMax)(`${host}:${port}`);
  test.teardown(() => channel.close());
  const silence = (): void => relayed.forEach((socket) => socket.unpipe().resume());
  const released = async (): Promise<void> => {
    await eventually('the channel has destroyed its sockets', () => sockets.every((s) => s.destroyed) || null, 10_000);
    test.ok(sockets.length > 0, 'the channel had opened a socket');
    test.equal(timers.pending.size, 0, 'no timer is left');
  };
  return { server, channel, timers, silence, released };
}

/** Holds back name resolution, which keeps a socket in the state `connecting` as lost packets do. */
function delayLookups(test: Test): () => void {
  const waiting: (() => void)[] = [];
  const { lookup: real } = dns;
  const lookup = (name: string, options: dns.LookupAllOptions, found: unknown): void => {
    const resolve = (): void => void Reflect.apply(real, dns, ['127.0.0.1', options, found]);
    if (name === 'slow.test') waiting.push(resolve);
    else resolve();
  };
  test.intercept(dns, 'lookup', { value: lookup });
  return () => waiting.splice(0).forEach((resolve) => resolve());
}

function openStream(channel: RpcChannel): Promise<string> {
  return new Promise((closed) => channel.duplex(echoMethod, { frame: () => undefined, closed }));
}

t.test('a connection that completes after its attempt timed out does not crash the process', async (t) => {
  const finishLookups = delayLookups(t);
  const { channel, timers, released } = await setUp(t, 'slow.test');
  const connected = channel.connected(60_000);
  timers.advance(connectAttemptMs);
  finishLookups();
  t.match(await connected, /without a response/);
  await released();
  const again = channel.connected(60_000);
  finishLookups();
  t.equal(await again, null);
});

t.test('close() releases a socket that is still connecting, and fails its calls', async (t) => {
  delayLookups(t);
  const { channel, released } = await setUp(t, 'slow.test');
  const connected = channel.connected(60_000);
  const call = assertRejects(t, channel.unary(echoMethod, Buffer.alloc(1), { timeoutMs: 60_000 }), {
    name: 'RpcError',
  });
  channel.close();
  t.match(await connected, /the channel was closed/);
  await call;
  await released();
});

t.test('close() does not wait for a silent server to close its side', async (t) => {
  const { channel, silence, released } = await setUp(t);
  t.equal(await channel.connected(60_000), null);
  silence();
  channel.close();
  await released();
});

t.test('close() fails open calls after the grace period', async (t) => {
  const { channel, timers, silence, released } = await setUp(t);
  const closed = openStream(channel);
  t.equal(await channel.connected(60_000), null);
  silence();
  channel.close();
  timers.advance(closeGraceMs);
  t.match(await closed, /the channel was closed/);
  await released();
});

t.test('a stream fails when the server becomes silent after GOAWAY', async (t) => {
  const { server, channel, timers, silence, released } = await setUp(t);
  const closed = openStream(channel);
  const [stream] = (await once(server, 'stream')) as [ServerHttp2Stream];
  const session = stream.session as ServerHttp2Session;
  const acknowledged = once(session, 'goaway');
  session.goaway();
  await acknowledged;
  silence();
  timers.advance(closeGraceMs);
  t.match(await closed, /shutting down/);
  await released();
});

t.test('a dead connection is detected even if every call times out before a ping would', async (t) => {
  const { channel, timers, silence, released } = await setUp(t);
  t.equal(await channel.connected(60_000), null);
  silence();
  const timeoutMs = pingIntervalMs / 2;
  for (let elapsedMs = 0; elapsedMs < pingIntervalMs + pingTimeoutMs; elapsedMs += timeoutMs) {
    const call = assertRejects(t, channel.unary(echoMethod, Buffer.alloc(1), { timeoutMs }), { name: 'RpcError' });
    timers.advance(timeoutMs);
    await call;
    for (let turn = 0; turn < 10; turn++) await nextTurn();
  }
  await released();
});

t.test('a stream waits for a silent server while that is worthwhile, up to a limit', async (t) => {
  for (const worthMs of [3 * pingTimeoutMs, Infinity]) {
    let waitedMs = 0;
    const { channel, timers, silence, released } = await setUp(t, '127.0.0.1', () =>
      Promise.resolve(waitedMs < worthMs),
    );
    t.equal(await channel.connected(60_000), null);
    const closed = openStream(channel);
    silence();
    timers.advance(pingIntervalMs);
    for (waitedMs = -pingTimeoutMs; timers.pending.size > 0;) {
      waitedMs += pingTimeoutMs;
      timers.advance(pingTimeoutMs);
      await nextTurn();
    }
    t.equal(waitedMs, Math.min(worthMs, slowPingMsMax));
    t.match(await closed, /no response to a ping/);
    await released();
  }
});

t.test('a stream keeps its place in the listen queue of a server that is worth waiting for', async (t) => {
  const queue = createServer({ pauseOnConnect: true });
  const port = await listen(t, queue);
  const sockets = followClientSockets(t, port);
  const timers = new ManualTimers();
  const channel = dialGrpc(timers, null, 'ping', () => Promise.resolve(true))(`127.0.0.1:${port}`);
  t.teardown(() => channel.close());
  const queued = once(queue, 'connection');
  void openStream(channel);
  const [socket] = (await queued) as [Socket];
  await eventually('the kernel has connected', () => sockets.every((s) => !s.connecting) || null, 10_000);
  for (let ms = 0; ms < slowAcceptMsMax; ms += pingTimeoutMs) timers.advance(pingTimeoutMs);
  createHttp2Server()
    .on('stream', (stream: ServerHttp2Stream) => stream.on('error', () => undefined))
    .emit('connection', socket);
  t.equal(await channel.connected(60_000), null);
  t.equal(sockets.length, 1);
});

t.test('a dead connection is released although no call uses it', async (t) => {
  const { channel, timers, silence, released } = await setUp(t);
  t.equal(await channel.connected(60_000), null);
  silence();
  timers.advance(idlePingIntervalMs);
  timers.advance(pingTimeoutMs);
  await released();
});

t.test('a request that cannot be serialized leaves no stream or timer behind', async (t) => {
  const { channel, timers } = await setUp(t);
  t.equal(await channel.connected(60_000), null);
  const requestSerialize = (): Buffer => {
    throw new RangeError('not a uint32');
  };
  await assertRejects(t, channel.unary({ ...echoMethod, requestSerialize }, null, { timeoutMs: 60_000 }), RangeError);
  t.strictSame(
    [...timers.pending].map(({ dueMs }) => dueMs),
    [idlePingIntervalMs],
  );
});

const quickMethod = { ...echoMethod, path: '/test.Echo/Quick' };

/** Completes the calls of quickMethod. Returns the server's sessions, including future ones. */
function serveQuickCalls(server: Http2Server): ServerHttp2Session[] {
  const sessions: ServerHttp2Session[] = [];
  server.on('session', (session) => sessions.push(session.on('error', () => undefined)));
  server.on('stream', (stream: ServerHttp2Stream, headers) => {
    if (headers[':path'] !== quickMethod.path) return;
    stream.resume().once('end', () => {
      stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
      stream.once('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
      stream.end(frameMessage(Buffer.alloc(1)));
    });
  });
  return sessions;
}

function callQuickly(channel: RpcChannel): Promise<Buffer> {
  return channel.unary(quickMethod, Buffer.alloc(1), { timeoutMs: 60_000 });
}

t.test('finished calls are not reset, so the server keeps the connection', async (t) => {
  const { server, channel } = await setUp(t);
  const sessions = serveQuickCalls(server);
  // This is the default of nghttp2, which the servers of earlier releases may have.
  const streamResetBurst = 1_000;
  for (let calls = 0; calls < 2 * streamResetBurst; calls += 50) {
    await Promise.all(Array.from({ length: 50 }, () => callQuickly(channel)));
  }
  t.strictSame(
    sessions.map(({ closed, destroyed }) => closed || destroyed),
    [false],
  );
});

t.test('a connection is replaced before its stream ids run out, and stays until its last call ends', async (t) => {
  const { server, channel, released } = await setUp(t, '127.0.0.1', undefined, 3);
  const sessions = serveQuickCalls(server);
  const closed = openStream(channel);
  const [waiting] = (await once(server, 'stream')) as [ServerHttp2Stream];
  for (let call = 0; call < 6; call++) await callQuickly(channel);
  t.equal(sessions.length, 3);
  waiting.respond({ ':status': 200, 'grpc-status': '0' }, { endStream: true });
  t.equal(await closed, 'the other side ended the stream');
  await eventually(
    'both old connections are closed',
    () => sessions.slice(0, 2).every((s) => s.destroyed) || null,
    10_000,
  );
  channel.close();
  await released();
});

t.test('cancelled calls do not end a call that waits, but close() does', async (t) => {
  const { server, channel, timers, released } = await setUp(t);
  const sessions = serveQuickCalls(server);
  const closed = openStream(channel);
  const handlers = { frame: () => undefined, closed: () => undefined };
  for (let calls = 0; calls < 3 * connectionResetsMax; calls += 50) {
    const streams = Array.from({ length: 50 }, () => channel.duplex(echoMethod, handlers));
    await callQuickly(channel);
    for (const stream of streams) stream.cancel();
  }
  t.equal(sessions.length, 3);
  channel.close();
  timers.advance(closeGraceMs);
  t.match(await closed, /the channel was closed/);
  await released();
});

t.test('a call names its timeout, so that the server does not end a long wait at its own default', async (t) => {
  const { server, channel, timers } = await setUp(t);
  const call = channel.unary(echoMethod, Buffer.alloc(1), { timeoutMs: 600_000 });
  const [, headers] = (await once(server, 'stream')) as [unknown, Record<string, string>];
  t.equal(headers['grpc-timeout'], '601S');
  timers.advance(600_000);
  await assertRejects(t, call, { name: 'RpcError' });
});
