import type { TypedError } from '../../src/model/wire_errors.js';
import type { StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import { recoveriesPerTickMax, commandResendMs } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { RecoveryRecord } from '../state/state_records.js';

export interface RecoveryDriverOptions {
  readonly state: () => ClusterState;
  readonly nowMs: () => number;
  readonly send: (storeId: number, command: StoreCommand) => void;
  readonly newId: () => number;
}

interface Sent {
  commandId: number;
  atMs: number;
  lastError: string;
}

/**
 * Sends ForceReplica commands that make each chosen replica the only voter of its shard, and resends them
 * until the shard's descriptor shows the result. All inputs are in the replicated state, so a new placement
 * leader continues the work.
 */
export class RecoveryDriver {
  readonly #options: RecoveryDriverOptions;
  readonly #sent = new Map<number, Sent>();
  /** Where the last tick stopped, so that rejected recoveries do not starve the others. */
  #cursor: IterableIterator<RecoveryRecord> | null = null;

  constructor(options: RecoveryDriverOptions) {
    this.#options = options;
  }

  tick(): void {
    const { state, nowMs, send, newId } = this.#options;
    const { recoveries } = state();
    for (const shardId of this.#sent.keys()) if (recoveries.get(shardId) === undefined) this.#sent.delete(shardId);
    this.#cursor ??= recoveries.all();
    for (let left = recoveriesPerTickMax; left > 0; left--) {
      const next = this.#cursor.next();
      if (next.done === true) {
        this.#cursor = null;
        return;
      }
      const { shardId, replicaId, storeId, epoch, term } = next.value;
      const before = this.#sent.get(shardId);
      if (before !== undefined && nowMs() - before.atMs < commandResendMs) continue;
      const commandId = newId();
      this.#sent.set(shardId, { commandId, atMs: nowMs(), lastError: before?.lastError ?? '' });
      const value = { shardId, replicaId, epoch: { ...epoch }, term };
      send(storeId, { commandId, command: { $case: 'forceReplica', value } });
    }
  }

  commandResult(commandId: number, error: TypedError | undefined): void {
    if (error === undefined) return;
    for (const sent of this.#sent.values()) if (sent.commandId === commandId) sent.lastError = error.message;
  }

  /** Returns the last error from the shard's store, or an empty string if there is none. */
  getLastError(shardId: number): string {
    return this.#sent.get(shardId)?.lastError ?? '';
  }
}
