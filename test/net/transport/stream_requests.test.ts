import { type ClientHttp2Session, type ClientHttp2Stream, connect, constants } from 'node:http2';
import { setImmediate } from 'node:timers/promises';
import { type ServerDuplexStream, status } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { Prng } from '../../../src/base/prng.js';
import { frameMessage } from '../../../src/net/rpc/grpc_format.js';
import { receiveWindowBytes } from '../../../src/net/rpc/limits.js';
import { streamRequestLimits } from '../../../src/net/transport/limits.js';
import { deferDecoding, DeferredRequest } from '../../../src/net/transport/port/deferred_request.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { rounds } from '../../support/rounds.js';

const KiB = 1024;
const MiB = 1024 * KiB;
const raw = (bytes: Buffer): Buffer => bytes;
const codecs = { requestSerialize: raw, requestDeserialize: raw, responseSerialize: raw, responseDeserialize: raw };
const method = { ...codecs, requestStream: true, responseStream: true } as const;
const definition = {
  plain: { ...method, path: '/test.Streams/plain' },
  deferred: deferDecoding({ ...method, path: '/test.Streams/deferred' }),
};

type Message = Buffer | DeferredRequest<Buffer>;

/** Both ends of a call. The server reads only when the test does. */
interface Call {
  readonly client: ClientHttp2Stream;
  readonly server: ServerDuplexStream<Message, Buffer>;
}

async function until(isDone: () => boolean): Promise<void> {
  while (!isDone()) await setImmediate();
}

async function serve(t: Test, bytesMax: number) {
  const account = new MemoryAccount({ bytesMax });
  const memory = { incoming: new MemoryAccount(), requests: account, responses: new MemoryAccount() };
  const accepted: Call['server'][] = [];
  const accept = (call: Call['server']): void => void accepted.push(call);
  const services = [{ definition, implementation: { plain: accept, deferred: accept } }];
  const server = await startGrpcServer({ address: '127.0.0.1:0', services, memory, closeGraceMs: 0 });
  const sessions: ClientHttp2Session[] = [];
  t.teardown(async () => {
    for (const session of sessions) session.destroy();
    await server.close();
  });
  const dial = async (): Promise<ClientHttp2Session> => {
    const session = connect(`http://127.0.0.1:${server.port}`, { maxSessionMemory: 1_000 }).on(
      'error',
      () => undefined,
    );
    sessions.push(session);
    await until(() => !session.connecting && session.remoteSettings.initialWindowSize === receiveWindowBytes);
    return session;
  };
  const open = async (session: ClientHttp2Session, name: keyof typeof definition = 'plain'): Promise<Call> => {
    const headers = { ':method': 'POST', ':path': definition[name].path, 'content-type': 'application/grpc' };
    const client = session.request(headers).on('error', () => undefined);
    await until(() => accepted.length > 0);
    return { client: client.resume(), server: must(accepted.pop(), 'a call') };
  };
  return { account, incoming: memory.incoming, dial, open };
}

function send({ client }: Call, bytes: number, fill = 0): void {
  client.write(frameMessage(Buffer.alloc(bytes, fill)));
}

/** Returns null if the call has been cancelled. */
async function read({ server }: Call): Promise<Message | null> {
  while (!server.cancelled) {
    const message = server.read() as Message | null;
    if (message !== null) return message;
    await setImmediate();
  }
  return null;
}

async function readBytes(call: Call): Promise<Buffer | null> {
  const message = await read(call);
  return message instanceof DeferredRequest ? message.decode(call.server) : message;
}

/** Resolves when the server has received all that flow control lets the client send. */
async function settle(session: ClientHttp2Session, account: MemoryAccount): Promise<void> {
  for (let calm = 0, bytes = -1; calm < 3; calm = bytes === account.bytes ? calm + 1 : 0) {
    ({ bytes } = account);
    await new Promise((resolve) => session.ping(resolve));
    await setImmediate();
  }
}

t.test('a request is charged from its arrival until the next one is read', async (t) => {
  const { account, dial, open } = await serve(t, 64 * MiB);
  const session = await dial();
  const call = await open(session);
  send(call, MiB);
  send(call, MiB);
  await settle(session, account);
  t.ok(account.bytes >= 2 * MiB, 'unread');
  await read(call);
  await settle(session, account);
  t.ok(account.bytes >= 2 * MiB - 16 * KiB, 'one is being handled, and none is read ahead');
  t.equal(call.server.readableLength, 0);
  await read(call);
  t.equal(account.bytes, MiB + 5);
  call.server.read();
  t.equal(account.bytes, 0);
});

t.test('flow control stops a caller that sends ahead, and everything arrives later', async (t) => {
  const { account, dial, open } = await serve(t, 32 * MiB);
  const [session, other] = [await dial(), await dial()];
  const calls: Call[] = [];
  for (let count = 0; count < 12; count++) calls.push(await open(session));
  const ending = await open(session);
  for (const call of calls) for (let at = 0; at < 4; at++) send(call, MiB, at);
  await until(() => session.remoteSettings.initialWindowSize === streamRequestLimits.narrowWindowBytes);
  await settle(session, account);
  t.ok(account.isFairShare(account.bytes), `${account.bytes} bytes of 48 MiB have arrived`);
  t.equal(other.remoteSettings.initialWindowSize, receiveWindowBytes, 'another caller keeps its window');
  send(ending, 2 * MiB);
  t.equal((await readBytes(ending))?.length, 2 * MiB, 'a stream that reads is not held back');
  for (const call of calls) {
    const fills = [];
    for (let at = 0; at < 4; at++) fills.push((await readBytes(call))?.at(-1));
    t.strictSame(fills, [0, 1, 2, 3]);
    call.server.read();
  }
  await until(() => session.remoteSettings.initialWindowSize === receiveWindowBytes);
  t.equal(account.refusals, 0);
});

t.test('a stream that has used more than a narrow window gets new credit when its window shrinks', async (t) => {
  const { account, dial, open } = await serve(t, 32 * MiB);
  const session = await dial();
  const [reading, ...unread] = [await open(session), await open(session), await open(session)];
  // HTTP/2 returns credit only once half of a window is used, so the caller's window becomes negative.
  send(reading, MiB);
  await read(reading);
  reading.server.read();
  for (const call of unread) for (let at = 0; at < 3; at++) send(call, MiB);
  await until(() => session.remoteSettings.initialWindowSize === streamRequestLimits.narrowWindowBytes);
  await settle(session, account);
  send(reading, 10);
  t.equal((await readBytes(reading))?.length, 10);
});

t.test('the caller that holds the most loses streams, although those of another are larger', async (t) => {
  const { account, dial, open } = await serve(t, 2 * MiB);
  const [greedy, modest] = [await dial(), await dial()];
  const kept = await open(modest);
  send(kept, 200 * KiB);
  await settle(modest, account);
  const calls: Call[] = [];
  for (let count = 0; count < 60; count++) calls.push(await open(greedy));
  for (const call of calls) send(call, 50 * KiB);
  await until(() => calls.some(({ client }) => client.rstCode === constants.NGHTTP2_ENHANCE_YOUR_CALM));
  await settle(greedy, account);
  t.ok(account.isFairShare(account.bytes));
  t.equal((await readBytes(kept))?.length, 200 * KiB);
});

t.test('one request may exceed the fair share, and a full account lets a stream end', async (t) => {
  const { account, dial, open } = await serve(t, 16 * MiB);
  const session = await dial();
  const [large, small] = [await open(session), await open(session)];
  send(large, 12 * MiB);
  await read(large);
  await settle(session, account);
  t.notOk(large.server.cancelled);
  large.server.read();
  account.add(16 * MiB);
  send(small, 10);
  await settle(session, account);
  t.equal((await readBytes(small))?.length, 10);
});

t.test('a handler that queues undecoded requests gets no further ones under pressure', async (t) => {
  const { account, dial, open } = await serve(t, 32 * MiB);
  const session = await dial();
  const call = await open(session, 'deferred');
  const queued: DeferredRequest<Buffer>[] = [];
  call.server.on('data', (message: DeferredRequest<Buffer>) => queued.push(message));
  for (let at = 0; at < 24; at++) send(call, MiB, at);
  await settle(session, account);
  t.ok(queued.length <= 5 && account.bytes >= queued.length * MiB, `${queued.length} are queued`);
  for (let at = 0; at < 24; at++) {
    await until(() => queued.length > 0);
    t.equal(queued.shift()?.decode(call.server)?.at(-1), at);
  }
  t.equal(account.bytes, 0);
});

const endings: Readonly<Record<string, (call: Call) => unknown>> = {
  cancellation: ({ client }) => client.close(constants.NGHTTP2_CANCEL),
  'reset without an error': ({ client }) => client.destroy(),
  success: ({ server }) => server.end(),
  error: ({ server }) => server.emit('error', { code: status.ABORTED }),
  'error after a response': ({ server }) => server.write(Buffer.of(1), () => server.emit('error', { code: 2 })),
  'closed connection': ({ client }) => client.session?.destroy(),
};

for (const [name, end] of Object.entries(endings)) {
  t.test(`the account is empty after this end: ${name}`, async (t) => {
    const { account, dial, open } = await serve(t, 64 * MiB);
    const session = await dial();
    const calls = [await open(session), await open(session, 'deferred')];
    for (const call of calls) for (const bytes of [100 * KiB, 1, 2, MiB]) send(call, bytes);
    for (const call of calls) await read(call);
    await settle(session, account);
    t.ok(account.bytes > 2 * MiB);
    for (const call of calls) end(call);
    await until(() => calls.every(({ server }) => server.cancelled));
    t.equal(account.bytes, 0);
  });
}

for (let seed = 1; seed <= rounds(20); seed++) {
  t.test(`random calls keep their order and their share, and leave nothing behind (seed ${seed})`, async (t) => {
    const prng = new Prng(seed);
    const pick = <T>(items: readonly T[]): T => must(items[prng.int(0, items.length - 1)], 'an item');
    const { account, incoming, dial, open } = await serve(t, pick([2, 8, 32]) * MiB);
    const sessions = [await dial(), await dial(), await dial()];
    const streamEndings = Object.values(endings).slice(0, -1);
    const calls = new Map<Call, Buffer[]>();
    let wrong = 0;
    for (let step = 0; step < 300; step++) {
      if (calls.size < 2 || prng.chance(0.08)) {
        calls.set(await open(pick(sessions), pick(['plain', 'deferred'] as const)), []);
      }
      const [call, sent] = pick([...calls]);
      if (call.client.closed || call.server.cancelled) calls.delete(call);
      else if (prng.chance(0.04)) {
        pick(streamEndings)(call);
        calls.delete(call);
      } else if (sent.length === 0 || prng.chance(0.65)) {
        const message = Buffer.alloc(prng.int(1, pick([8, 20 * KiB, 600 * KiB])), step);
        sent.push(message);
        const framed = frameMessage(message);
        const cut = prng.int(0, framed.length);
        for (const part of [framed.subarray(0, cut), framed.subarray(cut)]) call.client.write(part);
      } else if ((await readBytes(call))?.equals(must(sent.shift(), 'a message')) === false) wrong++;
      await setImmediate();
    }
    t.equal(wrong, 0);
    for (const session of sessions) await settle(session, account);
    t.ok(account.isFairShare(account.bytes), `${account.bytes} of ${account.bytesMax} bytes`);
    for (const call of calls.keys()) pick(streamEndings)(call);
    await until(() => account.bytes === 0);
    await until(() => sessions.every(({ remoteSettings }) => remoteSettings.initialWindowSize === receiveWindowBytes));
    for (const session of sessions) session.destroy();
    await until(() => incoming.bytes === 0);
    t.equal(account.bytes, 0);
  });
}
