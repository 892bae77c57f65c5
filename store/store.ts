import { type ClusterVersion, supportedVersions } from '../src/model/cluster_version.js';
import { type Runtime, type TimerHandle, sleep } from '../src/base/runtime.js';
import { toError } from '../src/base/thrown.js';
import type { StoreReport } from '../src/gen/skerry/v1/placement.js';
import type { AnchoredRun } from '../src/gen/skerry/v1/placement_recovery.js';
import { chooseTransferTarget } from '../src/consensus/host/host.js';
import { MultiRaft } from '../src/consensus/host/multiraft.js';
import { resolveRaftTiming } from '../src/consensus/host/options.js';
import { snapshotPace } from '../src/net/transport/limits.js';
import { withHoles } from '../src/storage/holed_engine.js';
import type { RowRange } from '../src/storage/keys.js';
import { StoreAccess } from './access/store_access.js';
import { ActivityReports } from './activity/activity_reports.js';
import { slowRequestMsDefault } from './activity/limits.js';
import { AuditRecords } from './activity/audit_records.js';
import { RequestMeter } from './activity/request_meter.js';
import { RoundTrips } from './activity/round_trips.js';
import { ClusterClock, withClusterTime } from './clock/cluster_clock.js';
import { clockCheckMs, shardClockScanMs } from './clock/limits.js';
import { RepairPreparation } from './clock/repair_preparation.js';
import { TimeRepair } from './clock/time_repair.js';
import { WallFollower } from './clock/wall_follower.js';
import { ReplicaRecovery } from './replicas/replica_recovery.js';
import { entryAddsData } from './shard/adds_data.js';
import { Checksums } from './shard/checksums.js';
import { SessionSweeper } from './shard/session_sweeper.js';
import { CommandExecutor } from './placement/command_executor.js';
import type { DiskSpace } from '../src/gen/skerry/v1/meta.js';
import type { SpaceFigures } from '../src/storage/space/account.js';
import { StaleGuards } from './collections/stale_guards.js';
import { DiskWatch } from './disk_watch.js';
import { ExpirySweeper } from './expiry/expiry_sweeper.js';
import { RestoredReplicas } from './history/restored_replicas.js';
import { LogRetention } from './history/log_retention.js';
import { KvService } from './kv/kv_service.js';
import { failWithoutMigration } from './shard/unknown_command.js';
import type { WriteOutcome } from './shard/write_outcome.js';
import type { StoreMigration } from './store_migration.js';
import { LockResolver } from './transactions/lock_resolver.js';
import { LockSweeper } from './transactions/lock_sweeper.js';
import {
  archiveSweepMs,
  leaveTimeoutMs,
  linkCheckMs,
  mergeCheckMs,
  replicaQueryMs,
  pollMs,
  sessionSweepMs,
  sizeRefreshMs,
  soleVoterWaitMs,
  staleReplicaMs,
} from './limits.js';
import type { StoreMemory } from './memory/store_memory.js';
import { findHoles, listHoles, loadReplicas } from './replicas/load_replicas.js';
import { MergeDriver } from './replicas/merge_driver.js';
import { KnownAddresses } from './placement/known_addresses.js';
import { LinkMonitor } from './placement/link_monitor.js';
import { PlacementSession } from './placement/placement_session.js';
import { QuotaMeter } from './quotas/quota_meter.js';
import { Replicas } from './replicas/replicas.js';
import { ShardReports } from './placement/shard_reports.js';
import { StoredCatalog } from './placement/stored_catalog.js';
import { SizeRefresher } from './size_refresher.js';
import { StaleReplicas } from './replicas/stale_replicas.js';
import { CallerDelayMeter } from './snapshots/caller_delays.js';
import type { StoreParts } from './store_parts.js';

export interface StoreOptions extends StoreParts {
  /** Without it, the store stops when it meets old data. */
  readonly migration?: StoreMigration | undefined;
}

/** A running store, independent of the process that hosts it. */
export class Store {
  readonly replicas: Replicas;
  /** The lost rows of only copies, which the next start must get as `lostRows` again. */
  holes: readonly RowRange[] = [];
  readonly kv: KvService;
  readonly memory: StoreMemory;
  readonly multi: MultiRaft<WriteOutcome>;
  readonly session: PlacementSession;
  readonly checksums: Checksums;
  readonly access: StoreAccess;
  readonly audit: AuditRecords;
  readonly clock: ClusterClock;
  /** The store's runtime, with the cluster time as its wall clock. */
  readonly clusterRuntime: Runtime;
  readonly timeRepair: TimeRepair;
  readonly #wallFollower: WallFollower;
  readonly #repairs: RepairPreparation;
  readonly #parts: StoreParts;
  readonly #reports: ShardReports;
  readonly addresses: KnownAddresses;
  readonly #links: LinkMonitor;
  readonly catalog: StoredCatalog;
  readonly #staleReplicas: StaleReplicas;
  readonly #merges: MergeDriver;
  readonly expiry: ExpirySweeper;
  readonly logRetention: LogRetention;
  readonly #restored: RestoredReplicas;
  readonly lockSweeper: LockSweeper;
  readonly diskWatch: DiskWatch;
  readonly activity: ActivityReports;
  #timers: readonly TimerHandle[] = [];
  #failed = false;

  /** Loads what is on disk. Sends and serves nothing before start(). */
  static async open(given: StoreOptions): Promise<Store> {
    const holes = await findHoles(given);
    const ranges = listHoles(holes);
    const parts = holes.size === 0 ? given : { ...given, engine: withHoles(given.engine, ranges) };
    const store = new Store(parts);
    store.holes = ranges;
    await store.addresses.load();
    await store.catalog.load();
    await store.replicas.leaderRanks.load();
    await store.replicas.fences.load();
    await store.replicas.quarantines.load();
    for (const quarantineId of parts.endQuarantine ?? []) {
      const isEnded = await store.replicas.quarantines.end(quarantineId);
      parts.logger.warn(
        { quarantineId },
        isEnded ? 'ended a quarantine' : 'end_quarantine names no current quarantine',
      );
    }
    await store.replicas.tombstones.load();
    await store.kv.limiters.load(parts);
    store.clock.update();
    await loadReplicas({ ...parts, replicas: store.replicas, holes });
    await store.#restored.load();
    await store.logRetention.load();
    const isNew = store.replicas.machines().next().done === true;
    // From the latest version on, every cluster has rules, and TLS makes them matter.
    const needsRules =
      parts.seenCertificates !== undefined && parts.clusterVersion.current.active >= supportedVersions.max;
    await store.access.load(isNew || needsRules || (parts.lostRows ?? null) !== null);
    return store;
  }

  private constructor(parts: StoreOptions) {
    this.#parts = parts;
    this.memory = parts.memory;
    const { runtime, logger } = parts;
    const fatal = (error: unknown): void => this.#fail(error);
    this.checksums = new Checksums({
      ...parts,
      report: (report) => this.session.checksumComputed(report),
      onCorruption: (shardId, replicaId) => this.replicas.reportCorruption(shardId, replicaId),
    });
    const clock = (this.clock = new ClusterClock(runtime, parts.uptimeMs, () => this.addresses.otherStoreIds()));
    const clusterRuntime = (this.clusterRuntime = withClusterTime(runtime, clock));
    const roundTrips = new RoundTrips(runtime, clock);
    this.multi = this.#makeHost(parts, roundTrips);
    this.#repairs = new RepairPreparation({
      ...parts,
      indexExpiry: (batch, key, expiresAtMs) => this.replicas.ttlIndex.add(batch, key, expiresAtMs),
      retryBlocked: () => this.multi.retryBlocked(),
      onCorruption: (shardId, replicaId) => this.replicas.stopCorrupt(shardId, replicaId),
      fatal,
    });
    const historyChanged = (shardId: number): void => {
      // The report to placement has the shard's mirror role, which changes like its history.
      this.session.shardChanged(shardId);
      this.logRetention.track(shardId);
      this.kv.history.shardChanged(shardId);
      this.kv.watches.shardChanged(shardId);
    };
    this.replicas = new Replicas({
      ...parts,
      multi: this.multi,
      repairs: this.#repairs,
      time: { runtime, clock, clusterVersion: parts.clusterVersion },
      changed: (shardId) => {
        this.lockSweeper.track(shardId);
        historyChanged(shardId);
      },
      historyChanged,
      onBlocksSnapshot: (shardId, replicaId) => this.#staleReplicas.queryPlacement(shardId, replicaId),
      locksChanged: (shardId) => this.lockSweeper.track(shardId),
      onChecksumRequest: (request) => this.checksums.take(request),
      fatal,
    });
    const forward = this.multi.forward.bind(this.multi);
    this.access = new StoreAccess(parts.engine, clusterRuntime, () => this.kv.watches.accessChanged(), {
      hasTls: parts.seenCertificates !== undefined,
      classifyOldSession: parts.migration?.classifyOldSession,
    });
    const execute = (payload: Buffer): Promise<Buffer> => this.kv.forwarded(payload);
    const { replicas, multi, access } = this;
    const lockResolver = new LockResolver({ ...parts, runtime: clusterRuntime, replicas, execute, forward });
    this.lockSweeper = new LockSweeper({ ...parts, runtime: clusterRuntime }, replicas, lockResolver);
    const locks = { lockConflict: this.lockSweeper.conflict.bind(this.lockSweeper), lockSweeper: this.lockSweeper };
    const meter = new RequestMeter(runtime, logger, parts.slowRequestMs ?? slowRequestMsDefault);
    const audit = (this.audit = new AuditRecords({
      runtime,
      logger,
      access,
      recorded: () => this.session.auditRecorded(),
    }));
    const changeLogs = (): ReturnType<LogRetention['listLogs']> => this.logRetention.listLogs();
    this.activity = new ActivityReports({ ...parts, meter, roundTrips, changeLogs });
    const restored = (this.#restored = new RestoredReplicas({ ...parts, replicas, execute, forward, fatal }));
    const reserveSpace = (bytes: number): boolean => this.diskWatch.reserveWrite(bytes);
    const calls = { ...locks, reserveSpace, diskBytes: () => this.#capacityBytes, forward, fatal };
    const staleGuards = new StaleGuards({ ...parts, replicas, execute, forward, fatal });
    this.kv = new KvService({ ...parts, clock, replicas, access, meter, audit, restored, staleGuards, ...calls });
    this.#reports = new ShardReports(replicas, runtime);
    this.addresses = new KnownAddresses({ ...parts, storesChanged: (removedIds) => clock.storesChanged(removedIds) });
    this.#links = new LinkMonitor({ ...parts, otherStoreIds: () => this.addresses.otherStoreIds() });
    this.catalog = new StoredCatalog(parts.engine);
    this.diskWatch = this.#makeDiskWatch(parts);
    this.#staleReplicas = new StaleReplicas({ ...parts, replicas, fatal });
    this.#merges = new MergeDriver({ ...parts, replicas, multi, fatal });
    this.expiry = new ExpirySweeper({ ...parts, replicas, runtime: clusterRuntime });
    this.logRetention = new LogRetention(parts, replicas);
    this.timeRepair = new TimeRepair({ runtime, logger, clock, replicas, reportNow: () => this.session.reportNow() });
    this.#wallFollower = new WallFollower({ ...parts, clock, replicas, fatal });
    this.session = this.#makeSession(parts, fatal);
  }

  #makeDiskWatch(parts: StoreParts): DiskWatch {
    return new DiskWatch(parts, {
      setLevel: (level, rejectsWrites) => {
        this.kv.diskFull = rejectsWrites;
        this.multi.setDiskSpaceLevel(level);
      },
      stagedBytes: () => this.multi.stagedBytes,
    });
  }

  #makeSession(parts: StoreOptions, fatal: (error: unknown) => void): PlacementSession {
    const { replicas, multi, access, audit } = this;
    const recovery = new ReplicaRecovery({ ...parts, replicas, multi });
    return new PlacementSession({
      ...parts,
      reports: this.#reports,
      executor: new CommandExecutor(replicas, {
        recovery,
        forceReplica: (command) =>
          (parts.migration ?? failWithoutMigration('a recovery of a whole shard')).forceReplica(recovery, command),
        timeRepair: this.timeRepair,
        merges: this.#merges,
        staleReplicas: this.#staleReplicas,
        readSnapshots: this.kv.readSnapshots,
        keySampler: this.kv.meter.keys,
        surveyed: (parts) => this.session.replicasSurveyed(parts),
      }),
      storeReport: () => this.#report(),
      links: this.#links,
      activity: this.activity,
      audit,
      addresses: this.addresses,
      catalog: this.catalog,
      leaderRanks: replicas.leaderRanks,
      limiters: {
        update: (allowances) => this.kv.limiters.update(allowances),
        save: () => this.kv.limiters.save(parts),
      },
      access,
      fatal,
    });
  }

  /** Records that a placement member has anchored its run here, and saves that. The member reports it only once. */
  async noteAnchoredMember({ memberId, runId, storeId }: AnchoredRun): Promise<void> {
    const { ancestry } = this.#parts;
    if (storeId !== this.#parts.storeId) return;
    ancestry.members.noteAnchored(memberId, runId, storeId);
    await ancestry.save();
  }

  get acceptsRestore(): boolean {
    return this.#parts.ancestry.acceptsRestore;
  }

  get clusterVersion(): ClusterVersion {
    return this.#parts.clusterVersion.current;
  }

  /** Starts communicating with peers and placement. The listeners must already be open. */
  async start(): Promise<void> {
    await this.diskWatch.start();
    this.multi.start();
    this.session.start();
    this.expiry.start();
    this.logRetention.start();
    this.#restored.start();
    const { runtime } = this.#parts;
    this.#scanRevisions();
    const sessionSweeper = new SessionSweeper({ ...this.#parts, replicas: this.replicas });
    const sizeRefresher = new SizeRefresher({
      ...this.#parts,
      replicas: this.replicas,
      measured: (shardId, size) => this.#reports.setSize(shardId, size),
    });
    const quotaMeter = new QuotaMeter({
      ...this.#parts,
      replicas: this.replicas,
      limiters: this.kv.limiters,
      measured: (shardId, size) => this.#reports.setQuotaSize(shardId, size),
    });
    const callers = new CallerDelayMeter({ writes: this.kv.load.writes, reads: this.kv.meter.reads }, runtime.nowMs());
    this.#timers = [
      runtime.every(snapshotPace.intervalMs, () =>
        this.#parts.transport.snapshotPace.step(callers.take(runtime.nowMs())),
      ),
      runtime.every(clockCheckMs, () => {
        this.clock.tick();
        this.#wallFollower.check();
      }),
      runtime.every(linkCheckMs, () => this.#links.check()),
      runtime.every(shardClockScanMs, () => this.#scanRevisions()),
      runtime.every(staleReplicaMs / 4, () => this.#staleReplicas.check()),
      runtime.every(staleReplicaMs / 2, () => this.#staleReplicas.checkDroppedKeyspaces()),
      runtime.every(replicaQueryMs, () => {
        if (this.session.connected)
          this.session.queryReplicas(this.#staleReplicas.takeQueries(), this.replicas.remnants.takeQueries());
      }),
      runtime.every(mergeCheckMs, () => this.#merges.advance()),
      runtime.every(sessionSweepMs, () => sessionSweeper.sweep()),
      runtime.every(archiveSweepMs, () => this.#sweepArchives()),
      runtime.every(sizeRefreshMs, () => void sizeRefresher.refresh()),
      runtime.every(sizeRefreshMs, () => void quotaMeter.measure()),
    ];
  }

  /**
   * Lets the replicas that are their group's only voter campaign without waiting for an election timeout.
   * Each must first apply its log, so this takes several attempts. It resolves when all have begun, or late.
   */
  async electSoleVoters(): Promise<void> {
    const { runtime } = this.#parts;
    const untilMs = runtime.nowMs() + soleVoterWaitMs;
    let waiting = [...this.multi.groups()];
    while (!this.kv.stopping && runtime.nowMs() < untilMs) {
      waiting = waiting.filter((group) => {
        const { role, confState } = group.status();
        const [voter, ...others] = [...confState.voters, ...confState.votersOutgoing];
        if (role !== 'follower' || voter !== group.replicaId || others.length > 0) return false;
        group.campaign();
        return group.status().role === 'follower';
      });
      if (waiting.length === 0) return;
      await sleep(runtime, pollMs);
    }
  }

  /** Transfers leaderships to other replicas where possible, and waits briefly for the transfers. */
  async leave(): Promise<void> {
    const { runtime } = this.#parts;
    const leaving = [...this.multi.groups()].filter((group) => {
      const successor = group.isLeader() ? chooseTransferTarget(group.status()) : null;
      if (successor !== null) group.transferLeader(successor);
      return successor !== null;
    });
    const until = runtime.nowMs() + leaveTimeoutMs;
    while (leaving.some((group) => group.isLeader()) && runtime.nowMs() < until) await sleep(runtime, pollMs);
  }

  /** Stops everything except the engine, which belongs to the caller. */
  async close(): Promise<void> {
    this.kv.stopping = true;
    for (const timer of this.#timers) timer.cancel();
    this.session.stop();
    this.access.stop();
    this.timeRepair.stop();
    const prepared = this.#repairs.stop();
    this.diskWatch.stop();
    this.lockSweeper.stop();
    // The sweeper's proposals complete when the host closes.
    const swept = this.expiry.stop();
    const trimmed = this.logRetention.stop();
    const saved = this.#restored.stop();
    const stepped = this.#wallFollower.stop();
    await this.multi.close();
    await stepped;
    await swept;
    await trimmed;
    await saved;
    await this.kv.readSnapshots.stop();
    await prepared;
    await this.checksums.stop();
    this.kv.deadlines.stop();
  }

  #makeHost(parts: StoreParts, clock: RoundTrips): MultiRaft<WriteOutcome> {
    // The backlogs of Raft hold the bytes of operations, from this store or from others.
    const { bytesMax } = parts.memory.operations;
    const backlogs = { hostProposalBytes: bytesMax, unsyncedBytes: bytesMax, applyAheadBytes: bytesMax / 2 };
    return new MultiRaft({
      ...parts,
      hostId: parts.storeId,
      log: parts.raftLog,
      options: { ...parts.raft, limits: { ...backlogs, ...parts.raft?.limits } },
      callbacks: {
        clock,
        addsData: entryAddsData,
        unknownGroup: (fromHost, groupId, message) => this.replicas.arrivals.unknownGroup(fromHost, groupId, message),
        acceptSnapshot: (groupId, head, stagedBytes) =>
          this.diskWatch.hasSpaceFor(stagedBytes) && this.replicas.acceptSnapshot(groupId, head),
        onUnknownSender: (groupId, message) => this.replicas.onUnknownSender(groupId, message),
        onRemoved: (groupId, replicaId) => this.#staleReplicas.queryPlacement(groupId, replicaId),
        dataLost: (groupId, replicaId) =>
          this.replicas.quarantine(groupId, replicaId, 'its data in the Raft log or the engine is corrupt', 'corrupt'),
        contradicted: (groupId, replicaId, error) => {
          this.replicas.quarantine(groupId, replicaId, error.message, 'contradicted');
          parts.onContradiction?.(error);
        },
        forwarded: (_fromHost, payload) => this.kv.forwarded(payload),
        fatal: (error) => this.#fail(error),
      },
    });
  }

  #sweepArchives(): void {
    this.kv.sessionArchiver.sweep().catch((error: unknown) => {
      // A failed write stops the store through the engine's own failure callback.
      if (!this.kv.stopping) this.#parts.logger.warn({ err: error }, 'cannot delete the rows of expired sessions');
    });
  }

  get #capacityBytes(): number {
    const { capacityBytes } = this.#parts;
    return capacityBytes === 0 ? this.diskWatch.totalBytes : capacityBytes;
  }

  #report(): StoreReport {
    const { incarnation, raftLog, registration, raft, runtime, eventLoopLag } = this.#parts;
    const { diskStalled } = this.multi.stats();
    return {
      capacityBytes: this.#capacityBytes,
      usedBytes: this.diskWatch.usedBytes,
      space: spaceToWire(this.diskWatch.space),
      replicaCount: this.multi.groupCount,
      leaderCount: this.multi.leaderCount,
      incarnation,
      diskFull: !this.diskWatch.acceptsReplicas,
      fsyncP99Us: Math.round(raftLog.stats().syncMsP99 * 1_000),
      quarantined: this.#reports.quarantined(),
      contradicted: this.#reports.contradicted(),
      quarantinedCount: this.replicas.quarantinedCount,
      displacedCount: this.replicas.displacements.count,
      fenceCount: this.replicas.fences.count || undefined,
      diskStalled,
      splitsByLoad: true,
      reportsSnapshots: true,
      accelerated: this.replicas.engine.stats.isAccelerated,
      membersVersion: this.addresses.membersVersion,
      reportIntervalMs: this.#parts.reportIntervalMs,
      address: registration.address,
      accessVersion: this.access.version,
      certificates: this.#parts.seenCertificates?.report(this.access.authenticator),
      certificateExpiresAtMs: this.#parts.certificateExpiresAtMs?.() ?? 0,
      raftTiming: resolveRaftTiming(raft ?? {}),
      wallMs: Math.floor(runtime.wallMs()),
      clock: this.timeRepair.report(),
      links: this.#links.report(),
      rates: this.kv.limiters.report(),
      supportedVersions,
      clusterVersion: this.#parts.clusterVersion.current,
      load: this.kv.load.report(runtime.nowMs(), eventLoopLag),
    };
  }

  #scanRevisions(): void {
    const { clock } = this;
    for (const { revision } of this.replicas.machines())
      clock.highestRevision = Math.max(clock.highestRevision, revision);
  }

  #fail(error: unknown): void {
    if (this.#failed) return;
    this.#failed = true;
    this.#parts.fatal(toError(error));
  }
}

/** Some figures are estimates, and the wire has only whole numbers. */
function spaceToWire(space: SpaceFigures): DiskSpace {
  const toWhole = (bytes: number): number => Math.max(0, Math.round(bytes));
  return {
    totalBytes: toWhole(space.totalBytes),
    freeBytes: toWhole(space.freeBytes),
    liveBytes: toWhole(space.liveBytes),
    deadBytes: toWhole(space.deadBytes),
    pinnedBytes: toWhole(space.pinnedBytes),
    reservedBytes: toWhole(space.reservedBytes),
  };
}
