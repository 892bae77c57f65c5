import { request as httpRequest } from 'node:http';
import { Client, credentials, Metadata, type MethodDefinition, type ServiceError, status } from '@grpc/grpc-js';
import { Redis } from 'ioredis';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { MemoryAccount } from '../../../src/base/memory_account.js';
import { realWallMs } from '../../../src/base/real_time.js';
import { timeoutMsDefault } from '../../../src/client/limits.js';
import { idBytes } from '../../../src/client/recipes/queue/queue_layout.js';
import { computeDatabaseId, type dataCalls } from '../../../src/frontends/deno_kv/deno_kv_calls.js';
import { DenoKvServer } from '../../../src/frontends/deno_kv/index.js';
import { Gateway } from '../../../src/frontends/gateway/index.js';
import { encodeReceipt } from '../../../src/frontends/gateway/receipts.js';
import type { RedisCommand } from '../../../src/frontends/redis/commands/command.js';
import { RedisServer } from '../../../src/frontends/redis/index.js';
import { requestMsMax } from '../../../src/frontends/redis/limits.js';
import { type Admit, OpenStreams } from '../../../src/frontends/shared/index.js';
import * as deno from '../../../src/gen/skerry/deno/v1/kv_connect.js';
import * as gateway from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { HistoryOp, ReadSnapshotOp } from '../../../src/gen/skerry/v1/history.js';
import * as kv from '../../../src/gen/skerry/v1/kv.js';
import { keyAfter, noKey } from '../../../src/model/encoded_key.js';
import type { TypedError } from '../../../src/model/wire_errors.js';
import { type GrpcService, startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { encodeGenerated } from '../../../src/net/wire/generated_messages.js';
import * as codec from '../../../src/net/wire/kv_codec.js';
import { generatedBytesMax } from '../../../src/net/wire/limits.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { certificateKey } from '../../../src/testing/simulated/memory_rpc.js';
import { kvGrpcService } from '../../../store/kv/kv_grpc.js';
import type { Store } from '../../../store/store.js';
import type { SimWorld } from '../../client/support/sim_world.js';
import { keyspaceName } from '../../sim/workload.js';

/*
 * The table of ways_in.long.test.ts. The rows of a way are keyed by the product's own list of its operations, so a
 * new operation does not compile until it has a row. The listeners use real ports of a simulated cluster.
 */

/** A cluster with one shard. */
export interface Scene {
  readonly world: SimWorld;
  readonly shardId: number;
  readonly leader: StoreMachine;
  readonly follower: StoreMachine;
}

export interface Attempt {
  /** Resolves with 'served', 'denied', or the description of another error. */
  readonly outcome: Promise<string>;
  readonly cancel: () => void;
}

export interface Row {
  readonly send: (token: string, key: Buffer) => Attempt;
  /** The accounts that must hold the request, besides the leader's account of operations. */
  readonly accounts: readonly MemoryAccount[];
  /** Null for a stream of a frontend, which lasts until its caller ends it. */
  readonly deadlineMs: number | null;
  /** True if any grant in the keyspace allows the operation. */
  readonly isKeyless?: boolean;
}

interface Way {
  /** The file that passes operations to KvService, or the directory of a frontend. */
  readonly source: string;
  /** A frontend calls the leader in the name of its store. */
  readonly leaderSeesUser: boolean;
  readonly open: (t: Test, scene: Scene) => Promise<Readonly<Record<string, Row>>>;
}

/** It is shorter than every default timeout, so an operation that has lost it ends too late. */
const deadlineMs = 8_000;
/** A forwarded write must not be subject to the limit of small messages. */
const largeValue = Buffer.alloc(generatedBytesMax + 1);
const value = Buffer.from('v');

export const storeOf = (machine: StoreMachine): Store => must(machine.store, 'a running store');

function mapRows<Spec>(specs: Readonly<Record<string, Spec>>, toRow: (spec: Spec, name: string) => Row) {
  return Object.fromEntries(Object.entries(specs).map(([name, spec]) => [name, toRow(spec, name)]));
}

function toOutcome(error: TypedError | undefined): string {
  return error === undefined ? 'served' : error.detail?.$case === 'permissionDenied' ? 'denied' : error.message;
}

type GrpcCall = <Request, Response>(
  method: Omit<MethodDefinition<Request, Response>, 'requestDeserialize' | 'responseSerialize'>,
  request: Request,
  token: string,
  judge?: (response: Response) => string,
) => Attempt;

/** Serves a service with the accounts of a store. The first response of a call is its outcome. */
async function serveGrpc(t: Test, { memory }: Store, service: GrpcService): Promise<GrpcCall> {
  const accounts = { incoming: memory.incoming, requests: memory.grpc_requests, responses: memory.grpc_responses };
  const server = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [service],
    memory: accounts,
    closeGraceMs: 10,
  });
  const client = new Client(`127.0.0.1:${server.port}`, credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 });
  t.teardown(async () => {
    client.close();
    await server.close();
  });
  return (method, request, token, judge = () => 'served') => {
    const metadata = new Metadata();
    metadata.set('authorization', `Bearer ${token}`);
    const options = method.responseStream ? {} : { deadline: Date.now() + deadlineMs };
    const { path, requestSerialize, responseDeserialize } = method;
    const call = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata, options);
    call.write(request);
    if (!method.requestStream) call.end();
    const outcome = new Promise<string>((resolve) => {
      call.on('data', (response: Parameters<typeof judge>[0]) => resolve(judge(response)));
      call.on('error', ({ code, details }: ServiceError) =>
        resolve(code === status.PERMISSION_DENIED ? 'denied' : details),
      );
    });
    return { outcome, cancel: () => call.cancel() };
  };
}

/** Credit for a watch belongs to an operation that was admitted before. */
type OpName = Exclude<keyof typeof codec.OpKind, 'unknown' | 'watchMore'>;

const toSpan = (key: Buffer) => ({ startKey: key, endKey: keyAfter(key) });
const encodeScan = (key: Buffer): Buffer =>
  codec.encodeScanOp({ ...toSpan(key), prefix: noKey, limit: 1, reverse: false, keysOnly: false });
const noSession = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [] };

const opBodies: Readonly<Record<OpName, (key: Buffer, keyspaceId: number) => Buffer>> = {
  write: (key) => codec.encodeWriteCommand({ ...noSession, mutations: [{ kind: 'set', key, value: largeValue }] }),
  get: (key) => key,
  exists: (key) => key,
  batchGet: (key) => codec.encodeKeyList([key]),
  scan: encodeScan,
  watch: encodeScan,
  copy: (key) => codec.encodeCopyOp({ ...toSpan(key), view: 0, sha256: noKey }),
  history: (key) =>
    encodeGenerated(HistoryOp, HistoryOp.create({ ...toSpan(key), request: { $case: 'status', value: true } })),
  readSnapshot: (key, keyspaceId) => {
    // An open snapshot would rightly stay in its account.
    const op = { ...toSpan(key), keyspaceId, snapshotId: 1, request: { $case: 'release', value: true } } as const;
    return encodeGenerated(ReadSnapshotOp, ReadSnapshotOp.create(op));
  },
};
/** A follower serves a snapshot itself, and sends the users of the other two to the leader. */
const neverForwarded: readonly string[] = ['watch', 'history', 'readSnapshot'] satisfies OpName[];

async function openBatchStream(t: Test, scene: Scene, machine: StoreMachine): Promise<Record<string, Row>> {
  const store = storeOf(machine);
  const call = await serveGrpc(t, store, kvGrpcService(store.kv, realWallMs));
  const raw = (bytes: Buffer): Buffer => bytes;
  const method = { ...kv.KvService.batch, requestSerialize: raw, responseDeserialize: raw };
  const judge = (frame: Buffer): string => {
    const { kind, body } = must(codec.decodeBatchResponse(frame)[0], 'a result');
    return toOutcome(kind === codec.ResultKind.error ? codec.decodeErrorResult(body) : undefined);
  };
  const head = { id: 1, shardId: scene.shardId, confVer: 0, version: 0, consistency: 0, allowForward: true };
  const bodies = Object.entries(opBodies).filter(
    ([name]) => machine === scene.leader || !neverForwarded.includes(name),
  );
  return mapRows(Object.fromEntries(bodies), (toBody, name) => ({
    accounts: [store.memory.operations],
    deadlineMs,
    isKeyless: name === 'history' || name === 'readSnapshot',
    send: (token, key) => {
      const body = toBody(key, scene.world.cluster.keyspaceId);
      const op = { ...head, timeoutMs: deadlineMs, kind: codec.OpKind[name as OpName], body };
      return call(method, codec.encodeBatchRequest(store.kv.clusterId, 0, [op]), token, judge);
    },
  }));
}

/** Returns the requests of a service by method, each with the codec of its method. */
type Requests<Service extends Record<string, { readonly requestDeserialize: (bytes: Buffer) => unknown }>> = {
  readonly [Name in keyof Service]: (key: Buffer) => ReturnType<Service[Name]['requestDeserialize']>;
};

const unaryRequests: Omit<Requests<typeof kv.KvService>, 'batch'> = {
  set: (key) => kv.SetRequest.create({ key, value: largeValue }),
  get: (key) => kv.GetRequest.create({ key }),
  delete: (key) => kv.DeleteRequest.create({ key }),
  exists: (key) => kv.ExistsRequest.create({ key }),
  scan: (key) => kv.ScanRequest.create(toSpan(key)),
  batchGet: (key) => kv.BatchGetRequest.create({ keys: [key] }),
  batchWrite: (key) => kv.BatchWriteRequest.create({ mutations: [{ key, op: { $case: 'set', value } }] }),
  compareAndSwap: (key) => kv.CompareAndSwapRequest.create({ key, value }),
};

async function openUnaryCalls(t: Test, { shardId }: Scene, machine: StoreMachine): Promise<Record<string, Row>> {
  const store = storeOf(machine);
  const call = await serveGrpc(t, store, kvGrpcService(store.kv, realWallMs));
  // The header has no timeout, so only the gRPC deadline limits the call.
  const header = kv.RequestHeader.create({ clusterId: store.kv.clusterId, shardId, allowForward: true });
  const methods = kv.KvService as Record<string, unknown> as Record<string, MethodDefinition<object, kv.SetResponse>>;
  return mapRows<(key: Buffer) => object>(unaryRequests, (toRequest, name) => ({
    accounts: [store.memory.operations, store.memory.grpc_requests],
    deadlineMs,
    send: (token, key) =>
      call(must(methods[name], name), { ...toRequest(key), header }, token, ({ error }) => toOutcome(error)),
  }));
}

const keyspace = keyspaceName;
const toWrite = (key: Buffer) =>
  gateway.WriteRequest.create({ keyspace, mutations: [{ key, op: { $case: 'put', value } }] });
const toMessages = (queue: Buffer) => [{ queue, value, tag: 0, delayMs: 0 }];
const toConsumer = (queue: Buffer) => gateway.StartConsumer.create({ keyspace, queue });
const receipt = encodeReceipt({ id: Buffer.alloc(idBytes), failures: 0, valueBytes: 1, dueMs: 1, revision: 1 });

/** GetTime names no keyspace and waits for no shard. cluster_time.test.ts of the gateway covers it. */
const gatewayRequests: Requests<Omit<typeof gateway.GatewayService, 'getTime'>> = {
  get: (key) => gateway.GetRequest.create({ keyspace, key }),
  put: (key) => gateway.PutRequest.create({ keyspace, key, value }),
  delete: (key) => gateway.DeleteRequest.create({ keyspace, key }),
  increment: (key) => gateway.IncrementRequest.create({ keyspace, key }),
  range: (prefix) => gateway.RangeRequest.create({ keyspace, range: { prefix } }),
  write: toWrite,
  watch: (key) => gateway.WatchRequest.create({ keyspace, keys: [key] }),
  changes: (prefix) => gateway.ChangesRequest.create({ keyspace, range: { prefix } }),
  lock: (name) => gateway.LockRequest.create({ request: { $case: 'acquire', value: { keyspace, name } } }),
  getMany: (key) => gateway.GetManyRequest.create({ keyspace, keys: [key] }),
  count: (prefix) => gateway.CountRequest.create({ keyspace, range: { prefix } }),
  deleteRange: (prefix) => gateway.DeleteRangeRequest.create({ keyspace, range: { prefix } }),
  transaction: (key) =>
    gateway.TransactionRequest.create({ request: { $case: 'begin', value: { keyspace, keys: [key] } } }),
  resolveTransaction: (key) => ({ keyspace, transactionId: key.toString(), ticket: undefined }),
  enqueue: (queue) => gateway.EnqueueRequest.create({ keyspace, messages: toMessages(queue) }),
  consume: (queue) => gateway.ConsumeRequest.create({ request: { $case: 'start', value: toConsumer(queue) } }),
  countMessages: (queue) => ({ keyspace, queue }),
  renewLease: (key) => ({ keyspace, keyspaceId: 0, ttlMs: 60_000, entries: [{ key, revision: 1 }] }),
  releaseLease: (key) => ({ keyspace, entries: [{ key, revision: 1 }] }),
  getLock: (name) => ({ keyspace, name }),
  watchLock: (name) => gateway.WatchLockRequest.create({ keyspace, name }),
  writeAndEnqueue: (key) => ({ write: toWrite(key), messages: toMessages(key) }),
  renewClaims: (queue) => ({ consumer: toConsumer(queue), receipts: [receipt] }),
  settleClaims: (queue) => ({
    consumer: toConsumer(queue),
    settlements: [{ receipt, outcome: { $case: 'ack', value: true } }],
  }),
};

/** The options of a frontend on the follower. As with TLS, its client has the certificate of a store. */
function describeFrontend({ world, follower }: Scene) {
  const store = storeOf(follower);
  const runtime = store.clusterRuntime;
  const { net, placementAddresses: placement } = world.cluster.environment;
  const dial = net.rpc.dial(follower.name, must(follower.runtime, 'a process'), {
    [certificateKey]: 'URI:skerry://store',
  });
  const admit: Admit = (caller) => store.access.admit(caller);
  const streams = new OpenStreams(runtime, () => true, store.memory.streams);
  const cluster = { placement, dial, tls: {}, ownStore: store.kv };
  return { address: '127.0.0.1:0', tls: null, cluster, admit, streams, runtime, logger: silentLogger };
}

async function openGateway(t: Test, scene: Scene): Promise<Record<string, Row>> {
  const store = storeOf(scene.follower);
  const options = describeFrontend(scene);
  const served = new Gateway({
    ...options,
    cluster: () => options.cluster,
    clusterId: store.kv.clusterId,
    clusterVersion: () => store.clusterVersion.active,
  });
  const call = await serveGrpc(t, store, served.service);
  t.teardown(() => scene.world.resolve(served.close()));
  const methods = gateway.GatewayService as Record<string, unknown> as Record<string, MethodDefinition<object, object>>;
  return mapRows<(key: Buffer) => object>(gatewayRequests, (toRequest, name) => {
    const method = must(methods[name], name);
    return {
      // A message of a request stream is charged only until its handler has taken it.
      accounts: method.requestStream ? [] : [store.memory.grpc_requests],
      deadlineMs: method.responseStream ? null : deadlineMs,
      isKeyless: name === 'resolveTransaction',
      send: (token, key) => call(method, toRequest(key), token),
    };
  });
}

/** Every command runs on one of the paths that it declares. A script takes `run`, but needs a real thread. */
type RedisPath = Exclude<
  keyof RedisCommand,
  'arity' | 'keys' | 'access' | 'readsAllKeys' | 'readsOtherKeys' | 'isScript'
>;

const redisCommands: Readonly<Record<RedisPath | 'multi', (redis: Redis, key: Buffer) => Promise<unknown>>> = {
  run: (redis, key) => redis.incr(key),
  readRow: (redis, key) => redis.get(key),
  put: (redis, key) => redis.set(key, value),
  isBlind: (redis, key) => redis.mset(key, value),
  adds: (redis, key) => redis.rpush(key, value),
  waiting: (redis, key) => redis.blpop(key, 0.05),
  multi: async (redis, key) => {
    await redis.watch(key);
    return redis.multi().set(key, value).exec();
  },
};

async function openRedis(t: Test, scene: Scene): Promise<Record<string, Row>> {
  const { memory, kv: service } = storeOf(scene.follower);
  const options = describeFrontend(scene);
  const server = await RedisServer.start({
    ...options,
    cluster: { ...options.cluster, keyspace },
    memory: { incoming: memory.incoming, commands: memory.redis_commands },
    storeId: service.storeId,
    advertiseAddress: options.address,
    redirects: false,
  });
  t.teardown(() => scene.world.resolve(server.close()));
  return mapRows(redisCommands, (run) => ({
    accounts: [memory.redis_commands],
    deadlineMs: requestMsMax,
    send: (password, key) => {
      const redis = new Redis({ host: '127.0.0.1', port: server.port, password, enableReadyCheck: false, protocol: 2 });
      const outcome = run(redis, key).then(
        () => 'served',
        (error: unknown) => (String(error).includes('NOPERM') ? 'denied' : String(error)),
      );
      return { outcome, cancel: () => redis.disconnect() };
    },
  }));
}

const denoBodies: Readonly<Record<(typeof dataCalls)[number], (key: Buffer) => Buffer>> = {
  '/snapshot_read': (start) =>
    encodeGenerated(deno.SnapshotRead, { ranges: [{ start, end: keyAfter(start), limit: 1, reverse: false }] }),
  '/atomic_write': (key) =>
    encodeGenerated(
      deno.AtomicWrite,
      deno.AtomicWrite.create({ mutations: [{ key, kind: deno.MutationKind.DELETE }] }),
    ),
  '/watch': (key) => encodeGenerated(deno.Watch, { keys: [{ key }] }),
};

async function openDenoKv(t: Test, scene: Scene): Promise<Record<string, Row>> {
  const { memory, kv: service } = storeOf(scene.follower);
  const options = describeFrontend(scene);
  const server = await DenoKvServer.start({
    ...options,
    cluster: { ...options.cluster, keyspace },
    memory: { incoming: memory.incoming, requests: memory.grpc_requests },
  });
  t.teardown(() => scene.world.resolve(server.close()));
  const databaseId = computeDatabaseId({ clusterId: service.clusterId, keyspaceId: scene.world.cluster.keyspaceId });
  return mapRows(denoBodies, (toBody, name) => ({
    accounts: name === '/watch' ? [] : [memory.grpc_requests],
    // The protocol has no deadline, so the default applies.
    deadlineMs: name === '/watch' ? null : timeoutMsDefault,
    send: (token, key) => {
      const headers = { authorization: `Bearer ${token}`, 'x-denokv-version': '3', 'x-denokv-database-id': databaseId };
      const request = httpRequest(`http://${server.address}/data${name}`, { method: 'POST', headers, agent: false });
      const outcome = new Promise<string>((resolve) => {
        request.on('error', ({ message }) => resolve(message));
        request.on('response', ({ statusCode }) =>
          resolve(statusCode === 200 ? 'served' : statusCode === 403 ? 'denied' : `status ${statusCode}`),
        );
      });
      request.end(toBody(key));
      return { outcome, cancel: () => void request.destroy() };
    },
  }));
}

/** An embedded database is called through a batch stream too. */
export const ways: Readonly<Record<string, Way>> = {
  'a batch stream': {
    source: 'store/kv/batch_stream.ts',
    leaderSeesUser: true,
    open: (t, scene) => openBatchStream(t, scene, scene.leader),
  },
  'a batch stream to a follower': {
    source: 'store/kv/kv_service.ts',
    leaderSeesUser: true,
    open: (t, scene) => openBatchStream(t, scene, scene.follower),
  },
  'a unary call': {
    source: 'store/kv/kv_grpc.ts',
    leaderSeesUser: true,
    open: (t, scene) => openUnaryCalls(t, scene, scene.leader),
  },
  'a unary call to a follower': {
    source: 'store/kv/kv_service.ts',
    leaderSeesUser: true,
    open: (t, scene) => openUnaryCalls(t, scene, scene.follower),
  },
  'the gateway': { source: 'src/frontends/gateway', leaderSeesUser: false, open: openGateway },
  Redis: { source: 'src/frontends/redis', leaderSeesUser: false, open: openRedis },
  'Deno KV': { source: 'src/frontends/deno_kv', leaderSeesUser: false, open: openDenoKv },
};
