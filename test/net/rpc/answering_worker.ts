import { parentPort, workerData } from 'node:worker_threads';
import { type handleUnaryCall, Server, ServerCredentials } from '@grpc/grpc-js';

/**
 * A server in a worker thread, which responds while the calling thread is blocked. The two threads
 * synchronize through `stage`.
 */
export const stages = { asked: 1, stalled: 2, answered: 3 } as const;

const bytes = (value: Buffer): Buffer => value;
export const echoMethod = {
  path: '/test.Echo/Echo',
  requestStream: false,
  responseStream: false,
  requestSerialize: bytes,
  requestDeserialize: bytes,
  responseSerialize: bytes,
  responseDeserialize: bytes,
} as const;

if (parentPort !== null) {
  const port = parentPort;
  const stage = workerData as Int32Array;
  const echo: handleUnaryCall<Buffer, Buffer> = (call, callback) => {
    Atomics.store(stage, 0, stages.asked);
    Atomics.wait(stage, 0, stages.asked);
    callback(null, call.request);
    // The response is sent at the end of this event loop iteration.
    setImmediate(() => setImmediate(() => Atomics.store(stage, 0, stages.answered)));
  };
  const server = new Server();
  server.addService({ echo: echoMethod }, { echo });
  server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (_error, bound) => port.postMessage(bound));
}
