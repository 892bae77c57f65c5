import { sessionExpiryVersion } from '../../src/model/cluster_version.js';
import type { Group } from '../../src/consensus/host/host.js';
import { sessionExpiriesPerSweepMax, sessionIdleMs } from '../limits.js';
import type { StoreParts } from '../store_parts.js';
import { proposeAdmin } from './own_proposals.js';
import type { ShardStateMachine } from './shard_state_machine.js';

interface SessionSweeperOptions extends Pick<StoreParts, 'runtime' | 'clusterVersion'> {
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

/**
 * Expires the sessions of clients that have stopped writing to a shard (session_table.ts).
 *
 * A session that has not been used since a checkpoint is at least as old as that checkpoint. The leader
 * proposes the checkpoint's index, so all replicas drop the same sessions, and no wall clock is involved.
 * Followers keep checkpoints too, so that a new leader can continue. A shard without sessions costs no entry
 * and keeps hibernating.
 */
export class SessionSweeper {
  readonly #options: SessionSweeperOptions;
  readonly #checkpoints = new WeakMap<ShardStateMachine, Checkpoint>();

  constructor(options: SessionSweeperOptions) {
    this.#options = options;
  }

  sweep(): void {
    const { runtime, replicas, clusterVersion } = this.#options;
    if (clusterVersion.current.active < sessionExpiryVersion) return;
    const nowMs = runtime.nowMs();
    let proposalsLeft = sessionExpiriesPerSweepMax;
    for (const machine of replicas.machines()) {
      const checkpoint = this.#checkpoints.get(machine);
      if (checkpoint !== undefined && nowMs - checkpoint.atMs < sessionIdleMs) continue;
      const { oldestUse } = machine.state.sessions;
      if (oldestUse === null) this.#checkpoints.delete(machine);
      else if (checkpoint === undefined || checkpoint.index < oldestUse) {
        this.#checkpoints.set(machine, { index: machine.applied.index, atMs: nowMs });
      } else {
        const group = replicas.group(machine.shardId);
        if (group?.isLeader() !== true || machine.isMerging || proposalsLeft-- <= 0) continue;
        // The checkpoint stays until its sessions are deleted, so the next sweep repeats a failed proposal.
        proposeAdmin(group, { $case: 'expireSessions', value: { lastIndex: checkpoint.index } }, () => undefined);
      }
    }
  }
}
