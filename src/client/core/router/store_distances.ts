import { localPreferenceMs, roundTripProbeMs, roundTripSamples } from '../../limits.js';

interface Distance {
  /** The latest round trips, oldest first. */
  readonly samplesMs: number[];
  fastestMs: number;
  /** When the last probe was sent. */
  probedMs: number;
  isProbing: boolean;
}

/**
 * Estimates how far away each store is, from the client's locality and from probes. A probe is a request that
 * the store rejects without any work, so unlike a read it includes no wait for a disk or a leader. Only reads
 * cause probes, so a client without follower or stale reads sends none.
 */
export class StoreDistances {
  readonly #distances = new Map<number, Distance>();
  readonly #localStoreIds = new Set<number>();
  readonly #probe: (storeId: number) => void;

  /** `probe` sends a probe to a connected store. recordProbeResponse() or forget() must follow later. */
  constructor(probe: (storeId: number) => void) {
    this.#probe = probe;
  }

  /** Records whether the store has all labels of the client's locality. */
  setLocal(storeId: number, isLocal: boolean): void {
    if (isLocal) this.#localStoreIds.add(storeId);
    else this.#localStoreIds.delete(storeId);
  }

  isLocal(storeId: number): boolean {
    return this.#localStoreIds.has(storeId);
  }

  /** Probes a connected store if its measurement is incomplete or old. */
  refresh(storeId: number, nowMs: number): void {
    let distance = this.#distances.get(storeId);
    if (distance === undefined) {
      distance = { samplesMs: [], fastestMs: 0, probedMs: nowMs, isProbing: false };
      this.#distances.set(storeId, distance);
    }
    const isCurrent = distance.samplesMs.length === roundTripSamples && nowMs - distance.probedMs < roundTripProbeMs;
    if (distance.isProbing || isCurrent) return;
    distance.isProbing = true;
    distance.probedMs = nowMs;
    this.#probe(storeId);
  }

  recordProbeResponse(storeId: number, nowMs: number): void {
    const distance = this.#distances.get(storeId);
    if (distance?.isProbing !== true) return;
    distance.isProbing = false;
    if (distance.samplesMs.push(nowMs - distance.probedMs) > roundTripSamples) distance.samplesMs.shift();
    // The minimum ignores a sample that a pause of either process has inflated.
    distance.fastestMs = Math.min(...distance.samplesMs);
  }

  /** Discards the measurements of a store whose connection has ended. */
  forget(storeId: number): void {
    this.#distances.delete(storeId);
  }

  /** Returns the measured round trip, or 0 if it is unknown. An unanswered probe counts with its age. */
  roundTripMs(storeId: number, nowMs: number): number {
    const distance = this.#distances.get(storeId);
    if (distance === undefined) return 0;
    return Math.max(distance.fastestMs, distance.isProbing ? nowMs - distance.probedMs : 0);
  }

  /** Returns the round trip, plus a penalty for a store outside the client's locality. */
  costMs(storeId: number, nowMs: number): number {
    return this.roundTripMs(storeId, nowMs) + (this.isLocal(storeId) ? 0 : localPreferenceMs);
  }
}
