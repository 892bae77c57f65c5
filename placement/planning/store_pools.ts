import { appendTo } from '../../src/base/maps.js';
import type { LabelRule } from '../../src/gen/skerry/v1/admin.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { KeyspaceRecord, StoreRecord } from '../state/state_records.js';
import { hasLabels, labelValue, type PlacementRules } from './rules/placement_rules.js';
import { resolvePolicy } from './rules/resolved_policy.js';
import { identifyFields } from './rules/rule_ids.js';
import { compileSlots } from './rules/slots.js';

/** Stores that can take each other's replicas or leaders under some policy. */
export interface Pool {
  /** `zone` is the part of a pool in one zone, if the voters need every zone and so rarely leave theirs. */
  readonly kind: 'replicas' | 'leaders' | 'zone';
  readonly storeIds: ReadonlySet<number>;
}

/** Bounds on the work after a change. Further rules share the pool of all stores. */
const pooledRulesMax = 8_192;
const pooledSelectorsMax = 256;
const poolsPerStoreMax = 16;

/** Tells the schedulers with which stores to compare a store, so that a busier region does not hide it. */
export class StorePools {
  #inputs: readonly (StoreRecord | KeyspaceRecord)[] = [];
  #byStore = new Map<number, Pool[]>();

  /** Returns the pools of each store, smallest first. Each has at least one of the kind `replicas`. */
  read(state: ClusterState): ReadonlyMap<number, readonly Pool[]> {
    const stores = state.stores.withoutTombstones();
    const keyspaces = [...state.keyspaces.all()];
    const inputs = [...stores, ...keyspaces];
    if (inputs.length !== this.#inputs.length || inputs.some((record, at) => record !== this.#inputs[at])) {
      this.#inputs = inputs;
      this.#byStore = assignPools(stores, keyspaces);
    }
    return this.#byStore;
  }
}

function assignPools(stores: readonly StoreRecord[], keyspaces: readonly KeyspaceRecord[]): Map<number, Pool[]> {
  const toPool = (kind: Pool['kind'], some: readonly StoreRecord[]): Pool => ({
    kind,
    storeIds: new Set(some.map(({ storeId }) => storeId)),
  });
  const pools = new Map<string, Pool>();
  for (const [kind, members] of listPools(stores, keyspaces)) {
    if (members.length > 1) pools.set(`${kind} ${members.map(({ storeId }) => storeId).join()}`, toPool(kind, members));
  }
  const sorted = [...pools.values()].sort((a, b) => a.storeIds.size - b.storeIds.size);
  const whole = toPool('replicas', stores);
  const byStore = new Map<number, Pool[]>();
  for (const { storeId } of stores) {
    const own = sorted.filter(({ storeIds }) => storeIds.has(storeId));
    const isComplete = own.length <= poolsPerStoreMax && own.some(({ kind }) => kind === 'replicas');
    byStore.set(storeId, isComplete ? own : [...own.slice(0, poolsPerStoreMax), whole]);
  }
  return byStore;
}

function* listPools(
  stores: readonly StoreRecord[],
  keyspaces: readonly KeyspaceRecord[],
): Iterable<[Pool['kind'], readonly StoreRecord[]]> {
  const seen = new Set<string>();
  const isNew = (name: string): boolean => seen.size < seen.add(name).size;
  const select = (on: readonly LabelRule[]): StoreRecord[] => stores.filter((store) => hasLabels(store, on));
  let examined = 0;
  for (const rules of listRules(keyspaces)) {
    if (++examined > pooledRulesMax || seen.size > pooledSelectorsMax) {
      yield ['replicas', stores];
      return;
    }
    const leaderOn = [...rules.votersOn, ...rules.leaderOn];
    if (rules.leaderOn.length > 0 && isNew(identifyFields(...leaderOn))) yield ['leaders', select(leaderOn)];
    for (const { role, on, count } of compileSlots(rules).all) {
      if (!isNew(identifyFields(role, count, rules.spread, ...on))) continue;
      const members = select(on);
      // If a slot has too few stores, its voters remain on others.
      yield ['replicas', role === 'voter' && members.length < count ? stores : members];
      const zones = new Map<string | undefined, StoreRecord[]>();
      for (const store of members) appendTo(zones, labelValue(store, rules.spread), store);
      if (zones.size > 1 && zones.size <= count) for (const zone of zones.values()) yield ['zone', zone];
    }
  }
}

/** The rules of whole keyspaces come first, so that the ranges of one cannot use up the bounds. */
function* listRules(keyspaces: readonly KeyspaceRecord[]): Iterable<PlacementRules> {
  for (const keyspace of keyspaces) yield resolvePolicy(keyspace).base;
  for (const keyspace of keyspaces) if (keyspace.ranges !== undefined) yield* resolvePolicy(keyspace).distinct.keys();
}
