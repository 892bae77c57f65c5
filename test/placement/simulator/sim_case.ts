import type { SimCluster, SimOptions } from '../../../bench/support/placement_model/sim_cluster.js';

/** The size of a case. Tests run small sizes, and the benchmark runs the full size. */
export interface Scale {
  readonly stores: number;
  readonly shards: number;
}

/** A case of the placement simulator: a stable cluster, and an event that disturbs it. */
export interface SimCase {
  readonly name: string;
  readonly about: string;
  /** The full size, which the benchmark uses. */
  readonly scale: Scale;
  prepare(scale: Scale, options: SimOptions): SimCluster;
  /** Causes the event. Afterwards, the simulator runs until the cluster is stable again. */
  act(cluster: SimCluster): void;
}

export interface CaseReport {
  readonly stores: number;
  readonly shards: number;
  /** The number of replicas that were created. */
  readonly moves: number;
  /** The net number of replicas that stores gained, which is a lower bound for `moves`. */
  readonly leastMoves: number;
  /** The number of shards for which more than one replica was created. */
  readonly movedTwice: number;
  readonly transfers: number;
  /** The virtual time until the last operator finished, or -1 if the cluster never became stable. */
  readonly restAfterMs: number;
  /** The largest relative deviation from the fair share, over the stores that are up. */
  readonly replicaSpread: number;
  readonly leaderSpread: number;
  /** The same for bytes and for operations per second, or NaN if there are none. */
  readonly byteSpread: number;
  readonly workSpread: number;
}

/** The maximum virtual time of a case: about five hours. */
const ticksMax = 70_000;
/**
 * The number of ticks without an operator after which a cluster is stable. It exceeds the cooldowns of moved
 * shards and flapping stores.
 */
const quietTicks = 2_600;

export function runCase(simCase: SimCase, scale: Scale = simCase.scale, options: SimOptions = {}): CaseReport {
  const cluster = simCase.prepare(scale, options);
  const before = cluster.replicasPerStore();
  const startMs = cluster.nowMs;
  simCase.act(cluster);
  const quiet = cluster.runUntilQuiet(ticksMax, quietTicks);
  return reportOf(cluster, before, quiet === -1 ? -1 : Math.max(0, cluster.lastBusyMs - startMs));
}

function reportOf(cluster: SimCluster, before: ReadonlyMap<number, number>, restAfterMs: number): CaseReport {
  const after = cluster.replicasPerStore();
  const arrivals = [...cluster.arrivals.values()];
  let leastMoves = 0;
  for (const [storeId, count] of after) leastMoves += Math.max(0, count - (before.get(storeId) ?? 0));
  const up = [...cluster.stores.values()].filter((s) => s.alive && cluster.state.stores.get(s.storeId)?.state === 'up');
  const spread = (valueOf: (storeId: number) => number): number =>
    spreadOf(
      up.map((s) => valueOf(s.storeId)),
      up.map((s) => s.capacityBytes),
    );
  return {
    stores: cluster.stores.size,
    shards: cluster.shards.size,
    moves: arrivals.reduce((sum, n) => sum + n, 0),
    leastMoves,
    movedTwice: arrivals.filter((n) => n > 1).length,
    transfers: cluster.transfers,
    restAfterMs,
    replicaSpread: spread((id) => after.get(id) ?? 0),
    leaderSpread: spread((id) => cluster.view.leaders.countOn(id)),
    byteSpread: spread((id) => cluster.view.usage.on(id).bytes),
    workSpread: spread((id) => cluster.view.usage.on(id).work),
  };
}

/** The largest relative deviation of a value from its weighted fair share. */
function spreadOf(values: readonly number[], weights: readonly number[]): number {
  const total = values.reduce((sum, v) => sum + v, 0);
  const weight = weights.reduce((sum, w) => sum + w, 0);
  let largest = 0;
  values.forEach((value, i) => {
    const fair = (total * (weights[i] ?? 0)) / weight;
    largest = Math.max(largest, Math.abs(value - fair) / fair);
  });
  return total === 0 ? NaN : largest;
}
