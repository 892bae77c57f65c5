import { getEventListeners, once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { signatures } from '../../../src/client/admin/signatures.js';
import { AdminClient, connect, MetaClient, SkerryClient, SkerryError } from '../../../src/client/index.js';
import { open } from '../../../src/embedded/index.js';
import { openKv } from '../../../src/frontends/deno_kv/adapter.js';
import type { Dial } from '../../../src/net/rpc/channel.js';
import { startCluster } from '../../../src/testing/index.js';
import { must } from '../../../src/base/assert.js';
import { assertRejects } from '../../support/assertions.js';
import { startSilentServer } from '../../support/silent_server.js';
import { testDirectory } from '../../support/test_directory.js';
import { createDial } from '../../../src/client/core/connections/dialling.js';
import { libraryRuntime } from '../../../src/base/node_runtime.js';
import { PlacementService } from '../../../src/gen/skerry/v1/placement.js';

const reason = new Error('shutting down');
const aborted = AbortSignal.abort(reason);
const dayMs = 86_400_000;

const cluster = await startCluster({ stores: 1 });
const { connection } = cluster;
const kv = await cluster.connect();
t.teardown(() => cluster.stop());

async function assertAborted(t: Test, call: Promise<unknown>, name: string, maybeApplied?: boolean): Promise<void> {
  const error = await call.then(
    () => null,
    (thrown: unknown) => thrown,
  );
  if (!(error instanceof SkerryError) || error.code !== 'ABORTED') throw new Error(`${name}: ${String(error)}`);
  t.equal(error.cause, reason, name);
  if (maybeApplied !== undefined) t.equal(error.details.maybeApplied, maybeApplied, `${name}: maybeApplied`);
}

/** Returns options whose signal fires as soon as a request of this name has been sent. */
function abortAtRequest(name: string): typeof connection & { signal: AbortSignal } {
  const controller = new AbortController();
  const dial: Dial = (address) => {
    const channel = must(connection.dial, 'a simulated network')(address);
    const unary = channel.unary.bind(channel);
    channel.unary = (method, request, options) => {
      if (method.path.endsWith(`/${name}`)) queueMicrotask(() => controller.abort(reason));
      return unary(method, request, options);
    };
    return channel;
  };
  return { ...connection, dial, signal: controller.signal };
}

t.test('connecting to a silent server ends with the signal, and closes the connection', async (t) => {
  for (const [name, start] of Object.entries({
    connect,
    openKv,
    SkerryClient: (options: typeof connection) => SkerryClient.connect(options),
    AdminClient: (options: typeof connection) => AdminClient.connect(options),
    MetaClient: (options: typeof connection) => MetaClient.connect(options),
  })) {
    const { address, first } = await startSilentServer(t);
    const controller = new AbortController();
    const options = { placement: address, timeoutMs: dayMs, connectTimeoutMs: dayMs, signal: controller.signal };
    const connecting = start(options);
    const closed = once(await first, 'close');
    controller.abort(reason);
    await assertAborted(t, connecting, name);
    await closed;
    await assertAborted(t, start(options), `${name}, aborted before`);
  }
});

t.test('an aborted request ends its stream on a connection that stays open', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const channel = createDial({}, libraryRuntime())(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  t.teardown(() => {
    channel.close();
    server.close();
  });
  await channel.connected(dayMs);
  const controller = new AbortController();
  const call = channel.unary(PlacementService.getClusterInfo, {}, { timeoutMs: dayMs, signal: controller.signal });
  const [stream] = (await once(server, 'stream')) as [ServerHttp2Stream];
  const closed = new Promise((resolve) => stream.resume().once('close', resolve));
  controller.abort();
  await assertRejects(t, call, { message: /aborted/ });
  await closed;
});

t.test('connect() can be aborted in each of its steps, and its signal has no effect afterwards', async (t) => {
  for (const step of ['GetClusterInfo', 'GetKeyspace', 'AllocateIds'])
    await assertAborted(t, connect(abortAtRequest(step)), step);
  const controller = new AbortController();
  await using own = await connect({ ...connection, signal: controller.signal });
  controller.abort();
  await own.set('k', 1);
  await assertRejects(t, connect({ ...connection, signal: controller as never }), {
    message: /must be an AbortSignal/,
  });
});

t.test('open() and startCluster() take a signal', async (t) => {
  const directory = join(testDirectory(t), 'data');
  await assertAborted(t, open(directory, { signal: aborted }), 'open');
  t.notOk(existsSync(directory));
  for (const [name, start] of Object.entries({
    open: (signal: AbortSignal) => open(directory, { signal }),
    startCluster: (signal: AbortSignal) => startCluster({ stores: 1, signal }),
  })) {
    const controller = new AbortController();
    const starting = start(controller.signal);
    setImmediate(() => controller.abort(reason));
    await assertAborted(t, starting, name);
  }
  const controller = new AbortController();
  await using database = await open(directory, { signal: controller.signal });
  controller.abort();
  await database.set('k', 1);
});

t.test('every method of AdminClient and MetaClient takes a signal', async (t) => {
  using admin = await AdminClient.connect(connection);
  using meta = await MetaClient.connect(connection);
  const options = { signal: aborted };
  const ids = { shardId: 1, storeId: 1 };
  const samples: Record<string, unknown> = {
    name: 'k',
    keyspace: 'k',
    key: 'k',
    user: 'u',
    roles: [],
    address: '127.0.0.1:1',
    planId: '',
    confirmation: '',
    shardId: 1,
    storeId: 1,
    storeIds: [1],
    deadStoreIds: [1],
    operatorId: 1,
    memberId: 1,
    policy: { voters: 1 },
    range: { prefix: 'a' },
    limits: { storageBytes: 1 },
    selection: { all: true },
    changes: {},
  };
  const requests: Record<string, object> = {
    splitShard: { shardId: 1 },
    releaseShard: { shardId: 1 },
    mergeShards: { shardId: 1, targetShardId: 2 },
    moveReplica: { shardId: 1, fromStoreId: 1, toStoreId: 2 },
    addReplica: ids,
    removeReplica: ids,
    promoteLearner: ids,
    transferLeader: ids,
    planReplicaChange: { shardId: 1 },
    changeAccess: { $case: 'deleteUser', value: 'u' },
  };
  for (const [name, parameters] of Object.entries(signatures)) {
    const request = requests[name];
    const leading = Object.keys(parameters).filter((parameter) => parameter in samples);
    const args =
      request === undefined ? [...leading.map((one) => samples[one]), options] : [{ ...request, ...options }];
    const method = Reflect.get(admin, name) as (...args: unknown[]) => Promise<unknown>;
    await assertAborted(t, method.apply(admin, args), name, false);
  }
  for (const [name, call] of Object.entries({
    listShards: () => admin.listShards(options),
    set: () => meta.set('k', 'v', options),
    get: () => meta.get('k', options),
    delete: () => meta.delete('k', options),
    exists: () => meta.exists('k', options),
    list: () => meta.list('', options).next(),
  })) {
    await assertAborted(t, call(), name, false);
  }
});

t.test('an abort says whether a change may have been applied', async (t) => {
  const cases: [string, boolean, (admin: AdminClient, signal: AbortSignal) => Promise<unknown>][] = [
    ['ListStores', false, (admin, signal) => admin.listStores({ signal })],
    ['NewRequestId', false, (admin, signal) => admin.createKeyspace('a', { replicas: 1, signal })],
    ['CreateKeyspace', false, (admin, signal) => admin.planKeyspace('a', { replicas: 1, signal })],
    ['CreateKeyspace', true, (admin, signal) => admin.createKeyspace('b', { replicas: 1, signal })],
    ['Change', true, (admin, signal) => admin.setUser('u', [], { signal })],
    ['WaitOperator', true, (admin, signal) => admin.splitShard({ shardId, splitKey: 'm', wait: true, signal })],
    ['GetBalance', false, (admin, signal) => admin.waitForBalance({ signal })],
  ];
  using lister = await AdminClient.connect(connection);
  const shardId = (await Array.fromAsync(lister.listShards('default')))[0]?.route?.shard?.shardId ?? 0;
  for (const [request, maybeApplied, call] of cases) {
    const { signal, ...options } = abortAtRequest(request);
    using admin = await AdminClient.connect(options);
    await assertAborted(t, call(admin, signal), request, maybeApplied);
    await admin.listKeyspaces();
  }
  const { signal, ...options } = abortAtRequest('Set');
  using meta = await MetaClient.connect(options);
  await assertAborted(t, meta.set('k', 'v', { signal }), 'meta.set', true);
});

t.test('a signal aborts a consumer and its handlers, also while it is stopping', async (t) => {
  for (const way of ['consume', 'stop']) {
    const controller = new AbortController();
    const { signal } = controller;
    const started = Promise.withResolvers<AbortSignal>();
    const handler = (message: { signal: AbortSignal }): Promise<never> => {
      started.resolve(message.signal);
      return new Promise(() => undefined);
    };
    const consumer = kv.queue(way).consume(handler, way === 'consume' ? { signal } : {});
    await kv.enqueue(way, 1);
    const handlersSignal = await started.promise;
    const stopping = way === 'stop' ? assertAborted(t, consumer.stop({ signal }), way) : null;
    controller.abort(reason);
    await Promise.all([stopping, consumer.done]);
    await assertAborted(t, Promise.reject(handlersSignal.reason as Error), 'the handler');
    t.equal(await kv.queue(way).count(), 1, 'the message remains');
  }
  await kv.queue('never').consume(() => undefined, { signal: aborted }).done;
});

t.test('a signal ends the drain of close(), which still releases the locks', async (t) => {
  const own = await cluster.connect({ timeoutMs: dayMs });
  await own.lock('held');
  const pending = own.transaction(() => new Promise(() => undefined)).catch((error: unknown) => error);
  const controller = new AbortController();
  const closing = own.close({ drain: true, signal: controller.signal });
  setImmediate(() => controller.abort(reason));
  await assertAborted(t, closing, 'close');
  t.type(await pending, SkerryError);
  t.equal((await kv.locks.get('held')).value, null);
});

t.test('one signal serves a whole program, and keeps no listener', async (t) => {
  const calls = async (signal: AbortSignal): Promise<(() => Promise<unknown>)[]> => {
    const users = await kv.collection<{ id: number }>('users', { key: 'id', indexes: { id: { on: ['id'] } } });
    const queue = kv.queue('jobs');
    return [
      () => connect({ ...connection, signal }).then((own) => own.close({ drain: true, signal })),
      () => admin.listStores({ signal }),
      () => admin.waitForPolicy('default', { signal }),
      () => Array.fromAsync(admin.listShards('default', { signal })),
      () => meta.set('k', 'v', { signal }),
      () => kv.lease({ ttl: 60_000, signal }).then((lease) => lease.release()),
      () => kv.lock('k', { signal }).then((lock) => lock.release()),
      async () => {
        await using terms = kv.lead('k', { signal });
        await terms.next();
      },
      () => kv.collection('others', { key: 'id', signal }),
      () => users.build({ signal }),
      () => users.verify({ signal }),
      () => queue.enqueue(1, { signal }),
      () => queue.count({ signal }),
      () => Array.fromAsync(queue.list({ signal })),
      () => queue.clear({ signal }),
      () => queue.delete(['0'.repeat(32)], { signal }),
      () => queue.moveTo(queue, { signal }),
      () => Array.fromAsync(kv.queues({ signal })),
      () => queue.consume(() => undefined, { signal }).stop({ signal }),
    ];
  };
  using admin = await AdminClient.connect(connection);
  using meta = await MetaClient.connect(connection);
  const { signal } = new AbortController();
  for (const call of await calls(signal)) await call();
  await Promise.all(Array.from({ length: 200 }, () => meta.get('k', { signal })));
  t.strictSame(getEventListeners(signal, 'abort'), []);
  for (const call of await calls(aborted)) await assertAborted(t, call(), String(call));
});
