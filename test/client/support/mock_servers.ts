import type { sendUnaryData, ServerUnaryCall, ServerWritableStream, UntypedServiceImplementation } from '@grpc/grpc-js';
import { encodeRowHeader } from '../../../src/net/wire/row_codec.js';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import { must } from '../../../src/base/assert.js';
import { decodeKey, encodeKey, hashSplitKeys, inRange, lastKeyBelow } from '../../../src/model/encoded_key.js';
import type { Error as ErrorReply } from '../../../src/gen/skerry/v1/error.js';
import { HistoryResult, type ReadSnapshotOp } from '../../../src/gen/skerry/v1/history.js';
import type { BatchOp, BatchRequest, BatchResult, RowsResult, WriteCommand } from '../../../src/gen/skerry/v1/kv.js';
import type { Shard, ShardRoute, Store } from '../../../src/gen/skerry/v1/meta.js';
import { KeyspaceState, Partitioning, ReplicaRole, StoreState } from '../../../src/gen/skerry/v1/meta.js';
import type { WatchRoutesRequest, WatchRoutesResponse } from '../../../src/gen/skerry/v1/placement.js';
import { PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import { FakePort, type FakeStream } from './fake_port.js';
import { fenceRevision } from '../../../src/net/wire/kv_codec.js';

export const clusterId = 77;
export const keyspaceId = 3;

/** A fault injector. It returns what to do instead of serving an operation, or null to serve it. */
export type Fault = (op: BatchOp, storeId: number) => ErrorReply | 'ignore' | 'breakBefore' | 'breakAfter' | null;

type Result = BatchResult['result'];

interface FakeShard {
  shard: Shard;
  leaderStoreId: number;
  term: number;
}

export interface MockOptions {
  readonly stores?: number;
  readonly shards?: number;
  readonly partitioning?: Partitioning;
  /** The split keys of an ordered keyspace. */
  readonly splitKeys?: readonly string[];
  /** The maximum rows in a scan page or a batch read response. */
  readonly pageRows?: number;
}

/**
 * Scripted mocks of the servers that a client talks to. They speak the wire protocol on loopback ports, but
 * run no Raft, storage or placement code, so this is not a cluster. Use it only for responses that real
 * servers cannot be made to give on demand.
 *
 * The mock stores respond from the true state (leaders, epochs, rows), and the mock placement member responds
 * from a route map. A test changes the state without updating the map, or makes individual operations fail,
 * and checks that the client recovers.
 */
export class MockServers {
  readonly shards = new Map<number, FakeShard>();
  readonly partitioning: Partitioning;
  /** The values, keyed by the encoded key as latin1. */
  readonly values = new Map<string, Buffer>();
  /** How often each session and sequence number was applied, per shard. */
  readonly applied = new Map<string, number>();
  readonly writes: { command: WriteCommand; storeId: number; shardId: number; tookEffect: boolean }[] = [];
  /** False once a write has arrived below a low watermark that its session had sent to the shard. */
  watermarksHeld = true;
  readonly #floors = new Map<number, number>();
  readonly operations: { op: BatchOp; storeId: number }[] = [];
  fault: Fault = () => null;
  bootstrapped = true;
  version = 13;
  versionMax = 13;
  /** If true, a route watch is accepted but sends nothing. */
  withholdWatch = false;
  placementFault: (method: string) => ErrorReply | null = () => null;
  readonly calls = new Map<string, number>();
  readonly #stores = new Map<number, FakePort>();
  readonly #watchers = new Set<ServerWritableStream<WatchRoutesRequest, WatchRoutesResponse>>();
  #placement: Server | null = null;
  #placementPort = 0;
  #routes = new Map<number, ShardRoute>();
  readonly #pageRows: number;
  #nextSession = 9_000;
  readonly #onWatch: (() => void)[] = [];

  private constructor(options: MockOptions) {
    this.partitioning = options.partitioning ?? Partitioning.HASH;
    this.#pageRows = options.pageRows ?? 1_000;
    const stores = options.stores ?? 3;
    const starts =
      this.partitioning === Partitioning.HASH
        ? hashSplitKeys(options.shards ?? 4)
        : [Buffer.alloc(0), ...(options.splitKeys ?? []).map((k) => Buffer.from(k))];
    starts.forEach((startKey, i) => {
      const shardId = 100 + i;
      const replicas = Array.from({ length: stores }, (_, s) => ({
        replicaId: shardId * 10 + s + 1,
        storeId: s + 1,
        role: ReplicaRole.VOTER,
      }));
      this.shards.set(shardId, {
        shard: {
          shardId,
          keyspaceId,
          partitioning: this.partitioning,
          startKey,
          endKey: starts[i + 1] ?? Buffer.alloc(0),
          epoch: { confVer: 1, version: 1 },
          replicas,
          merge: undefined,
        },
        leaderStoreId: (i % stores) + 1,
        term: 6,
      });
    });
  }

  static async start(options: MockOptions = {}): Promise<MockServers> {
    const cluster = new MockServers(options);
    for (let storeId = 1; storeId <= (options.stores ?? 3); storeId++) await cluster.startStore(storeId);
    await cluster.startPlacement();
    cluster.publish();
    return cluster;
  }

  get placement(): string {
    return `127.0.0.1:${this.#placementPort}`;
  }

  shardOf(key: string): FakeShard {
    const encoded = encodeKey(this.partitioning, Buffer.from(key));
    const found = [...this.shards.values()].find((s) => inRange(encoded, s.shard.startKey, s.shard.endKey));
    return must(found, `a shard for ${key}`);
  }

  /** Changes the leader. The placement service does not know until publish(). */
  setLeader(shardId: number, storeId: number): void {
    const shard = must(this.shards.get(shardId), 'the shard');
    shard.leaderStoreId = storeId;
    shard.term++;
  }

  /** Splits a shard at an encoded key; both halves have the next version. */
  split(shardId: number, at: Buffer, newShardId: number): void {
    const left = must(this.shards.get(shardId), 'the shard');
    const epoch = { confVer: left.shard.epoch?.confVer ?? 1, version: (left.shard.epoch?.version ?? 1) + 1 };
    this.shards.set(newShardId, {
      ...left,
      shard: { ...left.shard, shardId: newShardId, startKey: at, epoch },
    });
    left.shard = { ...left.shard, endKey: at, epoch };
    // The new shard inherits the session table.
    this.#floors.set(newShardId, this.#floors.get(shardId) ?? 0);
    for (const [name, count] of [...this.applied]) {
      if (name.startsWith(`${shardId}/`)) this.applied.set(`${newShardId}/${name.slice(name.indexOf('/') + 1)}`, count);
    }
  }

  /** Splits in a microtask, after the operation that is being served. */
  splitAfterwards(shardId: number, at: Buffer, newShardId: number): void {
    queueMicrotask(() => this.split(shardId, at, newShardId));
  }

  /** Updates the placement service's routes and pushes them to all watchers. */
  publish(): void {
    this.publishQuietly();
    for (const watcher of this.#watchers) watcher.write(this.#listing());
  }

  /** Updates the placement service's routes without pushing them. */
  publishQuietly(): void {
    this.#routes = new Map(
      [...this.shards].map(([id, { shard, leaderStoreId, term }]) => [
        id,
        { shard, leaderReplicaId: shard.shardId * 10 + leaderStoreId, leaderStoreId, term },
      ]),
    );
  }

  /** Resolves when a client next begins to watch. */
  watching(): Promise<void> {
    return new Promise((resolve) => this.#onWatch.push(resolve));
  }

  #listing(): WatchRoutesResponse {
    const routes = [...this.#routes.values()];
    return { error: undefined, routes, stores: this.#storeList(), initialDone: true, memberList: undefined };
  }

  #storeList(): Store[] {
    return [...this.#stores].map(([storeId, { port }]) => ({
      storeId,
      address: `127.0.0.1:${port}`,
      labels: [],
      state: StoreState.UP,
      capacityBytes: 0,
      usedBytes: 0,
      replicaCount: 0,
      leaderCount: 0,
      version: '',
      engine: '',
      lastHeartbeatAgeMs: 0,
      diskFull: false,
    }));
  }

  async startStore(storeId: number): Promise<void> {
    const before = this.#stores.get(storeId);
    await before?.kill();
    const port = await FakePort.open(before?.port ?? 0, (stream, request) => this.#serve(storeId, stream, request));
    this.#stores.set(storeId, port);
  }

  /** Simulates a crash: all connections break, and new ones are refused. */
  killStore(storeId: number): void {
    void this.#stores.get(storeId)?.kill();
  }

  breakStreams(storeId: number): void {
    this.#stores.get(storeId)?.breakStreams();
  }

  async startPlacement(): Promise<void> {
    const server = new Server();
    server.addService(PlacementService, this.#placementMethods());
    this.#placementPort = await bind(server, this.#placementPort);
    this.#placement = server;
  }

  killPlacement(): void {
    this.#watchers.clear();
    this.#placement?.forceShutdown();
  }

  stop(): void {
    this.killPlacement();
    for (const port of this.#stores.values()) void port.kill();
  }

  #placementMethods(): UntypedServiceImplementation {
    const unary = <Q, R>(name: string, answer: (request: Q) => R) => {
      return (
        call: ServerUnaryCall<Q, R | { error: ErrorReply }>,
        callback: sendUnaryData<R | { error: ErrorReply }>,
      ) => {
        this.calls.set(name, (this.calls.get(name) ?? 0) + 1);
        const error = this.placementFault(name);
        callback(null, error === null ? answer(call.request) : { ...answer(call.request), error });
      };
    };
    const inOrder = (): ShardRoute[] =>
      [...this.#routes.values()].sort((a, b) =>
        Buffer.compare(a.shard?.startKey ?? Buffer.alloc(0), b.shard?.startKey ?? Buffer.alloc(0)),
      );
    const absent = unary('other', () => ({ error: undefined }));
    return {
      getClusterInfo: unary('getClusterInfo', () => ({
        error: undefined,
        clusterId: this.bootstrapped ? clusterId : 0,
        members: [{ memberId: 1, address: this.placement }],
        leaderId: 1,
        memberId: 1,
        clusterVersion: { active: this.version, required: this.version },
        supportedVersions: { min: 1, max: this.versionMax },
      })),
      getKeyspace: unary('getKeyspace', ({ name }: { name: string }) =>
        name === 'default'
          ? {
              error: undefined,
              keyspace: {
                keyspaceId,
                name,
                partitioning: this.partitioning,
                replicaCount: 3,
                state: KeyspaceState.READY,
                initialShards: this.shards.size,
              },
            }
          : {
              keyspace: undefined,
              error: failure(`no keyspace is called ${name}`, {
                $case: 'keyspaceNotFound',
                value: { name, keyspaceId: 0 },
              }),
            },
      ),
      listRoutes: unary('listRoutes', () => ({
        error: undefined,
        routes: inOrder(),
        stores: this.#storeList(),
        more: false,
      })),
      allocateIds: unary('allocateIds', ({ count }: { count: number }) => {
        const firstId = this.#nextSession;
        this.#nextSession += count;
        return { error: undefined, firstId, count };
      }),
      watchRoutes: (call: ServerWritableStream<WatchRoutesRequest, WatchRoutesResponse>) => {
        this.calls.set('watchRoutes', (this.calls.get('watchRoutes') ?? 0) + 1);
        this.#watchers.add(call);
        call.on('cancelled', () => this.#watchers.delete(call));
        if (!this.withholdWatch) call.write(this.#listing());
        for (const resolve of this.#onWatch.splice(0)) resolve();
      },
      bootstrap: absent,
      registerStore: absent,
      lookupRoute: absent,
      getShardById: absent,
      storeSession: absent,
    };
  }

  #serve(storeId: number, stream: FakeStream, request: BatchRequest): void {
    const results: BatchResult[] = [];
    let broken = false;
    for (const op of request.ops) {
      this.operations.push({ op, storeId });
      const fault = this.fault(op, storeId);
      if (fault === 'ignore') continue;
      if (fault === 'breakBefore') broken = true;
      else if (fault === 'breakAfter') {
        this.#answer(op, storeId);
        broken = true;
      } else if (fault !== null) results.push({ id: op.id, result: { $case: 'error', value: fault } });
      else results.push({ id: op.id, result: this.#answer(op, storeId) });
    }
    if (broken) stream.break();
    else if (results.length > 0) stream.answer(results);
  }

  /** Checks the shard, leader, epoch and range as a store does, and then serves the operation. */
  #answer(op: BatchOp, storeId: number): Result {
    if (op.op?.$case === 'readSnapshot') return this.#readSnapshot(op.op.value);
    const held = this.shards.get(op.shardId);
    if (held === undefined || !held.shard.replicas.some((r) => r.storeId === storeId)) {
      return errorResult('not here', { $case: 'shardNotFound', value: { shardId: op.shardId } });
    }
    const { shard, leaderStoreId, term } = held;
    if (leaderStoreId !== storeId && op.consistency <= 1) {
      const leaderReplicaId = leaderStoreId === 0 ? 0 : shard.shardId * 10 + leaderStoreId;
      return errorResult('not the leader', {
        $case: 'notLeader',
        value: { shardId: shard.shardId, leaderReplicaId, leaderStoreId, term },
      });
    }
    if (op.confVer !== shard.epoch?.confVer || op.version !== shard.epoch.version) {
      const currentShards = [...this.shards.values()].map((s) => s.shard);
      return errorResult('old epoch', { $case: 'epochNotMatch', value: { currentShards } });
    }
    return this.#execute(op, shard);
  }

  #execute(op: BatchOp, shard: Shard): Result {
    const kind = op.op;
    switch (kind?.$case) {
      case 'write':
        return this.#write(kind.value, shard, op);
      case 'get':
        return { $case: 'get', value: { row: rowOf(this.#read(kind.value)) } };
      case 'exists':
        return { $case: 'exists', value: this.#read(kind.value) !== undefined };
      case 'batchGet': {
        const { keys } = kind.value;
        const rows = keys.slice(0, this.#pageRows).flatMap((key) => {
          const row = rowOf(this.#read(key));
          return row === undefined ? [] : [{ key, row }];
        });
        const nextKey = keys[this.#pageRows];
        return {
          $case: 'rows',
          value: { rows, more: nextKey !== undefined, nextKey: nextKey ?? Buffer.alloc(0), count: 0, ...this.#stamp() },
        };
      }
      case 'scan':
        return this.#scan(kind.value, shard);
      case 'history':
        return { $case: 'history', value: HistoryResult.create({ endKey: shard.endKey, revision: 1 }) };
      case 'readSnapshot':
      case 'watch':
      case 'watchMore':
      case 'copy':
      case undefined:
        return errorResult('no operation', { $case: 'invalidArgument', value: { field: 'op', reason: 'EMPTY' } });
    }
  }

  /** A snapshot has the current values, and one page. */
  #readSnapshot({ startKey, endKey, prefix, request }: ReadSnapshotOp): Result {
    const rows = [...this.values]
      .map(([name, value]) => ({ key: Buffer.from(name, 'latin1'), row: must(rowOf(value), 'a row') }))
      .filter(({ key }) => request?.$case === 'read' && inRange(key, startKey, endKey))
      .filter(({ key }) => decodeKey(this.partitioning, key).subarray(0, prefix.length).equals(prefix))
      .sort((a, b) => a.key.compare(b.key));
    const value = { revision: 1, spans: [{ startKey, endKey }], rows, nextKey: endKey, count: 0, keyRows: [] };
    return { $case: 'readSnapshot', value };
  }

  /** Every write counts as a change of every key, but marks are always current. */
  #stamp(): Omit<RowsResult, 'rows' | 'more' | 'nextKey' | 'count'> {
    const stamp = this.writes.length + 1;
    return { stampSource: 1, readStamp: stamp, writeStamp: stamp, changeStamp: stamp, mark: Buffer.of(1) };
  }

  #read(key: Uint8Array): Buffer | undefined {
    return this.values.get(this.#name(key));
  }

  #name(key: Uint8Array): string {
    return encodeKey(this.partitioning, Buffer.from(key)).toString('latin1');
  }

  #write(command: WriteCommand, shard: Shard, op: BatchOp): Result {
    const nameOf = (sequence: number): string => `${shard.shardId}/${command.sessionId}/${sequence}`;
    const name = nameOf(command.sequence);
    const storeId = must(this.operations.at(-1), 'the operation').storeId;
    const seen = { command, storeId, shardId: op.shardId, tookEffect: false };
    this.writes.push(seen);
    const floor = this.#floors.get(op.shardId) ?? 0;
    if (command.sequence < floor) this.watermarksHeld = false;
    this.#floors.set(op.shardId, Math.max(floor, command.ackedBelow));
    for (const { key, op: change } of command.mutations) {
      const encoded = change?.$case === 'deleteRange' ? key : encodeKey(this.partitioning, Buffer.from(key));
      const last = change?.$case === 'deleteRange' ? lastKeyBelow(change.value) : encoded;
      if (![encoded, last].every((one) => inRange(one, shard.startKey, shard.endKey))) {
        return errorResult('outside', {
          $case: 'keyNotInShard',
          value: { shardId: shard.shardId, key, startKey: shard.startKey, endKey: shard.endKey },
        });
      }
    }
    if ([name, ...command.partOf.map(nameOf)].some((one) => this.applied.has(one))) return written;
    // The mock has no revisions, but no entry has that of a fence.
    if (command.mutations.length > 0 && command.checks.some(({ revision }) => revision === fenceRevision))
      return { $case: 'write', value: { ...written.value, applied: false } };
    for (const { key, op: change } of command.mutations) {
      if (change?.$case !== 'compareAndSwap') continue;
      const current = this.#read(key);
      const { expected } = change.value;
      const asExpected = expected === undefined ? current === undefined : current?.equals(expected) === true;
      if (!asExpected) return { $case: 'write', value: { ...written.value, applied: false, current } };
    }
    seen.tookEffect = true;
    this.applied.set(name, (this.applied.get(name) ?? 0) + 1);
    for (const { key, op: change } of command.mutations) {
      if (change?.$case === 'deleteRange') {
        for (const name of this.values.keys()) {
          if (inRange(Buffer.from(name, 'latin1'), key, change.value)) this.values.delete(name);
        }
        continue;
      }
      const value =
        change?.$case === 'set' ? change.value : change?.$case === 'compareAndSwap' ? change.value.value : undefined;
      if (value === undefined) this.values.delete(this.#name(key));
      else this.values.set(this.#name(key), Buffer.from(value));
    }
    return written;
  }

  #scan(
    scan: { startKey: Uint8Array; endKey: Uint8Array; limit: number; reverse: boolean; prefix: Uint8Array },
    shard: Shard,
  ): Result {
    const tokenBytes = this.partitioning === Partitioning.HASH ? 2 : 0;
    const all = [...this.values]
      .map(([name, value]) => ({ encoded: Buffer.from(name, 'latin1'), value }))
      .filter(({ encoded }) => inRange(encoded, shard.startKey, shard.endKey))
      .filter(({ encoded }) => inRange(encoded, scan.startKey, scan.endKey))
      .filter(({ encoded }) => encoded.subarray(tokenBytes, tokenBytes + scan.prefix.length).equals(scan.prefix))
      .sort((a, b) => a.encoded.compare(b.encoded));
    if (scan.reverse) all.reverse();
    const limit = Math.min(this.#pageRows, scan.limit === 0 ? Infinity : scan.limit);
    const page = all.slice(0, limit);
    const next = scan.reverse ? page.at(-1)?.encoded : all[limit]?.encoded;
    const more = all.length > limit && next !== undefined;
    return {
      $case: 'rows',
      value: {
        // Like a store of release 4643a14e, the fake ignores count_only and returns the rows.
        count: 0,
        ...this.#stamp(),
        rows: page.map(({ encoded, value }) => ({
          key: encoded.subarray(tokenBytes),
          row: must(rowOf(value), 'a row'),
        })),
        more,
        nextKey: more ? next : Buffer.alloc(0),
      },
    };
  }
}

/** All entries here have revision 1. */
function rowOf(value: Buffer | undefined): Buffer | undefined {
  return value === undefined ? undefined : Buffer.concat([encodeRowHeader(0, 1, 0), value]);
}

const written = {
  $case: 'write' as const,
  value: { applied: true, revision: 1, failedChecks: [], findings: [], lockedKeys: [], followingRevisions: [] },
};

export function failure(message: string, detail: NonNullable<ErrorReply['detail']>): ErrorReply {
  return { message, detail };
}

function errorResult(message: string, detail: NonNullable<ErrorReply['detail']>): Result {
  return { $case: 'error', value: failure(message, detail) };
}

function bind(server: Server, port: number): Promise<number> {
  return new Promise((resolve, reject) => {
    server.bindAsync(`127.0.0.1:${port}`, ServerCredentials.createInsecure(), (error, bound) => {
      if (error === null) resolve(bound);
      else reject(error);
    });
  });
}
