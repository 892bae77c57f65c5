import { getOrInsert } from '../../src/base/maps.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import type { OperatorTable } from '../operators/operator_table.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { type StoreLoad, storeLoads } from '../view/store_loads.js';
import { machineName } from './isolation.js';
import { growingShardsMax, type MoveLimits, type PlanningSettings, type ShardSizes } from './planning_settings.js';
import type { StoreLookup } from './rules/fit.js';
import { locationPath, type PlacementRules } from './rules/placement_rules.js';
import { SchedulerCursors } from './schedulers/cursors.js';
import { searchLayout, type SearchResult } from './rules/search.js';
import { findShortage } from './rules/shortage.js';
import { compileSlots, mayHold, type Slots } from './rules/slots.js';
import { StorePeers } from './store_peers.js';
import { StorePools } from './store_pools.js';
import { StoreClasses } from './store_classes.js';

/** The cluster that a forecast plans for. */
export interface Supposition {
  /** Records that replace those of the state. These stores accept nothing. */
  readonly stores: readonly StoreRecord[];
  /** `lasting` ignores what passes within seconds. `none` ignores all links, and the size of the disks. */
  readonly obstacles: 'lasting' | 'none';
}

/** The input of checkers and schedulers. It is valid until the planner pauses. */
export class PlanningContext {
  readonly view: ClusterView;
  readonly operators: OperatorTable;
  readonly limits: MoveLimits;
  readonly sizes: ShardSizes;
  readonly isPaused: (activity: 'splits' | 'merges' | 'policyMoves') => boolean;
  /** The store loads, including changes in flight. Code that plans a change must add it here. */
  readonly loads: Map<number, StoreLoad>;
  /** The records of the stores. Checkers read them here, because a forecast replaces some. */
  readonly stores: StoreLookup = {
    get: (storeId) => this.loads.get(storeId)?.store ?? this.view.state.stores.get(storeId),
  };
  /** The positions at which the previous round stopped. */
  readonly cursors: SchedulerCursors;
  readonly #pools: StorePools;
  #obstacles: Supposition['obstacles'] | 'all' = 'all';
  #peers: StorePeers | undefined;
  #openStores: number | undefined;
  readonly #values = new Map<string, number>();
  readonly #machineCounts = new Map<string, number>();
  readonly #classes = new Map<string, StoreClasses>();
  readonly #layouts = new Map<string, SearchResult['kind']>();
  readonly #shortages = new Map<string, string | null>();

  constructor(
    view: ClusterView,
    operators: OperatorTable,
    { limits, sizes, isPaused = () => false }: PlanningSettings,
    cursors = new SchedulerCursors(),
    pools = new StorePools(),
  ) {
    this.view = view;
    this.operators = operators;
    this.limits = limits;
    this.sizes = sizes;
    this.isPaused = isPaused;
    this.loads = storeLoads(view, operators);
    this.cursors = cursors;
    this.#pools = pools;
  }

  /** Returns a context with loads of its own, in which the checkers plan for a supposed cluster. */
  suppose({ stores, obstacles }: Supposition): PlanningContext {
    const context = new PlanningContext(this.view, this.operators, this, this.cursors, this.#pools);
    const { loads } = context;
    context.#obstacles = obstacles;
    for (const store of stores) {
      const load = loads.get(store.storeId);
      if (load !== undefined)
        loads.set(store.storeId, { ...load, store, acceptsReplicas: false, acceptsLeaders: false });
    }
    // The planner counts a recent copy again although the store has usually reported it, but only for some seconds.
    for (const [storeId, load] of loads)
      load.freeBytes += obstacles === 'none' ? Infinity : this.view.disks.arrivedBytes(storeId);
    return context;
  }

  /** Whether the shard's leader can send a new replica to the store. */
  canCopyTo(shardId: number, storeId: number): boolean {
    if (this.#obstacles === 'all') return this.view.canCopyTo(shardId, storeId);
    const leaderStoreId = this.view.findLeader(shardId)?.leaderStoreId;
    const broken = this.#obstacles === 'none' ? undefined : this.view.links.broken.get(storeId);
    return broken?.some(({ fromStoreId }) => fromStoreId === leaderStoreId) !== true;
  }

  get peers(): StorePeers {
    return (this.#peers ??= new StorePeers(this.#pools.read(this.view.state), this.loads, this.sizes));
  }

  /**
   * The number of shards to which `shards.per_store` lets the keyspace grow early. Returns 0 for a hash keyspace,
   * which can be created with its shards, because its keys need not be known in advance.
   */
  targetShardCount({ partitioning }: ShardRecord): number {
    if (partitioning === Partitioning.HASH) return 0;
    this.#openStores ??= [...this.loads.values()].filter((load) => load.acceptsReplicas).length;
    return Math.min(growingShardsMax, this.#openStores * this.sizes.perStore);
  }

  /** Counts the machines of the stores that can accept a voter. */
  machineCount(slots: Slots): number {
    return getOrInsert(this.#machineCounts, slots.votersId, () => this.#countDistinct(slots, machineName));
  }

  /** Counts the locations, down to a level of the spread, of the stores that can accept a voter. */
  spreadValues(slots: Slots, depth = 1): number {
    const locate = (store: StoreRecord): string => locationPath(slots.rules, store, depth);
    return getOrInsert(this.#values, `${depth} ${slots.votersId}`, () => this.#countDistinct(slots, locate));
  }

  classifyStores(slots: Slots): StoreClasses {
    return getOrInsert(this.#classes, slots.id, () => new StoreClasses(slots, this.loads));
  }

  /** Searches all stores that can keep replicas. The result `none` spares each shard a vain search. */
  searchAllStores(slots: Slots): SearchResult['kind'] {
    return getOrInsert(this.#layouts, slots.id, () => {
      const stores = [...this.loads.values()].flatMap(({ store, isDown }) =>
        isDown || store.state === 'draining' ? [] : store,
      );
      return searchLayout(slots, stores).kind;
    });
  }

  /** See rules/shortage.ts. */
  findShortage(rules: PlacementRules, leavingIds: readonly number[] = []): string | null {
    return getOrInsert(this.#shortages, `${leavingIds.join()} ${compileSlots(rules).id}`, () =>
      findShortage(this.view, this.loads, rules, leavingIds),
    );
  }

  #countDistinct(slots: Slots, locate: (store: StoreRecord) => string): number {
    const open = [...this.loads.values()].filter((l) => l.acceptsReplicas && mayHold(slots, 'voter', l.store));
    return new Set(open.map(({ store }) => locate(store))).size;
  }
}
