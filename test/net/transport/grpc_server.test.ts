import { connect } from 'node:http2';
import { createConnection } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import {
  credentials,
  Client,
  makeClientConstructor,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { once } from 'node:events';
import t from 'tap';
import { KvService } from '../../../src/gen/skerry/v1/kv.js';
import { receiveWindowBytes } from '../../../src/net/rpc/limits.js';
import { startGrpcServer, type GrpcService } from '../../../src/net/transport/port/grpc_server.js';
import { AddressInUseError, BindError } from '../../../src/net/transport/port/host_port.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';

/** A one-time event that a test can await. */
class Latch<T> {
  readonly opened: Promise<T>;
  #resolve: ((value: T) => void) | null = null;

  constructor() {
    this.opened = new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  open(value: T): void {
    this.#resolve?.(value);
  }
}

/** A service with one method, whose calls finish when the test allows it. */
function echoService(onCall: (finish: () => void) => void): GrpcService {
  const definition: ServiceDefinition = {
    echo: {
      path: '/skerry.v1.Kv/Echo',
      requestStream: false,
      responseStream: false,
      requestSerialize: (value: Buffer) => value,
      requestDeserialize: (value: Buffer) => value,
      responseSerialize: (value: Buffer) => value,
      responseDeserialize: (value: Buffer) => value,
    },
  };
  const implementation: UntypedServiceImplementation = {
    echo: (call: { request: Buffer }, callback: (error: null, value: Buffer) => void) => {
      onCall(() => callback(null, call.request));
    },
  };
  return { definition, implementation };
}

function echo(client: Client, request: Buffer): Promise<Buffer> {
  const same = (value: Buffer): Buffer => value;
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest('/skerry.v1.Kv/Echo', same, same, request, (error, value) => {
      if (error === null && value !== undefined) resolve(value);
      else reject(error ?? new Error('no value'));
    });
  });
}

t.test('the error for an address in use names the address and a remedy', async (t) => {
  const first = await startGrpcServer({ address: '127.0.0.1:0', services: [] });
  t.teardown(() => first.close());
  const address = `127.0.0.1:${first.port}`;
  const error = await startGrpcServer({ address, services: [] }).then(
    () => null,
    (e: unknown) => e,
  );
  t.ok(error instanceof AddressInUseError);
  assertMatch(t, error, { message: new RegExp(`${address} is in use.*configure another address`) });
});

t.test('a bind error names the address', async (t) => {
  const error = await startGrpcServer({ address: '192.0.2.1:0', services: [] }).then(
    () => null,
    (e: unknown) => e,
  );
  t.ok(error instanceof BindError && !(error instanceof AddressInUseError));
  assertMatch(t, error, { message: /cannot listen at 192\.0\.2\.1:0/ });
});

t.test('the official health service follows setServing for the server and each service', async (t) => {
  const server = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [{ definition: KvService, implementation: {} }],
  });
  t.teardown(() => server.close());
  const { service } = await import('grpc-health-check');
  const HealthClient = makeClientConstructor(service, 'Health');
  const client = new HealthClient(`127.0.0.1:${server.port}`, credentials.createInsecure());
  t.teardown(() => client.close());
  const check = (name: string): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const call: unknown = client['check'];
      if (typeof call !== 'function') throw new Error('the health client has no check');
      Reflect.apply(call, client, [
        { service: name },
        (error: Error | null, reply: unknown) => (error === null ? resolve(reply) : reject(error)),
      ]);
    });
  assertMatch(t, await check(''), { status: 'SERVING' });
  assertMatch(t, await check('skerry.v1.Kv'), { status: 'SERVING' });
  server.setServing(false);
  assertMatch(t, await check(''), { status: 'NOT_SERVING' });
  assertMatch(t, await check('skerry.v1.Kv'), { status: 'NOT_SERVING' });
  await assertRejects(t, check('skerry.v1.Nothing'), { code: 5 });
});

t.test('the server advertises the large flow control window', async (t) => {
  const server = await startGrpcServer({ address: '127.0.0.1:0', services: [] });
  t.teardown(() => server.close());
  const session = connect(`http://127.0.0.1:${server.port}`);
  t.teardown(() => session.destroy());
  while (session.remoteSettings.initialWindowSize !== receiveWindowBytes) await once(session, 'remoteSettings');
  t.equal(session.remoteSettings.initialWindowSize, receiveWindowBytes, 'per stream');
  // A ping's acknowledgement comes after the window update that was sent before it.
  await new Promise((resolve) => session.ping(resolve));
  t.equal(session.state.remoteWindowSize, receiveWindowBytes, 'per connection');
});

t.test('close lets a call in progress finish and rejects new ones', async (t) => {
  const inProgress = new Latch<() => void>();
  const server = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [echoService((finish) => inProgress.open(finish))],
    closeGraceMs: 60_000,
  });
  const client = new Client(`127.0.0.1:${server.port}`, credentials.createInsecure());
  t.teardown(() => client.close());
  const reply = echo(client, Buffer.from('hello'));
  const finish = await inProgress.opened;
  const closed = server.close();
  t.equal(server.close(), closed, 'closing twice is closing once');
  finish();
  t.strictSame(await reply, Buffer.from('hello'));
  await closed;
  await assertRejects(t, echo(client, Buffer.from('again')), { code: 14 });
});

t.test('close aborts calls that outlast the grace period', async (t) => {
  const inProgress = new Latch<() => void>();
  const server = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [echoService((finish) => inProgress.open(finish))],
    closeGraceMs: 20,
  });
  const client = new Client(`127.0.0.1:${server.port}`, credentials.createInsecure());
  t.teardown(() => client.close());
  const outcome = echo(client, Buffer.from('hello')).then(
    () => 'answered',
    () => 'cut',
  );
  await inProgress.opened;
  await server.close();
  t.equal(await outcome, 'cut');
});

t.test('close() ends while the socket of a session that has failed is still open', async (t) => {
  for (let delay = 0; delay < 6; delay++) {
    const server = await startGrpcServer({ address: '127.0.0.1:0', services: [], closeGraceMs: 0 });
    const socket = createConnection({ host: '127.0.0.1', port: server.port, allowHalfOpen: true });
    socket.on('error', () => undefined).write('this is not the preface of an HTTP/2 connection');
    await once(socket, 'data');
    for (let i = 0; i < delay; i++) await setImmediate();
    await t.resolves(server.close(), `${delay} iterations after the response`);
    socket.destroy();
  }
});
