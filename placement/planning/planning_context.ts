import { getOrInsert } from '../../src/base/maps.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import type { OperatorTable } from '../operators/operator_table.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { type StoreLoad, storeLoads } from '../view/store_loads.js';
import { machineName } from './isolation.js';
import { growingShardsMax, type MoveLimits, type PlanningSettings, type ShardSizes } from './planning_settings.js';
import { hasLabels, labelsText, locationPath, type PlacementRules, spreadLevels } from './rules/placement_rules.js';
import { SchedulerCursors } from './schedulers/cursors.js';
import { computeWorkLevels, type WorkLevels } from './work_levels.js';

/** The input of checkers and schedulers. It is valid until the planner pauses. */
export class PlanningContext {
  readonly view: ClusterView;
  readonly operators: OperatorTable;
  readonly limits: MoveLimits;
  readonly sizes: ShardSizes;
  readonly isPaused: (activity: 'splits' | 'merges' | 'policyMoves') => boolean;
  /** The store loads, including changes in flight. Code that plans a change must add it here. */
  readonly loads: Map<number, StoreLoad>;
  /** The positions at which the previous round stopped. */
  readonly cursors: SchedulerCursors;
  #workLevels: WorkLevels | undefined;
  #openStores: number | undefined;
  readonly #values = new Map<string, number>();
  readonly #machineCounts = new Map<string, number>();

  constructor(
    view: ClusterView,
    operators: OperatorTable,
    { limits, sizes, isPaused = () => false }: PlanningSettings,
    cursors = new SchedulerCursors(),
  ) {
    this.view = view;
    this.operators = operators;
    this.limits = limits;
    this.sizes = sizes;
    this.isPaused = isPaused;
    this.loads = storeLoads(view, operators);
    this.cursors = cursors;
  }

  get workLevels(): WorkLevels {
    return (this.#workLevels ??= computeWorkLevels(this.loads, this.sizes));
  }

  /**
   * The number of shards to which the keyspace should grow early, so that all stores share its load. An
   * ordered keyspace starts with one shard because its keys are not known in advance. Returns 0 for a hash
   * keyspace, which starts with enough shards.
   */
  targetShardCount({ partitioning }: ShardRecord): number {
    if (partitioning === Partitioning.HASH) return 0;
    this.#openStores ??= [...this.loads.values()].filter((load) => load.acceptsReplicas).length;
    return Math.min(growingShardsMax, this.#openStores * this.sizes.perStore);
  }

  /** Counts the machines of the stores that can accept a voter. */
  machineCount({ votersOn }: PlacementRules): number {
    const key = labelsText(votersOn);
    return getOrInsert(this.#machineCounts, key, () => this.#countDistinct(votersOn, machineName));
  }

  /** Counts the locations, down to a level of the spread, of the stores that can accept a voter. */
  spreadValues(rules: PlacementRules, depth = 1): number {
    const { votersOn } = rules;
    const key = `${spreadLevels(rules).slice(0, depth).join()}/${labelsText(votersOn)}`;
    const locate = (store: StoreRecord): string => locationPath(rules, store, depth);
    return getOrInsert(this.#values, key, () => this.#countDistinct(votersOn, locate));
  }

  #countDistinct(votersOn: PlacementRules['votersOn'], locate: (store: StoreRecord) => string): number {
    const open = [...this.loads.values()].filter((l) => l.acceptsReplicas && hasLabels(l.store, votersOn));
    return new Set(open.map(({ store }) => locate(store))).size;
  }
}
