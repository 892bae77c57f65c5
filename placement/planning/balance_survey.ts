import { getOrInsert } from '../../src/base/maps.js';
import { candidatesPerRoundMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { ShardRecord } from '../state/state_records.js';
import type { StoreLoad } from '../view/store_loads.js';
import type { BlockingReason, Rejection } from './blocking_reason.js';
import type { PlanningContext } from './planning_context.js';
import { type Balancer, type ChangeVerdict, rankStores, type TargetVerdict } from './schedulers/balancer.js';
import type { Explanation } from './schedulers/scheduler.js';

/** Maximum obstacles that are listed for one scheduler. Each blocked store counts as one. */
export const obstaclesListedMax = 8;

/** A change that a balancer wants. It may start if the blocker is null. */
export interface WantedChange {
  readonly shardId: number;
  readonly fromStoreId: number;
  readonly toStoreId: number;
  readonly blocker: BlockingReason | null;
}

/** Sums up the verdicts of a balancer on many changes. */
export class VerdictTally {
  /** A change that may start. */
  ready: WantedChange | undefined;
  #blockedCount = 0;
  /** One change for each obstacle, with the number of changes that it holds back. */
  readonly #blocked = new Map<string, { change: WantedChange; count: number }>();
  readonly #unwanted = new Map<BlockingReason['kind'], BlockingReason>();
  readonly #rejected = new Map<number, Rejection>();

  /** True once it has a change that may start, or has seen enough obstacles. */
  get isConclusive(): boolean {
    return this.ready !== undefined || this.#blockedCount >= candidatesPerRoundMax;
  }

  add(shardId: number, source: StoreLoad, { target, verdict }: TargetVerdict): void {
    if (verdict.kind === 'unwanted') {
      this.#addUnwanted(verdict.blocker);
      return;
    }
    const ends = { shardId, fromStoreId: source.store.storeId, toStoreId: target.store.storeId };
    if (verdict.kind === 'plan') {
      this.ready ??= { ...ends, blocker: null };
      return;
    }
    const { blocker } = verdict;
    const name = blocker.kind === 'store' ? `${blocker.cause} ${blocker.storeId}` : blocker.kind;
    const known = this.#blocked.get(name);
    const keepsKnown = known !== undefined && findEndMs(known.change.blocker) <= findEndMs(blocker);
    this.#blocked.set(name, {
      change: keepsKnown ? known.change : { ...ends, blocker },
      count: (known?.count ?? 0) + 1,
    });
    this.#blockedCount++;
  }

  /**
   * Returns a change that may start, or else one for each obstacle, the most frequent first. `clusterBlocker`
   * holds back all of them. The list is empty if the balancer wants nothing.
   */
  listWanted(clusterBlocker: BlockingReason | null): WantedChange[] {
    const blocked = [...this.#blocked.values()].sort((a, b) => b.count - a.count).map(({ change }) => change);
    const others = this.ready === undefined ? blocked : [];
    const first = this.ready ?? blocked[0];
    if (first === undefined) return [];
    if (clusterBlocker !== null) return [{ ...first, blocker: clusterBlocker }, ...others];
    return this.ready === undefined ? blocked : [first];
  }

  /** Returns why the balancer wants none of the changes, or null if it has seen none. */
  explainUnwanted(): BlockingReason | null {
    const [reason] = this.#unwanted.values();
    if (reason !== undefined) return reason;
    const rejected = [...this.#rejected.values()].sort((a, b) => a.storeId - b.storeId);
    return rejected.length === 0 ? null : { kind: 'noCandidate', rejected };
  }

  #addUnwanted(blocker: BlockingReason): void {
    if (blocker.kind !== 'noCandidate') {
      if (!this.#unwanted.has(blocker.kind)) this.#unwanted.set(blocker.kind, blocker);
      return;
    }
    for (const rejection of blocker.rejected) {
      // A rule says more about a store than the replicas that it already has.
      const known = this.#rejected.get(rejection.storeId);
      if (known === undefined || known.kind === 'holdsReplica') this.#rejected.set(rejection.storeId, rejection);
    }
  }
}

/** `action` describes a change, as in "move a replica". */
export function explainChanges(action: string, changes: readonly WantedChange[]): Explanation[] {
  return changes.slice(0, obstaclesListedMax).map(({ shardId, fromStoreId, toStoreId, blocker }) => ({
    proposal: `${action} of shard ${shardId} from store ${fromStoreId} to store ${toStoreId}`,
    blocker,
  }));
}

function findEndMs(blocker: BlockingReason | null): number {
  return blocker?.kind === 'resting' ? blocker.untilMs : 0;
}

/**
 * Asks a balancer about the changes between all uneven stores, or only about those from and to `storeId`. It
 * stops at a change that may start, or when it has seen enough obstacles. So it takes long only to prove that
 * rules forbid all changes. After a pause, it goes on with the loads that it had at the start.
 */
export function* surveyBalance(context: PlanningContext, balancer: Balancer, storeId?: number): Steps<VerdictTally> {
  const tally = new VerdictTally();
  const stores = rankStores(context, balancer.getScore);
  const isConcerned = ({ store }: StoreLoad): boolean => storeId === undefined || store.storeId === storeId;
  for (const source of stores.toReversed()) {
    const selected = balancer.selectTargets(context, source, stores);
    const targets = isConcerned(source) ? selected : selected.filter(isConcerned);
    yield 1 + selected.length;
    if (targets.length === 0) continue;
    for (const shardId of balancer.listShards(context, source)) {
      const shard = context.view.state.shards.get(shardId);
      if (shard === undefined) continue;
      for (const verdict of balancer.decide(context, shard, source, targets)) tally.add(shardId, source, verdict);
      if (tally.isConclusive) return tally;
      yield targets.length;
    }
  }
  return tally;
}

/** Returns null if one of the shards can be changed, and otherwise the most frequent blocker. */
export function* findCommonBlocker(
  { view }: PlanningContext,
  shardIds: ReadonlySet<number>,
  workPerShard: number,
  decide: (shard: ShardRecord) => ChangeVerdict,
): Steps<BlockingReason | null> {
  const counts = new Map<string, { readonly blocker: BlockingReason; count: number }>();
  let left = candidatesPerRoundMax;
  for (const shardId of shardIds) {
    const shard = view.state.shards.get(shardId);
    if (shard === undefined) continue;
    const verdict = decide(shard);
    if (verdict.kind === 'plan') return null;
    const { blocker } = verdict;
    getOrInsert(counts, blocker.kind, () => ({ blocker, count: 0 })).count++;
    if (--left === 0) break;
    yield workPerShard;
  }
  return [...counts.values()].sort((a, b) => b.count - a.count)[0]?.blocker ?? null;
}
