import type { ReplicaProgress } from '../../src/gen/skerry/v1/placement.js';

const mebibyte = 2 ** 20;
/** The rate that is assumed until an installation has been measured, in bytes per millisecond. */
const assumedBytesPerMs = (80 * mebibyte) / 1_000;
/** The time of a smaller installation is mostly the delay of the reports. */
const measuredBytesMin = mebibyte;
/** The weight that the earlier measurements keep when one is added. */
const decay = 0.8;

/** Measures how long stores take to install the snapshots that they have received, to estimate the next ones. */
export class InstallTimes {
  /** When each running installation was first reported, by shard and replica. */
  readonly #sinceMs = new Map<number, ReadonlyMap<number, number>>();
  /** The sums of a least-squares fit of the time to the size, in which large snapshots count most. */
  #bytesTimesMs = 0;
  #bytesSquared = 0;

  shardReported(shardId: number, progress: readonly ReplicaProgress[], nowMs: number): void {
    const before = this.#sinceMs.get(shardId);
    let running: Map<number, number> | undefined;
    for (const { replicaId, pending, down, snapshot } of progress) {
      if (snapshot?.delivered !== true || down) continue;
      const sinceMs = before?.get(replicaId);
      if (pending) (running ??= new Map()).set(replicaId, sinceMs ?? nowMs);
      else if (sinceMs !== undefined) this.#record(snapshot.bytes, nowMs - sinceMs);
    }
    if (running !== undefined) this.#sinceMs.set(shardId, running);
    else if (before !== undefined) this.#sinceMs.delete(shardId);
  }

  forget(shardId: number): void {
    this.#sinceMs.delete(shardId);
  }

  /** The time that the installation of a snapshot of this size is expected to take. */
  estimateMs(bytes: number): number {
    const msPerByte = this.#bytesSquared === 0 ? 1 / assumedBytesPerMs : this.#bytesTimesMs / this.#bytesSquared;
    return Math.ceil(bytes * msPerByte);
  }

  /** How long the replica has been installing its snapshot, or 0 if it has not begun. */
  elapsedMs(shardId: number, replicaId: number, nowMs: number): number {
    return nowMs - (this.#sinceMs.get(shardId)?.get(replicaId) ?? nowMs);
  }

  #record(bytes: number, ms: number): void {
    if (bytes < measuredBytesMin) return;
    this.#bytesTimesMs = decay * this.#bytesTimesMs + bytes * ms;
    this.#bytesSquared = decay * this.#bytesSquared + bytes ** 2;
  }
}
