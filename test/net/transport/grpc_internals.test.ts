import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  Client,
  credentials,
  Server,
  ServerCredentials,
  type ServerWritableStream,
  type ServiceError,
  status,
} from '@grpc/grpc-js';
import t from 'tap';
import { z } from 'zod';
import { packageRoot } from '../../../src/base/package_root.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { addHttp2Options, resetCall, sliceResponses } from '../../../src/net/transport/port/http2_sessions.js';

/* The server's limits need five private fields of grpc-js. Without them, a server only logs a warning. */

const same = (value: Buffer): Buffer => value;
const path = '/skerry.v1.Kv/Stream';
const method = {
  ...{ path, requestStream: false, responseStream: true },
  ...{ requestSerialize: same, requestDeserialize: same, responseSerialize: same, responseDeserialize: same },
};

t.test('package.json pins the version of grpc-js that these tests run', async (t) => {
  const manifest = z.object({ version: z.string(), dependencies: z.record(z.string(), z.string()) });
  const read = (directory: string): z.infer<typeof manifest> =>
    manifest.parse(JSON.parse(readFileSync(join(packageRoot, directory, 'package.json'), 'utf8')));
  t.equal(read('.').dependencies['@grpc/grpc-js'], read('node_modules/@grpc/grpc-js').version);
});

t.test('grpc-js passes `commonServerOptions` to its HTTP/2 servers', async (t) => {
  const server = new Server();
  t.teardown(() => server.forceShutdown());
  let reads = 0;
  const settings = {
    get maxConcurrentStreams(): number {
      reads++;
      return 7;
    },
  };
  t.equal(addHttp2Options(server, { settings }), true);
  server.createConnectionInjector(ServerCredentials.createInsecure());
  t.ok(reads > 0, 'Node.js has read the options');
});

t.test('`http2Servers` leads to each call, and `call`, `nextCall` and `stream` to its stream', async (t) => {
  const found: boolean[] = [];
  let slices = 0;
  const stream = (call: ServerWritableStream<Buffer, Buffer>): void => {
    found.push(sliceResponses(call, 1_000, () => slices++));
    call.write(Buffer.alloc(2_500), () => {
      found.push(resetCall(call));
      if (found.includes(false)) call.emit('error', { code: status.INTERNAL });
    });
  };
  const server = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [{ definition: { stream: method }, implementation: { stream } }],
  });
  const client = new Client(`127.0.0.1:${server.port}`, credentials.createInsecure());
  t.teardown(() => {
    client.close();
    return server.close();
  });

  const call = client.makeServerStreamRequest(path, same, same, Buffer.alloc(0)).resume();
  const [{ code }] = (await once(call, 'error')) as [ServiceError];
  t.strictSame({ found, slices, code }, { found: [true, true], slices: 2, code: status.CANCELLED });
});
