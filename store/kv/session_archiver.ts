import type { SessionStride } from '../../src/gen/skerry/v1/kv.js';
import { collectArchives } from '../replicas/archive_collector.js';
import type { Replicas } from '../replicas/replicas.js';
import { proposeAdmin } from '../shard/own_proposals.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';

interface SessionArchiverOptions {
  readonly replicas: Replicas;
  readonly access: { readonly sessionEras: readonly SessionStride[] };
}

/**
 * Keeps the tables of active sessions within their limit, and frees the rows of old archives
 * (../shard/session_archives.ts). A leader proposes the archiving before the next write, so a table exceeds its
 * limit only by the writes that are in flight.
 */
export class SessionArchiver {
  readonly #options: SessionArchiverOptions;
  readonly #proposing = new Set<ShardStateMachine>();
  #isCollecting = false;

  constructor(options: SessionArchiverOptions) {
    this.#options = options;
  }

  archiveSurplus(machine: ShardStateMachine): void {
    if (!machine.state.sessions.hasSurplus || machine.isMerging || this.#proposing.has(machine)) return;
    const { replicas, access } = this.#options;
    const group = replicas.group(machine.shardId);
    if (group?.isLeader() !== true) return;
    this.#proposing.add(machine);
    const value = { strides: [...access.sessionEras] };
    proposeAdmin(group, { $case: 'archiveSessions', value }, () => this.#proposing.delete(machine));
  }

  /** The store calls this periodically. If it fails, the next call repeats the work. */
  async sweep(): Promise<void> {
    if (this.#isCollecting) return;
    const { replicas } = this.#options;
    for (const machine of replicas.machines()) this.archiveSurplus(machine);
    this.#isCollecting = true;
    try {
      await collectArchives(replicas);
    } finally {
      this.#isCollecting = false;
    }
  }
}
