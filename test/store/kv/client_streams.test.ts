import { once } from 'node:events';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { Runtime } from '../../../src/base/runtime.js';
import { encodePreamble } from '../../../src/net/transport/frames/frame_format.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { clientKeepalive, firstFrameBytesMax } from '../../../src/net/transport/limits.js';
import { TcpTransport } from '../../../src/net/transport/frames/tcp_transport.js';
import type { WireOp } from '../../../src/net/wire/kv_codec.js';
import {
  decodeBatchResponse,
  encodeBatchRequest,
  encodeValueResult,
  OpKind,
  ResultKind,
} from '../../../src/net/wire/kv_codec.js';
import type { BatchTarget } from '../../../store/kv/batch_stream.js';
import { ClientStreams } from '../../../store/kv/client_streams.js';
import { DeadlineWheel } from '../../../store/kv/deadline_wheel.js';
import { streamReplyBytesMax } from '../../../store/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { dialRaw, frame, RawStream } from '../../net/transport/support/raw.js';
import { furtherTest } from '../../support/rounds.js';

interface Owner {
  teardown(fn: () => unknown): unknown;
}

/** A listener for client streams, whose service responds to each operation with `answerBytes` bytes. */
class Port {
  readonly address: string;
  readonly clients: ClientStreams;
  answerBytes = 1;
  executed = 0;

  private constructor(address: string, clients: ClientStreams) {
    this.address = address;
    this.clients = clients;
  }

  static async open(t: Owner, runtime: Runtime = nodeRuntime(), max?: number): Promise<Port> {
    const answering: { port: Port | null } = { port: null };
    const service: BatchTarget = {
      checkTarget: () => null,
      execute: (op, caller) => {
        const port = must(answering.port, 'the port is open');
        port.executed++;
        runtime.nextTurn(() => caller.respond(op, ResultKind.get, encodeValueResult(Buffer.alloc(port.answerBytes))));
      },
      abandonLocks: () => undefined,
      readTime: () => ({ timeMs: 1, isVerified: true }),
      trackResponseBytes: () => undefined,
      flush: () => undefined,
      deadlines: new DeadlineWheel(runtime),
    };
    const clients = new ClientStreams(service, max);
    const transport = new TcpTransport({ hostId: 1, clusterId: 7, incarnation: 1, runtime, logger: silentLogger });
    const acceptFrames = transport.acceptor((stream, identity) => clients.accept(stream, identity));
    const settings = { address: '127.0.0.1:0', services: [], closeGraceMs: 50 };
    const server = await startGrpcServer({ ...settings, acceptFrames });
    t.teardown(async () => {
      await transport.close();
      await server.close();
    });
    return (answering.port = new Port(`127.0.0.1:${server.port}`, clients));
  }

  dial(t: Owner): RawStream {
    const stream = RawStream.dial(this.address, 'client');
    t.teardown(() => stream.close());
    return stream;
  }
}

/** Captures the keepalive timers of client connections, so that a test can fire them. */
function tickedBy(ticks: (() => void)[]): Runtime['every'] {
  return (periodMs, tick) => {
    if (periodMs === clientKeepalive.intervalMs) ticks.push(tick);
    return { cancel: () => undefined };
  };
}

function request(id: number, bodyBytes = 1): Buffer {
  const op: WireOp = {
    id,
    shardId: 1,
    confVer: 0,
    version: 0,
    timeoutMs: 0,
    consistency: 0,
    allowForward: false,
    kind: OpKind.get,
    body: Buffer.alloc(bodyBytes, 'k'),
  };
  return encodeBatchRequest(7, 1, [op]);
}

async function nextIds(stream: RawStream): Promise<number[]> {
  return decodeBatchResponse(await stream.next()).map(({ id }) => id);
}

t.test('a client’s first frame may exceed the limit for a host’s first frame', async (t) => {
  const port = await Port.open(t);
  const stream = port.dial(t);
  stream.write(request(1, firstFrameBytesMax + 1));
  t.strictSame(await nextIds(stream), [1]);
  stream.write(request(2));
  t.strictSame(await nextIds(stream), [2]);
});

t.test('a malformed frame closes only its own connection, with the reason', async (t) => {
  const port = await Port.open(t);
  const [good, bad] = [port.dial(t), port.dial(t)];
  good.write(request(1));
  t.strictSame(await nextIds(good), [1]);
  bad.write(Buffer.from([0xff, 0xff, 0xff]));
  assertMatch(t, await bad.over, { kind: 'refused', reason: /^malformed frame: / });
  good.write(request(2));
  t.strictSame(await nextIds(good), [2]);
});

furtherTest(t, 'the store stops reading from a client until it reads its responses', async (t) => {
  const port = await Port.open(t, { ...nodeRuntime(), every: tickedBy([]) });
  port.answerBytes = 1024 * 1024;
  const stream = port.dial(t);
  stream.socket.pause();
  // Each request spans several socket reads, so that reading can pause between any two requests.
  const requestBytes = 256 * 1024;
  const count = 256;
  for (let id = 1; id <= count; id++) stream.write(request(id, requestBytes));
  let [seen, unchangedPolls] = [-1, 0];
  while (unchangedPolls < 20) {
    await new Promise((resolve) => setTimeout(resolve, 10));
    unchangedPolls = port.executed === seen && seen * port.answerBytes >= streamReplyBytesMax ? unchangedPolls + 1 : 0;
    seen = port.executed;
  }
  t.ok(seen < count, `${seen} were read`);
  stream.socket.resume();
  const ids: number[] = [];
  while (ids.length < count) ids.push(...(await nextIds(stream)));
  t.equal(new Set(ids).size, count, 'all get a response eventually');
});

t.test('a client that never reads is disconnected even while the store has paused reading', async (t) => {
  const ticks: (() => void)[] = [];
  const port = await Port.open(t, { ...nodeRuntime(), every: tickedBy(ticks) });
  port.answerBytes = streamReplyBytesMax;
  const stream = port.dial(t);
  stream.socket.pause();
  const count = 64;
  for (let id = 1; id <= count; id++) stream.write(request(id, 256 * 1024));
  // The client notices the disconnect when RawStream writes its next keepalive.
  let isCut = false;
  stream.socket.once('close', () => (isCut = true));
  while (!isCut) {
    ticks[0]?.();
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  t.ok(port.executed < count, `${port.executed} were executed`);
});

t.test('a silent client is disconnected after the keepalive timeout', async (t) => {
  const ticks: (() => void)[] = [];
  const port = await Port.open(t, { ...nodeRuntime(), every: tickedBy(ticks) });
  const socket = dialRaw(port.address);
  t.teardown(() => socket.destroy());
  socket.on('error', () => undefined);
  socket.write(Buffer.concat([encodePreamble('client'), frame(request(1))]));
  await once(socket, 'data');
  const closed = once(socket, 'close');
  const tick = must(ticks[0], 'the connection ticks');
  // The first interval does not count as silent, because it had traffic.
  for (let i = 0; i < clientKeepalive.silentIntervalsMax; i++) tick();
  socket.write(frame(request(2)));
  let received = 0;
  await new Promise<void>((resolve) => {
    socket.on('data', (chunk: Buffer) => {
      received += chunk.length;
      if (port.executed === 2) resolve();
    });
  });
  t.ok(received > 0, 'it is still connected one interval earlier');
  for (let i = 0; i <= clientKeepalive.silentIntervalsMax; i++) tick();
  await closed;
});

t.test('a client above the connection limit is rejected until another disconnects', async (t) => {
  const port = await Port.open(t, nodeRuntime(), 2);
  const [first, second] = [port.dial(t), port.dial(t)];
  for (const stream of [first, second]) {
    stream.write(request(1));
    t.strictSame(await nextIds(stream), [1]);
  }
  assertMatch(t, await port.dial(t).over, { kind: 'refused', reason: /limit of 2 client connections/ });
  first.close();
  // The store notices the disconnect asynchronously.
  for (let answered = false; !answered;) {
    const stream = port.dial(t);
    stream.write(request(2));
    answered = await Promise.race([stream.over.then(() => false), nextIds(stream).then(() => true)]);
  }
  second.write(request(3));
  t.strictSame(await nextIds(second), [3]);
});

t.test('a stopping store closes its client connections', async (t) => {
  const port = await Port.open(t);
  const stream = port.dial(t);
  stream.write(request(1));
  t.strictSame(await nextIds(stream), [1]);
  port.clients.close();
  assertMatch(t, await stream.over, { kind: 'closed' });
});
