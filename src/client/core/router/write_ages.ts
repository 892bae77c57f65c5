import { recentRetryMsMax } from '../../../base/limits.js';
import type { Runtime } from '../../../base/runtime.js';

export type WriteClock = Pick<Runtime, 'nowMs' | 'wallMs'>;

/** No write with this sequence or a higher one was sent before this time. */
interface Checkpoint {
  readonly sequence: number;
  readonly nowMs: number;
  readonly wallMs: number;
}

/** A write counts as recent for at least this long, and at most three times as long. */
const checkpointMs = recentRetryMsMax / 3;

/**
 * Tracks which writes of a session are recent. A shard can deduplicate the retry of such a write even if it
 * has no record of the session, because a record of the first attempt could not have expired yet.
 *
 * It keeps two checkpoints instead of a time for each write. It reads both clocks, because the monotonic one
 * stops while the machine is suspended and the wall clock can be set back.
 */
export class WriteAges {
  readonly #clock: WriteClock;
  #latest: Checkpoint | null = null;
  #previous: Checkpoint | null = null;

  constructor(clock: WriteClock) {
    this.#clock = clock;
  }

  /** Called for each new sequence, before its write is sent. */
  recordSequence(sequence: number): void {
    const nowMs = this.#clock.nowMs();
    if (this.#latest !== null && nowMs - this.#latest.nowMs < checkpointMs) return;
    this.#previous = this.#latest;
    this.#latest = { sequence, nowMs, wallMs: this.#clock.wallMs() };
  }

  isRecent(sequence: number): boolean {
    const checkpoint = this.#latest !== null && sequence >= this.#latest.sequence ? this.#latest : this.#previous;
    if (checkpoint === null || sequence < checkpoint.sequence) return false;
    const ageMs = Math.max(this.#clock.nowMs() - checkpoint.nowMs, this.#clock.wallMs() - checkpoint.wallMs);
    return ageMs <= recentRetryMsMax;
  }
}
