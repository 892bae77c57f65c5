/**
 * The settings on which read leases depend (INV-15). A leader assumes that each voter withholds its vote for
 * the period that the leader's own settings specify. All stores of a cluster therefore need the same
 * settings, and so do all placement members.
 */
export interface RaftTiming {
  /** Milliseconds. */
  readonly tickMs: number;
  readonly electionTicks: number;
  readonly leases: boolean;
}

/** Returns null if the two hosts are compatible (INV-15), and otherwise an error message with the remedy. */
export function timingConflict(
  host: string,
  timing: RaftTiming | undefined,
  otherHost: string,
  other: RaftTiming | undefined,
): string | null {
  if (timing === undefined || other === undefined) return null;
  const isEqual =
    timing.tickMs === other.tickMs && timing.electionTicks === other.electionTicks && timing.leases === other.leases;
  if (isEqual) return null;
  return (
    `${host} has ${describe(timing)}, ${otherHost} has ${describe(other)}, but read leases need equal Raft timing: ` +
    `give ${host} the settings of the others, or stop all of them first to change theirs`
  );
}

function describe({ tickMs, electionTicks, leases }: RaftTiming): string {
  return `raft.tick_ms ${tickMs}, raft.election_ticks ${electionTicks} and raft.leases ${leases}`;
}
