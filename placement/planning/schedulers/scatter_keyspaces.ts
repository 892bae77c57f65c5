import { shardUsage, storeUsage } from '../choose_target.js';
import { scatterPairsPerRoundMax, scatterTolerance } from '../../limits.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { ShardRecord } from '../../state/state_records.js';
import { addInFlight, hasSpace, type StoreLoad } from '../../view/store_loads.js';
import { moveBlocker, locationRejection, planBalancingMove } from './balance_replicas.js';
import type { PlanningContext } from '../planning_context.js';
import { balanceTolerance } from './scheduler.js';
import { hasLabels, type PlacementRules } from '../rules/placement_rules.js';
import { compileSlots } from '../rules/slots.js';
import { ShardLayout } from '../shard_layout.js';
import { findNarrowestGroup, PlannedSpread, type SpreadGroup } from './spread_groups.js';

/**
 * Spreads each keyspace, and each range of its policy, over the stores. Shards that grew from one by splits
 * have all of their replicas on a few stores, which cluster-wide balancing does not notice.
 *
 * A round moves one replica, and only if the two stores stay within the balancing tolerance, so that balancing
 * does not undo the move. Otherwise it exchanges the replica for one of another group. No move makes a range
 * less even, and none for a keyspace makes another keyspace less even, so scattering comes to an end.
 */
export function* scatterKeyspaces(context: PlanningContext): Iterable<OperatorPlan> {
  for (const { shard, source, target, reason } of new Scattering(context).findMoves()) {
    const [from, to] = [source.store.storeId, target.store.storeId];
    const plan = planBalancingMove(context, shard, { from, to, kind, reason });
    if (plan === null) return;
    addInFlight(context.loads, context.view, plan);
    yield plan;
  }
}

const kind = 'scatter-replica';

/** The stores whose shares cost as much to compare as one shard costs to examine. */
const storesPerCandidate = 8;
/** One move changes a difference by two, so a group of two shards is never uneven enough. */
const scatteredShardsMin = 3;
/** The shards of each store among which one round looks for a pair of similar size. */
const movableShardsMax = 32;

interface Direction {
  readonly source: StoreLoad;
  readonly target: StoreLoad;
}

interface Move extends Direction {
  readonly shard: ShardRecord;
  readonly reason: string;
}

/** A group to be scattered. `rules` is undefined if its shards have different ones. */
interface Subject {
  readonly keyspaceId: number;
  readonly group: SpreadGroup;
  readonly shards: number;
  readonly rules: PlacementRules | undefined;
}

/** The search of one round. */
class Scattering {
  readonly #context: PlanningContext;
  readonly #spread: PlannedSpread;
  readonly #stores: readonly StoreLoad[];

  constructor(context: PlanningContext) {
    this.#context = context;
    this.#spread = new PlannedSpread(context);
    this.#stores = [...context.loads.values()].filter(({ store }) => store.state === 'up');
  }

  /** Returns one move, the two moves of an exchange, or none. */
  findMoves(): Move[] {
    for (const subject of this.#listSubjects()) {
      if (subject.shards < scatteredShardsMin) continue;
      for (const stores of this.#listSlots(subject.rules)) {
        const moves = this.#scatter(subject, stores);
        if (moves.length > 0) return moves;
      }
    }
    return [];
  }

  *#listSubjects(): Iterable<Subject> {
    const { view, cursors, loads } = this.#context;
    const count = Math.ceil(scatterPairsPerRoundMax / Math.max(1, loads.size));
    const keyspaces = [...cursors.nextKeyspaces(view.state.keyspaces, count)].filter(({ phase }) => phase === 'ready');
    for (const { keyspaceId, ranges } of keyspaces) {
      if (cursors.isExhausted) break;
      const rules = ranges === undefined ? view.keyspacePolicy(keyspaceId).base : undefined;
      yield { keyspaceId, group: keyspaceId, shards: view.state.shards.countShards(keyspaceId), rules };
    }
    // A keyspace whose shards cannot move must not starve the ranges.
    cursors.refill();
    for (const { keyspaceId, ranges } of keyspaces) {
      if (ranges === undefined) continue;
      for (const group of cursors.iterate(
        `scatter ranges ${keyspaceId}`,
        view.census.keyspace(keyspaceId).ranges.all,
      )) {
        yield { keyspaceId, group, shards: group.shards, rules: group.rules };
        if (group.shards >= scatteredShardsMin) cursors.spend(Math.floor(loads.size / storesPerCandidate));
      }
    }
  }

  /** The stores of each slot. */
  #listSlots(rules: PlacementRules | undefined): (readonly StoreLoad[])[] {
    if (rules === undefined) return [this.#stores];
    return compileSlots(rules).all.map(({ on, count }) => {
      const matching = this.#stores.filter(({ store }) => hasLabels(store, on));
      return matching.length < count ? this.#stores : matching;
    });
  }

  #scatter(subject: Subject, stores: readonly StoreLoad[]): Move[] {
    const counts = stores.map((load) => ({ load, count: this.#spread.count(subject.group, load) }));
    const sum = (amounts: readonly number[]): number => amounts.reduce((total, amount) => total + amount, 0);
    const mean = sum(counts.map(({ count }) => count)) / sum(stores.map(({ weight }) => weight));
    // The shares after a move decide, because one replica can be many times the share of a small store.
    const shareAfter = ({ load, count }: (typeof counts)[number], change: number): number =>
      (count + change) / load.weight;
    const [largest] = counts.sort((a, b) => shareAfter(b, -1) - shareAfter(a, -1));
    if (largest === undefined) return [];
    const isUneven = (other: typeof largest): boolean =>
      shareAfter(largest, -1) > shareAfter(other, 1) &&
      shareAfter(largest, 0) - shareAfter(other, 0) > mean * scatterTolerance;
    const targets = counts.filter((other) => isUneven(other) && other.count < subject.shards && hasSpace(other.load));
    for (const { load: target } of targets.reverse().sort((a, b) => shareAfter(a, 1) - shareAfter(b, 1))) {
      if (this.#context.cursors.isExhausted) break;
      const moves = this.#findMovesTo(subject, { source: largest.load, target });
      if (moves.length > 0) return moves;
    }
    return [];
  }

  #findMovesTo(subject: Subject, direction: Direction): Move[] {
    const { view } = this.#context;
    const { source, target } = direction;
    const { keyspaceId, group } = subject;
    const whose = typeof group === 'number' ? 'keyspace' : 'range';
    const [from, to] = [source.store.storeId, target.store.storeId];
    const reason = `its ${whose} has more replicas on store ${from} than on store ${to}`;
    const isMember = (shard: ShardRecord): boolean =>
      typeof group === 'number' ? shard.keyspaceId === group : findNarrowestGroup(view, shard) === group;
    const members = this.#listMovable(`scatter ${keyspaceId}`, direction, isMember);
    const single = members.find(({ shardId }) => this.#computeExcess(direction, shardUsage(view, shardId)) <= 0);
    if (single !== undefined) return [{ ...direction, shard: single, reason }];
    if (members.length === 0 || !hasSpace(source)) return [];
    const back = { source: target, target: source };
    const mayReturn = (shard: ShardRecord): boolean =>
      !isMember(shard) && (typeof group !== 'number' || this.#spread.computeGain(shard.keyspaceId, target, source) > 0);
    for (const other of this.#listMovable(`exchange ${keyspaceId}`, back, mayReturn)) {
      const shard = members.find(({ shardId }) => {
        const usage = shardUsage(view, shardId) - shardUsage(view, other.shardId);
        return this.#computeExcess(direction, usage) <= 0 && this.#computeExcess(back, -usage) <= 0;
      });
      if (shard === undefined) continue;
      const exchange = { ...back, shard: other, reason: `it makes room for a replica of shard ${shard.shardId}` };
      return [{ ...direction, shard, reason }, exchange];
    }
    return [];
  }

  /** Lists some shards that may move without making their range less even. Cheap moves come first. */
  #listMovable(search: string, { source, target }: Direction, accepts: (shard: ShardRecord) => boolean): ShardRecord[] {
    const context = this.#context;
    const { view, cursors } = context;
    const [from, to] = [source.store.storeId, target.store.storeId];
    const [cheap, costly]: [ShardRecord[], ShardRecord[]] = [[], []];
    for (const shardId of cursors.iterate(`${search} ${from}`, view.state.shards.idsOn(from))) {
      const shard = view.state.shards.get(shardId);
      if (shard === undefined || !accepts(shard) || moveBlocker(context, shard) !== null) continue;
      if (this.#spread.computeGain(findNarrowestGroup(view, shard), source, target) < 0) continue;
      if (locationRejection(new ShardLayout(context, shard), source, target) !== null) continue;
      if (planBalancingMove(context, shard, { from, to, kind, reason: '' }) === null) continue;
      const isCheap = view.findLeader(shardId)?.leaderStoreId !== from && !view.isHot(shardId);
      (isCheap ? cheap : costly).push(shard);
      if (cheap.length + costly.length === movableShardsMax) break;
    }
    return [...cheap, ...costly];
  }

  /** By how much the target would exceed the source beyond the balancing tolerance, if this usage moved. */
  #computeExcess({ source, target }: Direction, usage: number): number {
    const after = (storeUsage(target) + usage) / target.weight - (storeUsage(source) - usage) / source.weight;
    // Balancing leaves a difference that is smaller than one replica of the smaller store.
    const oneReplica = 1 / Math.min(source.weight, target.weight);
    return after - Math.max(oneReplica, balanceTolerance(this.#context.peers.targetScore(target, 'usage')));
  }
}
