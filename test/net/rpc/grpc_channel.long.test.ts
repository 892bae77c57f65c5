import dns from 'node:dns';
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { Test } from 'tap';
import t from 'tap';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { sleep } from '../../../src/base/runtime.js';
import { BootstrapRequest, PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import type { RpcChannel } from '../../../src/net/rpc/channel.js';
import { dialGrpc } from '../../../src/net/rpc/grpc_channel.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { assertRejects } from '../../support/assertions.js';
import { startSilentServer } from '../../support/silent_server.js';
import { echoMethod, stages } from './answering_worker.js';

const runtime = nodeRuntime();

function dial(test: Test, address: string): RpcChannel {
  const channel = dialGrpc(runtime)(address);
  test.teardown(() => channel.close());
  return channel;
}

async function serve(test: Test, address: string): Promise<{ port: number; close: () => Promise<void> }> {
  const server = await startGrpcServer({ address, services: [], closeGraceMs: 0 });
  test.teardown(() => server.close());
  return server;
}

t.test('connecting to a silent server times out, and succeeds once the server responds', async (t) => {
  const server = await startSilentServer(t);
  const channel = dial(t, server.address);
  t.type(await channel.connected(10_000), 'string');
  await once(await server.first, 'close');
  server.wake((await serve(t, '127.0.0.1:0')).port);
  let failure = await channel.connected(10_000);
  // An attempt that started before the server woke up may still fail.
  if (failure !== null) failure = await channel.connected(10_000);
  t.equal(failure, null);
});

t.test('a malformed address fails like an unreachable one', async (t) => {
  for (const address of ['h1:400000', '10.0.0.256:4000', '']) {
    const channel = dial(t, address);
    t.match(await channel.connected(10_000), /host:port/, address);
    const call = channel.unary(PlacementService.bootstrap, BootstrapRequest.create(), { timeoutMs: 10_000 });
    await assertRejects(t, call, { name: 'RpcError' });
  }
});

t.test('a stream to a silent server is closed', async (t) => {
  const channel = dial(t, (await startSilentServer(t)).address);
  await new Promise<string>((closed) => {
    channel.duplex(PlacementService.storeSession, { frame: () => undefined, closed });
  });
});

const otherLoopback = process.platform === 'linux' ? false : 'only Linux has 127.0.0.2 by itself';
t.test('a server that restarts at another IP address is found by its name', { skip: otherLoopback }, async (t) => {
  let host = '127.0.0.2';
  const { lookup: real } = dns;
  const lookup = (
    name: string,
    options: dns.LookupAllOptions,
    found: (error: Error | null, found: dns.LookupAddress[]) => void,
  ): void => {
    if (name === 'member.test') found(null, [{ address: host, family: 4 }]);
    else real(name, options, found);
  };
  t.intercept(dns, 'lookup', { value: lookup });
  const before = await serve(t, `${host}:0`);
  const channel = dial(t, `member.test:${before.port}`);
  t.equal(await channel.connected(10_000), null);
  await before.close();
  host = '127.0.0.1';
  await serve(t, `${host}:${before.port}`);
  const untilMs = runtime.nowMs() + 15_000;
  let failure: string | null = 'not asked';
  while (failure !== null && runtime.nowMs() < untilMs) {
    failure = await channel.connected(1_000);
    await sleep(runtime, 50);
  }
  t.equal(failure, null);
});

t.test('a response that arrives while the caller is stalled is read before the deadline is checked', async (t) => {
  const stage = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(new URL('answering_worker.js', import.meta.url), { workerData: stage });
  t.teardown(() => worker.terminate());
  const [port] = (await once(worker, 'message')) as [number];
  const channel = dial(t, `127.0.0.1:${port}`);
  t.equal(await channel.connected(10_000), null);
  const timeoutMs = 1_000;
  const endMs = runtime.nowMs() + timeoutMs;
  const reply = channel.unary(echoMethod, Buffer.from('hello'), { timeoutMs });
  while (Atomics.load(stage, 0) !== stages.asked) await new Promise((resolve) => setImmediate(resolve));
  Atomics.store(stage, 0, stages.stalled);
  Atomics.notify(stage, 0);
  while (Atomics.load(stage, 0) !== stages.answered || runtime.nowMs() <= endMs);
  t.strictSame(await reply, Buffer.from('hello'));
});
