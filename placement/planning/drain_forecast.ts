import { getOrInsert } from '../../src/base/maps.js';
import { plural } from '../../src/base/plural.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import { failedPrecondition, type TypedError } from '../../src/model/wire_errors.js';
import { computePlanEffect, type OperatorPlan } from '../operators/operator.js';
import { previewSteps } from '../operators/plans.js';
import { findQuorumLoss } from '../operators/quorum_check.js';
import { type Step, stepEffect } from '../operators/step.js';
import type { Steps } from '../paced_work.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { hasLiveMajority } from '../view/live_majority.js';
import { addInFlight } from '../view/store_loads.js';
import { describeBlockingReason } from './blocking_reason.js';
import { type CheckResult, checkWork, healthy } from './checkers/check_result.js';
import { changesPerShardMax, checkLayout, workPerCheck } from './checkers/check_shard.js';
import { distinctHosts } from './isolation.js';
import type { PlanningContext } from './planning_context.js';
import { listFutureParts } from './rules/shard_parts.js';
import { namePolicy } from './rules/shard_policy.js';
import { type NewReplica, ShardLayout } from './shard_layout.js';
import { type ForecastCopy, SpaceMargin, sumPendingBytes } from './space_margin.js';
import { nameStores } from '../list_text.js';

/*
 * Forecasts the requested drains together with the running ones. It runs the planner's own checkers on each shard
 * of a draining store until that replica is gone, and charges every copy to its target. A shard that gets stuck is
 * tried again without the limits of disks and links, which tells a lasting obstacle from one that may pass:
 *
 *    stuck by a rule, on a requested store ─────────────────────────────▶ rejection
 *    stuck by a rule, on another store, and only because of the request ─▶ conflict
 *    stuck otherwise, or without a majority ─────────────────────────────▶ warning
 *
 * A rule counts only if the search has proven that no layout meets it. A shard that contains a boundary of its rules
 * is followed as its future parts. The planner may copy the shards in another order, so the forecast warns unless
 * they fit in every order (space_margin.ts). It keeps the loads of its start across pauses, and does not foresee
 * balancing or growth.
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
  /** True if the replicas fit in the order of the forecast, but perhaps not in that of the planner. */
  readonly barelyFits: boolean;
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
  /** Each plan, with the shard as it was before. */
  readonly changes: readonly Change[];
}

interface Change {
  readonly shard: ShardRecord;
  readonly plan: OperatorPlan;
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
      if (forecast.rejection !== null) return yield* forecast.summarize();
    }
  }
  return yield* forecast.summarize();
}

class Forecast {
  /** The running drains come first, as they do for the planner. */
  readonly drainingIds: ReadonlySet<number>;
  rejection: TypedError | null = null;
  readonly #view: ClusterView;
  readonly #storeIds: readonly number[];
  /** Only the first of these is charged with the copies. */
  readonly #real: PlanningContext;
  readonly #uncharged: PlanningContext;
  /** These two have unlimited disks and working links. The second lacks the requested drains. */
  readonly #ideal: PlanningContext;
  readonly #idealBefore: PlanningContext;
  /** The steps of the operators that the loads include, by shard. */
  readonly #running = new Map<number, readonly Step[]>();
  readonly #replicas: number;
  /** The first example of each kind of obstacle, and the replicas that it holds back. */
  readonly #obstacles = new Map<string, { readonly text: string; readonly storeIds: Set<number>; replicas: number }>();
  readonly #overfilled = new Set<number>();
  readonly #margin: SpaceMargin;
  #conflict: TypedError | null = null;
  #blockedReplicas = 0;
  #waitingShards = 0;

  constructor(context: PlanningContext, { storeIds, isForced }: DrainRequest) {
    const { view, loads, operators } = context;
    const stores = storeIds.map((storeId): StoreRecord => {
      const store = { ...view.state.stores.find(storeId), state: 'draining' as const };
      delete store.isDrainForced;
      return isForced ? { ...store, isDrainForced: true } : store;
    });
    const running = [...loads.values()].flatMap(({ store }) => (store.state === 'draining' ? store.storeId : []));
    this.drainingIds = new Set([...running, ...storeIds]);
    this.#view = view;
    this.#storeIds = storeIds;
    this.#real = context.suppose({ stores, obstacles: 'lasting' });
    this.#uncharged = context.suppose({ stores, obstacles: 'lasting' });
    this.#margin = new SpaceMargin(this.#uncharged.loads);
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
    // While it cannot be split, the planner drains a shard by the rules of its first keys.
    const parts = isContradicted || this.#real.isPaused('splits') ? [shard] : listFutureParts(this.#view, shard);
    const changesByPart: (readonly Change[])[] = [];
    for (const part of parts) {
      this.#checkHosts(part);
      const { remaining, last, waiting, changes } = yield* this.#follow(this.#real, part);
      if (remaining.length > 0) yield* this.#checkRules(part);
      if (this.rejection !== null) return;
      changesByPart.push(changes);
      const waits = hasMajority ? waiting : held;
      if (waits.length > 0) this.#waitingShards++;
      this.#blockedReplicas += isContradicted ? held.length : new Set([...remaining, ...waits]).size;
      if (isContradicted) this.#noteObstacle(part, held, 'contradiction', () => 'a replica contradicts its group');
      else if (remaining.length > 0) this.#noteBlocked(part, remaining, last);
    }
    this.#charge(changesByPart.flat());
    yield* this.#addToMargin(current, changesByPart);
  }

  *summarize(): Steps<DrainForecast> {
    const mayFit = this.rejection === null && !this.#obstacles.has('noRoom') && this.#overfilled.size === 0;
    const tight = mayFit ? this.#margin.listTightStores(yield* sumPendingBytes(this.#view, this.#uncharged.loads)) : [];
    const warnings = [...this.#obstacles.values()].map(
      ({ text, storeIds, replicas }) =>
        `${plural(replicas, 'replica')} would stay on ${nameStores([...storeIds])}, ${text}`,
    );
    if (this.#overfilled.size > 0)
      warnings.push(`the rebuilt replicas would exceed the capacity of ${nameStores([...this.#overfilled])}`);
    if (tight.length > 0)
      warnings.push(
        `the drain may stop for lack of space on ${nameStores(tight)}, depending on the order of the copies`,
      );
    if (this.#waitingShards > 0)
      warnings.push(`${plural(this.#waitingShards, 'shard')} would wait for voters that are down or behind`);
    const counts = { replicas: this.#replicas, blockedReplicas: this.#blockedReplicas };
    return { rejection: this.rejection, conflict: this.#conflict, ...counts, barelyFits: tight.length > 0, warnings };
  }

  *#follow(context: PlanningContext, start: ShardRecord): Steps<Outcome> {
    let shard = start;
    let last = healthy;
    const changes: Change[] = [];
    let waiting: readonly number[] = [];
    for (let made = 0; made < changesPerShardMax && listDraining(context, shard).length > 0; made++) {
      last = checkLayout(new ShardLayout(context, shard));
      yield workPerCheck * checkWork(last, context.loads.size);
      if (last.kind !== 'plan') break;
      changes.push({ shard, plan: last.plan });
      for (const step of last.plan.steps) {
        if (waiting.length === 0 && lacksMajority(this.#view, shard, step)) waiting = listDraining(context, shard);
        shard = applyStep(shard, step);
      }
    }
    return { remaining: listDraining(context, shard), last, waiting, changes };
  }

  /** A store is charged once for a shard, because the parts that it gets have at most the size of the whole. */
  #charge(changes: readonly Change[]): void {
    const { loads } = this.#real;
    const charged = new Set<string>();
    for (const { shard, plan } of changes) {
      const held = new Set(shard.replicas.map(({ storeId }) => storeId));
      for (const step of plan.steps) {
        const { adds = [], removes = [] } = stepEffect(step);
        const name = `${adds.join()} for ${removes.join()}`;
        // The promotion of a learner copies nothing.
        if (charged.has(name) || adds.some((storeId) => held.has(storeId))) continue;
        charged.add(name);
        addInFlight(loads, this.#view, { shardId: shard.shardId, steps: [step] });
        for (const storeId of adds) {
          held.add(storeId);
          if ((loads.get(storeId)?.freeBytes ?? 0) < 0) this.#overfilled.add(storeId);
        }
      }
    }
  }

  *#addToMargin({ shardId }: ShardRecord, changesByPart: readonly (readonly Change[])[]): Steps {
    const bytes = this.#view.status(shardId)?.approximateBytes ?? 0;
    if (bytes === 0) return;
    const copies: ForecastCopy[] = [];
    let copiesPerPartMax = 0;
    for (const changes of changesByPart) {
      const takenIds: number[] = [];
      for (const { shard, plan } of changes) {
        const { adds } = computePlanEffect(plan);
        const copied = adds.filter((storeId) => replicaOn(shard, storeId) === undefined);
        for (const storeId of copied) {
          // A plan of several copies comes from a search, which may have had no other choice.
          const others = copied.length === 1 ? this.#listTargets({ shard, plan }, storeId) : [];
          copies.push({ bytes, storeIds: [...new Set([storeId, ...others])], takenIds: [...takenIds] });
          takenIds.push(storeId);
          yield checkWork({ kind: 'plan', plan }, this.#uncharged.loads.size);
        }
      }
      copiesPerPartMax = Math.max(copiesPerPartMax, takenIds.length);
    }
    this.#margin.add(copies, copiesPerPartMax * bytes);
  }

  /** Lists the stores that could get the copy instead of the chosen one. */
  #listTargets({ shard, plan }: Change, chosenId: number): number[] {
    const [from = 0] = computePlanEffect(plan).removes;
    const { loads, stores } = this.#uncharged;
    const layout = new ShardLayout(this.#uncharged, shard);
    const isVoter = replicaOn(previewSteps(shard, plan.steps), chosenId)?.role === ReplicaRole.VOTER;
    const purpose = stores.get(from)?.isDrainForced === true ? 'forced' : 'rule';
    const addition: NewReplica = { role: isVoter ? 'voter' : 'learner', from, purpose };
    const rejected = new Set(layout.listRejections(addition).map(({ storeId }) => storeId));
    return [...loads.keys()].filter((storeId) => storeId !== from && !rejected.has(storeId));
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
    return `${what} ${problem}; add a store${keyspace.rules === undefined ? '' : ' or change the policy'} first`;
  }

  #noteBlocked(shard: ShardRecord, storeIds: readonly number[], last: CheckResult): void {
    if (last.kind !== 'blocked') {
      this.#noteObstacle(shard, storeIds, 'unknown', () => 'no change was found');
      return;
    }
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

/** Whether the controller would hold the step back. */
function lacksMajority(view: ClusterView, shard: ShardRecord, step: Step): boolean {
  const { promotes = [], removes = [] } = stepEffect(step);
  const promote = promotes.filter((storeId) => replicaOn(shard, storeId)?.role !== ReplicaRole.VOTER);
  const options = { ignoresMaintenance: 'ignoresMaintenance' in step };
  return findQuorumLoss(view, shard, { promote, remove: removes }, options) !== null;
}
