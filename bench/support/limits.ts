/** Limits of the benchmarks. */

/** How long an idle cluster may take until all replicas hibernate, milliseconds. */
export const settleMsMax = 300_000;
/** How long a shard may take to become writable after a fault, milliseconds. */
export const writableMsMax = 120_000;
/** How long a killed store stays down while a load goes on, milliseconds. */
export const storeDownMs = 5_000;
/** Operations that an open loop keeps outstanding per client; more are not begun, and counted. */
export const openLoopOutstandingMax = 65_536;
/** Placement rests when no operator ran for so long, milliseconds: more than a transferred shard rests. */
export const placementRestMs = 20_000;
/** How long a change of stores may take until nothing moves any more, milliseconds. */
export const rebalanceMsMax = 3_600_000;
/** After how long a write that was refused without a hint is tried again, milliseconds. */
export const retryMs = 100;
/** How long a signal may take until it has its effect, milliseconds. */
export const signalMs = 100;
/** A target is loaded for so long before each of its runs, seconds: others had the machine before it. */
export const settleSeconds = 0.3;
/** Lines of docs/benchmarks.md. */
export const pageLinesMax = 120;
