import { realNowMs, realTimers, realWallMs } from '../../base/real_time.js';
import type { TimerHandle } from '../../base/runtime.js';
import { earlyMs, lateMs } from '../limits.js';
import type { Timer } from './timer_heap.js';
import { VirtualClock } from './virtual_runtime.js';

/**
 * The virtual time that may pass before follow(). Wall clocks start this far behind, so that they do not have
 * to go back.
 */
const headStartMsMax = 60_000;

/**
 * The real time, without the periods in which a clock was catching up. All clocks of the process share it, so
 * that two clusters do not drift apart.
 */
class LiveTime {
  readonly #holders = new Set<LiveClock>();
  #heldAtMs = 0;
  #lostMs = 0;

  nowMs(): number {
    return (this.#holders.size > 0 ? this.#heldAtMs : realNowMs()) - this.#lostMs;
  }

  hold(clock: LiveClock): void {
    if (this.#holders.size === 0) this.#heldAtMs = realNowMs();
    this.#holders.add(clock);
  }

  release(clock: LiveClock): void {
    if (this.#holders.delete(clock) && this.#holders.size === 0) this.#lostMs += realNowMs() - this.#heldAtMs;
  }
}

const liveTime = new LiveTime();

/**
 * A virtual clock that advances at the speed of real time and can also skip ahead. One real timer waits for
 * the next due event. Consecutive event-loop tasks take no virtual time.
 *
 * Events keep the order that they have on a virtual clock, even during a jump: none is skipped, and each runs
 * at its scheduled virtual time.
 *
 * After a jump or a pause of the process, the clock catches up event by event. The real time that this takes
 * does not count. Under load, the clock would otherwise fall behind without limit, and make up for it as
 * soon as it waits for a socket or a thread, whose timeout would then expire at once.
 */
export class LiveClock extends VirtualClock {
  /** The live time that corresponds to virtual time 0. It is null until the clock follows real time. */
  #originMs: number | null = null;
  #pass: Promise<void> | null = null;
  #realTimer: TimerHandle | null = null;
  /** The virtual time for which the real timer is set. */
  #wakeAtMs = Infinity;
  #keepsProcess = true;
  override wallOriginMs = realWallMs() - headStartMsMax;

  /** Skips ahead to the real wall time and starts following real time. */
  follow(): void {
    this.now = Math.max(this.now, realWallMs() - this.wallOriginMs);
    this.#originMs = liveTime.nowMs() - this.now;
    this.wallOriginMs = realWallMs() - this.now;
    this.#arm();
  }

  /** Lets the process exit although the clock keeps running. */
  unref(): void {
    this.#keepsProcess = false;
    // Until it is due, a timer of a dead process would keep all processes of this clock in memory.
    this.timers.removeObsolete();
    this.#disarm();
    this.#arm();
  }

  override get nowMs(): number {
    return this.#pass === null ? Math.max(this.now, this.#dueMs()) : this.now;
  }

  /** Skips ahead by `ms`. Resolves when all events that are due in that time have run. */
  async jump(ms: number): Promise<void> {
    this.#originMs = (this.#originMs ?? liveTime.nowMs()) - ms;
    const untilMs = this.#dueMs();
    do await this.#run();
    while (this.now < untilMs);
  }

  override addTimer(delayMs: number, fn: () => void, owner?: Timer['owner']): Timer {
    this.now = this.nowMs;
    const timer = super.addTimer(delayMs, fn, owner);
    this.#arm();
    return timer;
  }

  override addImmediate(fn: () => void): void {
    super.addImmediate(fn);
    this.#arm();
  }

  #dueMs(): number {
    return this.#originMs === null ? this.now : liveTime.nowMs() - this.#originMs;
  }

  /** Runs the due events. Only one pass runs at a time. */
  #run(): Promise<void> {
    this.#disarm();
    this.#pass ??= this.#passThrough().finally(() => {
      liveTime.release(this);
      this.#pass = null;
      this.#arm();
    });
    return this.#pass;
  }

  async #passThrough(): Promise<void> {
    let catchUpToMs = 0;
    for (;;) {
      await this.settle();
      if (this.now >= catchUpToMs) liveTime.release(this);
      const dueMs = this.#dueMs();
      const timer = this.timers.first();
      if (timer === undefined || timer.atMs > dueMs + earlyMs) {
        this.now = Math.max(this.now, dueMs);
        return;
      }
      this.timers.removeFirst();
      if (timer.cancelled) continue;
      if (this.now >= catchUpToMs && dueMs - timer.atMs > lateMs) {
        catchUpToMs = dueMs;
        liveTime.hold(this);
      }
      this.now = Math.max(this.now, timer.atMs, this.now < catchUpToMs ? 0 : dueMs);
      timer.fn();
    }
  }

  #arm(): void {
    if (this.#originMs === null || this.#pass !== null) return;
    const atMs = this.immediates.length > 0 ? -Infinity : (this.timers.first()?.atMs ?? Infinity);
    if (atMs >= this.#wakeAtMs) return;
    this.#disarm();
    this.#wakeAtMs = atMs;
    const remainingMs = atMs - this.#dueMs();
    const wake = (): void => void this.#run();
    this.#realTimer =
      remainingMs <= 0 && this.#keepsProcess
        ? realTimers.immediate(wake)
        : realTimers.timeout(Math.max(0, Math.ceil(remainingMs)), wake, this.#keepsProcess);
  }

  #disarm(): void {
    this.#realTimer?.cancel();
    this.#realTimer = null;
    this.#wakeAtMs = Infinity;
  }
}
