import { once } from 'node:events';
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  createServer,
  type ServerHttp2Stream,
} from 'node:http2';
import type { AddressInfo } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { boundCalls } from '../../../src/net/transport/port/incoming_messages.js';

const bytesMax = 1_000;

/** Encodes a complete or truncated gRPC message. */
function message(length: number, sent = length): Buffer {
  const head = Buffer.alloc(5);
  head.writeUInt32BE(length, 1);
  return Buffer.concat([head, Buffer.alloc(sent)]);
}

t.test('incomplete gRPC messages use bounded memory', async (t) => {
  const server = createServer();
  const unfinished = new MemoryAccount({ bytesMax });
  server.on('session', (session) => {
    boundCalls(session, unfinished);
    // The server responds to each chunk that was not rejected.
    session.on('stream', (stream: ServerHttp2Stream) => {
      stream.respond();
      stream.on('data', () => void setImmediate().then(() => stream.closed || stream.write('.')));
      stream.on('error', () => undefined);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const dial = (): ClientHttp2Session => connect(`http://127.0.0.1:${port}`);
  const sessions = [dial(), dial()] as const;
  t.teardown(() => {
    for (const session of sessions) session.destroy();
    server.close();
  });
  const call = (session: ClientHttp2Session): ClientHttp2Stream =>
    session.request({ ':method': 'POST', ':path': '/a' }).on('error', () => undefined);
  const send = async (stream: ClientHttp2Stream, bytes: Buffer): Promise<'taken' | 'refused'> => {
    const end = new Promise<'taken' | 'refused'>((resolve) => {
      stream.once('data', () => resolve('taken')).once('close', () => resolve('refused'));
    });
    stream.write(bytes);
    const result = await end;
    // Node.js may hang if a call is closed from within an event of another call.
    await setImmediate();
    return result;
  };

  const [first, second] = sessions;
  const large = call(first);
  t.equal(await send(large, message(800, 550)), 'taken', 'one message may exceed its fair share');
  t.equal(await send(call(first), message(800, 150)), 'taken', 'and leaves a share to its connection');
  t.equal(await send(call(first), message(800, 100)), 'refused', 'the other calls of a connection count together');
  const other = call(second);
  t.equal(await send(other, Buffer.concat(Array.from({ length: 20 }, () => message(200)))), 'taken');
  t.equal(await send(other, message(800, 100)), 'taken', 'complete messages do not count');
  t.equal(await send(large, Buffer.alloc(240)), 'refused', 'no message may overdraw the account');
  const next = call(first);
  t.equal(await send(next, message(800, 600)), 'taken');
  next.close();
  await once(next, 'close');
  t.equal(await send(call(first), message(800, 600)), 'taken', 'finished calls release their memory');
});
