import { must } from '../../../src/base/assert.js';
import { moveCooldownMs, swapPartnersMax } from '../../limits.js';
import { computePlanEffect, type OperatorPlan } from '../../operators/operator.js';
import { moveSteps } from '../../operators/plans.js';
import type { ShardRecord } from '../../state/state_records.js';
import { addInFlight, hasSpace, type StoreLoad } from '../../view/store_loads.js';
import { replicaScore, shardUsage, storeUsage } from '../choose_target.js';
import { clusterMovesReached, limitReached } from '../move_limits.js';
import type { PlanningContext } from '../planning_context.js';
import { hasLabels, labelsText, type PlacementRules } from '../rules/placement_rules.js';
import { divideStores } from '../store_groups.js';
import { wouldOverload } from '../work_levels.js';
import { locationRejection, moveBlocker } from './balance_replicas.js';
import { balanceTolerance, fairShare } from './scheduler.js';

const kind = 'group-replica';

/** Whether the existing shards must still be moved into groups of stores. */
export interface GroupingTask {
  isDue(): boolean;
  finish(): void;
}

/**
 * Moves the shards of an upgraded cluster into the groups in which a new keyspace starts (store_groups.ts).
 *
 * Two stores swap replicas of similar size, so balancing has nothing to undo. Each swap raises the number of
 * pairs of replicas that share a group, so the swaps end. They run only while no other replica moves, and one
 * at a time on each store.
 *
 * The task runs once. Keeping all shards within groups would multiply the copies after each change of the
 * stores, because load can pass between groups only by moving all replicas of a shard.
 */
export class ShardGrouping {
  readonly #task: GroupingTask;
  #pass: IterableIterator<ShardRecord> | null = null;
  #passStartMs = 0;
  /** When a replica last moved. A pass proves that nothing is left only after the cooldown of that shard. */
  #busyAtMs: number | null = null;

  constructor(task: GroupingTask) {
    this.#task = task;
  }

  schedule(context: PlanningContext): OperatorPlan[] {
    if (!this.#task.isDue()) return [];
    const { view, loads, cursors } = context;
    const moves = [...context.operators.running()].filter(({ plan }) => computePlanEffect(plan).adds.length > 0);
    const isWaiting =
      moves.some(({ plan }) => plan.kind !== kind) ||
      [...loads.values()].some(({ store, isDown }) => !isDown && !view.isPresent(store.storeId));
    if (this.#busyAtMs === null || isWaiting || moves.length > 0) this.#busyAtMs = view.nowMs;
    if (isWaiting) return [];
    if (this.#pass === null) [this.#pass, this.#passStartMs] = [view.state.shards.all(), view.nowMs];
    const search = new SwapSearch(context);
    for (let hasRoom = mayAddSwap(context); hasRoom && cursors.spend();) {
      const next = this.#pass.next();
      if (next.done === true) {
        this.#pass = null;
        if (search.plans.length === 0 && this.#passStartMs - this.#busyAtMs > moveCooldownMs) this.#task.finish();
        break;
      }
      if (search.improve(next.value)) hasRoom = mayAddSwap(context);
      if (cursors.isTimeUp()) break;
    }
    if (search.plans.length > 0) this.#busyAtMs = view.nowMs;
    return search.plans;
  }
}

/** The members of each store's group. */
type Groups = ReadonlyMap<number, readonly StoreLoad[]>;

interface Move {
  readonly shard: ShardRecord;
  readonly from: StoreLoad;
  readonly to: StoreLoad;
  /** The change in the number of pairs of the shard's replicas that share a group. */
  readonly gain: number;
}

/** Plans the swaps of one round. */
class SwapSearch {
  readonly plans: OperatorPlan[] = [];
  readonly #context: PlanningContext;
  readonly #groupsByRules = new Map<string, Groups>();
  readonly #groupsByIdentity = new Map<PlacementRules, Groups>();
  readonly #fairScore: number;

  constructor(context: PlanningContext) {
    this.#context = context;
    const live = [...context.loads.values()].filter(({ store, isDown }) => store.state === 'up' && !isDown);
    this.#fairScore = fairShare(live, storeUsage);
  }

  /** Plans a swap that takes a replica to the group of another one. Returns false if there is none. */
  improve(shard: ShardRecord): boolean {
    const { view, loads } = this.#context;
    const groups = this.#findGroups(shard);
    const shardGroups = new Set(shard.replicas.map(({ storeId }) => groups.get(storeId) ?? []));
    if (shardGroups.size === 1) return false;
    const sources = shard.replicas.flatMap(({ storeId }) => loads.get(storeId) ?? []).filter(isIdle);
    if (sources.length === 0 || !this.#isMovable(shard)) return false;
    const targets = [...shardGroups].flatMap((group) => group.filter(isIdle));
    let best: readonly [Move, Move] | null = null;
    for (const from of sources) {
      for (const to of targets) {
        const move = this.#rate(shard, from, to);
        // A partner that gains nothing doubles the copies, so it is the last resort.
        if (
          !this.#context.cursors.spend() ||
          move.gain <= 0 ||
          (best !== null && best[1].gain > 0) ||
          !this.#isAllowed(move)
        )
          continue;
        const back = this.#findPartner(move);
        if (back !== null && (best === null || back.gain > best[1].gain)) best = [move, back];
      }
    }
    for (const plan of best?.map((move) => this.#toPlan(move)) ?? []) {
      this.plans.push(plan);
      addInFlight(loads, view, plan);
    }
    return best !== null;
  }

  /** Finds a replica that can move in the opposite direction without leaving its group. */
  #findPartner(move: Move): Move | null {
    const { view, cursors } = this.#context;
    const { storeId } = move.to.store;
    let best: Move | null = null;
    let left = swapPartnersMax;
    for (const shardId of cursors.iterate(`group ${storeId}`, view.state.shards.idsOn(storeId))) {
      const back = this.#rate(must(view.state.shards.get(shardId), 'a shard of the store'), move.to, move.from);
      const isBetter = back.gain > (best?.gain ?? -1) && this.#keepsBalance(move, back);
      if (isBetter && this.#isMovable(back.shard) && this.#isAllowed(back)) best = back;
      if (--left === 0 || (best?.gain ?? 0) > 0) break;
    }
    return best;
  }

  #rate(shard: ShardRecord, from: StoreLoad, to: StoreLoad): Move {
    const groups = this.#findGroups(shard);
    const others = shard.replicas.filter(({ storeId }) => storeId !== from.store.storeId);
    const countPeers = ({ store }: StoreLoad): number =>
      others.filter(({ storeId }) => groups.get(storeId) === groups.get(store.storeId)).length;
    return { shard, from, to, gain: countPeers(to) - countPeers(from) };
  }

  /** Whether the stores stay close to their shares, of all data and of each keyspace. */
  #keepsBalance(move: Move, back: Move): boolean {
    const { view } = this.#context;
    const [there, here] = [shardUsage(view, move.shard.shardId), shardUsage(view, back.shard.shardId)];
    const slack = Math.max(balanceTolerance(this.#fairScore), Math.min(there, here)) / 2;
    const staysClose = (load: StoreLoad, added: number): boolean => {
      const before = replicaScore(load) - this.#fairScore;
      return Math.abs(before + added / load.weight) <= Math.max(slack, Math.abs(before));
    };
    if (!staysClose(move.to, there - here) || !staysClose(move.from, here - there)) return false;
    const staysSpread = ({ shard, from, to }: Move): boolean =>
      view.state.shards.countReplicas(shard.keyspaceId, to.store.storeId) / to.weight <=
      view.state.shards.countReplicas(shard.keyspaceId, from.store.storeId) / from.weight;
    return move.shard.keyspaceId === back.shard.keyspaceId || (staysSpread(move) && staysSpread(back));
  }

  #isMovable(shard: ShardRecord): boolean {
    const { view } = this.#context;
    const { shardId, keyspaceId } = shard;
    if (view.state.keyspaces.get(keyspaceId)?.phase !== 'ready' || view.policyOf(shard).override !== undefined)
      return false;
    if (view.isHot(shardId) || this.plans.some((plan) => plan.shardId === shardId)) return false;
    return moveBlocker(this.#context, shard) === null;
  }

  #isAllowed(move: Move): boolean {
    const context = this.#context;
    if (locationRejection(context, move.shard, move.from, move.to) !== null) return false;
    const plan = this.#toPlan(move);
    return limitReached(plan, context.loads, context.limits) === null && !wouldOverload(context, plan);
  }

  #toPlan({ shard, from, to }: Move): OperatorPlan {
    const { view, loads } = this.#context;
    const steps = moveSteps(view, shard, from.store.storeId, to.store.storeId, loads);
    const reason = `stores ${from.store.storeId} and ${to.store.storeId} swap replicas to have fewer peers`;
    return { shardId: shard.shardId, kind, source: 'scheduler', steps, reason };
  }

  #findGroups(shard: ShardRecord): Groups {
    const rules = this.#context.view.effectiveRules(shard);
    let groups = this.#groupsByIdentity.get(rules);
    if (groups !== undefined) return groups;
    const key = `${rules.voters}/${rules.spread}/${labelsText(rules.votersOn)}`;
    groups = this.#groupsByRules.get(key) ?? this.#divide(rules);
    this.#groupsByRules.set(key, groups);
    this.#groupsByIdentity.set(rules, groups);
    return groups;
  }

  /** A store that is down keeps its place, because the stores after it would otherwise change groups. */
  #divide(rules: PlacementRules): Groups {
    const loads = [...this.#context.loads.values()].filter(({ store }) => hasLabels(store, rules.votersOn));
    return new Map(divideStores(loads, rules).flatMap((group) => group.map(({ store }) => [store.storeId, group])));
  }
}

function mayAddSwap({ loads, limits }: PlanningContext): boolean {
  return clusterMovesReached(loads, limits, 2) === null;
}

function isIdle(load: StoreLoad): boolean {
  return hasSpace(load) && load.incoming + load.outgoing === 0;
}
