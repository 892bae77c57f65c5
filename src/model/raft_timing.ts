/**
 * The settings that a host's peers depend on. They take it for failed after their own election timeout, and a
 * leader with a lease assumes that they withhold their votes for its own (INV-15). All stores of a cluster
 * therefore need the same ticks, and so do all placement members.
 */
export interface RaftTiming {
  /** Milliseconds. */
  readonly tickMs: number;
  readonly electionTicks: number;
  /** Release 0.7.0 accepts only peers with its own value of `raft.leases`, which was true by default. */
  readonly leases: boolean;
  /** Whether the host relies on the promises of its peers. If it is absent, `leases` says that. */
  readonly usesLeases?: boolean | undefined;
}

/** Returns null if the two hosts are compatible (INV-15), and otherwise an error message with the remedy. */
export function timingConflict(
  host: string,
  timing: RaftTiming | undefined,
  otherHost: string,
  other: RaftTiming | undefined,
): string | null {
  if (timing === undefined || other === undefined) return null;
  if (timing.tickMs === other.tickMs && timing.electionTicks === other.electionTicks) return null;
  return (
    `${host} has ${describe(timing)}, ${otherHost} has ${describe(other)}, but all need equal Raft timing: ` +
    `give ${host} the settings of the others, or stop all of them first to change theirs`
  );
}

function describe({ tickMs, electionTicks }: RaftTiming): string {
  return `raft.tick_ms ${tickMs} and raft.election_ticks ${electionTicks}`;
}
