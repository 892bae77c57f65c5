import type { Logger } from '../../src/base/logger.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { PlanningContext } from './planning_context.js';
import type { PlanningSettings } from './planning_settings.js';
import { checkShard, checkWithoutMoves } from './checkers/check_shard.js';
import { BlockedShards } from './blocked_shards.js';
import { type CheckResult, checkWork } from './checkers/check_result.js';
import { checksPerTickMax, patrolPerTickMax, promptChecksMax, retriesPerTickMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { BlockingReason } from './blocking_reason.js';
import { checkLimitReached } from './move_limits.js';
import { type ControllerOptions, OperatorController } from '../operators/controller.js';
import { computePlanEffect, isMerge } from '../operators/operator.js';
import { OperatorTable } from '../operators/operator_table.js';
import { isPolicyMove } from '../operators/policy_moves.js';
import { balanceSchedulers, repairSchedulers } from './schedulers/all_schedulers.js';
import { SchedulerCursors } from './schedulers/cursors.js';
import { reliefScheduler } from './schedulers/relieve_disks.js';
import type { Scheduler } from './schedulers/scheduler.js';
import { IdMap } from '../state/id_map.js';
import { addInFlight } from '../view/store_loads.js';
import type { ExplainContext } from './explain.js';
import { toKeySpan } from '../state/hex_spans.js';
import type { KeyspaceSpan, ShardRecord } from '../state/state_records.js';
import { StorePools } from './store_pools.js';

export interface PlannerOptions extends Omit<ControllerOptions, 'table'>, PlanningSettings {
  readonly logger: Logger;
  /** Returns why balancing is paused, or null if it is not. Repairs are never paused. */
  readonly balanceBlocker: () => BlockingReason | null;
}

/**
 * Decides which operators to start. Changed shards are checked promptly, a patrol checks all shards in
 * round-robin order, and schedulers examine the whole cluster. The planner does no I/O: it reads the time
 * from the view and emits commands through `send`.
 *
 *   reports ─▶ view ─┬─▶ shards to check ─▶ checkers ──┐
 *                    └─▶ schedulers ───────────────────┴─▶ operators ─▶ commands to stores
 */
export class Planner {
  readonly table: OperatorTable;
  readonly controller: OperatorController;
  readonly blocked = new BlockedShards();
  /** The shards whose move `pause.policy_moves` holds back. The patrol finds them again after the pause. */
  readonly paused = new Set<number>();
  #options: PlannerOptions;
  readonly #toCheck = new IdMap<true>();
  /** The shards of changed stores and keyspaces that have not been added to #toCheck yet, by subject. */
  readonly #backlogs = new Map<string, Iterator<number>>();
  #patrol: IterableIterator<{ readonly shardId: number }> | null = null;
  /** The shards whose repair is throttled by a concurrency limit. */
  readonly #waiting = new Set<number>();
  readonly #cursors = new SchedulerCursors();
  readonly #pools = new StorePools();
  readonly #downStores = new Set<number>();

  constructor(options: PlannerOptions) {
    this.#options = options;
    this.table = new OperatorTable(options.sizes.restMs);
    this.controller = new OperatorController({
      ...options,
      table: this.table,
      finished: (operator) => {
        const { plan, state } = operator;
        this.#toCheck.set(plan.shardId, true);
        const bytes = state === 'success' ? (options.view.status(plan.shardId)?.approximateBytes ?? 0) : 0;
        for (const storeId of computePlanEffect(plan).adds) options.view.disks.recordArrival(storeId, bytes);
        options.finished(operator);
      },
    });
  }

  /** Applies changed settings to future decisions. Running operators continue. */
  configure({ limits, sizes }: PlanningSettings): void {
    this.#options = { ...this.#options, limits, sizes };
    this.table.reshapeCooldownMs = sizes.restMs;
  }

  /** Creates a planning context from the current view. */
  context(): PlanningContext {
    this.#cursors.refill();
    return new PlanningContext(this.#options.view, this.table, this.#options, this.#cursors, this.#pools);
  }

  /** Returns what explain.ts needs to explain the current decisions. */
  explainContext(): ExplainContext {
    return { planning: this.context(), balance: this.#findBalanceBlocker(), blocked: this.blocked };
  }

  #findBalanceBlocker(): BlockingReason | null {
    return this.#options.view.isWarmedUp() ? this.#options.balanceBlocker() : { kind: 'unsettled' };
  }

  /** Called when the descriptor, the target or the health of the shard has changed. */
  shardChanged(shardId: number): void {
    this.#options.view.shardChanged(shardId);
    this.shardReported(shardId, false);
  }

  /**
   * Called after the view has counted a report. A routine one tells a new leader that nothing has changed.
   * The patrol takes those that do not fit into the next tick, so that repairs do not queue behind them.
   */
  shardReported(shardId: number, isRoutine: boolean): void {
    this.controller.shardChanged(shardId);
    if (isRoutine && this.#toCheck.size >= checksPerTickMax && this.#looksHealthy(shardId)) return;
    if (this.table.onShard(shardId) === undefined) this.#toCheck.set(shardId, true);
  }

  /** A cheap part of the checks: the shard has just the voters of its policy, on stores that are up. */
  #looksHealthy(shardId: number): boolean {
    const { view } = this.#options;
    const { shards, stores } = view.state;
    const shard = shards.get(shardId);
    if (shard === undefined) return true;
    const { rules, boundary } = view.policyOf(shard);
    return (
      !this.blocked.has(shardId) &&
      boundary === undefined &&
      shard.replicas.length === rules.voters &&
      shard.replicas.every(({ role, storeId }) => role === ReplicaRole.VOTER && stores.get(storeId)?.state === 'up')
    );
  }

  /** Called when a store's state has changed. Its shards are checked without waiting for the patrol. */
  storeChanged(storeId: number): void {
    this.#backlogs.set(`store ${storeId}`, this.#options.view.state.shards.idsOn(storeId).values());
  }

  /** Called when the policy or the overrides of some keys have changed. */
  rulesChanged(span: KeyspaceSpan): void {
    const { view } = this.#options;
    const { keyspaceId } = span;
    const { startKey, endKey } = toKeySpan(span);
    let left = promptChecksMax;
    for (const { shardId } of view.state.shards.in(keyspaceId, startKey, endKey)) {
      if (left-- > 0) {
        this.shardChanged(shardId);
        continue;
      }
      view.census.rulesChanged(keyspaceId);
      this.#backlogs.set(`keyspace ${keyspaceId}`, listIds(view.state.shards.in(keyspaceId)));
      return;
    }
  }

  shardRemoved(shardId: number): void {
    this.paused.delete(shardId);
    this.#toCheck.delete(shardId);
    this.#waiting.delete(shardId);
    this.blocked.delete(shardId);
    this.table.shardRemoved(shardId);
  }

  /** Checks shards up to the per-tick limits. */
  *checkShards(): Steps {
    if (!this.#options.view.isWarmedUp()) return;
    this.#noticeDownStores();
    this.#takeFromBacklogs();
    this.#takeWaiting();
    this.#fillFromPatrol();
    let context: PlanningContext | null = null;
    let left = checksPerTickMax;
    for (const shardId of this.#toCheck.keys()) {
      if (context === null && !this.#options.view.isWarmedUp()) return;
      this.#toCheck.delete(shardId);
      const work = this.#check(shardId, (context ??= this.context()));
      left -= work;
      const wasPaused = yield work;
      if (wasPaused) context = null;
      if (left > 0) continue;
      // Throttled repairs return at every tick, and would otherwise keep their range at the front.
      this.#toCheck.moveRangeToEnd(shardId);
      break;
    }
  }

  /** Runs one round of the schedulers. */
  *schedule(): Steps {
    const { view } = this.#options;
    yield* this.#run(repairSchedulers, () => view.isWarmedUp());
    yield* this.#run(balanceSchedulers, () => this.#findBalanceBlocker() === null);
  }

  *#run(schedulers: readonly Scheduler[], mayRun: () => boolean): Steps {
    // Building a context visits every store, so it is kept while nothing changes.
    let context: PlanningContext | null = null;
    const due = [...schedulers];
    for (const [at, scheduler] of due.entries()) {
      if (context === null && !mayRun()) return;
      this.#cursors.refill();
      for (const plan of scheduler.plan((context ??= this.context()))) {
        const mayPause = scheduler !== reliefScheduler && this.#options.isPaused?.('policyMoves') === true;
        const isHeld = mayPause && isPolicyMove(plan, this.#options.view);
        if (!isHeld && !this.controller.admit(plan).ok) return;
        context = null;
        const wasPaused = yield 1;
        if (!wasPaused) continue;
        // The scheduler's context is outdated. It runs once more, because it may have had little of a slice.
        if (at < schedulers.length) due.push(scheduler);
        break;
      }
      const wasPaused = yield 0;
      if (wasPaused) context = null;
    }
  }

  /** Returns the cost of the check. */
  #check(shardId: number, context: PlanningContext): number {
    const { view, loads } = context;
    const shard = view.state.shards.get(shardId);
    if (shard === undefined || view.state.keyspaces.get(shard.keyspaceId)?.phase !== 'ready') return 1;
    if (this.table.onShard(shardId) !== undefined) return 1;
    const result = checkShard(context, shard);
    this.paused.delete(shardId);
    this.#act(shard, result, context);
    // A pause can be long, and the shard needs its splits and its leader meanwhile.
    if (this.paused.has(shardId)) this.#act(shard, checkWithoutMoves(context, shard), context);
    return checkWork(result, loads.size);
  }

  #act(shard: ShardRecord, result: CheckResult, context: PlanningContext): void {
    const { shardId } = shard;
    const { view, loads } = context;
    if (result.kind === 'blocked') {
      this.blocked.set(shardId, { ...result, policy: view.policyOf(shard) });
      return;
    }
    this.blocked.delete(shardId);
    if (result.kind !== 'plan') return;
    const { kind, reason } = result.plan;
    const blocker = checkLimitReached(result.plan, context);
    // A paused move is not a health issue, and must not delay the retries of throttled repairs.
    if (blocker?.kind === 'paused') {
      this.paused.add(shardId);
      return;
    }
    // A throttled merge is not a health issue. The patrol checks the shard again later.
    if (blocker !== null && isMerge(result.plan)) return;
    if (blocker !== null) {
      this.#waiting.add(shardId);
      this.blocked.set(shardId, { desired: { kind, reason }, blocker });
      return;
    }
    if (this.controller.admit(result.plan).ok) addInFlight(loads, view, result.plan);
  }

  #noticeDownStores(): void {
    const { view, logger } = this.#options;
    for (const store of view.state.stores.all()) {
      const down = store.state !== 'tombstone' && view.isDown(store.storeId);
      if (down === this.#downStores.has(store.storeId)) continue;
      if (down) {
        this.#downStores.add(store.storeId);
        logger.warn({ storeId: store.storeId }, 'store is down; its replicas are rebuilt elsewhere');
        this.storeChanged(store.storeId);
      } else {
        this.#downStores.delete(store.storeId);
      }
    }
  }

  #takeFromBacklogs(): void {
    let left = checksPerTickMax;
    for (const [subject, shardIds] of this.#backlogs) {
      for (let next = shardIds.next(); next.done !== true; next = shardIds.next()) {
        this.#toCheck.set(next.value, true);
        if (--left === 0) return;
      }
      this.#backlogs.delete(subject);
    }
  }

  /** Retries throttled shards, longest waiting first. A Set iterates in insertion order. */
  #takeWaiting(): void {
    let left = retriesPerTickMax;
    for (const shardId of this.#waiting) {
      if (left-- === 0) break;
      this.#waiting.delete(shardId);
      this.#toCheck.set(shardId, true);
    }
  }

  #fillFromPatrol(): void {
    const { state } = this.#options.view;
    let left = Math.min(patrolPerTickMax, checksPerTickMax - this.#toCheck.size);
    if (left > 0) this.#patrol ??= state.shards.all();
    while (left > 0 && this.#patrol !== null) {
      const next = this.#patrol.next();
      // The end of a pass also ends the patrol for this tick. A pass may miss a new shard, but that is
      // checked as a changed one.
      if (next.done === true) this.#patrol = null;
      else this.#toCheck.set(next.value.shardId, true);
      left--;
    }
  }
}

function* listIds(shards: Iterable<{ readonly shardId: number }>): Iterator<number> {
  for (const { shardId } of shards) yield shardId;
}
