import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request as requestHttp1 } from 'node:http';
import { type ClientHttp2Stream, connect, constants } from 'node:http2';
import { request as requestHttps, type RequestOptions } from 'node:https';
import { connect as connectTcp } from 'node:net';
import { text } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { loadServerTls } from '../../../src/server/tls_settings.js';
import { httpStreamsMax } from '../../../src/net/transport/limits.js';
import { type HttpExchange, startHttpExchanges } from '../../../src/net/transport/port/http_exchanges.js';
import {
  getSocketIdentity,
  checkPeerCertificate,
  type ServerTls,
} from '../../../src/net/transport/port/tls_acceptor.js';
import { assertMatch } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

async function serve(t: Test, tls: ServerTls | null): Promise<string> {
  const answer = async (exchange: HttpExchange): Promise<void> => {
    const { method, url, headers, socket, body } = exchange;
    const caller = { identity: getSocketIdentity(socket), rejection: checkPeerCertificate(socket, tls) };
    const output = { method, url, name: headers['x-name'], body: await text(body), ...caller };
    exchange.respond(201, 'application/json').end(JSON.stringify(output));
  };
  const options = { address: '127.0.0.1:0', tls, logger: silentLogger };
  const server = await startHttpExchanges(options, (exchange) => void answer(exchange));
  t.teardown(() => server.close());
  return `${tls === null ? 'http' : 'https'}://${server.address}`;
}

type Client = (url: string, tls: Pick<RequestOptions, 'ca' | 'cert' | 'key'>) => Promise<unknown>;

/** A body that does not fit a window of HTTP/2, in both directions. */
const long = 'x'.repeat(300_000);

const overHttp1: Client = async (url, tls) => {
  const request = (url.startsWith('https') ? requestHttps : requestHttp1)(`${url}/a?b`, {
    ...{ ...tls, method: 'POST', agent: false, headers: { 'x-name': 'ada' } },
  });
  request.end(long);
  const [response] = (await once(request, 'response')) as [NodeJS.ReadableStream & { statusCode: number }];
  return { status: response.statusCode, ...(JSON.parse(await text(response)) as object) };
};

const overHttp2: Client = async (url, tls) => {
  const session = connect(url, tls);
  const stream = session.request({ ':method': 'POST', ':path': '/a?b', 'x-name': 'ada' });
  stream.end(long);
  const [headers] = (await once(stream, 'response')) as [{ ':status': number }];
  const answer = JSON.parse(await text(stream)) as object;
  session.close();
  // A server that stops while the session is closing resets the connection.
  await once(session, 'close');
  return { status: headers[':status'], ...answer };
};

const received = { status: 201, method: 'POST', url: '/a?b', name: 'ada', body: long, rejection: null };

t.test('clients of HTTP/1.1 and HTTP/2 are served at one port', async (t) => {
  const url = await serve(t, null);
  for (const client of [overHttp1, overHttp2]) assertMatch(t, await client(url, {}), received);
});

/** Returns a function that opens endless responses on one connection, and resolves with those that were accepted. */
async function serveEndless(t: Test, isMarked: boolean): Promise<(count: number) => Promise<ClientHttp2Stream[]>> {
  const server = await startHttpExchanges({ address: '127.0.0.1:0', tls: null, logger: silentLogger }, (exchange) => {
    if (isMarked) exchange.markLongLived();
    exchange.respond(200, 'text/plain');
  });
  const session = connect(`http://${server.address}`);
  t.teardown(() => (session.destroy(), server.close()));
  await once(session, 'remoteSettings');
  return async (count) => {
    const streams = Array.from({ length: count }, () => session.request());
    await Promise.allSettled(streams.map((stream) => once(stream, 'response')));
    return streams.filter(({ closed }) => !closed);
  };
}

t.test('long-lived responses can be replaced at once, and do not block other requests', async (t) => {
  const open = await serveEndless(t, true);
  for (const stream of await open(httpStreamsMax)) stream.close(constants.NGHTTP2_CANCEL);
  t.equal((await open(httpStreamsMax)).length, httpStreamsMax);
  t.equal((await open(1)).length, 1);
});

t.test('a connection survives the replacement of its requests at the limit on streams', async (t) => {
  const open = await serveEndless(t, false);
  const [kept, ...others] = await open(httpStreamsMax);
  for (const stream of others) stream.close(constants.NGHTTP2_CANCEL);
  await open(others.length - 1);
  t.equal((await open(1)).length, 1);
  t.equal(kept?.closed, false);
});

t.test('a connection whose request never ends is closed', async (t) => {
  const { hostname, port } = new URL(await serve(t, null));
  const socket = connectTcp(Number(port), hostname);
  socket.write('GET / HTTP/1.1\r\nhost: ');
  socket.resume();
  await once(socket, 'close');
});

t.test('both HTTP versions work with TLS and expose the client certificate', async (t) => {
  const directory = testDirectory(t);
  await writeCertificates({ directory, hosts: ['127.0.0.1'], users: ['ada'], days: 1 });
  const { cert: ca } = certificatePaths(directory, 'ca');
  const settings = { tls: { ca, ...certificatePaths(directory, 'store'), requireCertificate: true }, insecure: false };
  const tls = loadServerTls(
    { ...settings, tls: { ...settings.tls, minVersion: '1.3' } },
    'store',
    nodeRuntime(),
    silentLogger,
  );
  const url = await serve(t, tls?.accepting ?? null);
  const own = certificatePaths(directory, 'user-ada');
  const client = { ca: readFileSync(ca), cert: readFileSync(own.cert), key: readFileSync(own.key) };
  for (const call of [overHttp1, overHttp2]) {
    assertMatch(t, await call(url, client), { ...received, identity: { kind: 'user', name: 'ada' } });
    assertMatch(t, await call(url, { ca: client.ca }), { rejection: /requires a client certificate/ });
  }
});

t.test('the HTTP version is detected when the first bytes arrive one at a time', async (t) => {
  const url = new URL(await serve(t, null));
  const socket = connectTcp({ host: url.hostname, port: Number(url.port), noDelay: true });
  const answer = once(socket, 'data');
  for (const byte of 'POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 0\r\n\r\n') {
    await new Promise<void>((resolve) => socket.write(byte, () => resolve()));
  }
  t.match(String((await answer)[0]), /^HTTP\/1.1 201/);
  socket.destroy();
});
