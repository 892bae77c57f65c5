import { realNowMs, realTimers, realWallMs } from '../../base/real_time.js';
import type { TimerHandle } from '../../base/runtime.js';
import { earlyMs, lateMs } from '../limits.js';
import { type Timer, VirtualClock } from './virtual_runtime.js';

/** Virtual time that may pass before follow(). Wall clocks are behind until then, so that none goes back. */
const headStartMsMax = 60_000;

/**
 * A virtual clock that goes on by itself, as fast as the real one, and can be moved ahead. One real timer
 * waits for what falls due next; turns of the event loop that follow from each other take no time.
 *
 * The order of events is that of a virtual clock, also when time jumps: nothing is skipped, and everything
 * happens at the moment for which it was meant.
 */
export class LiveClock extends VirtualClock {
  /** Real time at which virtual time was 0; null: it does not go by itself yet. */
  #originMs: number | null = null;
  #pass: Promise<void> | null = null;
  #realTimer: TimerHandle | null = null;
  /** Virtual time for which it is set. */
  #wakeAtMs = Infinity;
  #keepsProcess = true;
  override wallOriginMs = realWallMs() - headStartMsMax;

  /** From now on it goes by itself. */
  follow(): void {
    this.now = Math.max(this.now, realWallMs() - this.wallOriginMs);
    this.#originMs = realNowMs() - this.now;
    this.wallOriginMs = realWallMs() - this.now;
    this.#arm();
  }

  /** It goes on, but does not keep this process from ending. */
  unref(): void {
    this.#keepsProcess = false;
    this.#disarm();
    this.#arm();
  }

  override get nowMs(): number {
    return this.#pass === null ? Math.max(this.now, this.#dueMs()) : this.now;
  }

  /** Resolves when everything has happened that falls due within these milliseconds. */
  async jump(ms: number): Promise<void> {
    this.#originMs = (this.#originMs ?? realNowMs()) - ms;
    const untilMs = this.#dueMs();
    do await this.#run();
    while (this.now < untilMs);
  }

  override addTimer(delayMs: number, fn: () => void): Timer {
    this.now = this.nowMs;
    const timer = super.addTimer(delayMs, fn);
    this.#arm();
    return timer;
  }

  override addTurn(fn: () => void): void {
    super.addTurn(fn);
    this.#arm();
  }

  #dueMs(): number {
    return this.#originMs === null ? this.now : realNowMs() - this.#originMs;
  }

  /** Lets happen what is due; one pass at a time. */
  #run(): Promise<void> {
    this.#disarm();
    this.#pass ??= this.#passThrough().finally(() => {
      this.#pass = null;
      this.#arm();
    });
    return this.#pass;
  }

  async #passThrough(): Promise<void> {
    let makeUpToMs = 0;
    for (;;) {
      await this.settle();
      const dueMs = this.#dueMs();
      const timer = this.timers.minKey();
      if (timer === undefined || timer.atMs > dueMs + earlyMs) {
        this.now = Math.max(this.now, dueMs);
        return;
      }
      this.timers.delete(timer);
      if (timer.cancelled) continue;
      if (this.now >= makeUpToMs && dueMs - timer.atMs > lateMs) makeUpToMs = dueMs;
      this.now = Math.max(this.now, timer.atMs, this.now < makeUpToMs ? 0 : dueMs);
      timer.fn();
    }
  }

  #arm(): void {
    if (this.#originMs === null || this.#pass !== null) return;
    const atMs = this.turns.length > 0 ? -Infinity : (this.timers.minKey()?.atMs ?? Infinity);
    if (atMs >= this.#wakeAtMs) return;
    this.#disarm();
    this.#wakeAtMs = atMs;
    const restMs = atMs - this.#dueMs();
    const wake = (): void => void this.#run();
    this.#realTimer =
      restMs <= 0 && this.#keepsProcess
        ? realTimers.immediate(wake)
        : realTimers.timeout(Math.max(0, Math.ceil(restMs)), wake, this.#keepsProcess);
  }

  #disarm(): void {
    this.#realTimer?.cancel();
    this.#realTimer = null;
    this.#wakeAtMs = Infinity;
  }
}
