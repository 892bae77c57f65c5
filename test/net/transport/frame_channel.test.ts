import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { frameBytesMax } from '../../../src/base/limits.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { Runtime } from '../../../src/base/runtime.js';
import type { RpcStream, StreamChannel } from '../../../src/net/rpc/channel.js';
import { dialFrames } from '../../../src/net/transport/frames/frame_channel.js';
import {
  encodeFrameHeader,
  encodePreamble,
  frameHeaderBytes,
  preambleBytes,
} from '../../../src/net/transport/frames/frame_format.js';
import { storeKeepalive, streamBytesInFlightMax } from '../../../src/net/transport/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { startRawServer, type RawStream } from './support/raw.js';
import { startHost } from './support/two_hosts.js';

const waitMs = 10_000;
const method = { path: '/unused', requestSerialize: (b: Buffer) => b, responseDeserialize: (b: Buffer) => b };

interface Owner {
  teardown(fn: () => unknown): unknown;
}

/** A stream with a record of its handler calls. */
class Received {
  readonly frames: string[] = [];
  readonly reasons: string[] = [];
  drained = 0;
  readonly stream: RpcStream<Buffer>;
  #waiting: (() => void)[] = [];

  constructor(channel: StreamChannel) {
    const wake = (): void => {
      const waiting = this.#waiting;
      this.#waiting = [];
      for (const each of waiting) each();
    };
    this.stream = channel.duplex(method, {
      frame: (bytes) => {
        this.frames.push(bytes.toString());
        wake();
      },
      drained: () => {
        this.drained++;
        wake();
      },
      closed: (reason) => {
        this.reasons.push(reason);
        wake();
      },
    });
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }
}

function channelTo(t: Owner, address: string, runtime: Runtime = nodeRuntime()): StreamChannel {
  const channel = dialFrames(runtime)(address);
  t.teardown(() => channel.close());
  return channel;
}

/** Starts a server that passes each connection to `accept`. */
async function listening(t: Owner, accept: (socket: Socket) => void): Promise<string> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket);
    socket.on('error', () => undefined);
    accept(socket);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

t.test('frames of all sizes go both ways, whole and in order', async (t) => {
  const got: number[] = [];
  const server = await startRawServer({
    client: (stream: RawStream) => {
      stream.on('data', (payload: Buffer) => {
        got.push(payload.length);
        stream.write(Buffer.from(`answer to ${payload.length}`));
      });
    },
  });
  t.teardown(() => server.stop());
  const channel = channelTo(t, server.address);
  t.equal(await channel.connected(waitMs), null);
  const received = new Received(channel);
  const sizes = [1, 300_000, 3 * 1024 * 1024];
  for (const size of sizes) received.stream.write(Buffer.alloc(size));
  await received.until(() => received.frames.length === sizes.length);
  t.strictSame(got, sizes);
  t.strictSame(
    received.frames,
    sizes.map((size) => `answer to ${size}`),
  );
});

t.test('a failed connection attempt reports the reason', async (t) => {
  const free = await listening(t, () => undefined);
  const gone = createServer().listen(0, '127.0.0.1');
  await once(gone, 'listening');
  const unusedAddress = `127.0.0.1:${(gone.address() as AddressInfo).port}`;
  gone.close();
  await once(gone, 'close');
  t.match(await channelTo(t, unusedAddress).connected(waitMs), /no connection to .*ECONNREFUSED/);
  t.match(await channelTo(t, 'no address').connected(waitMs), /no address is not host:port/);
  t.match(
    await channelTo(t, free).connected(50),
    /no connection to .* within 50 ms/,
    'the server accepts the connection but sends nothing',
  );
  const http = await listening(t, (socket) => void socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'));
  t.match(await channelTo(t, http).connected(waitMs), /does not use the Skerry protocol/);
  const host = await listening(t, (socket) => void socket.write(encodePreamble('exchange')));
  t.match(await channelTo(t, host).connected(waitMs), /expected a stream of kind client, but received exchange/);
  const closed = channelTo(t, free);
  const waiting = closed.connected(waitMs);
  closed.close();
  t.match(await waiting, /the channel was closed/);
  t.match(await closed.connected(waitMs), /the channel was closed/);
});

t.test('a host that serves no clients rejects them with the reason', async (t) => {
  const host = await startHost({ hostId: 1 });
  t.teardown(() => host.stop());
  const channel = channelTo(t, host.address);
  t.equal(await channel.connected(waitMs), null);
  const received = new Received(channel);
  await received.until(() => received.reasons.length > 0);
  t.strictSame(received.reasons, ['this server does not serve client operations']);
});

t.test('a stream reports its closure once with the reason, and not at all after cancel()', async (t) => {
  const sockets: Socket[] = [];
  const address = await listening(t, (socket) => {
    sockets.push(socket);
    socket.write(encodePreamble('client'));
    socket.resume();
  });
  const channel = channelTo(t, address);
  for (const [reason, end] of [
    [/the other side closed the stream/, (socket: Socket) => void socket.end()],
    [/ECONNRESET|closed/, (socket: Socket) => void socket.resetAndDestroy()],
    [/in the middle of a frame/, (socket: Socket) => void socket.end(encodeFrameHeader('data', 10))],
    [/exceeds the limit/, (socket: Socket) => void socket.write(encodeFrameHeader('data', frameBytesMax + 1))],
    [/unknown kind of frame/, (socket: Socket) => void socket.write(Buffer.alloc(frameHeaderBytes, 0xff))],
  ] as const) {
    t.equal(await channel.connected(waitMs), null, 'connected again');
    const received = new Received(channel);
    end(must(sockets.at(-1), 'a connection'));
    await received.until(() => received.reasons.length > 0);
    assertMatch(t, received.reasons, [reason]);
    t.equal(received.stream.write(Buffer.from('x')), true, 'the frame is discarded');
    const socket = must(sockets.at(-1), 'a connection');
    if (!socket.closed) await once(socket, 'close');
    t.equal(received.reasons.length, 1);
  }
  t.equal(await channel.connected(waitMs), null);
  const received = new Received(channel);
  received.stream.cancel();
  received.stream.cancel();
  await once(must(sockets.at(-1), 'a connection'), 'close');
  t.strictSame(received.reasons, []);
});

t.test('a stream is closed if its connection was lost before it was opened', async (t) => {
  let over: Promise<unknown> = Promise.resolve();
  const address = await listening(t, (socket) => {
    over = once(socket, 'close');
    socket.resume().end(encodePreamble('client'));
  });
  const channel = channelTo(t, address);
  t.equal(await channel.connected(waitMs), null);
  await over;
  const received = new Received(channel);
  t.strictSame(received.reasons, [], 'not from within the call');
  await received.until(() => received.reasons.length > 0);
  assertMatch(t, received.reasons, [/the other side closed the stream/]);
});

t.test('a server that does not read causes backpressure until it reads again', async (t) => {
  let server: Socket | null = null;
  const address = await listening(t, (socket) => {
    server = socket;
    socket.write(encodePreamble('client'));
    socket.pause();
  });
  const never: Runtime['every'] = () => ({ cancel: () => undefined });
  const channel = channelTo(t, address, { ...nodeRuntime(), every: never });
  t.equal(await channel.connected(waitMs), null);
  const received = new Received(channel);
  const chunk = Buffer.alloc(256 * 1024);
  let written = 0;
  while (received.stream.write(chunk)) {
    written += chunk.length;
    if (written > 64 * streamBytesInFlightMax) throw new Error('it takes everything');
    await new Promise((resolve) => setImmediate(resolve));
  }
  t.equal(received.drained, 0);
  (server as Socket | null)?.resume();
  await received.until(() => received.drained === 1);
  t.strictSame(received.reasons, []);
});

t.test('the connection to a silent store is closed after the configured number of intervals', async (t) => {
  const ticks: { periodMs: number; tick: () => void }[] = [];
  const every: Runtime['every'] = (periodMs, tick) => {
    ticks.push({ periodMs, tick });
    return { cancel: () => undefined };
  };
  let sentBytes = 0;
  let over: Promise<unknown> = Promise.resolve();
  const address = await listening(t, (socket) => {
    socket.write(encodePreamble('client'));
    socket.on('data', (chunk) => (sentBytes += chunk.length));
    over = once(socket, 'close');
  });
  const channel = channelTo(t, address, { ...nodeRuntime(), every });
  t.equal(await channel.connected(waitMs), null);
  const received = new Received(channel);
  t.strictSame(
    ticks.map(({ periodMs }) => periodMs),
    [storeKeepalive.intervalMs],
  );
  // The preamble arrived during the first interval.
  for (let i = 0; i < storeKeepalive.silentIntervalsMax; i++) ticks[0]?.tick();
  await new Promise((resolve) => setImmediate(resolve));
  t.strictSame(received.reasons, []);
  ticks[0]?.tick();
  await received.until(() => received.reasons.length > 0);
  assertMatch(t, received.reasons, [/received no data for 1500 ms/]);
  await over;
  t.ok(sentBytes > preambleBytes, 'it sent keepalives meanwhile');
});
