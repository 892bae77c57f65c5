import type { Runtime } from '../../src/base/runtime.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { rangesOverlap } from '../../src/model/encoded_key.js';
import { snapshotClaimMs } from '../limits.js';

/**
 * The ranges that are reserved for incoming snapshots (INV-41). A claim lasts from the offer until the installation
 * begins and the replica holds the range. It expires if the transfer never completes.
 */
export class SnapshotClaims {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  /** By shard id. */
  readonly #claims = new Map<number, { readonly range: Shard; readonly untilMs: number }>();

  constructor(runtime: Pick<Runtime, 'nowMs'>) {
    this.#runtime = runtime;
  }

  /** Reserves a range for a snapshot. Returns false if another shard has reserved part of it. */
  claim(shardId: number, range: Shard): boolean {
    const nowMs = this.#runtime.nowMs();
    for (const [other, { range: overlapping, untilMs }] of this.#claims) {
      if (untilMs <= nowMs) this.#claims.delete(other);
      else if (other === shardId || overlapping.keyspaceId !== range.keyspaceId) continue;
      else if (rangesOverlap(overlapping.startKey, overlapping.endKey, range.startKey, range.endKey)) return false;
    }
    this.#claims.set(shardId, { range, untilMs: nowMs + snapshotClaimMs });
    return true;
  }

  release(shardId: number): void {
    this.#claims.delete(shardId);
  }
}
