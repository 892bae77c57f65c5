import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect, Socket } from 'node:net';
import t from 'tap';
import { assert } from '../../../src/base/assert.js';
import { type Logger, silentLogger } from '../../../src/base/logger.js';
import { ConnectionGuard } from '../../../src/net/transport/port/connection_guard.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { startHttpExchanges } from '../../../src/net/transport/port/http_exchanges.js';
import { SocketServer } from '../../../src/net/transport/port/socket_server.js';
import { encodePreamble } from '../../../src/net/transport/frames/frame_format.js';
import { assertThrows } from '../../support/assertions.js';

function recordErrors(): { logger: Logger; errors: string[] } {
  const errors: string[] = [];
  return { errors, logger: { ...silentLogger, error: ({ err }: { err?: unknown }) => void errors.push(String(err)) } };
}

function fail(): never {
  throw new TypeError('a bug');
}

/** Sends the bytes, and resolves when the server has closed the connection. */
async function sendUntilClosed(port: number, bytes: Buffer | string): Promise<void> {
  const socket = connect(port, '127.0.0.1').on('error', () => undefined);
  socket.resume().write(bytes);
  await new Promise((resolve) => socket.once('close', resolve));
}

const address = '127.0.0.1:0';

t.test('an exception in a socket listener closes only that connection, and repeats are not logged', async (t) => {
  const { logger, errors } = recordErrors();
  const server = await SocketServer.start({ address, tls: null, logger, accept: (socket) => socket.on('data', fail) });
  t.teardown(() => server.close());
  await sendUntilClosed(server.port, 'a');
  await sendUntilClosed(server.port, 'b');
  t.strictSame(errors, ['TypeError: a bug']);
});

t.test('an exception in the frames of a client closes its connection', async (t) => {
  const { logger, errors } = recordErrors();
  const acceptFrames = (socket: Socket): void => void socket.on('data', fail).resume();
  const server = await startGrpcServer({ address, services: [], logger, acceptFrames });
  t.teardown(() => server.close());
  await sendUntilClosed(server.port, encodePreamble('client'));
  t.strictSame(errors, ['TypeError: a bug']);
});

t.test('an exception in an HTTP/1.1 handler closes its connection', async (t) => {
  const { logger, errors } = recordErrors();
  const server = await startHttpExchanges({ address, tls: null, logger }, fail);
  t.teardown(() => server.close());
  await sendUntilClosed(server.port, 'GET / HTTP/1.1\r\nhost: a\r\n\r\n');
  t.strictSame(errors, ['TypeError: a bug']);
});

t.test('an exception in a listener of an HTTP/2 stream closes its session', async (t) => {
  const { logger, errors } = recordErrors();
  const server = await startHttpExchanges({ address, tls: null, logger }, ({ body }) => body.on('data', fail));
  t.teardown(() => server.close());
  const session = connectHttp2(`http://${server.address}`).on('error', () => undefined);
  const stream = session.request({ ':method': 'POST' }).on('error', () => undefined);
  stream.resume().write('a');
  await new Promise((resolve) => session.once('close', resolve));
  t.strictSame(errors, ['TypeError: a bug']);
});

t.test('a rejected gRPC request that is cancelled in the same packet causes no exception', async (t) => {
  const { logger, errors } = recordErrors();
  const server = await startGrpcServer({ address, services: [], logger });
  t.teardown(() => server.close());
  const settings = '000000040000000000';
  // POST http://a/ without a content type, then RST_STREAM, then a ping whose response ends the test.
  const frames = [settings, '000006010400000001838684410161', '00000403000000000100000008', '000008060000000000'];
  const socket = connect(server.port, '127.0.0.1');
  const ping = Buffer.from('pingpong');
  socket.write(
    Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), Buffer.from(frames.join(''), 'hex'), ping]),
  );
  for (let received = ''; !received.includes('pingpong');) received += String((await once(socket, 'data'))[0]);
  socket.destroy();
  t.strictSame(errors, []);
});

void t.test('a failed assertion is not contained', (t) => {
  const socket = new Socket().on('data', () => assert(false, 'the state is wrong'));
  new ConnectionGuard(silentLogger).guardSocket(socket);
  assertThrows(t, () => socket.emit('data'), { name: 'AssertionError', message: 'the state is wrong' });
  t.end();
});

t.test('a frame of the wrong size after a GOAWAY does not abort the process', async (t) => {
  const frames = [
    '000000 04 00 00000000', // SETTINGS
    '000008 07 00 00000000 0000000000000000', // GOAWAY
    '000006 01 04 00000003 838684010178', // HEADERS: POST http://x/
    '000005 00 00 00000003 0000000000', // DATA
    '000002 05 56 00000000 9c9c', // PUSH_PROMISE, too short
  ];
  const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
  const packet = Buffer.concat([preface, Buffer.from(frames.join('').replaceAll(' ', ''), 'hex')]);
  const { logger, errors } = recordErrors();
  const grpc = await startGrpcServer({ address, services: [], logger });
  const http = await startHttpExchanges({ address, tls: null, logger }, fail);
  t.teardown(() => Promise.all([grpc.close(), http.close()]));
  for (const { port } of [grpc, http]) await sendUntilClosed(port, packet);
  t.strictSame(errors, []);
});
