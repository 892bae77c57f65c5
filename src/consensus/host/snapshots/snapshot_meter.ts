import { RateWindow } from '../../../base/rate_window.js';

/** The longest and the shortest time over which the rate is measured, in milliseconds. */
const rateWindowMs = 5_000;
const rateMeasureMs = 400;
/** A snapshot has stalled after this many milliseconds without an acknowledgement. */
const stallMs = 5_000;
/** A low rate limit spaces the chunks further apart, so the silence must also last this many gaps. */
const stallGaps = 3;

export interface SnapshotStatus {
  /** The bytes of the current attempt that the receiver has acknowledged. */
  readonly bytes: number;
  /** 0 until it has been measured. */
  readonly bytesPerS: number;
  readonly stalled: boolean;
  readonly delivered: boolean;
  /** The number of attempts whose bytes were lost. */
  readonly restarts: number;
  /** The time from the first attempt to the last acknowledgement. */
  readonly activeMs: number;
}

/** Measures a leader's attempts to send a snapshot to one follower, until one of them succeeds. */
export class SnapshotMeter {
  readonly term: number;
  readonly #beganAtMs: number;
  #rate = new RateWindow(rateWindowMs);
  #bytes = 0;
  #restarts = 0;
  #acknowledgedAtMs: number;
  #gapMs = 0;
  #isDelivered = false;

  constructor(term: number, nowMs: number) {
    this.term = term;
    this.#beganAtMs = nowMs;
    this.#acknowledgedAtMs = nowMs;
  }

  get isDelivered(): boolean {
    return this.#isDelivered;
  }

  beginAttempt(nowMs: number): void {
    this.#rate = new RateWindow(rateWindowMs);
    this.#rate.record(0, nowMs);
  }

  acknowledge(bytes: number, nowMs: number): void {
    this.#bytes += bytes;
    this.#rate.record(this.#bytes, nowMs);
    if (nowMs > this.#acknowledgedAtMs) this.#gapMs = nowMs - this.#acknowledgedAtMs;
    this.#acknowledgedAtMs = nowMs;
  }

  markDelivered(): void {
    this.#isDelivered = true;
  }

  markFailed(): void {
    if (this.#bytes > 0) this.#restarts++;
    this.#bytes = 0;
    this.#isDelivered = false;
  }

  status(nowMs: number): SnapshotStatus {
    const delivered = this.#isDelivered;
    const stalled = !delivered && nowMs - this.#acknowledgedAtMs >= Math.max(stallMs, stallGaps * this.#gapMs);
    const isFlowing = !delivered && !stalled && this.#bytes > 0;
    return {
      bytes: this.#bytes,
      bytesPerS: isFlowing ? (this.#rate.perSecond(nowMs, rateMeasureMs) ?? 0) : 0,
      stalled,
      delivered,
      restarts: this.#restarts,
      activeMs: this.#acknowledgedAtMs - this.#beganAtMs,
    };
  }
}
