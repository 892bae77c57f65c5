import { request } from 'node:http';
import { join } from 'node:path';
import { Client, credentials } from '@grpc/grpc-js';
import t from 'tap';
import { resolveConfig } from '../../src/base/config/config_schema.js';
import { storeMigration } from '../../src/migration/shards/index.js';
import { partitioningHash } from '../../src/model/encoded_key.js';
import { tcpNetwork } from '../../src/server/tcp_network.js';
import { silentLogger } from '../../src/base/logger.js';
import { clusterMismatch, failedPrecondition, keyspaceNotFound } from '../../src/model/wire_errors.js';
import { AccessRules } from '../../src/gen/skerry/v1/access.js';
import { KvService, RequestHeader } from '../../src/gen/skerry/v1/kv.js';
import { MemberList } from '../../src/gen/skerry/v1/members.js';
import { ReplicaRole, Shard } from '../../src/gen/skerry/v1/meta.js';
import {
  GetClusterInfoResponse,
  type PlacementServer,
  PlacementService,
  type RegisterStoreRequest,
  type StoreSessionRequest,
  StoreSessionResponse,
} from '../../src/gen/skerry/v1/placement.js';
import { type GrpcServer, startGrpcServer } from '../../src/net/transport/port/grpc_server.js';
import { AddressInUseError } from '../../src/net/transport/port/host_port.js';
import { encodeBatchRequest, decodeBatchResponse, OpKind, ResultKind } from '../../src/net/wire/kv_codec.js';
import { PlacementRejection } from '../../store/placement/registration.js';
import { type StoreConfig, storeConfigProblems, storeConfigSchema } from '../../store/store_config.js';
import { StoreServer } from '../../store/store_server.js';
import { call } from '../placement/support/running_members.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { anyKeys } from './support/watching_client.js';
import { testDirectory } from '../support/test_directory.js';
import { furtherTest } from '../support/rounds.js';

const clusterId = 4711;

/** A placement member over real gRPC that knows one keyspace of one shard, on the one store that registers. */
class PlacementStub {
  readonly registrations: RegisterStoreRequest[] = [];
  readonly frames: StoreSessionRequest[] = [];
  refuse = false;
  memberList: MemberList | undefined;
  #server: GrpcServer | null = null;
  #frameSeen: () => void = () => undefined;

  get address(): string {
    return `127.0.0.1:${this.#server?.port ?? 0}`;
  }

  async start(): Promise<void> {
    const implementation: Partial<PlacementServer> = {
      bootstrap: (_call, callback) =>
        callback(null, { error: undefined, clusterId, clusterVersion: { active: 13, required: 13 } }),
      registerStore: (call, callback) => {
        this.registrations.push(call.request);
        const error = this.refuse ? failedPrecondition('STORE_TOMBSTONE') : undefined;
        callback(null, { error, clusterId, storeId: 1 });
      },
      storeSession: (call) => {
        const { memberList } = this;
        const shard = this.#shard;
        const value = { shards: [shard], firstLeaders: [shard.replicas[0]?.replicaId ?? 0] };
        const commands = [{ commandId: 1, command: { $case: 'createShards' as const, value } }];
        call.write({ ...StoreSessionResponse.create(), commands, memberList, access: AccessRules.create() });
        call.on('data', (frame: StoreSessionRequest) => {
          this.frames.push(frame);
          this.#frameSeen();
        });
        call.on('end', () => call.end());
      },
    };
    this.#server = await startGrpcServer({
      address: '127.0.0.1:0',
      services: [{ definition: PlacementService, implementation: implementation as PlacementServer }],
      closeGraceMs: 10,
    });
  }

  /** Waits for a frame from the store that matches a predicate. */
  async waitForFrame(fits: (frame: StoreSessionRequest) => boolean): Promise<void> {
    while (!this.frames.some(fits)) await new Promise<void>((resolve) => (this.#frameSeen = resolve));
  }

  async close(): Promise<void> {
    await this.#server?.close();
  }

  get #shard(): Shard {
    const replicas = [{ replicaId: 11, storeId: 1, role: ReplicaRole.VOTER }];
    const epoch = { confVer: 1, version: 1 };
    return { ...Shard.create(), shardId: 5, keyspaceId: 2, partitioning: partitioningHash, epoch, replicas };
  }
}

function configOf(values: Record<string, unknown>): StoreConfig {
  const source = { values: new Map(Object.entries(values)), describe: () => 'test' };
  return resolveConfig(storeConfigSchema, [source]);
}

async function startStore(
  placement: PlacementStub,
  dataDir: string,
  extra: Record<string, unknown> = {},
): Promise<{ server: StoreServer; fatals: Error[] }> {
  const fatals: Error[] = [];
  const values = {
    placement: [placement.address],
    data_dir: dataDir,
    disk_reserve_bytes: 0,
    'raft.tick_ms': 20,
    ...extra,
  };
  const server = new StoreServer({
    migration: storeMigration,
    network: tcpNetwork,
    config: configOf(values),
    logger: silentLogger,
    fatal: (error) => void fatals.push(error),
  });
  await server.start();
  return { server, fatals };
}

const header = RequestHeader.fromPartial({ clusterId, keyspaceId: 2 });

function httpGet(address: string, path: string): Promise<{ status: number; body: string }> {
  return new Promise((resolve, reject) => {
    request(`http://${address}${path}`, (response) => {
      let body = '';
      response.setEncoding('utf8');
      response.on('data', (text: string) => (body += text));
      response.on('end', () => resolve({ status: response.statusCode ?? 0, body }));
    })
      .on('error', reject)
      .end();
  });
}

t.test(
  'a store registers, creates its shard, serves unary and batch calls, and keeps its data on restart',
  async (t) => {
    const placement = new PlacementStub();
    await placement.start();
    t.teardown(() => placement.close());
    const dataDir = join(testDirectory(t), 'store');
    const first = await startStore(placement, dataDir);
    assertMatch(t, placement.registrations[0], {
      clusterId,
      storeId: 0,
      address: first.server.address,
      engine: 'rocksdb',
    });
    await placement.waitForFrame((frame) => frame.shards.some((report) => report.shard?.shardId === 5));
    const client = new Client(first.server.address, credentials.createInsecure());
    const key = Buffer.from('a');
    const plain = { tag: 0, expireInMs: 0, expiresAtMs: 0 };
    assertMatch(t, await call(client, KvService.set, { header, key, value: Buffer.from('1'), ...plain }), {
      error: undefined,
    });
    assertMatch(t, await call(client, KvService.get, { header, key }), { value: Buffer.from('1') });
    assertMatch(t, await call(client, KvService.exists, { header, key }), { exists: true });
    const swap = { header, key, expected: Buffer.from('1'), value: Buffer.from('2') };
    assertMatch(t, await call(client, KvService.compareAndSwap, swap), { swapped: true });
    assertMatch(t, await call(client, KvService.compareAndSwap, swap), { swapped: false, current: Buffer.from('2') });
    const mutations = [{ key: Buffer.from('a'), op: { $case: 'delete' as const, value: true }, ...plain }];
    assertMatch(t, await call(client, KvService.batchWrite, { header, mutations, checks: [], report: false }), {
      error: undefined,
    });
    assertMatch(t, await call(client, KvService.get, { header, key }), { value: undefined });
    await call(client, KvService.set, { header, key, value: Buffer.from('3'), ...plain });
    assertMatch(t, await call(client, KvService.batchGet, { header, keys: [key, Buffer.from('a')] }), {
      rows: Array(2).fill({ key, value: Buffer.from('3') }),
    });
    assertMatch(t, await call(client, KvService.scan, { header, ...anyKeys }), {
      rows: [{ key, value: Buffer.from('3') }],
      more: false,
    });
    const refused = { ...header, clusterId: 0 };
    assertMatch(t, await call(client, KvService.get, { header: refused, key }), {
      error: { detail: { $case: 'clusterMismatch' } },
    });
    const elsewhere = { ...header, storeId: 9 };
    assertMatch(t, await call(client, KvService.get, { header: elsewhere, key }), {
      error: { detail: { $case: 'storeNotMatch' } },
    });
    t.strictSame(
      (await batch(client, key)).map((r) => r.kind),
      [ResultKind.get],
    );
    const metrics = await httpGet(first.server.ready().metrics, '/metrics');
    assertMatch(t, metrics, { status: 200, body: /^skerry_leaders 1$/m });
    t.equal((await httpGet(first.server.ready().metrics, '/else')).status, 404);
    client.close();
    await first.server.close();
    const second = await startStore(placement, dataDir);
    assertMatch(t, second.server.ready(), { storeId: 1, clusterId });
    await placement.waitForFrame((frame) => frame.held.some((held) => held.shardId === 5));
    const again = new Client(second.server.address, credentials.createInsecure());
    await placement.waitForFrame(
      (frame) => (frame.store?.incarnation ?? 0) === 2 && (frame.store?.leaderCount ?? 0) === 1,
    );
    assertMatch(t, await call(again, KvService.get, { header, key }), { value: Buffer.from('3') });
    again.close();
    await second.server.close();
    t.strictSame([...first.fatals, ...second.fatals], []);
  },
);

/** Sends one Get as a raw batch frame, and half-closes the stream before the response arrives. */
function batch(client: Client, key: Buffer): Promise<ReturnType<typeof decodeBatchResponse>> {
  const asIs = (bytes: Buffer): Buffer => bytes;
  const stream = client.makeBidiStreamRequest('/skerry.v1.Kv/Batch', asIs, asIs);
  const op = { id: 9, shardId: 5, confVer: 1, version: 1, timeoutMs: 0, consistency: 0, allowForward: false };
  return new Promise((resolve, reject) => {
    const results: ReturnType<typeof decodeBatchResponse> = [];
    stream.on('data', (frame: Buffer) => results.push(...decodeBatchResponse(frame)));
    stream.on('end', () => resolve(results));
    stream.on('error', reject);
    stream.write(encodeBatchRequest(clusterId, 1, [{ ...op, kind: OpKind.get, body: key }]));
    stream.end();
  });
}

furtherTest(t, 'a directory in use, an address in use and a rejection by placement give distinct errors', async (t) => {
  const placement = new PlacementStub();
  await placement.start();
  t.teardown(() => placement.close());
  const root = testDirectory(t);
  const dataDir = join(root, 'store');
  const { server, fatals } = await startStore(placement, dataDir);
  await assertRejects(t, startStore(placement, dataDir), { name: 'DirectoryInUseError' });
  const other = join(root, 'other');
  // The running store reports its address in the background.
  while (placement.registrations.length < 2) await new Promise<void>((resolve) => setImmediate(resolve));
  const registered = placement.registrations.length;
  await assertRejects(t, startStore(placement, other, { address: server.address }), AddressInUseError);
  t.equal(placement.registrations.length, registered, 'a store that can not listen takes no address on record');
  await server.close();
  placement.refuse = true;
  await assertRejects(t, startStore(placement, join(root, 'third')), PlacementRejection);
  t.strictSame(fatals, []);
  const known = await startStore(placement, dataDir);
  await placement.waitForFrame((frame) => (frame.store?.incarnation ?? 0) === 2);
  while (known.fatals.length === 0) await new Promise<void>((resolve) => setImmediate(resolve));
  assertMatch(t, known.fatals[0], {
    name: 'StoreDirectoryError',
    message: /placement rejected this store: STORE_TOMBSTONE/,
  });
  await known.server.close();
});

furtherTest(
  t,
  'a store keeps running if a remembered address now belongs to another cluster, and does not use it',
  async (t) => {
    const calls: string[] = [];
    const countOf = (name: string): number => calls.filter((call) => call === name).length;
    const error = clusterMismatch(clusterId, 1);
    const implementation: Partial<PlacementServer> = {
      registerStore: (_call, callback) => {
        calls.push('refused');
        callback(null, { error, clusterId: 0, storeId: 0 });
      },
      storeSession: (call) => {
        calls.push('refused');
        call.write({ ...StoreSessionResponse.create(), error });
        call.end();
      },
      getClusterInfo: (_call, callback) => {
        calls.push('getClusterInfo');
        // The last response ends the client's attempt, so that the test need not wait for its deadline.
        const last = countOf('getClusterInfo') < 3 ? undefined : error;
        callback(null, { ...GetClusterInfoResponse.create(), error: last, clusterId: 1 });
      },
      getKeyspace: (_call, callback) => {
        calls.push('getKeyspace');
        callback(null, { error: keyspaceNotFound('redis', 0), keyspace: undefined });
      },
    };
    const elsewhere = await startGrpcServer({
      address: '127.0.0.1:0',
      services: [{ definition: PlacementService, implementation: implementation as PlacementServer }],
      closeGraceMs: 10,
    });
    t.teardown(() => elsewhere.close());
    const placement = new PlacementStub();
    const members = [{ memberId: 1, address: `127.0.0.1:${elsewhere.port}` }];
    placement.memberList = MemberList.create({ version: 1, members });
    await placement.start();
    const dataDir = join(testDirectory(t), 'store');
    const first = await startStore(placement, dataDir);
    await placement.waitForFrame((frame) => frame.store?.membersVersion === 1);
    await first.server.close();
    const { address } = placement;
    await placement.close();
    const { server, fatals } = await startStore(placement, dataDir, {
      placement: [address],
      redis_address: '127.0.0.1:0',
    });
    t.teardown(() => server.close());
    while (countOf('refused') < 2 || countOf('getClusterInfo') < 3) {
      await new Promise<void>((resolve) => setTimeout(resolve, 50));
    }
    t.equal(countOf('getKeyspace'), 0, 'Redis clients wait for their own cluster');
    t.strictSame(fatals, []);
  },
);

t.test('a server may listen on a wildcard address but not advertise it', async (t) => {
  const problemsOf = (values: Record<string, unknown>): readonly string[] =>
    storeConfigProblems(configOf({ placement: ['127.0.0.1:1'], data_dir: 'x', ...values }));
  const insecure = true;
  assertMatch(t, problemsOf({ address: '0.0.0.0:4100', insecure }), [
    /^address: 0.0.0.0:4100 is a wildcard address.*advertise_address$/,
  ]);
  assertMatch(t, problemsOf({ advertise_address: '[::]:4100' }), [/^advertise_address: /]);
  t.strictSame(problemsOf({ address: '0.0.0.0:4100', advertise_address: 'store1:4100', insecure }), []);
});

t.test('a store that is starting or waits for placement can be stopped, and releases its directory', async (t) => {
  const values = { placement: ['127.0.0.1:1'], data_dir: join(testDirectory(t), 'store') };
  for (const delayMs of [null, 0, 200]) {
    const server = new StoreServer({
      migration: storeMigration,
      network: tcpNetwork,
      config: configOf(values),
      logger: silentLogger,
      fatal: (error) => t.fail(error.message),
    });
    const starting = t.rejects(server.start(), /the store is stopping/);
    if (delayMs !== null) await new Promise<void>((resolve) => setTimeout(resolve, delayMs));
    await server.close();
    await starting;
  }
});
