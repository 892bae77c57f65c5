import { must } from '../../src/base/assert.js';
import { getOrInsert } from '../../src/base/maps.js';
import type { PlacementRules } from '../planning/rules/placement_rules.js';
import type { ShardRecord } from '../state/state_records.js';

/** Where the shards of one range are. The keys outside all ranges count as a range too. */
export interface RangeCounts {
  rules: PlacementRules;
  shards: number;
  /** The number of replicas by store. */
  readonly replicas: Map<number, number>;
}

/** What one shard adds to the counts. */
export interface RangeEntry extends Pick<ShardRecord, 'replicas'> {
  readonly rangeId: string;
  readonly rules: PlacementRules;
}

/** The running counts of the ranges of one keyspace, with which the scheduler scatters each range. */
export class RangeReplicas {
  readonly #byId = new Map<string, RangeCounts>();
  readonly #all = new Set<RangeCounts>();

  get all(): ReadonlySet<Readonly<RangeCounts>> {
    return this.#all;
  }

  get(rangeId: string): Readonly<RangeCounts> | undefined {
    return this.#byId.get(rangeId);
  }

  add({ rangeId, rules, replicas }: RangeEntry): void {
    const counts = getOrInsert(this.#byId, rangeId, () => ({ rules, shards: 0, replicas: new Map<number, number>() }));
    this.#all.add(counts);
    counts.rules = rules;
    counts.shards++;
    for (const { storeId } of replicas) counts.replicas.set(storeId, (counts.replicas.get(storeId) ?? 0) + 1);
  }

  remove({ rangeId, replicas }: RangeEntry): void {
    const counts = must(this.#byId.get(rangeId), 'the counts of a range');
    for (const { storeId } of replicas) counts.replicas.set(storeId, (counts.replicas.get(storeId) ?? 0) - 1);
    if (--counts.shards > 0) return;
    this.#byId.delete(rangeId);
    this.#all.delete(counts);
  }
}
