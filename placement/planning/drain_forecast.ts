import { getOrInsert } from '../../src/base/maps.js';
import { plural } from '../../src/base/plural.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import { failedPrecondition, type TypedError } from '../../src/model/wire_errors.js';
import { listedIssuesMax } from '../limits.js';
import { computePlanEffect } from '../operators/operator.js';
import { previewSteps } from '../operators/plans.js';
import { findQuorumLoss } from '../operators/quorum_check.js';
import { type Step, stepEffect } from '../operators/step.js';
import type { Steps } from '../paced_work.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { addInFlight } from '../view/store_loads.js';
import { describeBlockingReason } from './blocking_reason.js';
import { type CheckResult, checkWork, healthy } from './checkers/check_result.js';
import { changesPerShardMax, checkLayout, workPerCheck } from './checkers/check_shard.js';
import { distinctHosts } from './isolation.js';
import type { PlanningContext } from './planning_context.js';
import { namePolicy } from './rules/shard_policy.js';
import { ShardLayout } from './shard_layout.js';

/*
 * Forecasts the requested drains together with the running ones. It runs the planner's own checkers on each shard
 * of a draining store until that replica is gone, and charges every copy to its target. A shard that gets stuck is
 * tried again without the limits of disks and links, which tells a lasting obstacle from one that may pass:
 *
 *    stuck by a rule, on a requested store ─────────────────────────────▶ rejection
 *    stuck by a rule, on another store, and only because of the request ─▶ conflict
 *    stuck otherwise, or without a majority ─────────────────────────────▶ warning
 *
 * A rule counts only if the search has proven that no layout meets it. The forecast keeps the loads of its start
 * across pauses. It does not foresee balancing, growth or splits, and the planner may copy the shards in another
 * order, so a drain that barely fits may end differently.
 */

export interface DrainForecast {
  /** Why a requested store cannot be emptied. The forecast ends there, so the other fields are incomplete. */
  readonly rejection: TypedError | null;
  /** Why a running drain could no longer finish. */
  readonly conflict: TypedError | null;
  /** The replicas on the requested stores. */
  readonly replicas: number;
  /** The replicas that would stay on any draining store. */
  readonly blockedReplicas: number;
  readonly warnings: readonly string[];
}

export interface DrainRequest {
  readonly storeIds: readonly number[];
  readonly isForced: boolean;
}

/** Where the checkers leave a shard. */
interface Outcome {
  /** The draining stores that still hold a replica. */
  readonly remaining: readonly number[];
  readonly last: CheckResult;
  /** The draining stores that held a replica when a change first lacked a majority. */
  readonly waiting: readonly number[];
}

export function* forecastDrains(context: PlanningContext, request: DrainRequest): Steps<DrainForecast> {
  const { shards } = context.view.state;
  const forecast = new Forecast(context, request);
  const seen = new Set<number>();
  for (const storeId of forecast.drainingIds) {
    for (const shardId of shards.idsOn(storeId)) {
      yield 1;
      const shard = seen.has(shardId) ? undefined : shards.get(shardId);
      seen.add(shardId);
      if (shard !== undefined) yield* forecast.add(shard);
      if (forecast.rejection !== null) return forecast.summarize();
    }
  }
  return forecast.summarize();
}

export function nameStores(storeIds: readonly number[]): string {
  const named = storeIds.slice(0, listedIssuesMax).join(', ');
  const rest = storeIds.length > listedIssuesMax ? ` and ${storeIds.length - listedIssuesMax} more` : '';
  return `${storeIds.length === 1 ? 'store' : 'stores'} ${named}${rest}`;
}

class Forecast {
  /** The running drains come first, as they do for the planner. */
  readonly drainingIds: ReadonlySet<number>;
  rejection: TypedError | null = null;
  readonly #view: ClusterView;
  readonly #storeIds: readonly number[];
  readonly #real: PlanningContext;
  /** These two have unlimited disks and working links. The second lacks the requested drains. */
  readonly #ideal: PlanningContext;
  readonly #idealBefore: PlanningContext;
  /** The steps of the operators that the loads include, by shard. */
  readonly #running = new Map<number, readonly Step[]>();
  readonly #replicas: number;
  /** The first example of each kind of obstacle, and the replicas that it holds back. */
  readonly #obstacles = new Map<string, { readonly text: string; readonly storeIds: Set<number>; replicas: number }>();
  readonly #overfilled = new Set<number>();
  #conflict: TypedError | null = null;
  #blockedReplicas = 0;
  #waitingShards = 0;

  constructor(context: PlanningContext, { storeIds, isForced }: DrainRequest) {
    const { view, loads, operators } = context;
    const stores = storeIds.map((storeId): StoreRecord => {
      const { isDrainForced: _former, ...store } = view.state.stores.find(storeId);
      return { ...store, state: 'draining', ...(isForced && { isDrainForced: true }) };
    });
    const running = [...loads.values()].flatMap(({ store }) => (store.state === 'draining' ? store.storeId : []));
    this.drainingIds = new Set([...running, ...storeIds]);
    this.#view = view;
    this.#storeIds = storeIds;
    this.#real = context.suppose({ stores, obstacles: 'lasting' });
    this.#ideal = context.suppose({ stores, obstacles: 'none' });
    this.#idealBefore = context.suppose({ stores: [], obstacles: 'none' });
    for (const { plan } of operators.running()) {
      // A move to a draining store does not last.
      const isFutile = computePlanEffect(plan).adds.some((storeId) => this.drainingIds.has(storeId));
      if (!isFutile) this.#running.set(plan.shardId, plan.steps);
    }
    this.#replicas = storeIds.reduce((sum, storeId) => sum + view.state.shards.idsOn(storeId).size, 0);
  }

  *add(current: ShardRecord): Steps {
    let shard = leaveJoint(current);
    let hasMajority = hasLiveMajority(this.#view, current);
    for (const step of this.#running.get(current.shardId) ?? []) {
      hasMajority &&= !lacksMajority(this.#view, shard, step);
      shard = applyStep(shard, step);
    }
    const held = listDraining(this.#real, current);
    const isContradicted = this.#view.findContradicted(current) !== undefined;
    this.#checkHosts(shard);
    const { remaining, last, waiting } = yield* this.#follow(this.#real, shard);
    if (remaining.length > 0) yield* this.#checkRules(shard);
    const waits = hasMajority ? waiting : held;
    if (waits.length > 0) this.#waitingShards++;
    this.#blockedReplicas += isContradicted ? held.length : new Set([...remaining, ...waits]).size;
    if (isContradicted) this.#noteObstacle(shard, held, 'contradiction', () => 'a replica contradicts its group');
    else if (remaining.length > 0) this.#noteBlocked(shard, remaining, last);
  }

  summarize(): DrainForecast {
    const warnings = [...this.#obstacles.values()].map(
      ({ text, storeIds, replicas }) =>
        `${plural(replicas, 'replica')} would stay on ${nameStores([...storeIds])}, ${text}`,
    );
    if (this.#overfilled.size > 0)
      warnings.push(`the rebuilt replicas would exceed the capacity of ${nameStores([...this.#overfilled])}`);
    if (this.#waitingShards > 0)
      warnings.push(`${plural(this.#waitingShards, 'shard')} would wait for voters that are down or behind`);
    const counts = { replicas: this.#replicas, blockedReplicas: this.#blockedReplicas };
    return { rejection: this.rejection, conflict: this.#conflict, ...counts, warnings };
  }

  *#follow(context: PlanningContext, start: ShardRecord): Steps<Outcome> {
    let shard = start;
    let last = healthy;
    let waiting: readonly number[] = [];
    for (let made = 0; made < changesPerShardMax && listDraining(context, shard).length > 0; made++) {
      last = checkLayout(new ShardLayout(context, shard));
      yield workPerCheck * checkWork(last, context.loads.size);
      if (last.kind !== 'plan') break;
      for (const step of last.plan.steps) {
        if (waiting.length === 0 && lacksMajority(this.#view, shard, step)) waiting = listDraining(context, shard);
        if (context === this.#real) this.#charge(shard, step);
        shard = applyStep(shard, step);
      }
    }
    return { remaining: listDraining(context, shard), last, waiting };
  }

  #charge({ shardId, replicas }: ShardRecord, step: Step): void {
    const { loads } = this.#real;
    const { adds = [] } = stepEffect(step);
    // The promotion of a learner copies nothing.
    if (replicas.some(({ storeId }) => adds.includes(storeId))) return;
    addInFlight(loads, this.#view, { shardId, steps: [step] });
    for (const storeId of adds) if ((loads.get(storeId)?.freeBytes ?? 0) < 0) this.#overfilled.add(storeId);
  }

  /** A drain could finish while a voter's store is out of service, but would leave no host for that voter. */
  #checkHosts(shard: ShardRecord): void {
    const shortage = this.#describeShortage(shard);
    if (shortage === null) return;
    const layout = new ShardLayout(this.#ideal, shard);
    const { voters } = layout.current;
    const leaving = voters.flatMap(({ storeId }) => (this.#storeIds.includes(storeId) ? storeId : []));
    if (leaving.length === 0) return;
    const open = [...this.#ideal.loads.values()].flatMap(({ store, acceptsReplicas }) =>
      acceptsReplicas && layout.mayVoteOn(store) ? store : [],
    );
    if (distinctHosts(open) < Math.min(voters.length, layout.slots.rules.voters))
      this.rejection ??= rejectDrain(shortage, this.#storeIds);
  }

  *#checkRules(shard: ShardRecord): Steps {
    const shortage = this.#describeShortage(shard);
    if (shortage === null) return;
    const { remaining } = yield* this.#follow(this.#ideal, shard);
    if (remaining.some((storeId) => this.#storeIds.includes(storeId)))
      this.rejection ??= rejectDrain(shortage, this.#storeIds);
    if (remaining.length === 0 || this.rejection !== null || this.#conflict !== null) return;
    const before = yield* this.#follow(this.#idealBefore, shard);
    const stopped = remaining.filter((storeId) => !before.remaining.includes(storeId));
    if (stopped.length === 0) return;
    const cause = `the drain of ${nameStores(stopped)} could then not finish, because ${shortage}`;
    this.#conflict = rejectDrain(cause, this.#storeIds);
  }

  /** Says why the stores that would be left cannot meet the shard's rules, or returns null. */
  #describeShortage(shard: ShardRecord): string | null {
    const { rules, range, policyVoters } = this.#view.policyOf(shard);
    const problem = this.#ideal.findShortage(rules, this.#storeIds);
    const keyspace = this.#view.state.keyspaces.get(shard.keyspaceId);
    if (problem === null || keyspace === undefined) return null;
    const what = rules.voters === policyVoters ? namePolicy({ range }, keyspace.name) : `shard ${shard.shardId}`;
    return `${what} ${problem}${keyspace.rules === undefined ? '' : '; add a store or change the policy first'}`;
  }

  #noteBlocked(shard: ShardRecord, storeIds: readonly number[], last: CheckResult): void {
    if (last.kind !== 'blocked') return this.#noteObstacle(shard, storeIds, 'unknown', () => 'no change was found');
    const { blocker } = last;
    const lacksRoom = blocker.kind === 'noCandidate' && blocker.rejected.some(({ kind }) => kind === 'noRoom');
    const describe = (): string => describeBlockingReason(blocker, this.#view.nowMs);
    this.#noteObstacle(shard, storeIds, lacksRoom ? 'noRoom' : blocker.kind, describe);
  }

  #noteObstacle({ shardId }: ShardRecord, storeIds: readonly number[], kind: string, describe: () => string): void {
    const obstacle = getOrInsert(this.#obstacles, kind, () => ({
      text: `starting with shard ${shardId}: ${describe()}`,
      storeIds: new Set<number>(),
      replicas: 0,
    }));
    obstacle.replicas += storeIds.length;
    for (const storeId of storeIds) obstacle.storeIds.add(storeId);
  }
}

function rejectDrain(cause: string, storeIds: readonly number[]): TypedError {
  return failedPrecondition('TOO_FEW_STORES', `${nameStores(storeIds)} cannot be drained: ${cause}`);
}

function listDraining({ stores }: PlanningContext, { replicas }: ShardRecord): number[] {
  return replicas.flatMap(({ storeId }) => (stores.get(storeId)?.state === 'draining' ? storeId : []));
}

/** A learner is promoted only once it has caught up, so it loses the id under which it is reported as behind. */
function applyStep(shard: ShardRecord, step: Step): ShardRecord {
  const { promotes = [] } = stepEffect(step);
  const replicas = shard.replicas.map((replica) =>
    replica.role === ReplicaRole.LEARNER && promotes.includes(replica.storeId) ? { ...replica, replicaId: 0 } : replica,
  );
  return previewSteps({ ...shard, replicas }, [step]);
}

function leaveJoint(shard: ShardRecord): ShardRecord {
  const replicas = shard.replicas
    .filter(({ role }) => role !== ReplicaRole.OUTGOING_VOTER)
    .map((replica) =>
      replica.role === ReplicaRole.INCOMING_VOTER ? { ...replica, role: ReplicaRole.VOTER } : replica,
    );
  return { ...shard, replicas };
}

/** Whether the shard can commit a change at all. A missing leader alone is no obstacle, because elections end. */
function hasLiveMajority(view: ClusterView, { replicas }: ShardRecord): boolean {
  return [ReplicaRole.INCOMING_VOTER, ReplicaRole.OUTGOING_VOTER].every((jointRole) => {
    const voters = replicas.filter(({ role }) => role === ReplicaRole.VOTER || role === jointRole);
    const live = voters.filter(({ storeId, replicaId }) => view.isPresent(storeId) && !view.isQuarantined(replicaId));
    return 2 * live.length > voters.length;
  });
}

/** Whether the controller would hold the step back. */
function lacksMajority(view: ClusterView, shard: ShardRecord, step: Step): boolean {
  const { promotes = [], removes = [] } = stepEffect(step);
  const promote = promotes.filter((storeId) => replicaOn(shard, storeId)?.role !== ReplicaRole.VOTER);
  const options = { ignoresMaintenance: 'ignoresMaintenance' in step };
  return findQuorumLoss(view, shard, { promote, remove: removes }, options) !== null;
}
