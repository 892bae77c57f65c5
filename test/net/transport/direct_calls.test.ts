import { EventEmitter, once } from 'node:events';
import {
  type ClientHttp2Stream,
  connect,
  constants,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
} from 'node:http2';
import { setImmediate } from 'node:timers/promises';
import { type sendUnaryData, status } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { type AuthResult, type Credentials, unrestricted } from '../../../src/access/authenticator.js';
import { hashToken } from '../../../src/access/token.js';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { GatewayService, GetRequest, GetResponse } from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { serverIsBusy, unauthenticated } from '../../../src/model/wire_errors.js';
import { frameMessage, parseStatus } from '../../../src/net/rpc/grpc_format.js';
import { gatewayRequestBounds, smallResponseBytesMax } from '../../../src/net/transport/limits.js';
import type { PlainUnaryCall } from '../../../src/net/transport/port/direct_calls.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { resetLimits } from '../../../src/net/transport/limits.js';

/* Each test runs with and without direct calls, and expects the same. */

/** The keyspace of a request tells the handler what to do. */
function encode(keyspace: string, keyBytes = 1): Buffer {
  return frameMessage(
    GatewayService.get.requestSerialize(GetRequest.create({ keyspace, key: Buffer.alloc(keyBytes) })),
  );
}

/** Admits only callers without a token, as if they had a certificate. */
function admit({ tokenHash }: Credentials): AuthResult {
  if (tokenHash === null) return unrestricted;
  const isEarly = tokenHash.equals(hashToken('early'));
  return { error: isEarly ? serverIsBusy('access_rules', 1) : unauthenticated('TOKEN_UNKNOWN') };
}

async function readHeaders(stream: ClientHttp2Stream): Promise<IncomingHttpHeaders> {
  return ((await once(stream.resume(), 'response')) as [IncomingHttpHeaders])[0];
}

async function start(t: Test, isDirect: boolean) {
  const calls: PlainUnaryCall<GetRequest>[] = [];
  const get = (call: PlainUnaryCall<GetRequest>, respond: sendUnaryData<GetResponse>): void => {
    calls.push(call);
    const { keyspace, key } = call.request;
    if (keyspace === 'fail') respond({ code: status.ABORTED, details: 'é 100%' });
    else if (keyspace !== 'wait') respond(null, GetResponse.create({ entry: { key } }));
  };
  const [requests, responses] = [new MemoryAccount({ bytesMax: 2 ** 24 }), new MemoryAccount({ bytesMax: 1_000 })];
  const service = { definition: { get: GatewayService.get }, implementation: { get }, bounds: gatewayRequestBounds };
  const server = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [{ ...service, callers: { clusterId: 7, admit }, directMethods: isDirect ? ['get'] : [] }],
    memory: { incoming: new MemoryAccount({ bytesMax: 20 * 2 ** 20 }), requests, responses },
    closeGraceMs: 0,
  });
  t.teardown(() => server.close());
  const dial = async (initialWindowSize = 65_535) => {
    const session = connect(`http://127.0.0.1:${server.port}`, { settings: { initialWindowSize } });
    t.teardown(() => session.destroy());
    await once(session, 'localSettings');
    return session;
  };
  const session = await dial();
  const common = { ':method': 'POST', ':path': GatewayService.get.path, 'content-type': 'application/grpc' };
  const open = (headers: OutgoingHttpHeaders = {}, on = session): ClientHttp2Stream =>
    on.request({ ...common, ...headers });
  const ping = (): Promise<unknown> => new Promise((resolve) => session.ping(resolve)).then(() => setImmediate());
  /** Sends each chunk in its own frame, and returns the status. */
  const ask = async (chunks: Buffer[], headers?: OutgoingHttpHeaders): Promise<string> => {
    const stream = open(headers).resume();
    let outcome = '';
    for (const event of ['response', 'trailers']) {
      stream.on(event, (received: Record<string, string>) => (outcome = parseStatus(received)?.message ?? outcome));
    }
    const closed = once(stream, 'close');
    for (const chunk of chunks) await new Promise((resolve) => stream.write(chunk, resolve)).then(ping);
    stream.end();
    await closed;
    return outcome;
  };
  const waitUntilFreed = async (): Promise<void> => {
    while (requests.freeBytes !== 2 ** 24 || responses.freeBytes !== 1_000) await ping();
  };
  return { calls, requests, session, dial, open, ping, ask, waitUntilFreed };
}

for (const isDirect of [true, false]) {
  const path = isDirect ? 'direct' : 'grpc-js';
  const small = encode('');

  t.test(`${path}: ordinary and unusual calls get their status, and free their memory`, async (t) => {
    const { ask, calls, waitUntilFreed } = await start(t, isDirect);
    const beforeMs = Date.now();
    t.match(await ask([small], { 'grpc-timeout': '5M', authorization: 'a' }), /^OK/);
    const [call] = calls;
    t.equal(call instanceof EventEmitter, !isDirect, 'the call takes the expected path');
    t.strictSame([call?.metadata.get('authorization'), call?.getAuthContext()], [['a'], {}]);
    t.equal(Math.round((Number(call?.getDeadline()) - beforeMs) / 60_000), 5);
    t.equal(await ask([encode('fail')]), 'ABORTED: é 100%');
    t.match(await ask([small], { 'grpc-timeout': '99999999H' }), /^OK/);
    t.match(await ask([small.subarray(0, 3), small.subarray(3)]), /^OK/);
    t.match(await ask([encode('', 100_000)]), /^OK/);
    for (const chunks of [[], [small, small], [small.subarray(0, 6)]]) t.match(await ask(chunks), /^UNIMPLEMENTED/);
    t.match(await ask([frameMessage(Buffer.of(18, 99))]), /^INVALID_ARGUMENT/);
    t.match(await ask([], { 'grpc-encoding': 'gzip' }), /^UNIMPLEMENTED/);
    t.equal(calls.length, 5);
    await waitUntilFreed();
  });

  t.test(`${path}: a call with wrong headers is rejected before its request arrives`, async (t) => {
    const { ask, calls, open, requests } = await start(t, isDirect);
    for (const [headers, code] of [
      [{ authorization: 'Bearer wrong' }, status.UNAUTHENTICATED],
      [{ authorization: 'Bearer é' }, status.UNAUTHENTICATED],
      [{ authorization: 'Bearer early' }, status.RESOURCE_EXHAUSTED],
      [{ authorization: 'Bearer wrong', 'skerry-cluster-id': '8' }, status.FAILED_PRECONDITION],
      [{ 'grpc-timeout': 'soon' }, status.INTERNAL],
    ] as const) {
      const stream = open(headers);
      const received = await readHeaders(stream);
      t.strictSame([received['grpc-status'], received['skerry-cluster-id']], [String(code), '7']);
      stream.write(small);
    }
    for (const type of ['application/grpc-web', 'application/grpc-web+proto', 'application/grpcx', 'text/plain']) {
      t.equal((await readHeaders(open({ 'content-type': type }).end(small)))[':status'], 415, type);
    }
    t.strictSame([calls.length, requests.bytes], [0, 0]);
    for (const type of ['application/grpc+proto', 'application/grpc; charset=utf-8']) {
      t.match(await ask([small], { 'content-type': type, 'skerry-cluster-id': '7', authorization: 'é' }), /^OK/);
    }
    t.strictSame(calls[0]?.metadata.get('authorization'), ['?'], 'an invalid header is not dropped');
  });

  t.test(`${path}: every response names the cluster`, async (t) => {
    const { open } = await start(t, isDirect);
    for (const body of [small, encode('fail'), frameMessage(Buffer.of(18, 99)), Buffer.alloc(0)]) {
      t.equal((await readHeaders(open().end(body)))['skerry-cluster-id'], '7');
    }
  });

  t.test(`${path}: a call ends at its deadline, however far its request has come`, async (t) => {
    const { calls, open, ping, waitUntilFreed } = await start(t, isDirect);
    const [timeout, expired] = [{ 'grpc-timeout': '20m' }, String(status.DEADLINE_EXCEEDED)];
    for (const sent of [0, 3, small.length]) {
      const stream = open(timeout);
      stream.write(small.subarray(0, sent));
      t.equal((await readHeaders(stream))['grpc-status'], expired);
      await waitUntilFreed();
      stream.end(small.subarray(sent));
      await ping().then(ping);
    }
    t.equal(calls.length, 0, 'a request that ends too late does not run');
    t.equal((await readHeaders(open(timeout).end(encode('wait'))))['grpc-status'], expired);
    await waitUntilFreed();
  });

  t.test(`${path}: large requests run one at a time, and one that can never fit is not retried`, async (t) => {
    const { ask, calls, open, ping, waitUntilFreed } = await start(t, isDirect);
    const MiB = 2 ** 20;
    const first = open().end(encode('wait', 11 * MiB));
    while (calls.length === 0) await ping();
    t.match(await ask([encode('fail', 3 * MiB)]), /^RESOURCE_EXHAUSTED/);
    t.match(await ask([small]), /^OK/);
    first.close(constants.NGHTTP2_CANCEL);
    await waitUntilFreed();
    t.match(await ask([encode('fail', 13 * MiB)]), /^ABORTED/);
    t.match(await ask([encode('', 15 * MiB)]), /^INVALID_ARGUMENT.* 14 MiB .*memory_bytes/);
    const beginning = encode('', 18 * MiB).subarray(0, 100);
    t.match(await ask([beginning]), /^INVALID_ARGUMENT.* 17 MiB .*memory_bytes/);
    t.match(await ask([beginning], { ':path': '/grpc.health.v1.Health/Check' }), /^INVALID_ARGUMENT.* 65536 bytes/);
    await waitUntilFreed();
  });

  t.test(`${path}: open requests and unread responses are bounded`, async (t) => {
    const { ask, dial, open, requests, waitUntilFreed } = await start(t, isDirect);
    const [idle, large] = [await dial(0), encode('', 2 * smallResponseBytesMax)];
    await once(open({}, idle).end(large), 'response');
    t.match(await ask([large]), /^UNKNOWN: response dropped/);
    t.match(await ask([small]), /^OK/);
    idle.destroy();
    await waitUntilFreed();
    requests.add(2 ** 24);
    t.match(await ask([large]), /^RESOURCE_EXHAUSTED/);
    requests.add(-(2 ** 24));
    await waitUntilFreed();
  });

  t.test(`${path}: a reset cancels its call, and many end the connection gracefully`, async (t) => {
    const { calls, open, ping, session } = await start(t, isDirect);
    const first = open().end(encode('wait'));
    while (calls.length === 0) await ping();
    first.close(constants.NGHTTP2_CANCEL);
    await new Promise<void>((resolve) => calls[0]?.once('cancelled', resolve));
    const codes: number[] = [];
    session.on('goaway', (code: number) => codes.push(code));
    while (codes.length === 0) {
      const streams = Array.from({ length: resetLimits.streamResetBurst / 10 }, () => open().end(encode('wait')));
      // The GOAWAY refuses the streams that follow it.
      const closed = Promise.allSettled(streams.map((stream) => once(stream, 'close')));
      await ping();
      for (const stream of streams) stream.close(constants.NGHTTP2_CANCEL);
      await closed;
    }
    t.equal(codes[0], constants.NGHTTP2_NO_ERROR);
  });
}
