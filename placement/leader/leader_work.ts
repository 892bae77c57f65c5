import type { Logger } from '../../src/base/logger.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { Schedule } from '../../src/gen/skerry/v1/admin.js';
import type { MemberList } from '../../src/gen/skerry/v1/members.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type {
  HeldReplica,
  ReplicaQueries,
  StoreReport,
  StoreSessionRequest,
} from '../../src/gen/skerry/v1/placement.js';
import type { Audit } from '../audit_log.js';
import { ClusterView, type StoreTimes } from '../view/cluster_view.js';
import { OrphanedReplicas } from '../view/orphaned_replicas.js';
import {
  allowanceIntervalMs,
  descriptorBacklogMax,
  dropReminderMs,
  scrubResultsPerCommandMax,
  inconsistenciesMax,
  leaderStallMs,
  leaderWaitMs,
  monitorTickMs,
  replicaJudgeMs,
  shardsPerCommandMax,
  shardsPerDropMax,
  slowCheckMs,
} from '../limits.js';
import { CatalogFeed, type LogPosition } from './catalog_feed.js';
import { ClusterMonitor } from '../monitor/cluster_monitor.js';
import { ClusterSettings, settingsKey } from './cluster_settings.js';
import type { TallyLog } from '../monitor/copy_tallies.js';
import { DropConfirmations } from './drop_confirmations.js';
import { EventLog } from '../monitor/event_log.js';
import { EventWatch } from '../monitor/event_watch.js';
import { planGrowth } from './growth.js';
import { KeyspaceAllowances } from './keyspace_allowances.js';
import { KeyspaceDrops } from './keyspace_drops.js';
import { KeyspaceProgress } from './keyspace_progress.js';
import { LeaderTasks } from './leader_tasks.js';
import { LogQueue } from './log_queue.js';
import type { BlockingReason } from '../planning/blocking_reason.js';
import type { LeaderTable } from '../view/leader_table.js';
import { DirectCommands } from '../operators/direct_commands.js';
import { MemberRemovals } from '../members/member_removals.js';
import { IdPool } from '../operators/id_pool.js';
import type { Operator } from '../operators/operator.js';
import { type Clocks, fromRecord } from '../operators/operator_record.js';
import { OperatorJournal } from '../operators/operator_journal.js';
import { highestId } from '../operators/step.js';
import type { PacedWork, Steps } from '../paced_work.js';
import type { PlanningSettings } from '../planning/planning_settings.js';
import { Planner } from '../planning/planner.js';
import type { Proposer } from '../group/proposer.js';
import { RecoveryDriver } from '../recovery/recovery_driver.js';
import { ReplicaSurveys } from '../recovery/replica_surveys.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { StateChanges } from '../state/state_changes.js';
import type { PlacementCommand, ScrubResult } from '../state/commands.js';
import { isDropKey } from '../state/drop_records.js';
import type { OperatorRecord } from '../state/operator_records.js';
import { epochIsNewer } from '../state/state_records.js';
import { Scrubber } from '../scrub/scrubber.js';
import { ReplicaJudge } from './replica_judge.js';
import { SlowStoreWatch } from '../monitor/slow_store_watch.js';
import { StoreAudit } from './store_audit.js';
import { type SessionSink, type SessionStart, type StoreSession, StoreSessions } from './store_sessions.js';
import { TypedFailure } from '../typed_failure.js';

export interface LeaderWorkSettings extends PlanningSettings {
  readonly times: StoreTimes;
  readonly patrolIntervalMs: number;
  readonly scheduleIntervalMs: number;
  /** Returns why the schedulers may not run now, or null if they may. */
  readonly balanceBlocker: () => BlockingReason | null;
  /** If true, the leader turns authentication off. */
  readonly openAccess?: boolean;
  /** Lists the cron schedules, if there are any. */
  readonly schedules?: (wallMs: number) => Schedule[];
  readonly scrub: {
    readonly bytesPerSecond: number;
    /** Whether a scrub of all shards should start now. */
    readonly isDue: () => boolean;
  };
}

export interface LeaderWorkOptions {
  readonly runtime: Runtime;
  readonly paced: PacedWork;
  readonly logger: Logger;
  readonly settings: LeaderWorkSettings;
  readonly audit?: Audit;
  readonly state: () => ClusterState;
  /** The log position of the state when the work begins. */
  readonly applied: LogPosition;
  readonly leaders: LeaderTable;
  readonly proposer: Proposer;
  /** Resolves with true once the state has every command that was committed before the call. */
  readonly catchUp: (timeoutMs: number) => Promise<boolean>;
  readonly routeChanged: (shardId: number) => void;
  /** The list of placement members, to send to stores. */
  readonly memberList: () => MemberList;
  /** Called when the condition of a waiting request may have changed. */
  readonly notifyWaiters: () => void;
}

/**
 * The tasks of the placement leader: it receives store reports, plans changes, drives operators, and writes
 * reported descriptors to the log. A new instance is created for each leadership term, and nothing in it
 * outlives the term. What it only observes is in `monitor`.
 */
export class LeaderWork {
  readonly view: ClusterView;
  readonly settings: ClusterSettings;
  readonly events: EventLog;
  readonly eventWatch: EventWatch;
  readonly planner: Planner;
  readonly sessions: StoreSessions;
  readonly allowances: KeyspaceAllowances;
  readonly scrubber: Scrubber;
  readonly monitor: ClusterMonitor;
  readonly surveys: ReplicaSurveys;
  readonly recovery: RecoveryDriver;
  readonly removals: MemberRemovals;
  readonly dropConfirmations: DropConfirmations;
  readonly orphans = new OrphanedReplicas();
  readonly #options: LeaderWorkOptions;
  readonly #directCommands = new DirectCommands((storeId, command) => this.sessions.send(storeId, command));
  readonly #keyspaces: KeyspaceProgress;
  readonly #drops: KeyspaceDrops;
  readonly #replicaJudge: ReplicaJudge;
  /** Reported descriptors that are newer than the state. */
  readonly #descriptors: LogQueue<Shard>;
  readonly #ids: IdPool;
  readonly #storeAudit: StoreAudit;
  readonly #slowStoreWatch: SlowStoreWatch;
  readonly #journal: OperatorJournal;
  readonly #scrubResults: LogQueue<ScrubResult>;
  readonly #tasks: LeaderTasks;
  #closed = false;

  constructor(options: LeaderWorkOptions) {
    const { runtime, settings, state, leaders, logger, proposer } = options;
    this.#options = options;
    this.view = new ClusterView({ state, leaders, times: settings.times, sinceMs: runtime.nowMs() });
    const wallMs = (): number => runtime.wallMs();
    this.view.newKeyspaces.inherit(state().keyspaces.all(), runtime.nowMs(), wallMs());
    this.settings = new ClusterSettings(state, wallMs, settings);
    const save = (command: PlacementCommand): void => this.#background(command);
    const tasks = (this.#tasks = new LeaderTasks(runtime, options.paced, () => this.#readClock()));
    const toLog = {
      propose: (command: PlacementCommand) => proposer.tryPropose(command),
      failed: (error: unknown) => this.#onFailure(error, 'could not write to the placement log; retrying'),
    };
    this.monitor = this.#createMonitor(toLog);
    this.removals = new MemberRemovals(this.view, (command) => proposer.propose(command));
    const catalog = new CatalogFeed(state(), options.applied);
    this.allowances = new KeyspaceAllowances(this.view);
    const onClosed = (storeId: number): void => {
      this.#readClock();
      this.view.sessionEnded(storeId);
      this.monitor.activity.forgetStore(storeId);
    };
    this.sessions = new StoreSessions({ ...options, catalog, allowances: this.allowances, onClosed });
    this.#ids = new IdPool((count) => this.#refillIds(count));
    this.events = new EventLog(state().metadata, wallMs, toLog);
    this.eventWatch = new EventWatch(this.view, this.events);
    this.#storeAudit = new StoreAudit(this.events, options.audit);
    this.#slowStoreWatch = new SlowStoreWatch(this.view, this.events, toLog);
    this.#descriptors = new LogQueue({
      ...toLog,
      toCommand: (shards) => ({ kind: 'updateShards', shards }),
      itemsPerCommandMax: shardsPerCommandMax,
      // A dropped descriptor is reported again when its store opens its next session.
      backlogMax: descriptorBacklogMax,
      // No change of the state removes the status that a late report has created.
      applied: (shard) => {
        if (!this.#closed && this.view.state.wasMergedOrDropped(shard)) this.view.forgetShard(shard.shardId);
      },
    });
    this.#scrubResults = new LogQueue({
      ...toLog,
      toCommand: (scrubResults) => ({ kind: 'recordFindings', findings: scrubResults }),
      itemsPerCommandMax: scrubResultsPerCommandMax,
      backlogMax: inconsistenciesMax,
    });
    this.#journal = new OperatorJournal(toLog, () => this.clocks());
    const send = this.sessions.send.bind(this.sessions);
    this.planner = new Planner({
      ...settings,
      view: this.view,
      ids: this.#ids,
      logger,
      send,
      isPaused: (activity) => this.settings.isPaused(activity),
      balanceBlocker: () => this.#balanceBlocker(),
      progressed: (operator) => this.#journal.append(operator),
      finished: (operator) => this.#operatorFinished(operator),
    });
    // These ids are above all other command ids, so that results can be told apart. They are random so that
    // they differ from those of earlier leaders.
    const newId = (): number => 2 ** 51 + Math.floor(runtime.random() * 2 ** 51);
    this.surveys = new ReplicaSurveys({ send, newId, onResponse: options.notifyWaiters });
    this.recovery = new RecoveryDriver({ state, nowMs: () => this.view.nowMs, send, newId, save });
    this.scrubber = new Scrubber({
      view: this.view,
      logger,
      bytesPerSecond: settings.scrub.bytesPerSecond,
      send,
      newCheckId: newId,
      onFinished: options.notifyWaiters,
      found: (shardId, verdict) => this.#scrubResults.add(shardId, { shardId, verdict }),
    });
    this.#keyspaces = new KeyspaceProgress({
      view: this.view,
      send: (storeId, command) => this.#directCommands.send(storeId, command),
      complete: (keyspaceId) => this.#background({ kind: 'markKeyspaceReady', keyspaceId }),
    });
    this.#drops = new KeyspaceDrops(this.planner.table, (storeId, { keyspaceId, shardIds }) =>
      this.#announceDrop(storeId, keyspaceId, shardIds),
    );
    this.dropConfirmations = this.#createDropConfirmations();
    this.#replicaJudge = this.#createReplicaJudge();
    this.#applySettings();
    this.#resumeOperators();
    tasks.everyInSteps(replicaJudgeMs, () => this.#replicaJudge.judgeUnknown());
    tasks.everyInSteps(settings.patrolIntervalMs, () => this.#tick());
    tasks.everyInSteps(settings.patrolIntervalMs, () => this.#checkShards());
    tasks.every(dropReminderMs, () => this.dropConfirmations.tick());
    tasks.every(slowCheckMs, () => this.#checkSlowStores());
    tasks.everyInSteps(settings.scheduleIntervalMs, () => this.planner.schedule());
    tasks.every(allowanceIntervalMs, () => this.#updateAllowances());
    tasks.start(this.view.leaders.forgetDeleted((shardId) => this.#isDeleted(shardId)));
  }

  /** A shard that has reported since the election may be on its way into the state. */
  #isDeleted(shardId: number): boolean {
    return this.view.state.shards.get(shardId) === undefined && this.view.status(shardId) === undefined;
  }

  /** Whether enough ids for an operator on the shard are available. If not, requests more. */
  hasIds(count: number, shardId: number): boolean {
    return this.#ids.has(count, highestId(this.view.state.shards.get(shardId)));
  }

  /** Whether a store is connected and reports this address as its own. */
  advertises(storeId: number, address: string): boolean {
    return this.sessions.has(storeId) && this.view.report(storeId)?.address === address;
  }

  openSession(storeId: number, sink: SessionSink, start: SessionStart): StoreSession {
    this.#options.logger.info({ storeId }, 'store session opened');
    this.orphans.forgetStore(storeId);
    this.dropConfirmations.sessionOpened(storeId);
    return this.sessions.open(storeId, sink, start);
  }

  /** Called when frames of a store begin to wait, and when none is left. */
  setBacklog({ storeId }: StoreSession, hasBacklog: boolean): void {
    this.#readClock();
    this.view.setBacklog(storeId, hasBacklog);
  }

  /** Called when the first frame of a session had to wait. Those of other stores may still be waiting. */
  firstFrameWaited(): void {
    this.#readClock();
    this.view.extendWarmUp();
  }

  /** Handles one frame from a store. */
  frame(session: StoreSession, frame: StoreSessionRequest): void {
    if (this.#closed) return;
    const { storeId } = session;
    this.#readClock();
    if (frame.store !== undefined) {
      this.#heartbeat(storeId, frame.store);
      // A request may be waiting for stores to connect.
      this.#options.notifyWaiters();
    }
    this.monitor.frame(storeId, frame);
    if (frame.activity !== undefined)
      this.view.slowStores.delays.record(storeId, frame.activity, frame.store?.load, this.view.nowMs);
    if (frame.rangeDeletes !== undefined)
      this.sessions.acknowledgeAudit(storeId, this.#storeAudit.write(storeId, frame.rangeDeletes, this.view.state));
    const dropped = new Set<number>();
    for (const report of frame.shards) {
      const { shardId = 0, keyspaceId = 0 } = report.shard ?? {};
      if (this.view.state.wasDropped(keyspaceId)) {
        dropped.add(keyspaceId);
        continue;
      }
      if (this.view.state.keyspaces.get(keyspaceId)?.isDropped === true) continue;
      const isFirst = this.view.status(shardId) === undefined;
      const { leaderChanged, descriptorNewer } = this.view.shardReport(storeId, report);
      if (descriptorNewer && report.shard !== undefined) this.#descriptors.add(shardId, report.shard);
      if (leaderChanged) this.#leaderChanged(shardId);
      this.#slowStoreWatch.shardReported(report);
      const isCaughtUp = report.progress.every(({ down, pending }) => !down && !pending);
      this.planner.shardReported(shardId, isFirst && isCaughtUp && !descriptorNewer);
    }
    for (const keyspaceId of dropped) this.#announceDrop(storeId, keyspaceId);
    this.#forgetLeaders(storeId, frame.noLongerLed);
    const { logger } = this.#options;
    for (const { commandId, error } of frame.results) {
      this.planner.controller.commandResult(commandId, error);
      this.scrubber.commandResult(commandId, error);
      this.recovery.commandResult(commandId, error);
      if (error === undefined) this.#directCommands.succeeded(commandId);
      const what = error === undefined ? null : this.#directCommands.describe(commandId);
      if (what !== null) logger.warn({ storeId, commandId, what, error: error?.message }, 'a store rejected a command');
    }
    for (const checksum of frame.checksums) this.scrubber.checksumReported(storeId, checksum);
    for (const survey of frame.surveys) this.surveys.onSurveyResult(storeId, survey);
    if (frame.held.length > 0) this.#inspectHeld(storeId, frame.held);
    if (frame.replicaQueries !== undefined) this.#judgeReplicas(storeId, frame.replicaQueries);
    if (frame.remnantQueries !== undefined) {
      const remnantIds = this.#replicaJudge.judgeRemnants(frame.remnantQueries.remnants);
      if (remnantIds.length > 0) this.#directCommands.send(storeId, { $case: 'dropRemnants', value: { remnantIds } });
    }
    this.#descriptors.flush();
    this.#journal.flush();
  }

  /** Destroys a contradicted replica at the request of an administrator. */
  discardReplica(storeId: number, { shardId, replicaId }: HeldReplica): void {
    this.#directCommands.send(storeId, { $case: 'discardReplica', value: { shardId, replicaId } });
  }

  /** Lifts a store's fences of all other shards (fence_review.ts). */
  keepFences(storeId: number, shardIds: number[]): void {
    this.#directCommands.send(storeId, { $case: 'keepFences', value: { shardIds } });
  }

  #heartbeat(storeId: number, report: StoreReport): void {
    for (const shardId of this.view.storeHeartbeat(storeId, report)) this.planner.shardChanged(shardId);
    // A quarantined replica receives no Raft messages, so it cannot learn of its removal from its group.
    this.#inspectHeld(storeId, [...report.quarantined, ...report.contradicted]);
  }

  /** Called after the initial frames of a session. The store may lack shards that are being created. */
  sessionReady(storeId: number, held: ReadonlySet<number>): void {
    this.#keyspaces.storeReturned(storeId, held);
  }

  /** `changes` is never null here, because a leader never installs a snapshot. */
  stateChanged(changes: StateChanges): void {
    const state = this.view.state;
    this.#readClock();
    for (const storeId of changes.stores) {
      this.view.trackStore(storeId);
      // A removed store cannot report that it no longer leads.
      if (state.wasRemoved(storeId)) this.#forgetLeaders(storeId, this.view.leaders.ledBy(storeId));
      this.sessions.storeChanged(storeId);
      this.planner.storeChanged(storeId);
    }
    this.#drops.stateChanged(state, changes);
    if (changes.keyspaces.size > 0 || [...changes.metadata].some(isDropKey)) this.dropConfirmations.invalidate();
    for (const shardId of changes.shards) {
      if (state.shards.get(shardId) === undefined) {
        this.planner.shardRemoved(shardId);
        // A merge operator may be waiting for the shard to disappear.
        this.planner.controller.shardChanged(shardId);
        this.scrubber.shardRemoved(shardId);
        this.view.forgetShard(shardId);
      } else {
        this.planner.shardChanged(shardId);
      }
    }
    if (changes.metadata.has(settingsKey)) this.#applySettings();
    this.monitor.stateChanged(changes);
    this.eventWatch.stateChanged(changes);
    if (changes.access) this.sessions.topicChanged('access');
    if (changes.clusterVersion) this.sessions.topicChanged('version');
    if (changes.stores.size + changes.keyspaces.size > 0) this.sessions.rankingsChanged();
    for (const span of changes.ruleSpans) this.planner.rulesChanged(span);
    if (changes.keyspaces.size > 0) this.#updateAllowances();
    for (const keyspaceId of changes.keyspaces) {
      const keyspace = state.keyspaces.get(keyspaceId);
      if (keyspace === undefined) this.#keyspaces.keyspaceRemoved(keyspaceId);
      else this.#keyspaces.keyspaceChanged(keyspace);
    }
  }

  #applySettings(): void {
    this.settings.reload();
    const { limits, shards, storeDownMs, snapshotBytesPerSecond } = this.settings.values;
    this.planner.configure({ limits, sizes: shards });
    this.view.times = { storeDisconnectMs: this.view.times.storeDisconnectMs, storeDownMs };
    this.view.areEvictionsPaused = this.settings.isPaused('evictions');
    this.sessions.setSnapshotRate(snapshotBytesPerSecond);
  }

  #balanceBlocker(): BlockingReason | null {
    if (this.settings.isPaused('balancing')) return { kind: 'paused', activity: 'balancing' };
    const blocker = this.#options.settings.balanceBlocker();
    if (blocker !== null) return blocker;
    // Stores whose shards have not reported would look empty.
    if (!this.view.hasShardReports()) return { kind: 'unsettled' };
    return this.#keyspaces.isCreationInProgress ? { kind: 'creating' } : null;
  }

  /**
   * Notifies a store that a keyspace was dropped. A disconnected store is notified when it reconnects and
   * reports its replicas.
   */
  #announceDrop(storeId: number, keyspaceId: number, shardIds: number[] = [], onConfirmed?: () => void): void {
    this.#directCommands.send(storeId, { $case: 'dropKeyspace', value: { keyspaceId, shardIds } }, onConfirmed);
  }

  /** Reads the monotonic clock and the wall clock, for records that outlive this process. */
  clocks(): Clocks {
    const { runtime } = this.#options;
    return { nowMs: runtime.nowMs(), wallMs: runtime.wallMs() };
  }

  close(leaderAddress: string): void {
    this.#closed = true;
    this.#tasks.close();
    for (const queue of [this.#descriptors, this.#journal, this.#scrubResults, this.events]) queue.close();
    this.#slowStoreWatch.close();
    this.monitor.copies.close();
    this.sessions.endAll(leaderAddress);
  }

  /** Sets the time of the view. Every tick of the monitor does so, so a longer gap is a stall. */
  #readClock(): void {
    const nowMs = this.#options.runtime.nowMs();
    const gapMs = nowMs - this.view.nowMs;
    this.view.setTime(nowMs);
    if (gapMs > leaderStallMs) this.view.discountStall(gapMs - monitorTickMs);
  }

  *#tick(): Steps {
    this.view.expireHeldLoads();
    this.view.expireQuarantines();
    yield* this.planner.controller.tick();
    this.#keyspaces.tick();
    for (const keyspaceId of this.#drops.takeStalled(this.view.state, this.view.nowMs))
      this.#background({ kind: 'shrinkKeyspace', keyspaceId, count: shardsPerDropMax });
    if (this.#options.settings.scrub.isDue()) this.scrubber.startRound();
    this.scrubber.tick();
    yield 0;
    this.recovery.tick();
    this.eventWatch.checkStores();
    for (const queue of [this.#descriptors, this.#journal, this.#scrubResults, this.events]) queue.flush();
    this.#tombstoneDrainedStores();
    for (const command of planGrowth(this.view)) this.#background(command);
    if (this.#options.settings.openAccess === true && this.view.state.access.rules.required) this.#openAccess();
  }

  *#checkShards(): Steps {
    yield* this.planner.checkShards();
    this.#journal.flush();
  }

  /** Restores access for administrators who have no valid token but control this process's configuration. */
  #openAccess(): void {
    this.#options.logger.warn({}, 'open_access is set: turning authentication off');
    const change = { change: { $case: 'require', value: false } } as const;
    const author = { user: '', tokenId: 0, isServer: true };
    this.#background({ kind: 'changeAccess', change, author, wallMs: this.#options.runtime.wallMs() });
  }

  #updateAllowances(): void {
    this.sessions.allowancesChanged(this.allowances.update());
  }

  #checkSlowStores(): void {
    this.view.areEvictionsPaused = this.settings.isPaused('evictions');
    this.view.trackReturns();
    this.#slowStoreWatch.check(this.planner.table.running());
  }

  #forgetLeaders(storeId: number, shardIds: Iterable<number>): void {
    for (const shardId of shardIds) if (this.view.noLongerLed(storeId, shardId)) this.#leaderChanged(shardId);
  }

  #leaderChanged(shardId: number): void {
    if (this.view.findLeader(shardId) !== undefined) this.#keyspaces.leaderReported(shardId);
    this.#options.routeChanged(shardId);
    this.#options.notifyWaiters();
  }

  /** Destroys replicas that were removed while their store was disconnected, and those of dropped keyspaces. */
  #inspectHeld(storeId: number, held: readonly HeldReplica[]): void {
    const { state } = this.view;
    this.orphans.record(state, storeId, held);
    const dropped = new Set(held.map((replica) => replica.keyspaceId).filter((id) => state.wasDropped(id)));
    for (const keyspaceId of dropped) this.#announceDrop(storeId, keyspaceId);
    for (const { shardId, replicaId, epoch } of held) {
      const shard = state.shards.get(shardId);
      if (shard === undefined || epoch === undefined || epochIsNewer(epoch, shard.epoch)) continue;
      if (shard.isUnconfirmed === true || shard.replicas.some((r) => r.replicaId === replicaId)) continue;
      // A new learner has no epoch until its snapshot arrives, and the shard may not have reported it yet.
      if (epoch.confVer === 0 && replicaId > highestId(shard)) continue;
      // A store keeps a contradicted replica, and lists it in every report.
      const level = this.view.isQuarantined(replicaId) ? 'debug' : 'info';
      this.#options.logger[level]({ storeId, shardId, replicaId }, 'a store has a replica that was removed');
      this.#directCommands.send(storeId, {
        $case: 'destroyReplica',
        value: { shardId, replicaId, epoch: shard.epoch },
      });
    }
  }

  #createMonitor(toLog: TallyLog): ClusterMonitor {
    return new ClusterMonitor({
      toLog,
      explainContext: () => this.planner.explainContext(),
      wallMs: () => this.#options.runtime.wallMs(),
      tasks: this.#tasks,
      view: this.view,
      save: (command) => this.#background(command),
      counted: this.#options.notifyWaiters,
      running: () => this.planner.table.running(),
      arePolicyMovesPaused: () => this.settings.isPaused('policyMoves'),
    });
  }

  #createDropConfirmations(): DropConfirmations {
    return new DropConfirmations({
      view: this.view,
      wallMs: () => this.#options.runtime.wallMs(),
      hasSession: (storeId) => this.sessions.has(storeId),
      announce: (storeId, keyspaceId, onConfirmed) => this.#announceDrop(storeId, keyspaceId, [], onConfirmed),
      save: (command) => this.#background(command),
    });
  }

  #createReplicaJudge(): ReplicaJudge {
    return new ReplicaJudge({
      view: this.view,
      isOutdated: (shardId) => this.#descriptors.has(shardId),
      send: (storeId, value) => this.#directCommands.send(storeId, { $case: 'replicaVerdicts', value }),
    });
  }

  #judgeReplicas(storeId: number, { replicas, unreported }: ReplicaQueries): void {
    this.#options.catchUp(leaderWaitMs).then(
      (isCurrent) => {
        if (!isCurrent || this.#closed) return;
        this.#replicaJudge.judge(storeId, replicas);
        this.#replicaJudge.confirmUnreported(unreported);
      },
      (error: unknown) => this.#onFailure(error, 'could not respond to queries about replicas'),
    );
  }

  /** Turns a store into a tombstone once it has been drained and is down. */
  #tombstoneDrainedStores(): void {
    const { state } = this.view;
    for (const { storeId, state: stored } of state.stores.all()) {
      if (stored !== 'draining' || state.shards.idsOn(storeId).size > 0 || !this.view.isDown(storeId)) continue;
      this.#background({ kind: 'setStoreState', storeId, state: 'tombstone' });
    }
  }

  /** Restores the cooldowns and the unfinished operators that earlier leaders recorded. */
  #resumeOperators(): void {
    const { operators } = this.view.state;
    const { table, controller } = this.planner;
    const clocks = this.clocks();
    const ended = operators.ended().flatMap((record) => fromRecord(record, clocks) ?? []);
    ended.sort((a, b) => a.finishedAtMs - b.finishedAtMs);
    for (const operator of ended) table.remember(operator, operator.finishedAtMs);
    const abandoned: OperatorRecord[] = [];
    // Resume the newest first. An older operator on the same shard has finished, but its end was not
    // recorded.
    for (const record of operators.running().reverse()) {
      const operator = fromRecord(record, clocks);
      if (operator !== null && controller.resume(operator)) continue;
      const { operatorId, shardId, kind } = record;
      this.#options.logger.warn({ operatorId, shardId, kind }, 'cannot resume an operator of an earlier leader');
      const reason = 'the placement leader changed, and the new one could not resume it';
      abandoned.push({ ...record, state: 'replaced', endedAtWallMs: clocks.wallMs, reason });
    }
    if (abandoned.length > 0) this.#background({ kind: 'recordOperators', operators: abandoned });
  }

  #operatorFinished(operator: Operator): void {
    const { kind, shardId } = operator.plan;
    const { operatorId, state, reason } = operator;
    this.#options.logger.info({ operatorId, shardId, kind, state, reason }, 'operator finished');
    this.#journal.append(operator);
    this.eventWatch.operatorFinished(operator);
    this.monitor.copies.operatorFinished(operator);
    this.#options.notifyWaiters();
  }

  #refillIds(count: number): void {
    this.#options.proposer.propose({ kind: 'allocateIds', count }).then(
      (first) => {
        this.#ids.add(first, count);
        this.#options.notifyWaiters();
      },
      (error: unknown) => {
        this.#ids.failRefill();
        this.#onFailure(error, 'could not allocate ids');
      },
    );
  }

  /** Proposes a command without waiting. If it is lost, a later tick proposes it again. */
  #background(command: PlacementCommand): void {
    this.#options.proposer.tryPropose(command).then(
      (outcome) => {
        if (!outcome.ok)
          this.#options.logger.warn({ command: command.kind, error: outcome.error.message }, 'command rejected');
      },
      (error: unknown) => this.#onFailure(error, 'could not propose a command'),
    );
  }

  #onFailure(error: unknown, what: string): void {
    // Any error other than a TypedFailure is a violated invariant and must terminate the process.
    if (!(error instanceof TypedFailure)) throw error;
    this.#options.logger.debug({ err: error }, what);
  }
}
