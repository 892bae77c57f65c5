import { join } from 'node:path';
import { createHash } from 'node:crypto';
import { callRequirements } from '../src/access/call_requirements.js';
import { ConfigError } from '../src/base/config/config_schema.js';
import type { DirectoryLock } from '../src/base/locks/directory_lock.js';
import type { Logger } from '../src/base/logger.js';
import { nodeRuntime } from '../src/base/node_runtime.js';
import { type Runtime, sleep } from '../src/base/runtime.js';
import { toError } from '../src/base/thrown.js';
import type { Engine } from '../src/storage/engine.js';
import { openEngine, selectBinding } from '../src/storage/open_engine.js';
import { readLostRows } from '../src/storage/rocksdb/rebuild.js';
import { AccessService } from '../src/gen/skerry/v1/access.js';
import { DashboardService } from '../src/gen/skerry/v1/dashboard.js';
import { type MemberAddress, MembersService } from '../src/gen/skerry/v1/members.js';
import { MetadataService } from '../src/gen/skerry/v1/metadata.js';
import { RecoverService } from '../src/gen/skerry/v1/recover.js';
import { PlacementService } from '../src/gen/skerry/v1/placement.js';
import { resolveRaftTiming } from '../src/consensus/host/options.js';
import { AncestryTracker } from '../src/consensus/log/ancestry/ancestry_tracker.js';
import { NodeDisk } from '../src/consensus/log/node_disk.js';
import { openRaftLog, type RaftLog } from '../src/consensus/log/raft_log.js';
import { requireName, loadServerTls, type ServerTlsSetup } from '../src/server/tls_settings.js';
import type { Dial } from '../src/net/rpc/channel.js';
import type { RpcServer, ServerHost } from '../src/server/server_network.js';
import { deferDecoding } from '../src/net/transport/port/deferred_request.js';
import { withPort } from '../src/net/transport/port/host_port.js';
import { TcpTransport } from '../src/net/transport/frames/tcp_transport.js';
import { encodeRouteFrame } from './leader/route_listing.js';
import { measureSpareCapacity } from './spare_capacity.js';
import { auditTo } from './audit_log.js';
import { copiedMemberError, introduce, type Introduction, MemberDirectories } from './group/member_directories.js';
import type { MemberDirectory, MemberIdentity } from './group/member_directory.js';
import {
  MemberDirectoryError,
  loadIdentity,
  identityName,
  lockMemberDirectory,
  lostRowsError,
  prepareDataDirectory,
  saveIdentity,
  supersededError,
  withBinding,
} from './group/member_directory.js';
import { findCluster } from './group/join_cluster.js';
import { planSingleStart } from './leader/growth.js';
import type { LeaderWorkSettings } from './leader/leader_work.js';
import {
  embeddedLogSegmentBytes,
  engineCacheBytes,
  engineWriteBufferBytes,
  introductionPauseMs,
  logSegmentBytes,
  storeListeningMs,
  memberCallTimeoutMs,
} from './limits.js';
import { MemberConnections } from './members/member_connections.js';
import type { SocketServer } from '../src/net/transport/port/socket_server.js';
import { DebugService } from '../src/gen/skerry/v1/debug.js';
import { inspectProcess } from '../src/net/transport/port/inspect_process.js';
import { supportedVersions } from '../src/model/cluster_version.js';
import { local } from './calls/unary.js';
import { listenAddress, ownAddress, type PlacementConfig, placementConfigProblems } from './placement_config.js';
import { PlacementMember, type PlacementMigration } from './group/placement_member.js';
import { Schedules } from './clock/schedules.js';
import { type Assets, readAssets } from './dashboard/assets.js';
import { type DashboardHandlers, dashboardService } from './dashboard/dashboard_service.js';
import { accessService } from './services/access_service.js';
import { adminService } from './services/admin_service.js';
import { membersService } from './services/members_service.js';
import { recoverService } from './services/recover_service.js';
import { metadataService } from './services/metadata_service.js';
import { placementService } from './services/placement_service.js';
import { adminMethods } from './policies/encoded_ranges.js';

export interface PlacementServerOptions extends ServerHost {
  readonly config: PlacementConfig;
  readonly logger: Logger;
  /** Called when the disk or engine fails or an invariant is violated. The process must exit. */
  readonly fatal: (error: Error) => void;
  /** Called when this member has been removed from the placement group. The process must exit. */
  readonly removed: () => void;
  /** If true, a new cluster keeps one replica of each shard until it has three stores (leader/growth.ts). */
  readonly isSeed?: boolean;
  /** The transport id of a new group. By default, it is derived from the member list. */
  readonly newTransportId?: number;
  /** Ends the start by throwing. It sees the stored state, and then each state until a sole member leads. */
  readonly checkState?: (member: PlacementMember) => void;
  readonly migration: PlacementMigration;
  /** Runs before the member contacts its group (src/migration/upgrade). Without it, an old cluster stays outdated. */
  readonly prepareUpgrade?: (member: PlacementMember, dial: Dial) => Promise<void>;
}

const serverOnlyMethods = [...callRequirements].filter(([, need]) => need === 'server').map(([path]) => path);

/** Runs a PlacementMember with its data directory, engine, Raft log, transport, gRPC server and metrics. */
export class PlacementServer {
  readonly #options: PlacementServerOptions;
  #member: PlacementMember | null = null;
  #engine: Engine | null = null;
  #log: RaftLog | null = null;
  #ancestry: AncestryTracker | null = null;
  #grpc: RpcServer | null = null;
  #metrics: SocketServer | null = null;
  #dashboard: SocketServer | null = null;
  readonly #runtime: Runtime;
  readonly #tls: ServerTlsSetup | null;
  readonly #dial: Dial;
  readonly #connections: MemberConnections;
  #lock: DirectoryLock | null = null;
  #identity: MemberIdentity | null = null;
  #boundAddress = '';

  /** @throws ConfigError */
  constructor(options: PlacementServerOptions) {
    const problems = options.isEmbedded === true ? [] : placementConfigProblems(options.config);
    if (problems.length > 0) throw new ConfigError(problems);
    this.#options = options;
    this.#runtime = options.runtime ?? nodeRuntime();
    this.#tls = loadServerTls(options.config, 'placement', this.#runtime, options.logger);
    requireName(this.#tls, ownAddress(options.config));
    this.#dial = options.network.dial(this.#runtime, this.#tls?.dialling('placement'));
    this.#connections = new MemberConnections(options.config.members, this.#dial);
  }

  get memberId(): number {
    return this.#identity?.memberId ?? this.#options.config.memberId;
  }

  /** The host:port at which other servers and clients reach this member. */
  get address(): string {
    return this.#boundAddress;
  }

  /** The address of the metrics endpoint, or an empty string if it is disabled. */
  get metricsAddress(): string {
    return this.#metrics?.address ?? '';
  }

  /** The URL of the dashboard, or an empty string if it is disabled. */
  get dashboardUrl(): string {
    if (this.#dashboard === null) return '';
    return `${this.#tls === null ? 'http' : 'https'}://${this.#dashboard.address}/`;
  }

  /** The cluster id, or 0 if the cluster is not bootstrapped or this member does not know the id yet. */
  get clusterId(): number {
    return this.#member?.state.clusterId ?? 0;
  }

  get isLeading(): boolean {
    return this.#member?.leading !== null && this.#member !== null;
  }

  /**
   * Resolves when the server is listening. In a single-member group, the member is the leader and has
   * bootstrapped the cluster by then. A member of a larger group does not wait for the others. If this method
   * fails, call close() to clean up.
   * @throws DirectoryInUseError, MemberDirectoryError, EngineError, RaftLogError, BindError
   */
  async start(): Promise<void> {
    const { config, logger, fatal, network, isEmbedded = false } = this.#options;
    const runtime = this.#runtime;
    const http = isEmbedded ? null : await loadHttpServers();
    this.#lock = lockMemberDirectory(config.dataDir);
    const { directory, members } = await this.#resolveMembership(config);
    let { identity } = directory;
    const binding = await selectBinding(config.engine, {
      enginePath: directory.enginePath,
      recorded: identity.engineBinding,
      record: (name) => saveIdentity(config.dataDir, (identity = withBinding(identity, name))),
    });
    const { memberId } = identity;
    const directories = new MemberDirectories(identity, (changed) => saveIdentity(config.dataDir, changed));
    const transportId = identity.transportId ?? transportClusterId(members);
    const sizes = {
      cacheBytes: engineCacheBytes,
      writeBufferBytes: engineWriteBufferBytes,
      avoidsPool: isEmbedded,
    };
    this.#engine = await openEngine({ binding, ...sizes, path: directory.enginePath, onFatal: fatal }, logger);
    if (readLostRows(directory.enginePath) !== null) throw lostRowsError(config.dataDir, memberId);
    const disk = new NodeDisk(this.#options.fileCalls);
    const { log, ancestry } = await this.#openLog(disk, directory.logPath, identity);
    // The incarnation only has to increase with each start, so the wall clock is sufficient.
    const self = { hostId: memberId, clusterId: transportId, incarnation: runtime.wallMs(), ancestry };
    const requiredVersion = (): number => this.#member?.requiredVersion ?? supportedVersions.max;
    const about = { ...self, raftTiming: resolveRaftTiming(config.raft), requiredVersion, runtime, logger };
    const transport = new TcpTransport(about, this.#tls?.dialling('placement'), network.connect);
    const member = await PlacementMember.open({
      migration: this.#options.migration,
      runtime,
      logger,
      memberId,
      members,
      seeds: [...config.join, ...config.members.map(({ address }) => address)],
      transportId,
      insecure: this.#tls === null && config.insecure,
      seenCertificates: this.#tls?.seen,
      certificateExpiresAtMs: () => this.#tls?.accepting.files.overdueMs() ?? 0,
      hasSpareCapacity: measureSpareCapacity(),
      directories,
      joined: identity.joinedClusterId === undefined ? null : { clusterId: identity.joinedClusterId },
      settings: buildLeaderSettings(config, runtime),
      connections: this.#connections,
      log,
      ancestry,
      engine: this.#engine,
      dialStore: network.dial(runtime, this.#tls?.dialling('store')),
      transport,
      disk,
      stagingDirectory: directory.stagingPath,
      raft: { ...config.raft, isAlone: isEmbedded },
      fatal,
      removed: this.#options.removed,
      ...(config.auditLog === '' ? {} : { audit: auditTo(config.auditLog, logger) }),
    });
    this.#member = member;
    await this.#checkStoredState(member);
    const registry = http?.placementRegistry(member) ?? null;
    const inspect = local(member, DebugService.inspect, (request) => inspectProcess(registry, request));
    const handlers = dashboardService(member, member.options.dialStore, this.#options.config.clusterName);
    const watchRoutes = { ...PlacementService.watchRoutes, responseSerialize: encodeRouteFrame };
    const storeSession = deferDecoding(PlacementService.storeSession);
    const port = await network.bind(listenAddress(config), { runtime, logger, tls: this.#tls?.accepting });
    this.#grpc = await port.serve({
      services: [
        { definition: { ...PlacementService, watchRoutes, storeSession }, implementation: placementService(member) },
        { definition: AccessService, implementation: accessService(member), failsWithStatus: true },
        { definition: adminMethods, implementation: adminService(member), failsWithStatus: true },
        { definition: DashboardService, implementation: handlers },
        { definition: DebugService, implementation: { inspect } },
        { definition: MembersService, implementation: membersService(member), failsWithStatus: true },
        { definition: RecoverService, implementation: recoverService(member), failsWithStatus: true },
        { definition: MetadataService, implementation: metadataService(member) },
      ],
      serverOnlyMethods,
      acceptFrames: transport.acceptor(),
    });
    this.#boundAddress = withPort(ownAddress(config), port.port);
    member.ownAddress = this.#boundAddress;
    if (http !== null && registry !== null && config.metricsAddress !== '') {
      this.#metrics = await http.startMetricsServer(config.metricsAddress, registry, logger, this.#tls?.accepting);
    }
    if (http !== null) this.#dashboard = await this.#startDashboard(member, handlers, http);
    await this.#introduceToGroup(member);
  }

  /** Throws if the member must not contact its group with the state that it has loaded. */
  async #checkStoredState(member: PlacementMember): Promise<void> {
    const { directories, ancestry } = member.options;
    this.#options.checkState?.(member);
    await this.#options.prepareUpgrade?.(member, this.#dial);
    if (!(await member.generationCheck.start())) {
      await directories.markSuperseded();
      throw supersededError(this.#options.config.dataDir);
    }
    await ancestry.throwIfRefused();
  }

  async #openLog(disk: NodeDisk, directory: string, { memberId, recoveredGeneration }: MemberIdentity) {
    const { config, logger, fatal, isIdle } = this.#options;
    const common = { disk, directory, runtime: this.#runtime, logger };
    const segmentBytes = this.#options.isEmbedded === true ? embeddedLogSegmentBytes : logSegmentBytes;
    const log = (this.#log = await openRaftLog({ ...common, segmentBytes, onFatal: fatal }));
    log.watchFiles([join(config.dataDir, identityName)]);
    const copyError = (evidence: string): Error => copiedMemberError(memberId, evidence);
    const { acceptRestore } = config;
    const ancestry = (this.#ancestry = await AncestryTracker.open({
      ...common,
      log,
      acceptRestore,
      generation: recoveredGeneration,
      copyError,
      fatal,
      isIdle,
    }));
    return { log, ancestry };
  }

  /** Registers this member's data directory with the other members, and starts voting once enough know it. */
  async #introduceToGroup(member: PlacementMember): Promise<void> {
    const { logger, fatal } = this.#options;
    const { memberId, members, transportId, directories, ancestry } = member.options;
    const others = otherMemberIds(members, memberId);
    const send: Introduction['sendIntroduction'] = (id, request) =>
      this.#connections.unary(id, MembersService.meet, request, memberCallTimeoutMs);
    const unknownMembers = new Set<number>();
    const onUnknownMember = (id: number): void => {
      if (unknownMembers.has(id)) return;
      unknownMembers.add(id);
      const ifItRuns = `if member ${id} is already running, add new members with \`skerry placement member add\``;
      logger.warn(
        { memberId: id },
        `a member has a different member list: configure the same list on all members; ${ifItRuns}`,
      );
    };
    let isReported = false;
    const onExistingCluster = (): void => {
      if (isReported) return;
      isReported = true;
      logger.error(
        { others },
        'a store of an existing cluster is calling, so this member does not form a new cluster: start the ' +
          'remaining members or, if placement lost its data, see skerry recover placement',
      );
    };
    const listenedAtMs = this.#runtime.nowMs() + storeListeningMs;
    const introduction = {
      memberId,
      transportId,
      directories,
      ancestry,
      others,
      sendIntroduction: send,
      onUnknownMember,
      hasListenedForStores: () => this.#runtime.nowMs() >= listenedAtMs,
      onExistingCluster,
    };
    if (!(await introduce(introduction))) {
      logger.info(
        { others },
        'waiting for other members: a new data directory must be registered with them before this member starts',
      );
      this.#retryIntroduction(member, introduction).catch((error: unknown) => fatal(toError(error)));
      return;
    }
    await this.#startParticipating(member);
  }

  /** Returns null if the dashboard is disabled or its files are missing. The member then runs without it. */
  async #startDashboard(
    member: PlacementMember,
    handlers: DashboardHandlers,
    { startDashboardServer }: HttpServers,
  ): Promise<SocketServer | null> {
    const { config, logger } = this.#options;
    const address = config.dashboardAddress;
    if (address === '') return null;
    let assets: Assets;
    try {
      assets = readAssets();
    } catch (err) {
      logger.warn({ err }, 'the dashboard is unavailable because its files are missing from the package');
      return null;
    }
    const tls = this.#tls?.accepting ?? null;
    return startDashboardServer({ address, tls, member, memberAddress: this.#boundAddress, assets, handlers });
  }

  /** Starts to participate in Raft. From now on, this member votes. */
  async #startParticipating(member: PlacementMember): Promise<void> {
    member.start();
    await this.#untilBootstrapped(member);
  }

  /** Retries the introduction until enough members respond. Meanwhile, this member only accepts connections. */
  async #retryIntroduction(member: PlacementMember, introduction: Introduction): Promise<void> {
    const { memberId } = introduction;
    // Members may be added and removed meanwhile.
    const others = (): number[] => otherMemberIds(member.members(), memberId);
    do {
      await sleep(this.#runtime, introductionPauseMs);
      if (this.#member !== member) return;
    } while (!(await introduce({ ...introduction, others: others() })));
    if (this.#member === member) await this.#startParticipating(member);
  }

  /** Determines the directory, this member's id and the known members. An identity on disk takes precedence. */
  async #resolveMembership(
    config: PlacementConfig,
  ): Promise<{ directory: MemberDirectory; members: readonly MemberAddress[] }> {
    const found = await loadIdentity(config.dataDir);
    if (found?.superseded === true) throw supersededError(config.dataDir);
    // A new random id would rewrite the identity at each start, and a file watcher would restart the process.
    const { newTransportId } = this.#options;
    const transportId = newTransportId === undefined ? undefined : (found?.transportId ?? newTransportId);
    const membership =
      recoveredMember(config, found) ??
      (config.join.length === 0 ? firstMember(config, transportId) : await this.#joiningMember(config, found));
    const { memberId, origin, members } = membership;
    const directory = await prepareDataDirectory(config.dataDir, memberId, origin);
    this.#identity = directory.identity;
    return { directory, members };
  }

  async #joiningMember(config: PlacementConfig, found: MemberIdentity | null): Promise<ServerMembership> {
    const cluster = await findCluster(this.#dial, config.join, config.address, this.#runtime, found?.takesPart);
    if (cluster === null) {
      // A member that already participates is known to the others, and finds them in its own records.
      if (found?.takesPart === true) return { memberId: found.memberId, origin: {}, members: [] };
      throw new MemberDirectoryError(`no member of a running placement group responds at ${config.join.join(', ')}`);
    }
    const { clusterId, transportId, members } = cluster;
    const another = found !== null && found.transportId !== undefined && found.transportId !== transportId;
    if (another || (found?.joinedClusterId !== undefined && found.joinedClusterId !== clusterId)) {
      const message =
        `${config.dataDir} belongs to a different cluster ` + `than ${config.join.join(', ')} (cluster ${clusterId})`;
      throw new MemberDirectoryError(`${message}: use an empty directory`);
    }
    const memberId = found?.memberId ?? cluster.memberId;
    if (memberId === 0) {
      const remedy = `run: skerry placement member add ${config.address}`;
      throw new MemberDirectoryError(`no placement member was added at ${config.address} yet; ${remedy}`);
    }
    return { memberId, origin: { transportId, joinedClusterId: clusterId }, members };
  }

  /** Shuts the server down. It is safe to call this method more than once. */
  async close(): Promise<void> {
    const grpc = this.#grpc;
    const metrics = this.#metrics;
    const dashboard = this.#dashboard;
    const member = this.#member;
    const engine = this.#engine;
    const log = this.#log;
    const ancestry = this.#ancestry;
    const lock = this.#lock;
    this.#lock = null;
    this.#grpc = null;
    this.#metrics = null;
    this.#dashboard = null;
    this.#member = null;
    this.#engine = null;
    this.#log = null;
    this.#ancestry = null;
    grpc?.setServing(false);
    // Close the streams first, so that the gRPC server does not wait for them.
    await (member ?? log)?.close();
    await ancestry?.close();
    this.#connections.close();
    await grpc?.close();
    await metrics?.close();
    await dashboard?.close();
    await engine?.close();
    lock?.release();
  }

  /** Waits until a sole voter leads and has formed the cluster. Any other member is ready at once. */
  async #untilBootstrapped(member: PlacementMember): Promise<void> {
    // After a power cut, the engine can lack voters that the log has, so this can change during the replay.
    const isSoleVoter = (): boolean => {
      const { voters, votersOutgoing } = member.groupStatus().confState;
      return voters.length === 1 && [...voters, ...votersOutgoing].every((id) => id === member.options.memberId);
    };
    const ready = (): boolean => !isSoleVoter() || (member.leading !== null && member.state.clusterId !== 0);
    // A single member elects itself. Only a disk failure could prevent that, and that is fatal.
    while (this.#member === member && !ready()) {
      await member.waiters.wait(ready, 1_000);
      this.#options.checkState?.(member);
    }
    const isSeed = this.#options.isSeed === true && this.#member === member && isSoleVoter();
    const mark = isSeed ? planSingleStart(member.state) : null;
    if (mark !== null) await member.proposer.propose(mark);
  }
}

type HttpServers = Awaited<ReturnType<typeof loadHttpServers>>;

/** Loads the code of the metrics and the dashboard, which an embedded member does not need. */
async function loadHttpServers() {
  const { placementRegistry } = await import('./placement_metrics.js');
  const { startMetricsServer } = await import('../src/net/transport/port/metrics.js');
  const { startDashboardServer } = await import('./dashboard/dashboard_server.js');
  return { placementRegistry, startMetricsServer, startDashboardServer };
}

function buildLeaderSettings(config: PlacementConfig, runtime: Runtime): LeaderWorkSettings {
  const schedules = new Schedules(config.balanceWindows, config.scrub.schedule);
  return {
    ...config,
    times: config,
    sizes: config.shards,
    balanceBlocker: () => {
      if (!config.balance) return { kind: 'switchedOff' };
      return schedules.isBalanceOpen(runtime.wallMs()) ? null : { kind: 'windowClosed' };
    },
    schedules: (wallMs) => schedules.list(wallMs),
    scrub: { bytesPerSecond: config.scrub.bytesPerSecond, isDue: () => schedules.isScrubDue(runtime.wallMs()) },
  };
}

interface ServerMembership {
  readonly memberId: number;
  /** The fields for the identity file of a new directory. */
  readonly origin: Pick<MemberIdentity, 'transportId' | 'joinedClusterId'>;
  readonly members: readonly MemberAddress[];
}

function firstMember(
  { memberId, members }: PlacementConfig,
  transportId = transportClusterId(members),
): ServerMembership {
  return { memberId, origin: { transportId }, members };
}

/** A recovered member keeps its configuration, but the other members in it belong to the old group. */
function recoveredMember(config: PlacementConfig, found: MemberIdentity | null): ServerMembership | null {
  if (found?.recoveredGeneration === undefined) return null;
  const memberId = config.join.length === 0 ? config.memberId : found.memberId;
  return { memberId, origin: {}, members: [{ memberId, address: ownAddress(config) }] };
}

function otherMemberIds(members: readonly MemberAddress[], memberId: number): number[] {
  return members.map((m) => m.memberId).filter((id) => id !== memberId);
}

/**
 * Members must reject servers of other clusters even before the cluster has an id. The transport therefore
 * uses a 52-bit hash of the initial member list, which all initial members share. A member that joins later
 * gets the value from the others.
 */
export function transportClusterId(members: readonly MemberAddress[]): number {
  const list = [...members].sort((a, b) => a.memberId - b.memberId).map((m) => `${m.memberId}=${m.address}`);
  const hash = createHash('sha256').update(list.join(',')).digest();
  return 1 + hash.readUIntBE(0, 6) * 16 + ((hash[6] ?? 0) >> 4);
}
