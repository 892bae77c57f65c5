/** Fixed limits of the core (INV-63). The tunable limits are in RaftSettings. */

/**
 * The maximum number of reads that wait for a round on a leader, or for the leader's response on a follower.
 * Further reads fail immediately. The host uses one read for all requests of a turn, so a long queue means
 * that no quorum is reachable.
 */
export const pendingReadsMax = 1024;

/** Added to each entry's data length in byte limits, so that empty entries also count. */
export const entryOverheadBytes = 16;

/**
 * The safety margin subtracted from the read lease, in ticks:
 *
 * - one because a voter's first tick may come right after it heard from the leader;
 * - one because the leader's current tick is incomplete;
 * - one for clock drift of up to 1 / electionTick.
 */
export const leaseMarginTicks = 3;

/**
 * The number of recent rounds whose send time the leader keeps. Older rounds grant no lease. With periodic
 * heartbeats alone, this many rounds take longer than a lease.
 */
export const roundTimesKept = 8;

/** The lowest election priority. Even if all replicas have it, they elect a leader within a few timeouts. */
export const electionPriorityMax = 8;
