import { uptime } from 'node:os';
import type { Registry } from '@prometheus-io/client';
import { realEventLoopMs, realWallMs } from '../src/base/real_time.js';
import { initialClusterVersion } from '../src/model/cluster_version.js';
import { DirectoryFault } from '../src/model/only_copy.js';
import { ConfigError } from '../src/base/config/config_schema.js';
import { nodeRuntime } from '../src/base/node_runtime.js';
import { type Runtime, type TimerHandle, within } from '../src/base/runtime.js';
import { readResidentBytes } from '../src/base/resident_memory.js';
import type { Engine } from '../src/storage/engine.js';
import { resolveRaftTiming } from '../src/consensus/host/options.js';
import { type AncestryOptions, AncestryTracker } from '../src/consensus/log/ancestry/ancestry_tracker.js';
import { NodeDisk } from '../src/consensus/log/node_disk.js';
import { openRaftLog, type RaftLog } from '../src/consensus/log/raft_log.js';
import { BufferCollector } from '../src/storage/buffer_collector.js';
import {
  loadFastCrc32,
  makeAllocatorFrugal,
  openEngine,
  selectAccelerator,
  selectBinding,
} from '../src/storage/open_engine.js';
import { forgetLostRows, isLost, type LostRows, readLostRows } from '../src/storage/rocksdb/rebuild.js';
import { replicaRange } from '../src/storage/keys.js';
import { packageVersion } from '../src/base/package_root.js';
import type { OwnProcess } from '../src/server/run_server.js';
import { requireName, loadServerTls, type ServerTlsSetup } from '../src/server/tls_settings.js';
import type { RpcServer, ServerHost, ServerPort } from '../src/server/server_network.js';
import type { GrpcService } from '../src/net/transport/port/grpc_server.js';
import type { FramesAcceptor } from '../src/net/transport/port/port_listener.js';
import type { StreamTransportOptions } from '../src/net/transport/stream_transport.js';
import { TcpTransport } from '../src/net/transport/frames/tcp_transport.js';
import { EventLoopLag, type LoopLag } from './event_loop_lag.js';
import { ClientStreams } from './kv/client_streams.js';
import { copiedStoreError, StoreDirectoryError } from './directory_errors.js';
import { failedStartCloseMsMax } from './limits.js';
import { timerDelayMsMax } from '../src/base/limits.js';
import { measureMemory } from '../src/server/machine_memory.js';
import { CallCounts } from './activity/call_counts.js';
import { snapshotGarbageBytes } from './memory/limits.js';
import { chooseMemoryBytes, describeExcessBudget, nameBudgetSource } from './memory/available_memory.js';
import { countReaderThreads, watchProcessMemory } from './memory/process_memory.js';
import { createStoreMemory, type StoreMemory } from './memory/store_memory.js';
import { StoreDirectory } from './store_directory.js';
import { kvGrpcService } from './kv/kv_grpc.js';
import type { SocketServer } from '../src/net/transport/port/socket_server.js';
import { debugService } from './debug_service.js';
import type { DenoKvServer } from '../src/frontends/deno_kv/index.js';
import type { ConnectOptions } from '../src/frontends/gateway/index.js';
import type { Admit, OpenStreams } from '../src/frontends/shared/index.js';
import { gatewayDirectMethods, gatewayRequestBounds } from '../src/net/transport/limits.js';
import { GatewayService } from '../src/gen/skerry/gateway/v1/gateway.js';
import { LazyService, type LoadedService } from './lazy_service.js';
import type { RedisServer } from '../src/frontends/redis/index.js';
import { withMachineLabel } from './placement/machine_label.js';
import { PlacementCalls, RpcPlacementConnector } from './placement/placement_calls.js';
import { placementRecoveryService } from './placement/placement_recovery_service.js';
import { RecordedVersion } from './placement/recorded_version.js';
import { Registration, type StoreDescription } from './placement/registration.js';
import { withPort } from '../src/net/transport/port/host_port.js';
import { Store, type StoreOptions } from './store.js';
import { type StoreConfig, storeConfigProblems } from './store_config.js';

type StoreServerOptions = Pick<OwnProcess<StoreConfig>, 'config' | 'logger' | 'fatal'> &
  Pick<StoreOptions, 'migration'> &
  ServerHost;

/**
 * The store as a server. Every start runs crash recovery, and there is no separate clean-start path.
 *
 *      data directory ─▶ port ─▶ identity (registered, the first time) ─▶ engine
 *        ─▶ Raft log ─▶ replicas ─▶ serve ─▶ ancestry (checked by placement) ─▶ peers ─▶ metrics
 *
 * The port is opened before registration, so a store that cannot bind its address never takes that address
 * from the store that is listening on it.
 */
export class StoreServer {
  /** host:port that clients and other stores dial. */
  address = '';
  readonly #gatewayCalls = new CallCounts();
  readonly #options: StoreServerOptions;
  readonly #runtime: Runtime;
  readonly #tls: ServerTlsSetup | null;
  readonly #connector: RpcPlacementConnector;
  readonly #members: PlacementCalls;
  readonly #registration: Registration;
  readonly #labels: Readonly<Record<string, string>>;
  #port: ServerPort | null = null;
  #directory: StoreDirectory | null = null;
  #engine: Engine | null = null;
  #raftLog: RaftLog | null = null;
  #ancestry: AncestryTracker | null = null;
  #grpc: RpcServer | null = null;
  #clients: ClientStreams | null = null;
  #metrics: SocketServer | null = null;
  #redis: RedisServer | null = null;
  #denoKv: DenoKvServer | null = null;
  #gateway: LazyService | null = null;
  #store: Store | null = null;
  #memoryWatch: TimerHandle | null = null;
  #closing: Promise<void> | null = null;

  /** @throws ConfigError */
  constructor(options: StoreServerOptions) {
    const problems = options.isEmbedded === true ? [] : storeConfigProblems(options.config);
    if (problems.length > 0) throw new ConfigError(problems);
    this.#options = options;
    this.#runtime = options.runtime ?? nodeRuntime();
    this.#labels = withMachineLabel(options.config.labels);
    this.#tls = loadServerTls(options.config, 'store', this.#runtime, options.logger);
    requireName(this.#tls, options.config.advertiseAddress ?? options.config.address);
    const isStillLeader = (address: string): Promise<boolean> => this.#members.isStillLeader(this.#connector, address);
    const dial = options.network.dial(this.#runtime, this.#tls?.dialling('placement'), isStillLeader);
    this.#connector = new RpcPlacementConnector(dial);
    this.#members = new PlacementCalls(options.config.placement, this.#runtime);
    const runtime = this.#runtime;
    const members = this.#members;
    const connector = this.#connector;
    this.#registration = new Registration({
      runtime,
      logger: options.logger,
      members,
      connector,
      store: () => this.#asRegistered(),
      onRejected: ({ message }) => options.fatal(new StoreDirectoryError(`placement rejected this store: ${message}`)),
    });
  }

  /** The ids and addresses that the store announces once it is serving. */
  ready(): { storeId: number; clusterId: number; address: string; metrics: string } {
    const { redisAddress = '' } = this.#options.config;
    const { storeId = 0, clusterId = 0 } = this.#directory?.identity ?? {};
    return {
      ...{ storeId, clusterId, address: this.address, metrics: this.#metrics?.address ?? '' },
      ...(this.#redis === null ? {} : { redis: withPort(redisAddress, this.#redis.port) }),
      ...(this.#denoKv === null ? {} : { denoKv: this.#denoKv.address }),
    };
  }

  /**
   * Resolves when the store is serving. The first start waits indefinitely for placement. Later starts wait
   * only briefly.
   * @throws StoreDirectoryError, BindError, PlacementRejection, EngineError
   */
  async start(): Promise<void> {
    try {
      await this.#startAll();
    } catch (error) {
      await within(this.#runtime, failedStartCloseMsMax, this.close());
      throw error;
    }
  }

  /** Stops everything in order. May be called again. */
  close(): Promise<void> {
    this.#registration.stop();
    return (this.#closing ??= this.#closeAll());
  }

  isDiskStalled(): boolean {
    return this.#store?.multi.stats().diskStalled === true;
  }

  /** A close() that overtakes the start does not release what the start acquires afterwards. */
  #checkOpen(): void {
    if (this.#closing !== null) throw new Error('the store is stopping');
  }

  async #startAll(): Promise<void> {
    const { config, logger, fatal, network, isEmbedded = false } = this.#options;
    // Loading code blocks the event loop, so it must happen before any replica runs.
    const frontends = await loadFrontends(config);
    const metrics = isEmbedded ? null : await loadMetrics();
    this.#checkOpen();
    const directory = (this.#directory = StoreDirectory.open(config.dataDir));
    // Before registering, so that a store whose engine cannot run never joins the cluster.
    const binding = await selectBinding(config.engine, {
      enginePath: directory.enginePath,
      recorded: directory.identity.engineBinding,
      record: (name) => directory.recordBinding(name),
    });
    const accelerator = selectAccelerator(config.engine.accelerator, binding, logger);
    const runtime = this.#runtime;
    const port = (this.#port = await network.bind(config.address, { runtime, logger, tls: this.#tls?.accepting }));
    if (this.#closing !== null) await port.close();
    this.#checkOpen();
    this.address = withPort(config.advertiseAddress ?? config.address, port.port);
    const wasRegistered = directory.identity.storeId !== 0;
    const clusterVersion = await this.#joinCluster(directory);
    const { clusterId, storeId, incarnation } = directory.identity;
    const disk = new NodeDisk(this.#options.fileCalls);
    await disk.makeDirectory(directory.stagingPath);
    const memory = this.#divideMemory(accelerator);
    const path = directory.enginePath;
    const engineSettings = { ...config.engine, ...sizeEngine(memory), binding, accelerator, onFatal: fatal };
    this.#engine = await openEngine({ ...engineSettings, avoidsPool: isEmbedded, path }, logger);
    const { segmentBytes, cacheBytes = memory.log_cache.bytesMax, diskStallMs, ...raft } = config.raft;
    const logOptions = { disk, directory: directory.raftLogPath, runtime, logger, segmentBytes, onFatal: fatal };
    this.#raftLog = await openRaftLog({ ...logOptions, cacheBytesMax: cacheBytes });
    this.#raftLog.watchFiles([directory.identityPath]);
    const ancestry = await this.#openAncestry(directory, { disk, log: this.#raftLog, wasRegistered });
    const ids = { hostId: storeId, clusterId, incarnation, ancestry, raftTiming: resolveRaftTiming(config.raft) };
    const requiredVersion = (): number => clusterVersion.current.required;
    const self = { ...ids, ...configureSnapshots(config, accelerator), requiredVersion, runtime, logger };
    const transport = new TcpTransport(self, this.#tls?.dialling('store'), network.connect);
    const store = (this.#store = await Store.open({
      migration: this.#options.migration,
      clusterId,
      storeId,
      incarnation,
      runtime,
      logger,
      disk,
      memory,
      engine: this.#engine,
      raftLog: this.#raftLog,
      ancestry,
      transport,
      connector: this.#connector,
      members: this.#members,
      registration: this.#registration,
      endQuarantine: config.endQuarantine,
      clusterVersion,
      // On other platforms the uptime has only whole seconds, and the monotonic clock includes suspensions.
      uptimeMs: process.platform === 'linux' ? () => uptime() * 1000 : () => runtime.nowMs(),
      dataDirectory: directory.path,
      root: this.#options.root,
      stagingDirectory: directory.stagingPath,
      // No timer waits longer, and a report carries its interval in 32 bits.
      reportIntervalMs: Math.min(config.reportIntervalMs, timerDelayMsMax),
      capacityBytes: config.capacityBytes,
      diskReserveBytes: config.diskReserveBytes,
      lostRows: this.#readLostRows(directory.enginePath),
      raft: { ...raft, isAlone: isEmbedded, ...(diskStallMs === undefined ? {} : { diskStallMs }) },
      // Sampling the lag wakes an idle process 50 times per second.
      ...(isEmbedded ? {} : { eventLoopLag: eventLoopLag() }),
      processUsage,
      slowRequestMs: config.slowRequestMs,
      seenCertificates: this.#tls?.seen,
      certificateExpiresAtMs: () => this.#tls?.accepting.files.overdueMs() ?? 0,
      fatal,
    }));
    forgetLostRows(directory.enginePath, store.holes);
    const acceptFrames = this.#createAcceptor(store, transport);
    let registry: Registry | null = null;
    const streams = shareStreams(runtime, (id) => id === storeId || transport.isConnected(id), memory.streams);
    const services = this.#createServices(store, streams, () => registry);
    const portMemory = { incoming: memory.incoming, requests: memory.grpc_requests, responses: memory.grpc_responses };
    this.#grpc = await port.serve({ services, acceptFrames, memory: portMemory, isServing: false });
    await this.#registration.announce(ancestry);
    this.#checkOpen();
    await store.start();
    if (isEmbedded) await store.electSoleVoters();
    this.#grpc.setServing(true);
    await this.#startFrontends(store, streams, frontends);
    // This port opens last, so readiness probes use it. The main port is already open during recovery.
    if (metrics !== null) {
      registry = metrics.storeMetrics(store, this.#raftLog, transport, this.#gatewayCalls);
      this.#metrics = await metrics.startMetricsServer(config.metricsAddress, registry, logger, this.#tls?.accepting);
    }
    logger.info({ storeId, clusterId, address: this.address, replicas: store.multi.groupCount }, 'store is serving');
  }

  /** Waits until the directory has its ids and a supported cluster version. */
  async #joinCluster(directory: StoreDirectory): Promise<RecordedVersion> {
    if (directory.identity.storeId === 0) {
      const { clusterVersion, ...ids } = await this.#registration.waitForIds(() => directory.renewDirectoryId());
      directory.recordClusterVersion(clusterVersion);
      directory.update(ids);
      this.#options.logger.info(ids, 'registered with the cluster');
    }
    const { clusterVersion = initialClusterVersion } = directory.identity;
    const recorded = new RecordedVersion(clusterVersion, (version) => directory.recordClusterVersion(version));
    recorded.update(await this.#registration.waitForVersion(clusterVersion));
    return recorded;
  }

  /** A store that has forgotten a replica would wait indefinitely for another store to send it. */
  #readLostRows(enginePath: string): LostRows | null {
    const lost = readLostRows(enginePath);
    if (lost === null || !isLost(replicaRange(), lost) || this.#options.isOnlyCopy?.() !== true) return lost;
    throw new DirectoryFault('damaged', `${enginePath} lost the records of its shards in a corrupt block`);
  }

  #divideMemory(hasAccelerator: boolean): StoreMemory {
    const { config, logger, isEmbedded = false } = this.#options;
    const available = measureMemory();
    const excess = describeExcessBudget(config.memoryBytes, available);
    if (excess !== null) logger.warn({}, excess);
    const memoryBytes = chooseMemoryBytes(config.memoryBytes, available);
    logger.info({ memoryBytes, source: nameBudgetSource(config.memoryBytes, available) }, 'chose the memory budget');
    const memory = createStoreMemory(memoryBytes, config);
    const neededBytes = memory.total.bytesMax;
    if (neededBytes > memoryBytes) {
      logger.warn(
        { memoryBytes, neededBytes },
        'the store may exceed its memory: raise memory_bytes, or shrink the caches',
      );
    }
    // The process of an embedded store belongs to the application.
    if (!isEmbedded && this.#closing === null) {
      this.#memoryWatch = watchProcessMemory(this.#runtime, neededBytes, {
        readResidentBytes,
        makeFrugal: hasAccelerator ? makeAllocatorFrugal : null,
      });
    }
    return memory;
  }

  #createAcceptor(store: Store, transport: TcpTransport): FramesAcceptor {
    const clients = (this.#clients = new ClientStreams(store.kv));
    return transport.acceptor((stream, identity) => {
      // A client that needs no token sends none, so its first frame may already be large.
      if (store.access.admit({ identity }).error === undefined) stream.allowLargeFrames();
      clients.accept(stream, identity);
    }, store.memory.incoming);
  }

  async #openAncestry(
    directory: StoreDirectory,
    options: Pick<AncestryOptions, 'disk' | 'log' | 'wasRegistered'>,
  ): Promise<AncestryTracker> {
    const { config, logger, fatal } = this.#options;
    this.#ancestry = await AncestryTracker.open({
      ...options,
      directory: directory.raftLogPath,
      runtime: this.#runtime,
      logger,
      acceptRestore: config.acceptRestore,
      isIdle: this.#options.isIdle,
      copyError: (evidence) => copiedStoreError(directory.path, directory.identity.storeId, evidence),
      fatal,
    });
    if (this.#closing !== null) await this.#ancestry.close();
    this.#checkOpen();
    return this.#ancestry;
  }

  #createServices(store: Store, streams: SharedStreams, registry: () => Registry | null): GrpcService[] {
    const { logger, fatal } = this.#options;
    const recovery = {
      store,
      logger,
      fatal,
      description: () => this.#asRegistered(),
      serversAreAuthenticated: this.#tls !== null,
    };
    const admit: Admit = (caller) => store.access.admit(caller);
    const callers = { clusterId: store.kv.clusterId, admit };
    const gateway = {
      definition: GatewayService,
      callers,
      bounds: gatewayRequestBounds,
      directMethods: gatewayDirectMethods,
    };
    this.#gateway = new LazyService(gateway, () => this.#loadGateway(store, streams), logger);
    return [
      kvGrpcService(store.kv, realWallMs),
      this.#gateway.service,
      placementRecoveryService(recovery),
      debugService(store.access, registry),
    ];
  }

  async #loadGateway(store: Store, streams: SharedStreams): Promise<LoadedService> {
    const { Gateway } = await import('../src/frontends/gateway/index.js');
    return new Gateway({
      cluster: () => this.#describeCluster(store),
      clusterId: store.kv.clusterId,
      clusterVersion: () => store.clusterVersion.active,
      admit: (caller) => store.access.admit(caller),
      audit: store.audit.beginDeletion.bind(store.audit),
      countCall: (method, outcome) => this.#gatewayCalls.add(method, outcome),
      streams: await streams(),
      runtime: store.clusterRuntime,
      logger: this.#options.logger,
    });
  }

  /** The frontends use a cluster client with this server's identity. */
  #describeCluster(store: Store): ConnectOptions {
    const { cert, key, passphrase, ca } = this.#options.config.tls;
    const tls = cert === undefined ? undefined : { cert, key, passphrase, ca };
    // Pin the cluster id, because a remembered member's address may now belong to another cluster.
    return { placement: this.#members.addresses, clusterId: store.kv.clusterId, tls, ownStore: store.kv };
  }

  /** Starts the Redis and Deno KV listeners. */
  async #startFrontends(store: Store, streams: SharedStreams, { redis, denoKv }: Frontends): Promise<void> {
    if (redis === null && denoKv === null) return;
    const { config, logger } = this.#options;
    const { redisAddress, denoKvAddress } = config;
    const cluster = this.#describeCluster(store);
    const tls = this.#tls?.accepting ?? null;
    const admit: Admit = (caller) => store.access.admit(caller);
    const common = { tls, admit, streams: await streams(), runtime: store.clusterRuntime, logger };
    const { incoming, redis_commands: commands, grpc_requests: requests } = store.memory;
    if (redis !== null && redisAddress !== undefined) {
      this.#redis = await redis.start({
        ...common,
        audit: store.audit.beginDeletion.bind(store.audit),
        memory: { incoming, commands },
        address: redisAddress,
        cluster: { ...cluster, keyspace: config.redisKeyspace },
        storeId: store.replicas.storeId,
        advertiseAddress: config.redisAdvertiseAddress ?? redisAddress,
        redirects: config.redisCluster,
        ordersPipelines: config.redisOrderedPipelines,
        clockVerified: store.clock.firstVerified,
      });
    }
    if (denoKv !== null && denoKvAddress !== undefined) {
      const keyspace = config.denoKvKeyspace;
      this.#denoKv = await denoKv.start({
        ...common,
        memory: { incoming, requests },
        address: denoKvAddress,
        cluster: { ...cluster, keyspace },
      });
    }
  }

  #asRegistered(): StoreDescription {
    const { config } = this.#options;
    const labels = Object.entries(this.#labels).map(([key, value]) => ({ key, value }));
    const { clusterId = 0, storeId = 0, directoryId = '' } = this.#directory?.identity ?? {};
    const ids = { clusterId, storeId, directoryId };
    const { kind: engine } = config.engine;
    const raftTiming = resolveRaftTiming(config.raft);
    return { ...ids, address: this.address, labels, version: packageVersion, engine, raftTiming };
  }

  async #closeAll(): Promise<void> {
    this.#grpc?.setServing(false);
    this.#memoryWatch?.cancel();
    // Close them concurrently, because each waits for its requests and the time for shutdown is short.
    await Promise.all([this.#redis?.close(), this.#denoKv?.close(), this.#gateway?.close()]);
    const store = this.#store;
    await store?.leave();
    await (store ?? this.#raftLog)?.close();
    await this.#ancestry?.close();
    this.#clients?.close();
    await (this.#grpc ?? this.#port)?.close();
    await this.#metrics?.close();
    this.#connector.close();
    await this.#engine?.close();
    this.#directory?.close();
    this.#directory = null;
    this.#store = null;
  }
}

function sizeEngine(memory: StoreMemory) {
  return {
    cacheBytes: memory.block_cache.bytesMax,
    valueCacheBytes: memory.value_cache.bytesMax,
    writeBufferBytes: memory.write_buffers.bytesMax,
    readerThreadsMax: countReaderThreads(memory.total.bytesMax),
  };
}

interface Frontends {
  readonly redis: typeof RedisServer | null;
  readonly denoKv: typeof DenoKvServer | null;
}

/** Loads only the configured frontends, so that a store without them starts sooner. */
async function loadFrontends({ redisAddress, denoKvAddress }: StoreConfig): Promise<Frontends> {
  return {
    redis: redisAddress === undefined ? null : (await import('../src/frontends/redis/index.js')).RedisServer,
    denoKv: denoKvAddress === undefined ? null : (await import('../src/frontends/deno_kv/index.js')).DenoKvServer,
  };
}

async function loadMetrics() {
  const { storeMetrics } = await import('./store_metrics.js');
  const { startMetricsServer } = await import('../src/net/transport/port/metrics.js');
  return { storeMetrics, startMetricsServer };
}

type SharedStreams = () => Promise<OpenStreams>;

/** The frontends share one account of their streams. Its code is loaded with the first of them. */
function shareStreams(...args: ConstructorParameters<typeof OpenStreams>): SharedStreams {
  let streams: OpenStreams | null = null;
  return async () => {
    const shared = await import('../src/frontends/shared/index.js');
    return (streams ??= new shared.OpenStreams(...args));
  };
}

function processUsage(): { cpuUs: number; residentBytes: number } {
  const { user, system } = process.cpuUsage();
  return { cpuUs: user + system, residentBytes: readResidentBytes() };
}

/** Returns a function that reads the event loop lag since its last call. */
function eventLoopLag(): () => LoopLag {
  const lag = new EventLoopLag();
  let before = realEventLoopMs();
  return () => {
    const now = realEventLoopMs();
    const [activeMs, idleMs] = [now.active - before.active, now.idle - before.idle];
    const utilization = lag.utilization(activeMs / Math.max(1, activeMs + idleMs));
    const measured = { p99Us: lag.percentileUs(99), meanUs: lag.meanUs(), utilization };
    before = now;
    lag.reset();
    return measured;
  };
}

/** Returns the transport's options for snapshots. */
function configureSnapshots(
  { snapshotBytesPerSecond }: StoreConfig,
  hasAccelerator: boolean,
): Pick<StreamTransportOptions, 'collectGarbage' | 'snapshotBytesPerSecond' | 'crc32'> {
  const buffers = new BufferCollector(snapshotGarbageBytes);
  return {
    collectGarbage: () => buffers.check(),
    snapshotBytesPerSecond,
    ...(hasAccelerator && { crc32: loadFastCrc32() }),
  };
}
