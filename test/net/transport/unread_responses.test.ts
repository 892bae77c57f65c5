import { once } from 'node:events';
import { connect } from 'node:http2';
import { promisify } from 'node:util';
import { Client, credentials, Server, ServerCredentials, type ServiceDefinition, status } from '@grpc/grpc-js';
import t from 'tap';
import { smallResponseBytesMax } from '../../../src/net/transport/limits.js';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { limitOpenCalls, limitRequests } from '../../../src/net/transport/port/request_bounds.js';

const path = '/test/Ask';
let answer = Buffer.alloc(2_000);

t.test('new calls fail before unread responses can exhaust memory', async (t) => {
  const same = (bytes: Buffer): Buffer => bytes;
  const codecs = { requestSerialize: same, requestDeserialize: () => ({}), responseDeserialize: same };
  const method = { path, requestStream: false, responseStream: false, responseSerialize: () => answer, ...codecs };
  const definition: ServiceDefinition = limitRequests({ ask: method });
  const server = new Server({
    interceptors: [limitOpenCalls(new MemoryAccount(), new MemoryAccount({ bytesMax: 1_000 }))],
  });
  server.addService(definition, {
    ask: (_call: unknown, reply: (error: null, value: object) => void) => reply(null, {}),
  });
  const port = await promisify(server.bindAsync.bind(server))('127.0.0.1:0', ServerCredentials.createInsecure());
  const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure());
  t.teardown(() => {
    client.close();
    server.forceShutdown();
  });
  const ask = (): Promise<status> =>
    new Promise((resolve) => {
      client.makeUnaryRequest(path, same, same, Buffer.alloc(0), (error) => resolve(error?.code ?? status.OK));
    });
  t.equal(await ask(), status.OK);

  const idle = connect(`http://127.0.0.1:${port}`, { settings: { initialWindowSize: 0 } });
  const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' };
  const call = idle.request(headers);
  call.end(Buffer.alloc(5));
  await once(call, 'response');
  t.equal(await ask(), status.UNKNOWN);
  const large = answer;
  answer = Buffer.alloc(smallResponseBytesMax);
  t.equal(await ask(), status.OK, 'a small response is still sent');
  answer = large;
  idle.destroy();
  let last: status = status.UNKNOWN;
  while (last === status.UNKNOWN) last = await ask();
  t.equal(last, status.OK, 'capacity is released once the server sees the cancellation');
});
