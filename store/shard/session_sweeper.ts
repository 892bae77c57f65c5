import type { Group } from '../../src/consensus/host/host.js';
import { sessionExpiriesPerSweepMax, sessionIdleMs } from '../limits.js';
import type { StoreParts } from '../store_parts.js';
import { proposeAdmin } from './own_proposals.js';
import type { SessionArchive } from './session_archive.js';
import { selectDroppable } from './session_archives.js';
import type { ShardStateMachine } from './shard_state_machine.js';

interface SessionSweeperOptions extends Pick<StoreParts, 'runtime'> {
  readonly replicas: {
    machines(): Iterable<ShardStateMachine>;
    group(shardId: number): Group | undefined;
  };
}

/** A replica's applied index, and the monotonic time at which it was observed. */
interface Checkpoint {
  readonly index: number;
  readonly atMs: number;
}

/** While archives grow, a shard has this many checkpoints, so that they stay hardly longer than they must. */
const archiveCheckpoints = 10;

type SweepCommand = Extract<Parameters<typeof proposeAdmin>[1], { $case: 'expireSessions' | 'ageEvictions' }>;

/**
 * Expires the sessions of clients that have stopped writing to a shard (session_table.ts).
 *
 * A session that has not been used since a checkpoint is at least as old as that checkpoint. The leader proposes
 * the checkpoint's index, so all replicas make the same change, and no wall clock is involved. Followers keep
 * checkpoints too, so that a new leader can continue. A checkpoint stays until its command is applied, so the next
 * sweep repeats a failed proposal. A shard without sessions costs no entry and keeps hibernating.
 *
 * A split or a merge moves archives to another log, in which they are new. A shard that keeps splitting, as the
 * last one does under appends, would thus collect them forever. The store therefore also notes when it first saw
 * the digest of each archive, in whichever shard. None of its sessions was used after that.
 */
export class SessionSweeper {
  readonly #options: SessionSweeperOptions;
  readonly #useCheckpoints = new WeakMap<ShardStateMachine, Checkpoint[]>();

  /** The monotonic time at which each present digest was first seen. */
  #digestsSeenAtMs = new Map<string, number>();

  constructor(options: SessionSweeperOptions) {
    this.#options = options;
  }

  sweep(): void {
    const { runtime, replicas } = this.#options;
    const nowMs = runtime.nowMs();
    this.#noteDigests(nowMs);
    let proposalsLeft = sessionExpiriesPerSweepMax;
    const propose = (machine: ShardStateMachine, command: SweepCommand | null): void => {
      if (command === null) return;
      const group = replicas.group(machine.shardId);
      if (group?.isLeader() !== true || machine.isMerging || proposalsLeft-- <= 0) return;
      proposeAdmin(group, command, () => undefined);
    };
    for (const machine of replicas.machines()) {
      propose(machine, this.#planExpiry(machine, nowMs));
      propose(machine, planAging(machine, nowMs));
    }
  }

  #noteDigests(nowMs: number): void {
    const seen = new Map<string, number>();
    for (const { state } of this.#options.replicas.machines()) {
      for (const { digestName } of state.sessions.archives)
        seen.set(digestName, this.#digestsSeenAtMs.get(digestName) ?? nowMs);
    }
    this.#digestsSeenAtMs = seen;
  }

  #planExpiry(machine: ShardStateMachine, nowMs: number): SweepCommand | null {
    const lastIndex = this.#findIdleIndex(machine, nowMs);
    const isOld = ({ digestName }: SessionArchive): boolean =>
      nowMs - (this.#digestsSeenAtMs.get(digestName) ?? nowMs) >= sessionIdleMs;
    const oldDigests = selectDroppable(machine.state.sessions.archives, isOld).map(({ summary }) => summary.digest);
    if (lastIndex === null && oldDigests.length === 0) return null;
    return { $case: 'expireSessions', value: { lastIndex: lastIndex ?? 0, oldDigests } };
  }

  /** Returns a log index that is old enough, or null if nothing would expire with it. */
  #findIdleIndex(machine: ShardStateMachine, nowMs: number): number | null {
    const { sessions } = machine.state;
    const checkpoints = this.#useCheckpoints.get(machine) ?? [];
    const latest = checkpoints.at(-1);
    const hasNewArchive = latest !== undefined && (sessions.archives.at(-1)?.lastIndex ?? 0) > latest.index;
    if (hasNewArchive && nowMs - latest.atMs >= sessionIdleMs / archiveCheckpoints)
      checkpoints.push({ index: machine.applied.index, atMs: nowMs });
    const dueAt = checkpoints.findLastIndex(({ atMs }) => nowMs - atMs >= sessionIdleMs);
    if (latest !== undefined && dueAt === -1) return null;
    const { oldestUse } = sessions;
    const due = checkpoints[dueAt];
    if (oldestUse !== null && due !== undefined && due.index >= oldestUse) {
      checkpoints.splice(0, dueAt);
      return due.index;
    }
    checkpoints.splice(0, dueAt + 1);
    if (oldestUse === null) this.#useCheckpoints.delete(machine);
    else if (checkpoints.length === 0)
      this.#useCheckpoints.set(machine, [{ index: machine.applied.index, atMs: nowMs }]);
    return null;
  }
}

function planAging(machine: ShardStateMachine, nowMs: number): SweepCommand | null {
  const lastIndex = machine.state.sessions.hasEvictions ? machine.selectRules().planAging(machine, nowMs) : null;
  return lastIndex === null ? null : { $case: 'ageEvictions', value: { lastIndex } };
}
