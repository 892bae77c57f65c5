import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import t from 'tap';
import { frameBytesMax } from '../../../src/base/limits.js';
import type { Logger } from '../../../src/base/logger.js';
import { encodeFrameHeader, encodePreamble, framingVersion } from '../../../src/net/transport/frames/frame_format.js';
import { firstFrameBytesMax } from '../../../src/net/transport/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { dialRaw, envelope, frame, hello, nextEnvelope, RawStream, startRawServer } from './support/raw.js';
import { appendMessage, join, startHost } from './support/two_hosts.js';

/** Collects what is logged at warn and error. */
function loggerInto(lines: object[]): Logger {
  const keep = (fields: object, message: string): void => void lines.push({ ...fields, message });
  const nothing = (): void => undefined;
  const logger: Logger = {
    debug: nothing,
    info: nothing,
    warn: keep,
    error: keep,
    fatal: keep,
    child: () => logger,
  };
  return logger;
}

t.test('a host of another cluster is rejected, both sides log the reason, and the dialler backs off', async (t) => {
  const logged: object[] = [];
  const a = await startHost({ hostId: 1, clusterId: 7, logger: loggerInto(logged) });
  const b = await startHost({ hostId: 2, clusterId: 8, logger: loggerInto(logged) });
  t.teardown(() => Promise.all([a.stop(), b.stop()]));
  const refused = new Promise<void>((resolve) => {
    const timer = setInterval(() => {
      if (a.transport.stats()[0]?.rejection === null) return;
      clearInterval(timer);
      resolve();
    }, 5);
  });
  a.transport.setPeer(2, b.address);
  await refused;
  assertMatch(t, a.transport.stats(), [{ connected: false, rejection: 'refusedByPeer', framesSent: 1 }]);
  assertMatch(t, logged, [
    { reason: 'clusterMismatch', detail: 'host 1 belongs to cluster 7, host 2 to cluster 8' },
    { reason: 'refusedByPeer', detail: 'host 1 belongs to cluster 7, host 2 to cluster 8' },
  ]);
  t.strictSame([...a.recorder.events, ...b.recorder.events], []);
});

t.test('the dialling side validates the hello that it receives', async (t) => {
  const answers = [
    hello({ clusterId: 9, fromId: 2, toId: 1 }),
    hello({ fromId: 3, toId: 1 }),
    hello({ fromId: 2, toId: 4 }),
    hello({ fromId: 2, toId: 1, protocolVersion: 2 }),
    null,
  ];
  const reasons: unknown[] = [];
  for (const answer of answers) {
    const server = await startRawServer({ exchange: (stream) => stream.write(envelope({ hello: answer })) });
    const logged: object[] = [];
    const logger = loggerInto(logged);
    const done = new Promise<void>((resolve) => {
      logger.error = (fields) => {
        reasons.push('reason' in fields ? fields.reason : null);
        resolve();
      };
    });
    const a = await startHost({ hostId: 1, logger });
    a.transport.setPeer(2, server.address);
    await done;
    t.strictSame(a.recorder.events, []);
    await a.stop();
    server.stop();
  }
  t.strictSame(reasons, ['clusterMismatch', 'hostMismatch', 'hostMismatch', 'protocolMismatch', 'helloMissing']);
});

const preamble = encodePreamble('exchange');
const garbageConnections = [
  Buffer.alloc(10_000, 0x42),
  Buffer.concat([preamble, Buffer.of(9, 0, 0, 0, 1)]),
  Buffer.concat([preamble, encodeFrameHeader('data', firstFrameBytesMax + 1)]),
  Buffer.concat([preamble, frame(envelope({ hello: hello() }), 'rejection')]),
  Buffer.concat([preamble.subarray(0, -1), Buffer.of(7)]),
  Buffer.concat([encodePreamble('snapshot'), Buffer.alloc(10_000, 0xff)]),
];

t.test('the accepting side rejects mismatching hellos and garbage, and keeps serving', async (t) => {
  const a = await startHost({ hostId: 1 });
  const b = await startHost({ hostId: 2 });
  t.teardown(() => Promise.all([a.stop(), b.stop()]));
  await join(a, b);
  const firstFrames: [Buffer, RegExp][] = [
    [envelope({ hello: hello({ clusterId: 99 }) }), /cluster 99/],
    [envelope({ hello: hello({ clusterId: 0 }) }), /cluster 0/],
    [envelope({ hello: hello({ toId: 5 }) }), /asked for host 5/],
    [envelope({ hello: hello({ fromId: 3 }) }), /only the host with the lower id may dial/],
    [envelope({ hello: hello({ fromId: 2 }) }), /cannot be a peer/],
    [envelope({ hello: hello({ fromId: 0 }) }), /cannot be a peer/],
    [envelope({ hello: hello({ protocolVersion: 0 }) }), /protocol version 0/],
    [envelope({}), /no hello/],
    [Buffer.from('garbage that is no protobuf at all'), /malformed/],
    [Buffer.alloc(100_000, 0xff), /malformed/],
  ];
  for (const [first, reason] of firstFrames) {
    const stream = RawStream.dial(b.address, 'exchange');
    stream.write(first);
    assertMatch(t, await stream.over, { kind: 'refused', reason });
  }
  const snapshot = RawStream.dial(b.address, 'snapshot');
  snapshot.write(Buffer.alloc(1_000, 0xff));
  assertMatch(t, await snapshot.over, { kind: 'closed' });
  for (const bytes of garbageConnections) {
    const socket = dialRaw(b.address);
    socket.write(bytes);
    socket.on('error', () => undefined);
    socket.resume();
    await once(socket, 'close');
  }
  t.ok(a.transport.sendMessage(2, 1, appendMessage(1)));
  a.transport.flush();
  await b.recorder.until('message');
  t.equal(b.recorder.count('peerDown'), 0);
});

t.test('garbage after the hello closes only that stream', async (t) => {
  const b = await startHost({ hostId: 2 });
  t.teardown(() => b.stop());
  const garbage = [frame(Buffer.alloc(50, 0xff)), Buffer.alloc(50, 0xff), encodeFrameHeader('data', frameBytesMax + 1)];
  for (const [round, bytes] of garbage.entries()) {
    const stream = RawStream.dial(b.address, 'exchange');
    stream.write(envelope({ hello: hello() }));
    assertMatch(t, (await nextEnvelope(stream)).hello, { fromId: 2, toId: 1, clusterId: 7 });
    stream.socket.write(bytes);
    assertMatch(t, await stream.over, { kind: 'closed' });
    await b.recorder.until('peerDown', round + 1);
  }
});

t.test('a host with another framing version receives the local version and is rejected', async (t) => {
  const b = await startHost({ hostId: 2 });
  t.teardown(() => b.stop());
  const newer = Buffer.from(preamble);
  newer[newer.length - 2] = framingVersion + 1;
  const socket = dialRaw(b.address);
  const answer: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => answer.push(chunk));
  socket.write(newer);
  await once(socket, 'close');
  t.strictSame(Buffer.concat(answer), preamble);
  const server = createServer((incoming) => {
    incoming.on('error', () => undefined);
    incoming.end(newer);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close());
  const logger = loggerInto([]);
  const rejection = new Promise<object>((resolve) => (logger.error = resolve));
  const a = await startHost({ hostId: 1, logger });
  t.teardown(() => a.stop());
  a.transport.setPeer(3, `127.0.0.1:${(server.address() as AddressInfo).port}`);
  assertMatch(t, await rejection, { reason: 'refusedByPeer', detail: /framing version 2, this host version 1/ });
});
