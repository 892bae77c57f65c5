import { Client, credentials } from '@grpc/grpc-js';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { Server, type Socket } from 'node:net';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { encodePreamble, preambleBytes } from '../../../src/net/transport/frames/frame_format.js';
import { startGrpcServer, type GrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { unknownConnectionsMax } from '../../../src/net/transport/limits.js';
import { PortListener } from '../../../src/net/transport/port/port_listener.js';
import { SocketServer } from '../../../src/net/transport/port/socket_server.js';
import { echoMethod, echoService } from './support/echo.js';
import { dialRaw } from './support/raw.js';

async function start(acceptFrames: (socket: Socket, preamble: Buffer) => void): Promise<GrpcServer> {
  return startGrpcServer({
    address: '127.0.0.1:0',
    services: [echoService],
    acceptFrames,
    closeGraceMs: 50,
  });
}

function call(client: Client, request: Buffer): Promise<Buffer | undefined> {
  const { path, requestSerialize, responseDeserialize } = echoMethod.any;
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, (error, value) => {
      if (error === null) resolve(value);
      else reject(error);
    });
  });
}

/** Writes one byte at a time and lets the peer read each byte before it sends the next. */
async function writeSlowly(socket: Socket, bytes: Buffer): Promise<void> {
  for (const byte of bytes) {
    await new Promise((resolve) => socket.write(Buffer.of(byte), resolve));
    for (let turns = 0; turns < 3; turns++) await new Promise((resolve) => setImmediate(resolve));
  }
}

t.test('one port serves hosts and clients, and each gets every byte from the first on', async (t) => {
  const received: Buffer[] = [];
  const server = await start((socket, preamble) => {
    t.strictSame(preamble, encodePreamble('exchange'));
    socket.on('data', (chunk: Buffer) => received.push(chunk));
    socket.on('end', () => socket.end('bye'));
    socket.resume();
  });
  t.teardown(() => server.close());
  const client = new Client(`127.0.0.1:${server.port}`, credentials.createInsecure());
  t.teardown(() => client.close());
  const large = Buffer.alloc(3 * 1024 * 1024, 7);
  t.strictSame(await Promise.all([call(client, large), call(client, Buffer.from('small'))]), [
    large,
    Buffer.from('small'),
  ]);
  const socket = dialRaw(`127.0.0.1:${server.port}`);
  const all = Buffer.concat([encodePreamble('exchange'), Buffer.from('and what follows')]);
  await writeSlowly(socket, all);
  socket.end();
  const [answer] = (await once(socket, 'data')) as [Buffer];
  t.equal(answer.toString(), 'bye');
  t.strictSame(Buffer.concat(received), all);
});

t.test('a client whose first bytes come one by one is served', async (t) => {
  const server = await start(() => t.fail('not a host'));
  t.teardown(() => server.close());
  const socket = dialRaw(`127.0.0.1:${server.port}`);
  const preface = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
  await writeSlowly(socket, Buffer.from(`${preface}\0\0\0\x04\0\0\0\0\0`, 'latin1'));
  const [settings] = (await once(socket, 'data')) as [Buffer];
  t.equal(settings[3], 4, 'the server responds with its settings');
  socket.destroy();
  const session = connectHttp2(`http://127.0.0.1:${server.port}`);
  const stream = session.request({ ':path': '/nothing', ':method': 'POST' });
  const [headers] = (await once(stream, 'response')) as [Record<string, unknown>];
  t.ok(Number(headers[':status']) >= 200, 'a request that is not gRPC gets an HTTP status');
  stream.resume();
  session.destroy();
});

t.test('unidentified connections are closed at EOF, after a timeout, and when there are too many', async (t) => {
  const clock = new VirtualClock();
  let accepted = 0;
  const unexpectedCall = (): void => {
    accepted++;
  };
  const listener = new PortListener({ runtime: new VirtualRuntime(clock, 1), logger: silentLogger });
  listener.serve({ acceptFrames: unexpectedCall, acceptOther: unexpectedCall });
  await listener.listen('127.0.0.1:0');
  const { port } = listener;
  t.teardown(() => listener.close());
  const dial = async (bytes: Buffer): Promise<{ socket: Socket; closed: Promise<unknown> }> => {
    const socket = dialRaw(`127.0.0.1:${port}`);
    socket.on('error', () => undefined);
    socket.resume();
    const closed = once(socket, 'close');
    await once(socket, 'connect');
    if (bytes.length > 0) await new Promise((resolve) => socket.write(bytes, resolve));
    return { socket, closed };
  };
  const half = encodePreamble('exchange').subarray(0, preambleBytes - 1);
  const halfOpen = await dial(half);
  halfOpen.socket.end();
  await halfOpen.closed;
  const [silent, slow] = await Promise.all([dial(Buffer.alloc(0)), dial(half)]);
  // Connections are accepted in order, so once a later one has closed, the earlier ones have been accepted.
  const last = await dial(Buffer.alloc(0));
  last.socket.end();
  await last.closed;
  await clock.advance(10_000);
  await Promise.all([silent.closed, slow.closed]);
  const oldest = await dial(Buffer.alloc(0));
  const others = [];
  for (let i = 0; i < unknownConnectionsMax; i++) others.push(await dial(Buffer.alloc(0)));
  await oldest.closed;
  t.equal(others.filter(({ socket }) => socket.closed).length, 0, 'the others stay');
  t.equal(accepted, 0);
  for (const { socket } of others) socket.destroy();
});

t.test('closing destroys the connections of hosts after the grace period', async (t) => {
  const accepted: Socket[] = [];
  const server = await start((socket) => {
    accepted.push(socket);
    socket.on('error', () => undefined);
    socket.resume();
  });
  const socket = dialRaw(`127.0.0.1:${server.port}`);
  socket.on('error', () => undefined);
  socket.resume();
  socket.write(encodePreamble('exchange'));
  const silent = dialRaw(`127.0.0.1:${server.port}`);
  silent.on('error', () => undefined);
  silent.resume();
  while (accepted.length === 0) await new Promise((resolve) => setImmediate(resolve));
  const closed = Promise.all([once(socket, 'close'), once(silent, 'close')]);
  await server.close();
  await closed;
  t.ok(accepted[0]?.destroyed);
});

t.test('the listener of a server without hosts closes their connections', async (t) => {
  const server = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [],
    runtime: nodeRuntime(),
  });
  t.teardown(() => server.close());
  const socket = dialRaw(`127.0.0.1:${server.port}`);
  socket.on('error', () => undefined);
  socket.resume();
  socket.write(encodePreamble('exchange'));
  await once(socket, 'close');
  t.pass('closed');
});

/** Returns a function that returns the server on which listen() was last called. */
function captureServer(t: Test): () => Server {
  const listen = Reflect.get(Server.prototype, 'listen') as (...args: unknown[]) => Server;
  const servers: Server[] = [];
  t.intercept(Server.prototype, 'listen', {
    value(this: Server, ...args: unknown[]): Server {
      servers.push(this);
      return listen.apply(this, args);
    },
  });
  return () => must(servers.at(-1), 'a server is listening');
}

t.test('an accept error does not crash the process', async (t) => {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string): void => void warnings.push(text) };
  const boundServer = captureServer(t);
  const listener = new PortListener({ runtime: nodeRuntime(), logger });
  await listener.listen('127.0.0.1:0');
  const server = boundServer();
  // What Node.js does when accept() fails, for instance because the whole system is out of descriptors.
  server.emit('error', new Error('accept ENFILE'));
  t.strictSame(warnings, ['a connection could not be accepted']);
  await listener.close();
});

t.test('repeated accept errors do not crash a SocketServer either', async (t) => {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, text: string): void => void warnings.push(text) };
  const boundServer = captureServer(t);
  const one = await SocketServer.start({ address: '127.0.0.1:0', tls: null, logger, accept: () => undefined });
  const server = boundServer();
  for (let i = 0; i < 3; i++) server.emit('error', new Error('accept ENFILE'));
  t.strictSame(warnings, Array(3).fill('a connection could not be accepted'));
  await one.close();
});
