import type { Runtime } from '../../base/runtime.js';
import type { ResponseTime } from '../../net/wire/kv_codec.js';
import { clockStepMsMin, confirmedTimeMs } from '../limits.js';

/**
 * The cluster time as a client knows it. Every response of a store carries that time, and the monotonic clock
 * advances it in between. The client's wall clock, which may be wrong by any amount, decides nothing.
 *
 * A response was created between its request and its arrival, which bounds the offset of the monotonic clock
 * from both sides. The offset moves only as far as these bounds require, so a slow response does not disturb it.
 *
 * Stores of release 0.7.0 send no time. While only they respond, the wall clock takes its place.
 */
export class ClusterTime {
  readonly #runtime: Pick<Runtime, 'nowMs' | 'wallMs'>;
  /** The cluster time minus the monotonic clock, or null while no server has told it. */
  #offsetMs: number | null = null;
  #isVerified = false;
  /** The last result of nowMs(). */
  #latestMs = 0;
  /** Both local clocks at the last response of a store, and the monotonic one at the last that had a time. */
  #responseMs = -Infinity;
  #responseWallMs = -Infinity;
  #sampleMs = -Infinity;
  #nextResponse: { readonly promise: Promise<void>; readonly resolve: () => void } | null = null;

  constructor(runtime: Pick<Runtime, 'nowMs' | 'wallMs'>) {
    this.#runtime = runtime;
  }

  /** Milliseconds since the Unix epoch. A small correction does not set it back, so messages keep their order. */
  nowMs(): number {
    const runtime = this.#runtime;
    const timeMs = this.#offsetMs === null ? runtime.wallMs() : runtime.nowMs() + this.#offsetMs;
    if (timeMs > this.#latestMs || timeMs < this.#latestMs - clockStepMsMin) this.#latestMs = timeMs;
    return this.#latestMs;
  }

  /**
   * Whether nowMs() may be stored without asking a store first. The monotonic clock drifts, and it stops while the
   * machine is suspended, which shows as a jump of the wall clock.
   */
  get isConfirmed(): boolean {
    const ageMs = this.#runtime.nowMs() - this.#responseMs;
    const wallAgeMs = this.#runtime.wallMs() - this.#responseWallMs;
    return ageMs <= confirmedTimeMs && Math.abs(wallAgeMs - ageMs) <= clockStepMsMin;
  }

  /** Resolves when isConfirmed has become true. */
  nextResponse(): Promise<void> {
    if (this.#nextResponse === null) {
      let resolve = (): void => undefined;
      const promise = new Promise<void>((done) => (resolve = done));
      this.#nextResponse = { promise, resolve };
    }
    return this.#nextResponse.promise;
  }

  /** Starts from the clock of a placement member, until a store responds. */
  startAt(timeMs: number): void {
    this.#sampleMs = this.#runtime.nowMs();
    this.#offsetMs = timeMs - this.#sampleMs;
  }

  /** Records the response of a store to a request that was sent at `sentMs` on the monotonic clock. */
  record(time: ResponseTime | null, sentMs: number): void {
    const nowMs = (this.#responseMs = this.#runtime.nowMs());
    this.#responseWallMs = this.#runtime.wallMs();
    if (time !== null) {
      this.#sampleMs = nowMs;
      if (time.isVerified || !this.#isVerified) this.#adjust(time, sentMs, nowMs);
    } else if (nowMs - this.#sampleMs > confirmedTimeMs) {
      // Nothing would correct the drift of an earlier time.
      this.#offsetMs = null;
      this.#isVerified = false;
    }
    this.#nextResponse?.resolve();
    this.#nextResponse = null;
  }

  #adjust({ timeMs, isVerified }: ResponseTime, sentMs: number, nowMs: number): void {
    const leastMs = timeMs - nowMs;
    const offsetMs = this.#isVerified ? (this.#offsetMs ?? leastMs) : leastMs;
    this.#offsetMs = Math.min(Math.max(offsetMs, leastMs), timeMs - sentMs);
    this.#isVerified = isVerified;
  }
}
