import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { sendUnaryData, ServerDuplexStream, ServerUnaryCall } from '@grpc/grpc-js';
import t from 'tap';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import { streamBytesMax } from '../../src/embedded/limits.js';
import { SocketChannel } from '../../src/embedded/sockets/socket_channel.js';
import { SocketService } from '../../src/embedded/sockets/socket_service.js';
import { frameMessage } from '../../src/net/rpc/grpc_format.js';
import { assertRejects } from '../support/assertions.js';

const same = (bytes: Buffer): Buffer => bytes;
const codecs = { requestSerialize: same, requestDeserialize: same, responseSerialize: same, responseDeserialize: same };
const unary = { ...codecs, path: '/unary', requestStream: false, responseStream: false };
const duplex = { ...codecs, path: '/duplex', requestStream: true, responseStream: true };
const options = { timeoutMs: 60_000, headers: { name: 'value' } };

t.test('calls over a Unix socket', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'skerry-'));
  const path = join(directory, 'socket');
  const runtime = nodeRuntime();
  let accept: (call: ServerDuplexStream<Buffer, Buffer>) => void = () => undefined;
  const implementation = {
    unary: (call: ServerUnaryCall<Buffer, Buffer>, respond: sendUnaryData<Buffer>) => {
      const request = call.request.toString();
      if (request === 'fail') respond({ details: 'it failed' });
      else if (request !== 'hang') respond(null, Buffer.from(request + call.metadata.get('name').join()));
    },
    duplex: (call: ServerDuplexStream<Buffer, Buffer>) => accept(call),
  };
  const service = new SocketService([{ definition: { unary, duplex }, implementation }], {
    runtime,
    onRequest: () => undefined,
  });
  let unreachable = 0;
  const channel = new SocketChannel({ findPath: () => path, onUnreachable: () => unreachable++ }, runtime);
  t.teardown(async () => {
    channel.close();
    await service.close();
    rmSync(directory, { recursive: true });
  });
  const call = async (text: string): Promise<string> => String(await channel.unary(unary, Buffer.from(text), options));

  t.strictSame([await channel.connected(60_000), unreachable], ['no process serves the database yet', 1]);
  await service.listen(path);
  t.equal(await channel.connected(60_000), null);
  t.strictSame(await Promise.all([call(''), call('a ')]), ['value', 'a value']);
  await assertRejects(t, call('fail'), { failure: 'failed', message: 'it failed' });
  await assertRejects(t, channel.unary(unary, Buffer.from('hang'), { timeoutMs: 10 }), { failure: 'deadline' });
  await assertRejects(t, channel.unary({ ...unary, path: '/none' }, Buffer.of(), options), {
    failure: 'unimplemented',
  });

  for (const garbage of [Buffer.from('GET / HTTP/1.1\r\n\r\n'), frameMessage(Buffer.from('null'))]) {
    const socket = connect(path);
    socket.write(garbage);
    t.match(String(await once(socket, 'data')), /malformed request/);
    socket.destroy();
  }

  const accepted = new Promise<ServerDuplexStream<Buffer, Buffer>>((resolve) => (accept = resolve));
  let drained = (): void => undefined;
  const stream = channel.duplex(duplex, { frame: () => undefined, drained: () => drained(), closed: t.fail.bind(t) });
  const served = await accepted;
  served.pause();
  t.equal(stream.write(Buffer.alloc(4 * streamBytesMax)), false, 'a stream signals backpressure');
  served.resume();
  await Promise.all([once(served, 'data'), new Promise<void>((resolve) => (drained = resolve))]);
  stream.cancel();
  await once(served, 'cancelled');

  const pending = call('hang');
  await call('');
  await Promise.all([assertRejects(t, pending, { failure: 'failed' }), service.close()]);
});
