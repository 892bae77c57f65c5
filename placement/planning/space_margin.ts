import type { Steps } from '../paced_work.js';
import type { ClusterView } from '../view/cluster_view.js';
import { countMissingCopies } from '../view/missing_copies.js';
import type { StoreLoads } from '../view/store_loads.js';
import { listFutureParts } from './rules/shard_parts.js';

/** One copy of a forecast. */
export interface ForecastCopy {
  readonly bytes: number;
  /** The stores that the rules allow, including the one that the forecast chose. */
  readonly storeIds: readonly number[];
  /** The stores that the forecast chose for earlier copies of the same shard. */
  readonly takenIds: readonly number[];
}

/** Stores that compete for the same copies, directly or through other stores. */
interface Group {
  readonly storeIds: number[];
  /** The sum of the copies that can go to these stores. */
  bytes: number;
  /** The sum from which one of these copies could find all of its stores too full. */
  limitBytes: number;
}

/**
 * Decides whether copies fit in whichever order the planner makes them, and whichever of the allowed stores it
 * chooses. A copy is stuck only if the others have filled each of its stores to less than its size. So it is safe
 * if that takes more bytes than all competing copies have. Otherwise the outcome is open, because finding the
 * worst order is as hard as bin packing.
 */
export class SpaceMargin {
  readonly #freeBytes: ReadonlyMap<number, number>;
  readonly #groups = new Map<number, Group>();

  constructor(loads: StoreLoads) {
    this.#freeBytes = new Map([...loads].map(([storeId, { freeBytes }]) => [storeId, freeBytes]));
  }

  /** Adds the copies of a shard. Those of its parts each have the whole size, but together at most `totalBytes`. */
  add(copies: readonly ForecastCopy[], totalBytes: number): void {
    for (const copy of copies) {
      const group = this.#join(copy.storeIds);
      group.limitBytes = Math.min(group.limitBytes, copy.bytes + this.#countBytesToBlock(copy));
    }
    const bytesByGroup = new Map<Group, number>();
    for (const { storeIds, bytes } of copies) {
      const group = this.#join(storeIds.slice(0, 1));
      bytesByGroup.set(group, (bytesByGroup.get(group) ?? 0) + bytes);
    }
    for (const [group, bytes] of bytesByGroup) group.bytes += Math.min(bytes, totalBytes);
  }

  /** Lists the stores that could run out of space, if `otherBytes` may go to any of them too. */
  listTightStores(otherBytes: number): number[] {
    return [...new Set(this.#groups.values())]
      .filter(({ bytes, limitBytes }) => bytes + otherBytes >= limitBytes)
      .flatMap(({ storeIds, bytes }) => storeIds.filter((storeId) => this.#readFree(storeId) < bytes + otherBytes))
      .sort((a, b) => a - b);
  }

  /** In another order, the earlier copies of the shard could take the emptiest stores. */
  #countBytesToBlock({ bytes, storeIds, takenIds }: ForecastCopy): number {
    const amounts = [...new Set([...storeIds, ...takenIds])].map((id) => Math.max(0, this.#readFree(id) - bytes + 1));
    const finite = amounts.filter(Number.isFinite).sort((a, b) => a - b);
    const left = amounts.length - takenIds.length;
    return left > finite.length ? Infinity : finite.slice(0, left).reduce((sum, amount) => sum + amount, 0);
  }

  #readFree(storeId: number): number {
    return this.#freeBytes.get(storeId) ?? 0;
  }

  #join(storeIds: readonly number[]): Group {
    const known = new Set(storeIds.flatMap((storeId) => this.#groups.get(storeId) ?? []));
    const [group = { storeIds: [], bytes: 0, limitBytes: Infinity }, ...others] = known;
    const added = storeIds.filter((storeId) => !this.#groups.has(storeId));
    for (const other of others) {
      group.bytes += other.bytes;
      group.limitBytes = Math.min(group.limitBytes, other.limitBytes);
      added.push(...other.storeIds);
    }
    group.storeIds.push(...added);
    for (const storeId of added) this.#groups.set(storeId, group);
    return group;
  }
}

/** Estimates the bytes that policies and the repair of lost stores have yet to copy. */
export function* sumPendingBytes(view: ClusterView, loads: StoreLoads): Steps<number> {
  const { state } = view;
  let sum = 0;
  for (const { isDown, store, bytes } of loads.values()) if (isDown && store.state !== 'draining') sum += bytes;
  for (const { keyspaceId, ranges } of state.keyspaces.all()) {
    sum += view.census.keyspace(keyspaceId).missingBytes;
    yield 1;
    if (ranges === undefined && state.overrides.of(keyspaceId).length === 0) continue;
    // The census leaves out the shards that have yet to be split.
    for (const shard of state.shards.in(keyspaceId)) {
      yield 1;
      if (view.policyOf(shard).boundary === undefined) continue;
      let copies = 0;
      for (const part of listFutureParts(view, shard)) {
        copies = Math.max(copies, countMissingCopies(state, part, view.policyOf(part)));
        yield 1;
      }
      sum += copies * (view.status(shard.shardId)?.approximateBytes ?? 0);
    }
  }
  return sum;
}
