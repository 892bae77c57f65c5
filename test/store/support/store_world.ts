import { storeMigration } from '../../../src/migration/shards/index.js';
import { memoryBytesRecommended } from '../../../store/memory/limits.js';
import { createStoreMemory } from '../../../store/memory/store_memory.js';
import { anonymous } from '../../../src/model/identity.js';
import { must } from '../../../src/base/assert.js';
import { hashSplitKeys, partitioningRange } from '../../../src/model/encoded_key.js';
import { silentLogger } from '../../../src/base/logger.js';
import { Prng } from '../../../src/base/prng.js';
import { CachedEngine } from '../../../src/storage/cached_engine.js';
import { cacheBytesMin } from '../../../src/storage/limits.js';
import type { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import type { LostRows } from '../../../src/storage/rocksdb/rebuild.js';
import { AccessRules } from '../../../src/gen/skerry/v1/access.js';
import { type Replica, ReplicaRole, Shard, Store as StoreInfo } from '../../../src/gen/skerry/v1/meta.js';
import {
  type ReplicaChange,
  type ShardReport,
  type StoreCommand,
  type StoreSessionRequest,
  StoreSessionResponse,
} from '../../../src/gen/skerry/v1/placement.js';
import type { StreamHandlers } from '../../../src/net/rpc/channel.js';
import { AncestryTracker } from '../../../src/consensus/log/ancestry/ancestry_tracker.js';
import { openRaftLog } from '../../../src/consensus/log/raft_log.js';
import { logDirectory, Machine, type MachineEnvironment } from '../../../src/testing/machines/machine.js';
import { MachineCluster } from '../../../src/testing/machines/machine_cluster.js';
import { type MemoryNetwork, MemoryTransport } from '../../../src/testing/simulated/memory_network/memory_network.js';
import { decodeRow } from '../../../src/net/wire/row_codec.js';
import {
  decodeErrorResult,
  decodeExistsResult,
  decodeRowsResult,
  decodeValueResult,
  decodeWriteResult,
  decodeCopyPage,
  type CopyPage,
  type Mutation,
  OpKind,
  ResultKind,
  type WireOp,
  type WriteCommand,
} from '../../../src/net/wire/kv_codec.js';
import type { Caller } from '../../../store/kv/kv_call.js';
import { PlacementCalls, type PlacementConnector } from '../../../store/placement/placement_calls.js';
import { Store } from '../../../store/store.js';
import { write } from './machine_driver.js';
import type { MemoryDisk } from '../../../src/testing/simulated/memory_disk.js';
import { type VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { RecordedVersion } from '../../../store/placement/recorded_version.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { SimClock } from '../../sim/sim_clock.js';

const clusterId = 77;

/** A fake placement service that records reports and sends commands. By itself, it only drops remnants. */
export class FakePlacement {
  readonly sessions = new Map<number, StreamHandlers<StoreSessionResponse>>();
  readonly frames: StoreSessionRequest[] = [];
  /** The last report of each shard, of the highest term. */
  readonly reports = new Map<number, ShardReport>();
  /** Overrides for GetShardById, which otherwise returns the last reported shard. */
  readonly truth = new Map<number, Shard>();
  readonly shardQueries: number[] = [];
  /** Errors of commands that failed, by command id. */
  readonly failures = new Map<number, string>();
  reachable = true;
  readonly #stores = new Map<number, StoreInfo>();
  #nextCommandId = 1;

  addStore(storeId: number): void {
    this.#stores.set(storeId, { ...StoreInfo.create(), storeId, address: `store-${storeId}` });
    this.#broadcastStores();
  }

  connector(storeId: number, runtime: VirtualRuntime): PlacementConnector {
    const unused = (): Promise<never> => Promise.reject(new Error('not used here'));
    return {
      bootstrap: unused,
      registerStore: unused,
      getShardById: async (_address, { shardId }) => {
        this.shardQueries.push(shardId);
        if (!this.reachable) throw new Error('unreachable');
        const shard = this.truth.get(shardId) ?? this.reports.get(shardId)?.shard;
        return { error: undefined, route: { shard, leaderReplicaId: 0, leaderStoreId: 0, term: 0 } };
      },
      openSession: (_address, handlers) => {
        let open = true;
        runtime.nextTurn(() => {
          if (!open) return;
          open = this.reachable;
          if (!open) {
            handlers.closed('unreachable');
            return;
          }
          this.sessions.set(storeId, handlers);
          const access = AccessRules.create();
          handlers.frame({ ...StoreSessionResponse.create(), stores: [...this.#stores.values()], access });
        });
        return {
          write: (request) => {
            if (open && this.reachable) this.#handleRequest(request);
            return true;
          },
          cancel: () => {
            if (open) this.sessions.delete(storeId);
            open = false;
          },
        };
      },
      close: () => undefined,
    };
  }

  /** Sends a command and returns its id, which is the key in `failures`. */
  command(storeId: number, command: NonNullable<StoreCommand['command']>): number {
    const commandId = this.#nextCommandId++;
    const session = must(this.sessions.get(storeId), `a session of store ${storeId}`);
    session.frame({ ...StoreSessionResponse.create(), commands: [{ commandId, command }] });
    return commandId;
  }

  raiseVersion(storeId: number, version: number): void {
    const session = must(this.sessions.get(storeId), `a session of store ${storeId}`);
    session.frame({ ...StoreSessionResponse.create(), clusterVersion: { active: version, required: version } });
  }

  #handleRequest(request: StoreSessionRequest): void {
    this.frames.push(request);
    for (const report of request.shards) {
      const shardId = report.shard?.shardId ?? 0;
      if ((this.reports.get(shardId)?.term ?? 0) <= report.term) this.reports.set(shardId, report);
    }
    for (const { commandId, error } of request.results) this.failures.set(commandId, error?.detail?.$case ?? 'none');
    const remnantIds = request.remnantQueries?.remnants.map(({ remnantId }) => remnantId);
    if (remnantIds !== undefined) this.command(request.storeId, { $case: 'dropRemnants', value: { remnantIds } });
  }

  #broadcastStores(): void {
    for (const session of this.sessions.values()) {
      session.frame({ ...StoreSessionResponse.create(), stores: [...this.#stores.values()] });
    }
  }
}

export interface WorldOptions {
  /** The size of a store's Raft log cache. */
  readonly raftLogCacheBytes?: number;
  readonly leases?: boolean;
  readonly diskReserveBytes?: number;
  /** The version with which the stores start. Default: the latest. */
  readonly clusterVersion?: number;
}

export interface WorldStore {
  readonly storeId: number;
  readonly runtime: VirtualRuntime;
  readonly disk: MemoryDisk;
  readonly engine: MemoryEngine;
  readonly store: Store;
  readonly fatals: Error[];
}

/** The decoded result of an operation. */
export type OpResult =
  | { readonly error: string }
  | { readonly applied: boolean; readonly current: string | null }
  | { readonly value: string | null }
  | { readonly exists: boolean }
  | { readonly rows: readonly (readonly [string, string])[]; readonly more: boolean; readonly nextKey: Buffer }
  | { readonly page: CopyPage };

/** A simulated machine whose store has a fixed id and takes its commands from a FakePlacement. */
class ScriptedStoreMachine extends Machine {
  /** The running process, or null if the machine is down. */
  process: WorldStore | null = null;
  /** The rows that the next start finds missing from the engine. */
  lostRows: LostRows | null = null;
  readonly #storeId: number;
  readonly #placement: FakePlacement;
  readonly #options: WorldOptions;
  #incarnation = 0;

  constructor(
    storeId: number,
    environment: MachineEnvironment,
    placement: FakePlacement,
    seed: number,
    options: WorldOptions,
  ) {
    super(`store-${storeId}`, environment, seed);
    this.#storeId = storeId;
    this.#placement = placement;
    this.#options = options;
  }

  protected async startProcess(runtime: VirtualRuntime): Promise<void> {
    const storeId = this.#storeId;
    const { disk, engine, name: address } = this;
    const { net } = this.environment;
    const { clusterVersion: version = supportedVersions.max, raftLogCacheBytes: cacheBytesMax } = this.#options;
    // Tests inspect fatal errors, so the process is not restarted after one.
    const fatals: Error[] = [];
    const fatal = (error: Error): void => void fatals.push(error);
    const common = { runtime, logger: silentLogger, disk: disk.mount(runtime) };
    const cache = cacheBytesMax === undefined ? {} : { cacheBytesMax };
    const log = { directory: logDirectory, segmentBytes: 128 * 1024, onFatal: fatal };
    const raftLog = await openRaftLog({ ...common, ...log, ...cache });
    const copyError = (evidence: string): Error => new Error(evidence);
    const ancestry = await AncestryTracker.open({ ...common, directory: logDirectory, log: raftLog, copyError, fatal });
    const incarnation = ++this.#incarnation;
    const host = { hostId: storeId, clusterId, incarnation, runtime, logger: silentLogger };
    const transport = new MemoryTransport({ ...host, ancestry, network: net.storeRaft, address });
    net.join({ name: address, address: address }, net.storeRaft, storeId, runtime);
    const store = await Store.open({
      ...common,
      clusterId,
      storeId,
      incarnation,
      engine: new CachedEngine(engine, cacheBytesMin),
      memory: createStoreMemory(memoryBytesRecommended),
      raftLog,
      raft: { leases: this.#options.leases },
      ancestry,
      transport,
      connector: this.#placement.connector(storeId, runtime),
      members: new PlacementCalls(['placement'], runtime),
      lostRows: this.lostRows,
      migration: storeMigration,
      clusterVersion: new RecordedVersion({ active: version, required: version }, () => undefined),
      registration: { address, recorded: () => undefined },
      uptimeMs: () => runtime.uptimeMs(),
      dataDirectory: '/',
      stagingDirectory: '/staging',
      reportIntervalMs: 1_000,
      capacityBytes: 0,
      diskReserveBytes: this.#options.diskReserveBytes ?? 0,
      fatal,
    });
    await store.start();
    this.process = { storeId, runtime, disk, engine, store, fatals };
  }

  protected forgetProcess(): void {
    this.process = null;
    this.#placement.sessions.delete(this.#storeId);
  }
}

/**
 * A simulated cluster without placement members. Its stores are complete, and the test sends them the
 * commands that placement would send.
 */
export class StoreWorld {
  readonly clock = new SimClock();
  readonly placement = new FakePlacement();
  readonly network: MemoryNetwork;
  /** The running stores. */
  readonly stores = new Map<number, WorldStore>();
  readonly #options: WorldOptions;
  readonly #prng: Prng;
  readonly #cluster: MachineCluster;
  readonly #machines = new Map<number, ScriptedStoreMachine>();
  #startFailure: Error | null = null;
  #nextOpId = 1;

  private constructor(seed: number, options: WorldOptions) {
    this.#options = options;
    this.#prng = new Prng(seed);
    const shape = { stores: 0, placements: 0, clockDrift: 0, syncMs: 0, diskBytes: 2 ** 40 };
    this.#cluster = new MachineCluster(this.clock, shape, this.#prng.nextU32(), {
      log: () => undefined,
      unexpected: (error) => (this.#startFailure = error),
    });
    this.network = this.#cluster.net.storeRaft;
  }

  static async start(stores = 3, seed = 1, options: WorldOptions = {}): Promise<StoreWorld> {
    const world = new StoreWorld(seed, options);
    for (let storeId = 1; storeId <= stores; storeId++) await world.startStore(storeId);
    await world.clock.advance(500);
    return world;
  }

  /** Starts with one shard for the whole keyspace, on stores 1 to 3 and led by store 1. */
  static async withShard(stores = 3, seed = 1, options: WorldOptions = {}): Promise<StoreWorld> {
    const world = await StoreWorld.start(stores, seed, options);
    await world.create(world.shard(1, [1, 2, 3]));
    return world;
  }

  store(storeId: number): WorldStore {
    return must(this.stores.get(storeId), `store ${storeId}`);
  }

  async startStore(storeId: number, lostRows: LostRows | null = null): Promise<void> {
    this.placement.addStore(storeId);
    const machine =
      this.#machines.get(storeId) ??
      new ScriptedStoreMachine(storeId, this.#cluster.environment, this.placement, this.#prng.nextU32(), this.#options);
    this.#machines.set(storeId, machine);
    machine.lostRows = lostRows;
    machine.boot();
    await this.clock.resolve(machine.booted());
    if (machine.process === null) throw new Error(`store ${storeId} did not start`, { cause: this.#startFailure });
    this.stores.set(storeId, machine.process);
  }

  /** Simulates a power failure, which may lose unsynced data. */
  async crashStore(storeId: number): Promise<void> {
    this.stores.delete(storeId);
    this.#machine(storeId).powerCut();
    await this.clock.settle();
  }

  /** Shuts a store down gracefully. */
  async stopStore(storeId: number): Promise<void> {
    const { store } = this.store(storeId);
    this.stores.delete(storeId);
    await this.clock.resolve(store.close());
    this.#machine(storeId).kill();
  }

  async close(): Promise<void> {
    for (const storeId of [...this.stores.keys()]) await this.stopStore(storeId);
  }

  /** A shard whose replica on store s has the id shardId * 10 + s. */
  shard(shardId: number, storeIds: readonly number[], change: Partial<Shard> = {}): Shard {
    const replicas: Replica[] = storeIds.map((storeId) => ({
      replicaId: shardId * 10 + storeId,
      storeId,
      role: ReplicaRole.VOTER,
    }));
    const base: Shard = { ...Shard.create(), shardId, keyspaceId: 1, partitioning: partitioningRange };
    return { ...base, epoch: { confVer: 1, version: 1 }, replicas, ...change };
  }

  /** Creates shards as placement would. The first store of each shard is its initial leader. */
  async create(...shards: Shard[]): Promise<void> {
    for (const storeId of this.stores.keys()) {
      const here = shards.filter((shard) => shard.replicas.some((r) => r.storeId === storeId));
      if (here.length === 0) continue;
      const firstLeaders = here.map((shard) => shard.replicas[0]?.replicaId ?? 0);
      this.placement.command(storeId, { $case: 'createShards', value: { shards: here, firstLeaders } });
    }
    for (const { shardId } of shards) await this.leaderOf(shardId);
  }

  /** Tells the leader of shard 1 to change its replicas. */
  async changeReplicas(changes: ReplicaChange[], joint = false): Promise<void> {
    const leader = await this.leaderOf(1);
    const epoch = this.store(leader).store.replicas.machine(1)?.shard.epoch;
    this.placement.command(leader, { $case: 'changeReplicas', value: { shardId: 1, epoch, changes, joint } });
  }

  /** Ids of the replicas on a store that lost data. */
  quarantinedOn(storeId: number): number[] {
    return [...this.store(storeId).store.replicas.quarantined()].map((machine) => machine.replicaId);
  }

  /** Equal shards of a hash keyspace. */
  hashShards(count: number, storeIds: readonly number[], partitioning: Shard['partitioning']): Shard[] {
    const starts = hashSplitKeys(count);
    return starts.map((startKey, at) =>
      this.shard(at + 1, storeIds, { partitioning, startKey, endKey: starts[at + 1] ?? Buffer.alloc(0) }),
    );
  }

  /** Waits for a shard to have a leader and returns its store id. */
  async leaderOf(shardId: number): Promise<number> {
    const find = (): number => {
      for (const { storeId, store } of this.stores.values()) {
        const status = store.multi.group(shardId)?.status();
        if (status?.role === 'leader' && status.applied >= status.commit) return storeId;
      }
      return 0;
    };
    await this.clock.until(() => find() !== 0, `shard ${shardId} has a leader`);
    return find();
  }

  /** Runs one operation on a store, and advances the clock until it completes. */
  op(storeId: number, kind: OpKind, body: Buffer, change: Partial<WireOp> = {}): Promise<OpResult> {
    return this.clock.resolve(this.submit(storeId, kind, body, change));
  }

  /** Submits one operation to a store. The caller must advance the clock. */
  submit(storeId: number, kind: OpKind, body: Buffer, change: Partial<WireOp> = {}): Promise<OpResult> {
    const op: WireOp = {
      id: this.#nextOpId++,
      shardId: 1,
      confVer: 0,
      version: 0,
      timeoutMs: 5_000,
      consistency: 0,
      allowForward: false,
      kind,
      body,
      ...change,
    };
    const { kv } = this.store(storeId).store;
    return new Promise<OpResult>((resolve) => {
      const respond: Caller['respond'] = (_op, resultKind, resultBody, tail = []) =>
        resolve(readResult(resultKind, Buffer.concat([resultBody, ...tail])));
      kv.execute(op, { identity: anonymous, load: null, respond });
      kv.flush();
    });
  }

  write(
    storeId: number,
    mutations: readonly Mutation[],
    session: Partial<WriteCommand> = {},
    change: Partial<WireOp> = {},
  ): Promise<OpResult> {
    return this.op(storeId, OpKind.write, write(mutations, session).bytes, change);
  }

  get(storeId: number, key: string, change: Partial<WireOp> = {}): Promise<OpResult> {
    return this.op(storeId, OpKind.get, Buffer.from(key), change);
  }

  #machine(storeId: number): ScriptedStoreMachine {
    return must(this.#machines.get(storeId), `the machine of store ${storeId}`);
  }
}

function readResult(kind: ResultKind, body: Buffer): OpResult {
  switch (kind) {
    case ResultKind.error:
      return { error: errorName(body) };
    case ResultKind.write: {
      const { applied, current } = decodeWriteResult(body);
      return { applied, current: current?.toString() ?? null };
    }
    case ResultKind.get: {
      const row = decodeValueResult(body);
      return { value: row === null ? null : valueOf(row) };
    }
    case ResultKind.exists:
      return { exists: decodeExistsResult(body) };
    case ResultKind.rows: {
      const { rows, more, nextKey } = decodeRowsResult(body);
      return { rows: rows.map(({ key, row }) => [key.toString(), valueOf(row)] as const), more, nextKey };
    }
    case ResultKind.copy:
      return { page: decodeCopyPage(body) };
    case ResultKind.history:
    case ResultKind.readSnapshot:
    case ResultKind.watch:
    case ResultKind.run:
    case ResultKind.unknown:
      throw new Error('a result that no single operation has');
  }
}

function valueOf(row: Buffer): string {
  return decodeRow(row).value.toString();
}

/** The detail's name, with the limit or reason where there is one. */
function errorName(body: Buffer): string {
  const { detail } = decodeErrorResult(body);
  if (detail?.$case === 'serverIsBusy') return `serverIsBusy ${detail.value.limit}`;
  if (detail?.$case === 'invalidArgument') return `invalidArgument ${detail.value.reason}`;
  if (detail?.$case === 'notLeader') return `notLeader ${detail.value.leaderStoreId}`;
  if (detail?.$case !== 'epochNotMatch') return detail?.$case ?? 'none';
  return `epochNotMatch ${detail.value.currentShards.map((s) => s.shardId).join()}`;
}
