import type { TimerHandle } from '../../src/base/runtime.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import {
  type CommandResult,
  type ReplicaChecksum,
  type ReplicaSurvey,
  type StoreCommand,
  type RemnantQuery,
  type ReplicaQueries,
  type StoreReport,
  StoreSessionRequest,
  type StoreSessionResponse,
} from '../../src/gen/skerry/v1/placement.js';
import type { WitnessedMembers } from '../../src/gen/skerry/v1/meta.js';
import type { RpcStream } from '../../src/net/rpc/channel.js';
import type { StoreAccess } from '../access/store_access.js';
import type { ActivityReports } from '../activity/activity_reports.js';
import type { AuditRecords } from '../activity/audit_records.js';
import type { CommandExecutor } from './command_executor.js';
import type { KnownAddresses } from './known_addresses.js';
import {
  catchUpCheckMs,
  checksumReportsMax,
  newLeaderReportDelayMs,
  reportDelayMs,
  sessionFrameShardsMax,
} from '../limits.js';
import type { KeyspaceLimiters } from '../quotas/keyspace_limiter.js';
import type { StoreParts } from '../store_parts.js';
import type { LeaderRanks } from './leader_ranks.js';
import type { LinkMonitor } from './link_monitor.js';
import type { ShardReports } from './shard_reports.js';
import type { StoredCatalog } from './stored_catalog.js';

interface PlacementSessionOptions extends Pick<
  StoreParts,
  'clusterId' | 'storeId' | 'runtime' | 'logger' | 'members' | 'connector' | 'reportIntervalMs' | 'clusterVersion'
> {
  readonly reports: ShardReports;
  readonly executor: Pick<CommandExecutor, 'execute'>;
  readonly storeReport: () => StoreReport;
  readonly links: Pick<LinkMonitor, 'checkImproved'>;
  readonly activity: Pick<ActivityReports, 'take' | 'resend'>;
  readonly audit: Pick<AuditRecords, 'hasUnsent' | 'take' | 'acknowledge' | 'resend' | 'stop'>;
  readonly addresses: Pick<KnownAddresses, 'updateMembers' | 'updateStores'>;
  readonly access: Pick<StoreAccess, 'update'>;
  readonly registration: Pick<StoreParts['registration'], 'recorded'>;
  readonly ancestry: Pick<
    StoreParts['ancestry'],
    'present' | 'check' | 'reportPosition' | 'members' | 'restoreName' | 'anchor' | 'isAnchored'
  >;
  readonly catalog: Pick<StoredCatalog, 'update' | 'digest' | 'durable'>;
  readonly leaderRanks: Pick<LeaderRanks, 'update'>;
  readonly limiters: Pick<KeyspaceLimiters, 'update'> & { save(): Promise<void> };
  readonly transport: Pick<StoreParts['transport'], 'setSnapshotRate'>;
  /** Called if the store has failed. */
  readonly fatal: (error: unknown) => void;
}

/**
 * A store's session with the placement leader.
 *
 *   closed ──connect──▶ open ──leader_address──▶ closed, the named member is next
 *     ▲                  │ ───broken, refused──▶ closed, the next member after a pause
 *     └──────────────────┘
 *
 * - The store sends a store report at every interval, and shard changes shortly after they happen. The first
 *   frames of a session report the full state.
 * - Placement sends commands, which are executed as they arrive, and the addresses of stores.
 *
 * Each session starts from scratch, so state that was lost with one session is sent again in the next.
 */
export class PlacementSession {
  /** True once the leader has responded. A connection attempt can take seconds if packets are lost. */
  connected = false;
  readonly #options: PlacementSessionOptions;
  #connection: RpcStream<StoreSessionRequest> | null = null;
  /** The member that has admitted this run in the current session, unless it is too old to say. */
  #leaderId: number | undefined;
  #results: CommandResult[] = [];
  #checksums: ReplicaChecksum[] = [];
  #timers: TimerHandle[] = [];
  #flushTimer: TimerHandle | null = null;
  #flushDueMs = Infinity;
  #retryTimer: TimerHandle | null = null;

  constructor(options: PlacementSessionOptions) {
    this.#options = options;
  }

  start(): void {
    const { runtime, reports, reportIntervalMs, activity, links } = this.#options;
    this.#timers = [
      runtime.every(reportIntervalMs, () => {
        reports.checkProgress();
        // The store's report describes the shards that it leads, so placement must know of their changes
        // first.
        this.#flush();
        this.#send({ store: this.#report(), activity: activity.take() });
      }),
      runtime.every(catchUpCheckMs, () => {
        reports.checkCatchingUp();
        if (this.connected && links.checkImproved()) this.reportNow();
        this.#scheduleFlush();
      }),
    ];
    this.#connect(this.#options.members.current);
  }

  /** What this store remembers of the members' data directories. */
  witnessedMembers(): WitnessedMembers {
    const { members, restoreName } = this.#options.ancestry;
    return { byMemberId: members.recallAll(), restoreName };
  }

  /** Sends the store's report without waiting for the next interval. */
  reportNow(): void {
    this.#send({ store: this.#report() });
  }

  /** Schedules a report about a shard that has changed. */
  shardChanged(shardId: number): void {
    const { reports } = this.#options;
    reports.changed(shardId);
    this.#scheduleFlush(reports.isNewlyLed(shardId) ? newLeaderReportDelayMs : reportDelayMs);
  }

  /** Schedules the sending of a record for the audit log. */
  auditRecorded(): void {
    this.#scheduleFlush();
  }

  /** Queues a checksum that placement requested, possibly in an earlier session. */
  checksumComputed(report: ReplicaChecksum): void {
    if (this.#checksums.length >= checksumReportsMax) {
      const dropped = this.#checksums.shift();
      this.#options.logger.warn({ shardId: dropped?.shardId }, 'dropped a checksum: placement is unreachable');
    }
    this.#checksums.push(report);
    this.#scheduleFlush();
  }

  /** Sends the parts of a replica survey. If the session fails, the administrator must repeat the request. */
  replicasSurveyed(parts: readonly ReplicaSurvey[]): void {
    // Send one frame of earlier changes first, regardless of the number of parts.
    this.#flush();
    for (const survey of parts) this.#send({ surveys: [survey] });
  }

  /** Asks placement about replicas. The caller repeats a query that gets no verdict. */
  queryReplicas(replicaQueries: ReplicaQueries, remnants: RemnantQuery[]): void {
    if (replicaQueries.replicas.length + replicaQueries.unreported.length > 0) this.#send({ replicaQueries });
    if (remnants.length > 0) this.#send({ remnantQueries: { remnants } });
  }

  stop(): void {
    for (const timer of this.#timers) timer.cancel();
    this.#flushTimer?.cancel();
    this.#retryTimer?.cancel();
    this.#options.audit.stop();
    this.#disconnect();
  }

  #disconnect(): void {
    this.connected = false;
    this.#leaderId = undefined;
    this.#connection?.cancel();
    this.#connection = null;
  }

  #connect(address: string): void {
    const { connector, reports, activity, audit, ancestry } = this.#options;
    this.#connection = connector.openSession(address, {
      frame: (response) => this.#receive(address, response),
      closed: (reason) => this.#onClosed(address, reason),
    });
    reports.reset();
    activity.resend();
    audit.resend();
    this.#send({
      store: this.#report(),
      held: reports.held(),
      lineage: ancestry.present(),
      witnessedMembers: this.witnessedMembers(),
      acceptsPartialAllowances: true,
      catalogDigest: this.#options.catalog.digest,
    });
    this.#flush();
  }

  /** Schedules a reconnect. `leader` is the address to try next, if the member named one. */
  #onClosed(address: string, reason: string, leader = ''): void {
    const { members, logger, runtime } = this.#options;
    this.#disconnect();
    logger.debug({ address, reason, leader }, 'the placement session ended');
    const pauseMs = members.recordFailure(address, leader);
    // Choose now, because other calls may rotate back to the failed member during the pause.
    const next = members.current;
    this.#retryTimer = runtime.after(pauseMs, () => this.#connect(next));
  }

  #receive(address: string, response: StoreSessionResponse): void {
    const { members, addresses, access, ancestry, fatal } = this.#options;
    ancestry.members.follow(response.memberPositions);
    if (response.error !== undefined) {
      ancestry.check(response.witnessed, 'placement');
      this.#onRejected(address, response.error);
      return;
    }
    if (response.leaderAddress !== '') {
      this.#onClosed(address, 'the member is not the leader', response.leaderAddress);
      return;
    }
    // The first frame has the member list. The store may have been fenced since it opened the session.
    if (response.memberList !== undefined && (response.memberList.generation ?? 0) < members.generation) {
      this.#onClosed(address, 'the member belongs to a group that a recovery has replaced');
      return;
    }
    this.connected = true;
    this.#leaderId = response.memberId;
    if (response.memberId !== undefined) ancestry.anchor('other', response.memberId);
    members.recordSuccess();
    try {
      const { clusterVersion } = response;
      if (clusterVersion !== undefined && this.#options.clusterVersion.update(clusterVersion)) {
        this.reportNow();
        // Placement may now accept a descriptor that it had to reject at the earlier version.
        this.#options.reports.reset();
        this.#scheduleFlush();
      }
    } catch (error) {
      fatal(error);
      return;
    }
    // The catalog is written first, so that it is never older than the access rules or the replicas.
    if (response.catalog !== undefined)
      this.#reportWhenDurable(
        this.#options.catalog.update(response.catalog).then(() => response.reportsCatalog === true),
      );
    if (response.memberList !== undefined) this.#reportWhenDurable(addresses.updateMembers(response.memberList));
    if (response.access !== undefined) this.#reportWhenDurable(access.update(response.access));
    if (response.allowances !== undefined) this.#options.limiters.update(response.allowances);
    this.#options.limiters.save().catch(fatal);
    if (response.leaderRankings !== undefined) this.#options.leaderRanks.update(response.leaderRankings).catch(fatal);
    if (response.snapshotBytesPerSecond !== undefined)
      this.#options.transport.setSnapshotRate(response.snapshotBytesPerSecond);
    if (response.stores.length > 0) addresses.updateStores(response.stores).catch(fatal);
    if (response.auditedThrough !== undefined) this.#options.audit.acknowledge(response.auditedThrough);
    for (const command of response.commands) this.#run(command);
  }

  #report(): StoreReport {
    return { ...this.#options.storeReport(), storedCatalog: this.#options.catalog.durable };
  }

  /** Reports as soon as a change is durable, because the request that made the change waits for this. */
  #reportWhenDurable(change: Promise<boolean>): void {
    change.then((isNew) => {
      if (isNew) this.reportNow();
    }, this.#options.fatal);
  }

  #onRejected(address: string, error: TypedError): void {
    const { members, logger, registration } = this.#options;
    // A recovery that ran without this store may not know it.
    if (error.detail?.$case === 'storeNotFound') registration.recorded('');
    if (!members.isForeign(address, error, logger)) {
      logger.warn({ address, error: error.message }, 'the placement service rejected a session message');
    }
    this.#onClosed(address, error.message);
  }

  #run(command: StoreCommand): void {
    const { executor, logger, fatal } = this.#options;
    const { commandId } = command;
    logger.debug({ commandId, kind: command.command?.$case }, 'command from placement');
    executor.execute(command).then((error) => {
      const kind = command.command?.$case;
      if (error !== null) logger.info({ commandId, kind, error: error.message }, 'a placement command failed');
      // Reports show the success of all other commands.
      else if (kind !== 'discardReplica' && kind !== 'dropKeyspace') return;
      this.#results.push({ commandId, error: error ?? undefined });
      this.#scheduleFlush();
    }, fatal);
  }

  #scheduleFlush(delayMs: number = reportDelayMs): void {
    const { reports, audit, runtime } = this.#options;
    const isIdle = this.#results.length === 0 && this.#checksums.length === 0 && !reports.pending && !audit.hasUnsent;
    const dueMs = runtime.nowMs() + delayMs;
    if (isIdle || this.#flushDueMs <= dueMs || this.#connection === null) return;
    this.#flushTimer?.cancel();
    this.#flushDueMs = dueMs;
    this.#flushTimer = runtime.after(delayMs, () => {
      this.#flushDueMs = Infinity;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#connection === null) return;
    const results = this.#results;
    const checksums = this.#checksums;
    this.#results = [];
    this.#checksums = [];
    const { shards, noLongerLed } = this.#options.reports.take(sessionFrameShardsMax);
    const count = shards.length + noLongerLed.length + results.length + checksums.length;
    // Health would otherwise miss a shard with a wrong time until its new leader's next periodic report.
    if (this.#options.reports.isAnyAhead(shards)) this.reportNow();
    if (count > 0) this.#send({ shards, noLongerLed, results, checksums });
    const { audit } = this.#options;
    if (audit.hasUnsent) this.#send({ rangeDeletes: audit.take() });
    this.#scheduleFlush();
  }

  #send(part: Partial<StoreSessionRequest>): void {
    const { clusterId, storeId, members, ancestry } = this.#options;
    this.#connection?.write({
      ...StoreSessionRequest.create(),
      ...part,
      clusterId,
      storeId,
      generation: members.generation,
      logSequence: this.connected ? ancestry.reportPosition() : undefined,
      anchoredAt:
        this.#leaderId !== undefined && ancestry.isAnchored('other', this.#leaderId) ? this.#leaderId : undefined,
    });
  }
}
