import {
  Client,
  credentials,
  Metadata,
  type ServiceError,
  status,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { ReflectionService } from '@grpc/reflection';
import { HealthImplementation, service } from 'grpc-health-check';
import { once } from 'node:events';
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from 'node:http2';
import t from 'tap';
import { commandOpsMax, frameBytesMax, hashShardsMax } from '../../../src/base/limits.js';
import { AdminService, CreateKeyspaceRequest } from '../../../src/gen/skerry/v1/admin.js';
import { BatchWriteRequest, KvService } from '../../../src/gen/skerry/v1/kv.js';
import { RecoverService } from '../../../src/gen/skerry/v1/recover.js';
import { frameMessage, MessageParser } from '../../../src/net/rpc/grpc_format.js';
import { receiveWindowBytes } from '../../../src/net/rpc/limits.js';
import {
  requestNumbersMax,
  serverKeepaliveTimeMs,
  serverSilentIntervalsMax,
} from '../../../src/net/transport/limits.js';
import { type GrpcServer, startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { assertMatch } from '../../support/assertions.js';
import { furtherTest } from '../../support/rounds.js';

/** Tests the limits on the requests and the memory use of unauthenticated gRPC clients. */

/** A server that passes each request to `received`, and then ends the call as ABORTED. */
async function serve(t: Tap, received: (request: unknown) => void): Promise<GrpcServer> {
  const implementation: UntypedServiceImplementation = {};
  for (const name of ['batchWrite', 'createKeyspace', 'setKeyspacePolicy', 'plan']) {
    implementation[name] = (call: { request: unknown }, callback: (error: { code: number }) => void) => {
      received(call.request);
      callback({ code: status.ABORTED });
    };
  }
  const definitions = [KvService, AdminService, RecoverService];
  const services = definitions.map((definition) => ({ definition, implementation }));
  const server = await startGrpcServer({ address: '127.0.0.1:0', services, closeGraceMs: 0 });
  t.teardown(() => server.close());
  return server;
}

type Tap = Pick<typeof t, 'teardown'>;

/** Sends bytes as a request. Resolves to the status code. */
function send(t: Tap, { port }: GrpcServer, path: string, bytes: Buffer, options = {}): Promise<number> {
  const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), options);
  t.teardown(() => client.close());
  const same = (value: Buffer): Buffer => value;
  return new Promise((resolve) => {
    const end = (error: ServiceError | null): void => resolve(error?.code ?? 0);
    client.makeUnaryRequest(path, same, same, bytes, new Metadata(), end);
  });
}

const batchWrite = '/skerry.v1.Kv/BatchWrite';
const setPolicy = '/skerry.v1.Admin/SetKeyspacePolicy';

/** Encodes a length-delimited protobuf field. */
function field(number: number, content: Buffer): Buffer {
  const length = [0, 7, 14, 21].map((shift) => ((content.length >> shift) & 0x7f) | (shift < 21 ? 0x80 : 0));
  return Buffer.concat([Buffer.from([number * 8 + 2, ...length]), content]);
}

t.test('a request with too many elements is rejected before it is fully decoded', async (t) => {
  let received = 0;
  const server = await serve(t, () => received++);
  const empty = (number: number): Buffer => Buffer.alloc(requestNumbersMax + 2, Buffer.from([number * 8 + 2, 0]));
  t.equal(await send(t, server, batchWrite, empty(2)), status.INVALID_ARGUMENT, 'mutations');
  t.equal(await send(t, server, setPolicy, field(3, empty(2))), status.INVALID_ARGUMENT, 'rules within a policy');
  const bytes = field(2, Buffer.alloc(requestNumbersMax + 1, 1));
  t.equal(await send(t, server, '/skerry.v1.Recover/Plan', bytes), status.INVALID_ARGUMENT, 'packed numbers');
  t.equal(await send(t, server, setPolicy, bytes), status.ABORTED, 'a long text has no elements');
  t.equal(received, 1);
});

t.test('the largest legal requests pass', async (t) => {
  const received: unknown[] = [];
  const server = await serve(t, (request) => received.push(request));
  const key = Buffer.alloc(100, 'k');
  const mutation = { key, op: { $case: 'set', value: key }, tag: 7, expireInMs: 1e9, expiresAtMs: 0 } as const;
  const write = BatchWriteRequest.create();
  write.mutations = Array.from({ length: commandOpsMax }, () => mutation);
  write.checks = Array.from({ length: commandOpsMax }, () => ({ key, revision: 1e15 }));
  const keyspace = CreateKeyspaceRequest.create();
  keyspace.splitKeys = Array.from({ length: hashShardsMax }, () => key);
  t.equal(await send(t, server, batchWrite, Buffer.from(BatchWriteRequest.encode(write).finish())), status.ABORTED);
  const create = Buffer.from(CreateKeyspaceRequest.encode(keyspace).finish());
  t.equal(await send(t, server, '/skerry.v1.Admin/CreateKeyspace', create), status.ABORTED);
  assertMatch(t, received, [{ mutations: { length: commandOpsMax } }, { splitKeys: { length: hashShardsMax } }]);
});

t.test('compressed requests are rejected: a few bytes could become many megabytes', async (t) => {
  let received = 0;
  const server = await serve(t, () => received++);
  const bytes = Buffer.alloc(1024 * 1024);
  const gzip = { 'grpc.default_compression_algorithm': 2 };
  t.equal(await send(t, server, batchWrite, field(9, bytes), gzip), status.UNIMPLEMENTED);
  t.equal(received, 0);
});

/** Opens a raw HTTP/2 session that receives no response data until its window is opened. */
async function open(t: Tap, { port }: GrpcServer): Promise<ClientHttp2Session> {
  const session = connect(`http://127.0.0.1:${port}`, { settings: { initialWindowSize: 0 } });
  t.teardown(() => session.destroy());
  await once(session, 'localSettings');
  return session;
}

function call(session: ClientHttp2Session, path: string): ClientHttp2Stream {
  return session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' });
}

furtherTest(t, 'the requests of unfinished calls use bounded memory', async (t) => {
  const server = await serve(t, () => undefined);
  const session = await open(t, server);
  const large = frameMessage(Buffer.alloc(requestNumbersMax - 2, Buffer.from([2 * 8 + 2, 0])));
  const answers: unknown[] = [];
  const calls = Array.from({ length: 64 }, () => call(session, batchWrite));
  for (const stream of calls) {
    stream.on('response', (headers) => answers.push(headers['grpc-status']));
    stream.write(large);
  }
  while (answers.length === 0) await new Promise((resolve) => session.ping(resolve));
  t.equal(answers[0], String(status.RESOURCE_EXHAUSTED));
  t.equal(await send(t, server, batchWrite, Buffer.alloc(0)), status.ABORTED, 'small ones pass');
  t.ok(answers.length < calls.length, 'the first ones are kept');
  for (const stream of calls) stream.close();
  await new Promise((resolve) => session.ping(resolve));
  t.equal(await send(t, server, batchWrite, large.subarray(5)), status.ABORTED, 'finished calls release their memory');
});

furtherTest(t, 'a server that stalls after a keepalive ping keeps the connection', async (t) => {
  const session = await open(t, await serve(t, () => undefined));
  await once(session, 'ping');
  // The server runs in this thread, so it reads the acknowledgement only after its timers have run.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, (serverSilentIntervalsMax + 1) * serverKeepaliveTimeMs);
  const events = ['ping', 'goaway', 'close'].map((name) => once(session, name).then(() => name));
  t.equal(await Promise.race(events), 'ping');
});

t.test('reflection stops reading requests while its responses are unread', async (t) => {
  const reflection: unknown = Reflect.get(new ReflectionService({}), 'v1');
  const prototype = Object.getPrototypeOf(reflection) as Record<'handleServerReflectionRequest', () => unknown>;
  const asked = t.capture(prototype, 'handleServerReflectionRequest', prototype.handleServerReflectionRequest);
  const session = await open(t, await serve(t, () => undefined));
  const questions = 1_000;
  const stream = call(session, '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo');
  stream.end(Buffer.concat(Array.from({ length: questions }, () => frameMessage(field(7, Buffer.alloc(0))))));
  // These calls follow all the requests, and their responses have no body that would need a window.
  for (let i = 0; i < 20; i++) await once(call(session, '/nothing').end(), 'response');
  const answered = asked().length;
  t.ok(answered > 0 && answered < 100, `${answered} responses are waiting`);

  const parser = new MessageParser(frameBytesMax);
  let answers = 0;
  stream.on('data', (chunk: Buffer) => (answers += parser.push(chunk).length));
  session.settings({ initialWindowSize: receiveWindowBytes });
  await once(stream, 'end');
  t.equal(answers, questions, 'the others get their responses later');
});

t.test('the health service does not store unknown service names', async (t) => {
  const prototype = HealthImplementation.prototype as unknown as Record<'addWatcher', () => void>;
  const watched = t.capture(prototype, 'addWatcher', prototype.addWatcher);
  const { port } = await serve(t, () => undefined);
  const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure());
  t.teardown(() => client.close());
  const watch = async (name: string): Promise<unknown> => {
    const method = service['Watch'];
    if (method === undefined) throw new Error('the health service has no watch');
    const { path, requestSerialize, responseDeserialize } = method;
    const stream = client.makeServerStreamRequest(path, requestSerialize, responseDeserialize, { service: name });
    stream.on('error', () => undefined);
    const [reply] = (await once(stream, 'data')) as unknown[];
    stream.cancel();
    return reply;
  };
  assertMatch(t, await watch('skerry.v1.Kv'), { status: 'SERVING' });
  for (const name of ['one', 'two', 'three']) assertMatch(t, await watch(name), { status: 'SERVICE_UNKNOWN' });
  t.equal(new Set(watched.args().map(([name]: readonly unknown[]) => name)).size, 2);
});
