import { countLeading } from '../../../src/base/first_index.js';
import { scatterTolerance } from '../../limits.js';
import type { KeyspaceRecord, ShardRecord } from '../../state/state_records.js';
import type { RangeCounts } from '../../view/range_replicas.js';
import { hasSpace, type StoreLoad } from '../../view/store_loads.js';
import type { RejectionKind } from '../blocking_reason.js';
import { shardUsage, storeUsage } from '../choose_target.js';
import type { PlanningContext } from '../planning_context.js';
import { hasLabels, type PlacementRules } from '../rules/placement_rules.js';
import { compileSlots } from '../rules/slots.js';
import { ShardLayout } from '../shard_layout.js';
import { locationRejection, moveBlocker } from './balance_replicas.js';
import { block, type ChangeVerdict, decline } from './balancer.js';
import { decideBalancingMove } from './balancing_move.js';
import { balanceTolerance } from './scheduler.js';
import { findNarrowestGroup, PlannedSpread, type SpreadGroup } from './spread_groups.js';

/** One move changes a difference by two, so a group of two shards is never uneven enough. */
export const scatteredShardsMin = 3;

/** The rejections that end by themselves. Scattering is not worth a wait for disk space. */
const passingRejections: ReadonlySet<RejectionKind> = new Set(['growing', 'unsplit', 'unreachable']);

export interface ScatterDirection {
  readonly source: StoreLoad;
  readonly target: StoreLoad;
}

/** A group to be scattered. `rules` is undefined if its shards have different ones. */
export interface ScatterSubject {
  readonly keyspaceId: number;
  readonly group: SpreadGroup;
  readonly shards: number;
  readonly rules: PlacementRules | undefined;
}

export function reverse({ source, target }: ScatterDirection): ScatterDirection {
  return { source: target, target: source };
}

export function describeUnevenness({ group }: ScatterSubject, { source, target }: ScatterDirection): string {
  const whose = typeof group === 'number' ? 'keyspace' : 'range';
  return `its ${whose} has more replicas on store ${source.store.storeId} than on store ${target.store.storeId}`;
}

/** Every decision of scattering. The scheduler and its survey differ only in how many shards they examine. */
export class ScatterRules {
  readonly #context: PlanningContext;
  readonly #spread: PlannedSpread;
  readonly #stores: readonly StoreLoad[];

  constructor(context: PlanningContext) {
    this.#context = context;
    this.#spread = new PlannedSpread(context);
    this.#stores = [...context.loads.values()].filter(({ store }) => store.state === 'up');
  }

  ofKeyspace({ keyspaceId, ranges }: KeyspaceRecord): ScatterSubject {
    const { view } = this.#context;
    const rules = ranges === undefined ? view.keyspacePolicy(keyspaceId).base : undefined;
    return { keyspaceId, group: keyspaceId, shards: view.state.shards.countShards(keyspaceId), rules };
  }

  ofRange(keyspaceId: number, group: Readonly<RangeCounts>): ScatterSubject {
    return { keyspaceId, group, shards: group.shards, rules: group.rules };
  }

  /** Lists the moves that would even out the group, from the fullest store of each slot. The emptiest come first. */
  listDirections(subject: ScatterSubject): ScatterDirection[] {
    if (subject.shards < scatteredShardsMin) return [];
    return this.#listSlots(subject.rules).flatMap((stores) => this.#listDirectionsAmong(subject, stores));
  }

  isMember({ group }: ScatterSubject, shard: ShardRecord): boolean {
    return (typeof group === 'number' ? shard.keyspaceId : findNarrowestGroup(this.#context.view, shard)) === group;
  }

  /** Whether a shard of the target may make room. A move for a keyspace makes no other keyspace less even. */
  mayReturn(subject: ScatterSubject, { source, target }: ScatterDirection, shard: ShardRecord): boolean {
    if (this.isMember(subject, shard)) return false;
    return typeof subject.group !== 'number' || this.#spread.computeGain(shard.keyspaceId, target, source) > 0;
  }

  /** Decides on the move of one replica. Whether it is wanted comes first, and then what holds it back. */
  decideMove(shard: ShardRecord, { source, target }: ScatterDirection, reason: string): ChangeVerdict {
    const context = this.#context;
    const [from, to] = [source.store.storeId, target.store.storeId];
    const gain = this.#spread.computeGain(findNarrowestGroup(context.view, shard), source, target);
    if (gain < 0) return decline({ kind: 'unevenRange' });
    const cause =
      (target.spareBytes > 0 ? null : 'diskFilling') ??
      locationRejection(new ShardLayout(context, shard), source, target);
    if (cause !== null) {
      return passingRejections.has(cause) && !target.isDown
        ? block({ kind: 'store', storeId: to, cause })
        : decline({ kind: 'noCandidate', rejected: [{ storeId: to, kind: cause }] });
    }
    const verdict = decideBalancingMove(context, shard, { from, to, kind: 'scatter-replica', reason });
    const blocker = verdict.kind === 'unwanted' ? null : moveBlocker(context, shard);
    return blocker === null ? verdict : block(blocker);
  }

  /** Whether the two stores stay within the balancing tolerance if the replica moves alone. */
  fitsAlone(direction: ScatterDirection, { shardId }: ShardRecord): boolean {
    return this.#staysBalanced(direction, shardUsage(this.#context.view, shardId));
  }

  /** Returns a function that finds one of the members that a shard of the target can be exchanged for. */
  matchPartners(
    direction: ScatterDirection,
    members: readonly ShardRecord[],
  ): (other: ShardRecord) => ShardRecord | undefined {
    const { view } = this.#context;
    if (!hasSpace(direction.source)) return () => undefined;
    const sized = members.map((shard) => ({ shard, usage: shardUsage(view, shard.shardId) }));
    sized.sort((a, b) => a.usage - b.usage);
    const back = reverse(direction);
    return ({ shardId }) => {
      const returned = shardUsage(view, shardId);
      const largest = sized[countLeading(sized, ({ usage }) => this.#staysBalanced(direction, usage - returned)) - 1];
      return largest !== undefined && this.#staysBalanced(back, returned - largest.usage) ? largest.shard : undefined;
    };
  }

  /** The stores of each slot. */
  #listSlots(rules: PlacementRules | undefined): (readonly StoreLoad[])[] {
    if (rules === undefined) return [this.#stores];
    return compileSlots(rules).all.map(({ on, count }) => {
      const matching = this.#stores.filter(({ store }) => hasLabels(store, on));
      return matching.length < count ? this.#stores : matching;
    });
  }

  #listDirectionsAmong(subject: ScatterSubject, stores: readonly StoreLoad[]): ScatterDirection[] {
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
    return counts
      .filter((other) => isUneven(other) && other.count < subject.shards)
      .reverse()
      .sort((a, b) => shareAfter(a, 1) - shareAfter(b, 1))
      .map(({ load }) => ({ source: largest.load, target: load }));
  }

  /** Whether the target would exceed the source by at most the balancing tolerance, if this usage moved. */
  #staysBalanced({ source, target }: ScatterDirection, usage: number): boolean {
    const after = (storeUsage(target) + usage) / target.weight - (storeUsage(source) - usage) / source.weight;
    // Balancing leaves a difference that is smaller than one replica of the smaller store.
    const oneReplica = 1 / Math.min(source.weight, target.weight);
    return after <= Math.max(oneReplica, balanceTolerance(this.#context.peers.targetScore(target, 'usage')));
  }
}
