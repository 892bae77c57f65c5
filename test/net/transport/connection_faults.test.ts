import dns from 'node:dns';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect as connectHttp2, constants, createServer, type Http2Session } from 'node:http2';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { loadServerTls } from '../../../src/server/tls_settings.js';
import { dialGrpc } from '../../../src/net/rpc/grpc_channel.js';
import { TlsDialler } from '../../../src/net/tls/tls_dialler.js';
import { TlsFiles } from '../../../src/net/tls/tls_files.js';
import { TcpStream } from '../../../src/net/transport/frames/tcp_stream.js';
import { httpSilentChecksBeforePing, httpSilentChecksMax } from '../../../src/net/transport/limits.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { dial } from '../../../src/net/transport/port/host_port.js';
import { startHttpExchanges, superviseSession } from '../../../src/net/transport/port/http_exchanges.js';
import { SocketServer } from '../../../src/net/transport/port/socket_server.js';
import { startSilentServer } from '../../support/silent_server.js';
import { eventually } from '../../cluster/support.js';
import { followServerSockets } from '../../support/server_sockets.js';
import { echoMethod, echoService } from './support/echo.js';
import { testDirectory } from '../../support/test_directory.js';

/** Tests ordinary clients on a faulty network. Any error that a port does not handle fails this file. */

const runtime = nodeRuntime();
const directory = testDirectory(t);
await writeCertificates({ directory, hosts: ['127.0.0.1', 'dual.test'], users: ['ada'], days: 1 });
const ca = certificatePaths(directory, 'ca').cert;
const user = certificatePaths(directory, 'user-ada');
const settings = { ca, ...certificatePaths(directory, 'store'), requireCertificate: true, minVersion: '1.3' as const };
const serverTls = loadServerTls({ tls: settings, insecure: false }, 'store', runtime, silentLogger)?.accepting ?? null;
const credentials = { ca: readFileSync(ca), cert: readFileSync(user.cert), key: readFileSync(user.key) };

async function serveGrpc(test: Test, tls: boolean): Promise<number> {
  const options = { address: '127.0.0.1:0', services: [echoService], closeGraceMs: 0 };
  const server = await startGrpcServer({ ...options, tls: tls ? serverTls : null });
  test.teardown(() => server.close());
  return server.port;
}

async function serveHttp(test: Test, tls: boolean): Promise<number> {
  const options = { address: '127.0.0.1:0', tls: tls ? serverTls : null, logger: silentLogger };
  const server = await startHttpExchanges(options, (exchange) => exchange.respond(200, 'text/plain').end('ok'));
  test.teardown(() => server.close());
  return server.port;
}

/** Opens a connection that never closes by itself. If `alpn` is null, it does not use TLS. */
async function open(test: Test, port: number, alpn: string[] | null): Promise<{ tcp: Socket; socket: Socket }> {
  const tcp = connect({ port, host: '127.0.0.1', allowHalfOpen: true }).on('error', () => undefined);
  test.teardown(() => void tcp.destroy());
  await once(tcp, 'connect');
  if (alpn === null) return { tcp, socket: tcp.resume() };
  const socket = connectTls({ socket: tcp, host: '127.0.0.1', ALPNProtocols: alpn, ...credentials });
  await once(socket, 'secureConnect');
  return { tcp, socket: socket.on('error', () => undefined).resume() };
}

function frame(type: number, flags: number, streamId: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  const head = Buffer.from([0, 0, payload.length, type, flags, 0, 0, 0, streamId]);
  return Buffer.concat([head, payload]);
}

/** The frames of RFC 9113 §6, with uncompressed header fields (RFC 7541 §6.2.2). */
const preface = Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), frame(4, 0, 0)]);
const fields = { ':method': 'POST', ':scheme': 'http', ':authority': 'test', ':path': echoMethod.any.path };
const headerBlock = Object.entries({ ...fields, 'content-type': 'application/grpc' })
  .map(([name, value]) => `\0${String.fromCharCode(name.length)}${name}${String.fromCharCode(value.length)}${value}`)
  .join('');
const request = frame(1, 4, 1, Buffer.from(headerBlock));
const resetStream = (code: number): Buffer => frame(3, 0, 1, Buffer.from([0, 0, 0, code]));
const goAway = (code: number): Buffer => frame(7, 0, 0, Buffer.from([0, 0, 0, 0, 0, 0, 0, code]));

function allClosed(sockets: readonly Socket[], count: number): Promise<true> {
  const done = (): boolean => sockets.length === count && sockets.every((socket) => socket.destroyed);
  return eventually('the server has closed its sockets', () => done() || null, 30_000);
}

const ports = [
  { name: 'the gRPC port', serve: serveGrpc, tls: false, alpn: null },
  { name: 'the gRPC port with TLS', serve: serveGrpc, tls: true, alpn: ['h2'] },
  { name: 'the gRPC port, rejecting a client without TLS,', serve: serveGrpc, tls: true, alpn: null },
  { name: 'the gRPC port, with a TLS client without ALPN,', serve: serveGrpc, tls: true, alpn: [] },
  { name: 'the HTTP port', serve: serveHttp, tls: false, alpn: null },
  { name: 'the HTTP port with TLS', serve: serveHttp, tls: true, alpn: ['h2'] },
  { name: 'the HTTP port, with a TLS client without ALPN,', serve: serveHttp, tls: true, alpn: [] },
];

for (const { name, serve, tls, alpn } of ports) {
  t.test(`${name} survives a request that arrives together with its cancellation`, async (t) => {
    const port = await serve(t, tls);
    const accepted = followServerSockets(t, port);
    const codes = [constants.NGHTTP2_NO_ERROR, constants.NGHTTP2_CANCEL, constants.NGHTTP2_INTERNAL_ERROR];
    const endings = [...codes.map(resetStream), ...codes.map(goAway)];
    for (const ending of endings) {
      const { tcp, socket } = await open(t, port, alpn);
      const reacted = new Promise((resolve) =>
        socket.once('data', resolve).once('end', resolve).once('close', resolve),
      );
      socket.write(Buffer.concat([preface, request, ending]));
      await reacted;
      if (!tcp.destroyed) tcp.resetAndDestroy();
    }
    t.ok(await allClosed(accepted, endings.length));
  });
}

t.test('the gRPC port releases connections whose clients became silent, in every state', async (t) => {
  const beginnings = [preface, Buffer.concat([preface, request]), Buffer.concat([preface, goAway(0)])];
  const released = [null, ['h2']].map(async (alpn) => {
    const port = await serveGrpc(t, alpn !== null);
    const accepted = followServerSockets(t, port);
    for (const bytes of beginnings) (await open(t, port, alpn)).socket.write(bytes);
    t.ok(await allClosed(accepted, beginnings.length));
  });
  await Promise.all(released);
});

t.test('an idle HTTP/2 connection stays open only while its client acknowledges pings', async (t) => {
  const server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  const { port } = server.address() as AddressInfo;
  const accepted = followServerSockets(t, port);
  const client = connectHttp2(`http://127.0.0.1:${port}`).on('error', () => undefined);
  t.teardown(() => client.destroy());
  const [session] = (await once(server, 'session')) as [Http2Session];
  await once(session, 'localSettings');
  const socket = await eventually('the connection is accepted', () => accepted[0] ?? null);
  let check = (): void => undefined;
  const every = (_periodMs: number, fn: () => void): { cancel(): void } => {
    check = fn;
    return { cancel: () => undefined };
  };
  superviseSession(socket, session, { every });
  for (let checks = 0; checks < 2 * httpSilentChecksMax; checks += httpSilentChecksBeforePing + 1) {
    const { bytesRead } = socket;
    for (let count = 0; count <= httpSilentChecksBeforePing; count++) check();
    await eventually('the ping is acknowledged', () => socket.bytesRead > bytesRead || null);
  }
  t.notOk(socket.destroyed);
  // No acknowledgement can arrive within this loop.
  for (let count = 0; count <= httpSilentChecksMax; count++) check();
  t.ok(socket.destroyed);
});

t.test('a stream that is ended before the other side has responded releases its socket', async (t) => {
  const dialler = new TlsDialler(new TlsFiles({ ca, ...user }, runtime, () => undefined), 'any');
  const socket = dial((await startSilentServer(t)).address, dialler);
  t.teardown(() => void socket.destroy());
  new TcpStream(socket, 'snapshot', runtime).end();
  t.ok(await allClosed([socket], 1));
});

t.test('closing a TLS port closes the connections that are still in their handshake', async (t) => {
  const options = { address: '127.0.0.1:0', tls: serverTls, logger: silentLogger, accept: () => undefined };
  const server = await SocketServer.start(options);
  const accepted = followServerSockets(t, server.port);
  await open(t, server.port, null);
  const socket = await eventually('the connection is accepted', () => accepted[0] ?? null);
  const closed = server.close();
  t.ok(socket.destroyed);
  await closed;
});

const skip = process.platform === 'linux' ? false : 'only Linux has 127.0.0.2 by default';
t.test('TLS connects to a name whose first address refuses the connection', { skip }, async (t) => {
  const port = await serveGrpc(t, true);
  const addresses = ['127.0.0.2', '127.0.0.1'].map((address) => ({ address, family: 4 }));
  const lookup = (_name: string, _options: unknown, found: (error: null, all: dns.LookupAddress[]) => void): void =>
    void setImmediate(found, null, addresses);
  t.intercept(dns, 'lookup', { value: lookup });
  const dialler = new TlsDialler(new TlsFiles({ ca, ...user }, runtime, () => undefined), 'any');
  const socket = dial(`dual.test:${port}`, dialler);
  await t.resolves(once(socket, 'secureConnect'));
  socket.destroy();
  const channel = dialGrpc(runtime, dialler)(`dual.test:${port}`);
  t.teardown(() => channel.close());
  t.strictSame(await channel.unary(echoMethod.any, Buffer.from('hello'), { timeoutMs: 30_000 }), Buffer.from('hello'));
});
