import { ReplicaRole, StoreState } from '../../src/gen/skerry/v1/meta.js';
import type { ReplicaProgress, ShardReport, StoreReport } from '../../src/gen/skerry/v1/placement.js';
import type { LeaderTable, ShardLeader } from './leader_table.js';
import {
  firstReportsPauseMs,
  firstReportsWaitMs,
  formerLeaderLoadMs,
  hotShardShare,
  hotShardOpsMin,
  reconnectGraceMs,
  replicaCountDefault,
} from '../limits.js';
import { type PlacementRules, plainRules } from '../planning/rules/placement_rules.js';
import { ResolvedPolicy, resolvePolicy } from '../planning/rules/resolved_policy.js';
import { findShardPolicy, findSpanPolicy, type ShardPolicy } from '../planning/rules/shard_policy.js';
import { ShardCensus } from './shard_census.js';
import { SlowStores } from './slow_stores.js';
import { NewKeyspaces } from './new_keyspaces.js';
import { type LinkObservation, StoreLinks } from './store_links.js';
import { WallClocks } from './wall_clocks.js';
import type { ClusterState } from '../state/cluster_state.js';
import { IdMap } from '../state/id_map.js';
import { readSlowMarks } from '../state/slow_marks.js';
import type { ShardRecord, StoredStoreState, StoreRecord } from '../state/state_records.js';
import { epochIsNewer, updatesRecord } from '../state/state_records.js';
import { readGrowthPhase } from '../state/growth_phase.js';
import { StoreUsage } from './store_use.js';
import { DiskPressure } from './disk_pressure.js';
import { InstallTimes } from './install_times.js';
import { FlappingStores } from './flapping_stores.js';
import { ReturningStores } from './returning_stores.js';

/** The times without a heartbeat after which a store counts as disconnected and as down. */
export interface StoreTimes {
  readonly storeDisconnectMs: number;
  readonly storeDownMs: number;
}

/** What a shard's leader last reported about it. */
export interface ShardStatus {
  readonly progress: readonly ReplicaProgress[];
  readonly approximateBytes: number;
  readonly approximateKeys: number;
  /** False if no leader has measured the size since the shard was created, split or merged. */
  readonly sizeKnown: boolean;
  /** The version of the shard's epoch in the report. */
  readonly version: number;
  readonly readsPerS: number;
  readonly writesPerS: number;
  readonly mirror?: ShardReport['mirror'];
}

/** The load that a shard's former leader reported. It is used until the new leader has measured its own. */
interface HeldLoad {
  readonly readsPerS: number;
  readonly writesPerS: number;
  readonly untilMs: number;
  /** What the new leader last reported. It applies again when the held load expires. */
  reported: Pick<ShardStatus, 'readsPerS' | 'writesPerS'>;
}

interface StoreObservation {
  report: StoreReport;
  readonly atMs: number;
  /** The start of the store's silence. It is later than `atMs` after a backlog or a stall of the leader. */
  heardAtMs: number;
  /** When the session that sent this report closed, or null while it is open. */
  sessionEndedAtMs: number | null;
}

/** Maps the administrative state of a store to its protobuf value. */
export const storeStates: Readonly<Record<StoredStoreState, StoreState>> = {
  up: StoreState.UP,
  maintenance: StoreState.MAINTENANCE,
  draining: StoreState.DRAINING,
  tombstone: StoreState.TOMBSTONE,
};

/** How many reports a store may miss before no new changes are started on it. */
const missedReportsMax = 2;

/** The policy of a shard whose keyspace has been removed. */
const noPolicy = new ResolvedPolicy(plainRules(0));

interface QuarantinedReplica {
  readonly storeId: number;
  readonly shardId: number;
  readonly isContradicted: boolean;
}

/**
 * The placement leader's view of the cluster: the replicated state plus the stores' reports, which are not
 * replicated. A new leader starts with the shard leaders that it mirrored. The view does no I/O, and its time
 * is set by setTime().
 */
export class ClusterView {
  readonly #getState: () => ClusterState;
  readonly leaders: LeaderTable;
  readonly slowStores: SlowStores;
  readonly census: ShardCensus;
  times: StoreTimes;
  /** True while an administrator lets slow stores keep their leaders. */
  areEvictionsPaused = false;
  readonly #sinceMs: number;
  #now: number;
  /** The start of the silence of the stores that have not reported yet. */
  #listeningSinceMs: number;
  /** The stores with frames that wait for the leader. */
  readonly #backlogged = new Set<number>();
  readonly newKeyspaces = new NewKeyspaces();
  readonly #observations = new Map<number, StoreObservation>();
  /** When each store joined, or -Infinity if it did before this view. Its silence counts from then until it reports. */
  readonly #firstSeenMs = new Map<number, number>();
  readonly #statuses = new IdMap<ShardStatus>();
  /** The quarantined replicas and their locations, by replica id. Replica ids are never reused. */
  readonly #quarantined = new Map<number, QuarantinedReplica>();
  /** The total size and load of the shards on each store. Only the view changes it. */
  readonly usage = new StoreUsage();
  readonly #clocks = new WallClocks();
  readonly disks = new DiskPressure();
  readonly installs = new InstallTimes();
  readonly #flapping = new FlappingStores();
  readonly returning = new ReturningStores();
  /** The policy that a dry run tries out. */
  #dryRun: { readonly keyspaceId: number; readonly policy: ResolvedPolicy } | null = null;
  readonly #heldLoads = new Map<number, HeldLoad>();
  /** When a store or a shard last reported for the first time, or null once the first reports are in. */
  #firstReportAtMs: number | null;
  #wasHealthKnown = false;
  /** Null if it must be computed again. */
  #links: StoreLinks | null = null;

  /** `sinceMs` is when this view started. Missing heartbeats before that time do not count against a store. */
  constructor(options: { state: () => ClusterState; leaders: LeaderTable; times: StoreTimes; sinceMs: number }) {
    this.#getState = options.state;
    this.leaders = options.leaders;
    this.times = options.times;
    this.#sinceMs = options.sinceMs;
    this.#now = options.sinceMs;
    this.#listeningSinceMs = options.sinceMs;
    this.#firstReportAtMs = options.sinceMs;
    for (const { storeId } of this.state.stores.all()) this.#firstSeenMs.set(storeId, -Infinity);
    this.census = new ShardCensus(this);
    this.slowStores = new SlowStores(readSlowMarks(this.state.metadata), options.sinceMs);
  }

  get state(): ClusterState {
    return this.#getState();
  }

  get nowMs(): number {
    return this.#now;
  }

  /** Milliseconds since this view started. */
  get ageMs(): number {
    return this.#now - this.#sinceMs;
  }

  get links(): StoreLinks {
    if (this.#links !== null) return this.#links;
    const observations = new Map<number, LinkObservation>();
    const live = [...this.#observations].filter(([storeId]) => this.isReachable(storeId) && !this.isDown(storeId));
    for (const [storeId, { report, atMs }] of live) {
      if (report.links !== undefined) observations.set(storeId, { links: report.links, atMs });
    }
    return (this.#links = new StoreLinks(observations, live.length));
  }

  setTime(nowMs: number): void {
    if (nowMs > this.#now) this.#links = null;
    this.#now = Math.max(this.#now, nowMs);
  }

  /** Called when a store is registered, changed or removed. A new store's heartbeat timeout starts now. */
  trackStore(storeId: number): void {
    if (this.state.wasRemoved(storeId)) {
      this.slowStores.forget(storeId);
      this.disks.forget(storeId);
      this.#clocks.forget(storeId);
      this.returning.forget(storeId);
    }
    if (!this.#firstSeenMs.has(storeId)) this.#firstSeenMs.set(storeId, this.#now);
  }

  /** Whether the store was registered after that time, as far as this view knows. */
  hasJoinedSince(storeId: number, sinceMs: number): boolean {
    return (this.#firstSeenMs.get(storeId) ?? -Infinity) > sinceMs;
  }

  /** Records a heartbeat. Returns the shards whose replica on that store entered or left quarantine. */
  storeHeartbeat(storeId: number, report: StoreReport): number[] {
    if (this.#observations.has(storeId) && !this.isConnected(storeId))
      this.#flapping.recordReconnect(storeId, this.#now);
    if (!this.#observations.has(storeId)) this.#noteFirstReport();
    this.#observations.set(storeId, { report, atMs: this.#now, heardAtMs: this.#now, sessionEndedAtMs: null });
    this.#links = null;
    this.disks.recordReport(storeId, report, this.usage.on(storeId).bytes, this.#now);
    if (report.wallMs !== 0) this.#clocks.record(storeId, report.wallMs, this.#now);
    return this.#recordQuarantines(storeId, report);
  }

  /** A store that is down cannot report that its quarantined replicas were replaced. */
  expireQuarantines(): void {
    for (const [storeId, observation] of this.#observations) {
      const { report } = observation;
      if (report.quarantined.length + report.contradicted.length === 0) continue;
      if (!this.isDown(storeId) || this.state.shards.idsOn(storeId).size > 0) continue;
      // A contradicted replica may have the only copy of some writes.
      const contradicted = this.state.wasRemoved(storeId) ? [] : report.contradicted;
      observation.report = { ...report, quarantined: [], contradicted, quarantinedCount: contradicted.length };
      this.#recordQuarantines(storeId, observation.report);
    }
  }

  #recordQuarantines(storeId: number, report: StoreReport): number[] {
    const reported = [...report.quarantined, ...report.contradicted];
    const named = new Set(reported.map((r) => r.replicaId));
    const contradicted = new Set(report.contradicted.map((r) => r.replicaId));
    const changed: number[] = [];
    for (const [replicaId, at] of this.#quarantined) {
      if (at.storeId !== storeId || named.has(replicaId)) continue;
      this.#quarantined.delete(replicaId);
      changed.push(at.shardId);
    }
    for (const { shardId, replicaId } of reported) {
      const isContradicted = contradicted.has(replicaId);
      if (this.#quarantined.get(replicaId)?.isContradicted === isContradicted) continue;
      this.#quarantined.set(replicaId, { storeId, shardId, isContradicted });
      changed.push(shardId);
    }
    for (const shardId of changed) this.census.count(shardId);
    return changed;
  }

  /** A store is not silent while its frames wait for the leader. */
  setBacklog(storeId: number, hasBacklog: boolean): void {
    const observation = this.#observations.get(storeId);
    if (observation?.sessionEndedAtMs !== null || !this.isConnected(storeId)) return;
    observation.heardAtMs = this.#now;
    if (hasBacklog) this.#backlogged.add(storeId);
    else this.#backlogged.delete(storeId);
  }

  /** Restarts the time that the stores have for their first report, unless it has already passed. */
  extendWarmUp(): void {
    if (!this.isWarmedUp() && this.ageMs < firstReportsWaitMs) this.#listeningSinceMs = this.#now;
  }

  /** Takes a time in which the leader could not listen out of the silence of every store. */
  discountStall(stallMs: number): void {
    this.#listeningSinceMs += stallMs;
    if (this.#firstReportAtMs !== null) this.#firstReportAtMs += stallMs;
    for (const [storeId, atMs] of this.#firstSeenMs) this.#firstSeenMs.set(storeId, atMs + stallMs);
    for (const observation of this.#observations.values()) {
      observation.heardAtMs += stallMs;
      if (observation.sessionEndedAtMs !== null) observation.sessionEndedAtMs += stallMs;
    }
  }

  /** Called when a store's session closes. The store may reconnect shortly. */
  sessionEnded(storeId: number): void {
    if (this.#backlogged.has(storeId)) this.setBacklog(storeId, false);
    const observation = this.#observations.get(storeId);
    if (observation !== undefined) observation.sessionEndedAtMs ??= this.#now;
  }

  /** Whether the replica lost data or was contradicted. It then neither votes nor serves requests. */
  isQuarantined(replicaId: number): boolean {
    return this.#quarantined.has(replicaId);
  }

  isContradicted(replicaId: number): boolean {
    return this.#quarantined.get(replicaId)?.isContradicted === true;
  }

  /** Returns a replica that may have the only copy of some writes. Only an administrator may remove it. */
  findContradicted({ replicas }: ShardRecord): ShardRecord['replicas'][number] | undefined {
    return replicas.find(({ replicaId }) => this.isContradicted(replicaId));
  }

  /** Records a shard report. Returns whether the route changed, and whether the descriptor must be logged. */
  shardReport(storeId: number, report: ShardReport): { leaderChanged: boolean; descriptorNewer: boolean } {
    const reported = report.shard;
    if (reported?.epoch === undefined) return { leaderChanged: false, descriptorNewer: false };
    const known = this.leaders.get(reported.shardId);
    if (known !== undefined && report.term < known.term) return { leaderChanged: false, descriptorNewer: false };
    const record = this.state.shards.get(reported.shardId);
    // After a restore, former members can elect a leader, whose term would hide the reports of the current one.
    const isOutdated = record !== undefined && epochIsNewer(record.epoch, reported.epoch);
    if (isOutdated && record.replicas.every(({ replicaId }) => replicaId !== report.leaderReplicaId))
      return { leaderChanged: false, descriptorNewer: false };
    this.#holdLoad(reported.shardId, storeId);
    const leaderChanged = this.leaders.set(reported.shardId, {
      leaderReplicaId: report.leaderReplicaId,
      leaderStoreId: storeId,
      term: report.term,
    });
    // The decoder's array has room for 17 elements.
    const progress = report.progress.slice();
    this.installs.shardReported(reported.shardId, progress, this.#now);
    // Until a new leader has measured the size, keep the size that the former leader reported.
    const former = this.#statuses.get(reported.shardId);
    if (former === undefined) this.#noteFirstReport();
    const { approximateBytes, approximateKeys } = report.sizeKnown ? report : (former ?? report);
    const { version } = reported.epoch;
    const sizeKnown = report.sizeKnown || (former?.sizeKnown === true && former.version === version);
    // A load from before a split or merge belongs to another range of keys.
    if (former?.version !== version) this.#heldLoads.delete(reported.shardId);
    const { readsPerS, writesPerS } = this.#loadWithHeld(reported.shardId, report);
    this.#statuses.set(reported.shardId, {
      progress,
      approximateBytes,
      approximateKeys,
      sizeKnown,
      version,
      readsPerS,
      writesPerS,
      ...(report.mirror && { mirror: report.mirror }),
    });
    this.shardChanged(reported.shardId);
    return { leaderChanged, descriptorNewer: record === undefined || updatesRecord(reported.epoch, record) };
  }

  /** Temporarily keeps the load that the former leader measured. */
  #holdLoad(shardId: number, leaderStoreId: number): void {
    const status = this.#statuses.get(shardId);
    if (status === undefined || status.readsPerS + status.writesPerS === 0) return;
    if (this.leaders.get(shardId)?.leaderStoreId === leaderStoreId) return;
    const { readsPerS, writesPerS } = status;
    this.#heldLoads.set(shardId, { readsPerS, writesPerS, untilMs: this.#now + formerLeaderLoadMs, reported: status });
  }

  /** Ends the held loads that have expired. A leader whose load does not change sends no further report. */
  expireHeldLoads(): void {
    for (const [shardId, { untilMs, reported }] of this.#heldLoads) {
      if (untilMs > this.#now) continue;
      this.#heldLoads.delete(shardId);
      const status = this.#statuses.get(shardId);
      if (status === undefined) continue;
      this.#statuses.set(shardId, { ...status, readsPerS: reported.readsPerS, writesPerS: reported.writesPerS });
      this.shardChanged(shardId);
    }
  }

  #loadWithHeld(shardId: number, report: ShardReport): Pick<ShardStatus, 'readsPerS' | 'writesPerS'> {
    const held = this.#heldLoads.get(shardId);
    if (held === undefined) return report;
    if (held.untilMs <= this.#now) {
      this.#heldLoads.delete(shardId);
      return report;
    }
    held.reported = report;
    return {
      readsPerS: Math.max(held.readsPerS, report.readsPerS),
      writesPerS: Math.max(held.writesPerS, report.writesPerS),
    };
  }

  /** Updates the totals after the shard's replicas, leader, size or load may have changed. */
  shardChanged(shardId: number): void {
    this.census.count(shardId);
    const shard = this.state.shards.get(shardId);
    const status = this.#statuses.get(shardId);
    if (shard === undefined || status === undefined) {
      this.usage.forget(shardId);
      return;
    }
    this.usage.count(shardId, {
      replicas: shard.replicas,
      leaderStoreId: this.leaders.get(shardId)?.leaderStoreId ?? 0,
      bytes: status.approximateBytes,
      readsPerS: status.readsPerS,
      writesPerS: status.writesPerS,
    });
  }

  /** Records that a store no longer leads the shard. Returns true if the route changed. */
  noLongerLed(storeId: number, shardId: number): boolean {
    const changed = this.leaders.resign(shardId, storeId);
    if (changed) this.shardChanged(shardId);
    return changed;
  }

  /** Operations per second that the shard's leader serves. */
  shardOpsPerSecond(shardId: number): number {
    const status = this.#statuses.get(shardId);
    return status === undefined ? 0 : status.readsPerS + status.writesPerS;
  }

  /** What the shard's current leader has measured. Only scheduling counts the load of a former leader. */
  measuredLoad(shardId: number): Pick<ShardStatus, 'readsPerS' | 'writesPerS'> | undefined {
    if (this.findLiveLeader(shardId) === undefined) return undefined;
    return this.#heldLoads.get(shardId)?.reported ?? this.#statuses.get(shardId);
  }

  /** Whether the shard accounts for a large part of the load on its leader's store. */
  isHot(shardId: number): boolean {
    const work = this.shardOpsPerSecond(shardId);
    if (work < hotShardOpsMin) return false;
    return work >= hotShardShare * this.usage.on(this.leaders.get(shardId)?.leaderStoreId ?? 0).work;
  }

  /** What the administrator wants for the shard. Every decision about its replicas starts here. */
  policyOf(shard: ShardRecord): ShardPolicy {
    return findShardPolicy(this.state, this.keyspacePolicy(shard.keyspaceId), shard);
  }

  /** The rules for the shard's replicas. */
  effectiveRules(shard: ShardRecord): PlacementRules {
    return this.policyOf(shard).rules;
  }

  /** The policy of a keyspace, without its overrides. */
  keyspacePolicy(keyspaceId: number): ResolvedPolicy {
    if (this.#dryRun?.keyspaceId === keyspaceId) return this.#dryRun.policy;
    const keyspace = this.state.keyspaces.get(keyspaceId);
    return keyspace === undefined ? noPolicy : resolvePolicy(keyspace);
  }

  /** Whether a merge of two neighbours would cross a boundary of a range or an override. */
  areSeparated(one: ShardRecord, other: ShardRecord): boolean {
    const [left, right] = one.startKey.compare(other.startKey) < 0 ? [one, other] : [other, one];
    const span = { start: left.startKey.toString('hex'), end: right.endKey.toString('hex') };
    return findSpanPolicy(this.state, this.keyspacePolicy(one.keyspaceId), one.keyspaceId, span).boundary !== undefined;
  }

  /** Runs `use` as if the keyspace had this policy. */
  withPolicy<T>(keyspaceId: number, policy: ResolvedPolicy, use: () => T): T {
    this.#dryRun = { keyspaceId, policy };
    try {
      return use();
    } finally {
      this.#dryRun = null;
    }
  }

  findLeader(shardId: number): ShardLeader | undefined {
    const leadership = this.leaders.get(shardId);
    return leadership === undefined || leadership.leaderReplicaId === 0 ? undefined : leadership;
  }

  /** Returns the shard's leader if its store is connected. */
  findLiveLeader(shardId: number): ShardLeader | undefined {
    const leadership = this.findLeader(shardId);
    return leadership !== undefined && this.isConnected(leadership.leaderStoreId) ? leadership : undefined;
  }

  /** The leader to show to an administrator. A new placement leader cannot tell yet whether its store is dead. */
  findShownLeader(shardId: number): ShardLeader | undefined {
    const leader = this.findLeader(shardId);
    return leader !== undefined && this.#showsLeaders(leader.leaderStoreId) ? leader : undefined;
  }

  /** Counts the shards for which findShownLeader() names this store. */
  countShownLeaders(storeId: number): number {
    return this.#showsLeaders(storeId) ? this.leaders.countOn(storeId) : 0;
  }

  #showsLeaders(storeId: number): boolean {
    return this.isReachable(storeId) || !this.isWarmedUp();
  }

  isDrained(storeId: number): boolean {
    return this.state.stores.get(storeId)?.state === 'draining' && this.state.shards.idsOn(storeId).size === 0;
  }

  status(shardId: number): ShardStatus | undefined {
    return this.#statuses.get(shardId);
  }

  /** Returns the replication progress of a replica, or undefined if its leader has not reported any. */
  findProgress(shardId: number, replicaId: number): ReplicaProgress | undefined {
    return this.#statuses.get(shardId)?.progress.find((p) => p.replicaId === replicaId);
  }

  /** Whether the replica is up to date with its leader. */
  isCaughtUp(shardId: number, replicaId: number): boolean {
    if (this.#quarantined.has(replicaId)) return false;
    const progress = this.findProgress(shardId, replicaId);
    return progress !== undefined && !progress.pending && !progress.down;
  }

  report(storeId: number): StoreReport | undefined {
    return this.#observations.get(storeId)?.report;
  }

  /** Milliseconds since the store's last report, or -1 if it has not reported. */
  heartbeatAgeMs(storeId: number): number {
    const observation = this.#observations.get(storeId);
    return observation === undefined ? -1 : this.#now - observation.atMs;
  }

  #silenceMs(storeId: number): number {
    if (this.#backlogged.has(storeId)) return 0;
    const heardAtMs = this.#observations.get(storeId)?.heardAtMs;
    return this.#now - (heardAtMs ?? Math.max(this.#firstSeenMs.get(storeId) ?? -Infinity, this.#listeningSinceMs));
  }

  /** True when the store reported to this view recently. */
  isConnected(storeId: number): boolean {
    return this.#observations.has(storeId) && this.#silenceMs(storeId) <= this.times.storeDisconnectMs;
  }

  /**
   * Whether the store's session is open and its reports are on time, so that new changes may start on it.
   * isConnected() is more tolerant. Use that for changes in progress, and for actions that a mere restart
   * should not trigger.
   */
  isPresent(storeId: number): boolean {
    const observation = this.#observations.get(storeId);
    if (observation?.sessionEndedAtMs !== null || !this.isConnected(storeId)) return false;
    return this.#silenceMs(storeId) <= missedReportsMax * observation.report.reportIntervalMs;
  }

  /** Like isPresent(), but the leader's stalls and backlogs count as silence. */
  hasRecentReport(storeId: number): boolean {
    const limitMs = missedReportsMax * (this.report(storeId)?.reportIntervalMs ?? 0);
    return this.isPresent(storeId) && this.heartbeatAgeMs(storeId) <= Math.min(limitMs, this.times.storeDisconnectMs);
  }

  /** Whether to show the store as connected. Unlike isConnected(), it notices a broken connection quickly. */
  isReachable(storeId: number): boolean {
    return this.isConnected(storeId) && !this.#isCutOff(storeId);
  }

  #isCutOff(storeId: number): boolean {
    return this.#now - (this.#observations.get(storeId)?.sessionEndedAtMs ?? Infinity) > reconnectGraceMs;
  }

  /** Whether the store is a tombstone, or has not reported for so long that its replicas must be rebuilt. */
  isDown(storeId: number): boolean {
    return this.state.stores.get(storeId)?.state === 'tombstone' || this.#silenceMs(storeId) > this.times.storeDownMs;
  }

  /** The time after which the store counts as down, if it stays silent. */
  msUntilDown(storeId: number): number {
    return Math.max(0, this.times.storeDownMs - this.#silenceMs(storeId));
  }

  /** Whether the store is up and present, other stores can connect to it, and its disk is not full. */
  acceptsReplicas({ storeId, state }: StoreRecord): boolean {
    if (state !== 'up' || !this.isPresent(storeId)) return false;
    return this.report(storeId)?.diskFull !== true && !this.links.isUnreachable(storeId);
  }

  /** Whether a growing cluster has yet to replicate the shard. Its replicas do not move until then. */
  awaitsCopies(shard: ShardRecord): boolean {
    const copies = shard.replicas.length;
    const phase = copies < replicaCountDefault ? readGrowthPhase(this.state) : undefined;
    return phase === 'single' || (phase === 'replicated' && copies < this.effectiveRules(shard).voters);
  }

  /** Whether the shard's leader can send a new replica to the store, as far as the stores have reported. */
  canCopyTo(shardId: number, storeId: number): boolean {
    return this.links.maySend(this.findLeader(shardId)?.leaderStoreId ?? 0, storeId);
  }

  /**
   * Whether the store can accept leaders: it accepts replicas, is neither slow nor flapping, and has a
   * healthy disk and clock.
   */
  acceptsLeaders(store: StoreRecord): boolean {
    return this.acceptsReplicas(store) && this.findLeaderHandicap(store.storeId) === null;
  }

  /** Returns why a store that accepts replicas accepts no leaders, or null if it does. */
  findLeaderHandicap(storeId: number): 'stalled' | 'slow' | 'flapping' | 'wrongClock' | null {
    if (this.isStalled(storeId)) return 'stalled';
    if (this.isTooSlowToLead(storeId)) return 'slow';
    if (this.isFlapping(storeId)) return 'flapping';
    return this.#clocks.estimateError(storeId) === 0 ? null : 'wrongClock';
  }

  /** The bytes that the store can use, or 0 if that is not known. */
  capacityBytes(storeId: number): number {
    const report = this.report(storeId);
    return report === undefined ? 0 : this.disks.capacityBytes(storeId, report);
  }

  /** Whether replicas should move off the store's disk. `replicaBytes` excludes those that are leaving. */
  needsDiskRelief(storeId: number, replicaBytes: number): boolean {
    const report = this.isConnected(storeId) ? this.report(storeId) : undefined;
    const bytes = { now: this.usage.on(storeId).bytes, planned: replicaBytes };
    return report !== undefined && this.disks.needsRelief(storeId, report, bytes, this.#now);
  }

  /** Whether the store's disk has stalled for so long that the store has given up its leaderships. */
  isStalled(storeId: number): boolean {
    return this.report(storeId)?.diskStalled === true;
  }

  /** Whether the store has recently reconnected too often to get leaders. */
  isFlapping(storeId: number): boolean {
    return this.#flapping.has(storeId, this.#now);
  }

  /** The store's clock offset from the median in seconds (negative if behind), or 0 if it is within tolerance. */
  clockErrorS(storeId: number): number {
    return Math.round(this.#clocks.estimateError(storeId) / 1_000);
  }

  isTooSlowToLead(storeId: number): boolean {
    return !this.areEvictionsPaused && this.slowStores.get(storeId) !== undefined;
  }

  judgeSlowStores(): void {
    const storeIds = this.state.stores.withoutTombstones().map(({ storeId }) => storeId);
    this.slowStores.judge(storeIds, (storeId) => this.isConnected(storeId), this.#now);
  }

  trackReturns(): void {
    for (const { storeId } of this.state.stores.withoutTombstones()) {
      const lags = (): boolean => this.#hasLaggingVoter(storeId);
      // Without a report, the store may be new, or this view may be.
      const isAbsent = this.#observations.has(storeId) ? !this.isPresent(storeId) : lags();
      this.returning.observe(storeId, { isAbsent, lags }, this.#now);
    }
  }

  #hasLaggingVoter(storeId: number): boolean {
    for (const shardId of this.state.shards.idsOn(storeId)) {
      const replica = this.state.shards.get(shardId)?.replicas.find((one) => one.storeId === storeId);
      if (replica?.role !== ReplicaRole.VOTER || this.isQuarantined(replica.replicaId)) continue;
      const progress = this.findProgress(shardId, replica.replicaId);
      if (progress?.pending === true || progress?.down === true) return true;
    }
    return false;
  }

  storeState(store: StoreRecord): StoreState {
    if (store.state !== 'up') return storeStates[store.state];
    if (this.isDown(store.storeId)) return StoreState.DOWN;
    // A store that has never reported counts as disconnected only after it has had time to report.
    const isSilent = this.#silenceMs(store.storeId) > this.times.storeDisconnectMs;
    return isSilent || this.#isCutOff(store.storeId) ? StoreState.DISCONNECTED : StoreState.UP;
  }

  /** Whether every store has had time to report. Only then does a missing report indicate a failure. */
  isWarmedUp(): boolean {
    if (this.#now - this.#listeningSinceMs > this.times.storeDisconnectMs) return true;
    for (const store of this.state.stores.all()) {
      if (store.state !== 'tombstone' && !this.#observations.has(store.storeId)) return false;
    }
    return true;
  }

  /** Whether the stores have had time to report their shards. In a large cluster, that takes many seconds. */
  hasShardReports(): boolean {
    if (!this.isWarmedUp()) return false;
    if (this.#firstReportAtMs === null) return true;
    const pauseMs = this.#now - this.#firstReportAtMs;
    const isArriving = pauseMs < firstReportsPauseMs && this.ageMs < firstReportsWaitMs;
    const isBehind = this.#backlogged.size > 0 && pauseMs < firstReportsWaitMs;
    if ((isArriving || isBehind) && this.census.reported < this.state.shards.size) return false;
    this.#firstReportAtMs = null;
    return true;
  }

  /** Whether the census shows the health of all shards, as of its last refresh. */
  isHealthKnown(): boolean {
    const isKnown = this.hasShardReports() && this.census.isComplete;
    this.#wasHealthKnown ||= isKnown;
    return isKnown;
  }

  /** Like isHealthKnown(), but stays true while the census catches up with a later change. */
  wasHealthKnown(): boolean {
    return this.isHealthKnown() || this.#wasHealthKnown;
  }

  #noteFirstReport(): void {
    if (this.#firstReportAtMs !== null) this.#firstReportAtMs = this.#now;
  }

  /** Forgets the reports of a shard that is no longer in the state. */
  forgetShard(shardId: number): void {
    this.#statuses.delete(shardId);
    this.installs.forget(shardId);
    this.#heldLoads.delete(shardId);
    this.usage.forget(shardId);
    this.leaders.forget(shardId);
    this.census.count(shardId);
  }

  /** Whether the shard has a reachable leader and all of its replicas are connected and caught up. */
  isHealthy(shard: ShardRecord): boolean {
    return (
      this.findLiveLeader(shard.shardId) !== undefined &&
      shard.replicas.every((r) => this.isConnected(r.storeId) && this.isCaughtUp(shard.shardId, r.replicaId))
    );
  }
}
