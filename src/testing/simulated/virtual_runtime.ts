import { realTimers } from '../../base/real_time.js';
import { Prng } from '../../base/prng.js';
import type { Runtime, TimerHandle } from '../../base/runtime.js';
import { type Timer, TimerHeap } from './timer_heap.js';

/**
 * A clock for virtual time. Events run only inside advance() and settle(). Timers fire in time order. After
 * each timer, all event-loop tasks and promise callbacks that it triggers run before time advances.
 */
export class VirtualClock {
  protected now = 0;
  #sequence = 0;
  protected readonly timers = new TimerHeap();
  protected immediates: (() => void)[] = [];
  /** The wall time at virtual time 0, in ms since the Unix epoch. */
  wallOriginMs = 1_700_000_000_000;
  /** The part of the virtual time in which no event ran and no clock drifted. */
  skippedMs = 0;

  get nowMs(): number {
    return this.now;
  }

  addTimer(delayMs: number, fn: () => void, owner: Timer['owner'] = null): Timer {
    const timer = { atMs: this.now + Math.max(0, delayMs), sequence: this.#sequence++, fn, owner, cancelled: false };
    this.timers.add(timer);
    return timer;
  }

  addImmediate(fn: () => void): void {
    this.immediates.push(fn);
  }

  /** Runs event-loop tasks and promise callbacks until none are left. */
  async settle(): Promise<void> {
    for (;;) {
      await this.drainMicrotasks();
      if (this.immediates.length === 0) return;
      const due = this.immediates;
      this.immediates = [];
      for (const fn of due) {
        fn();
        await this.drainMicrotasks();
      }
    }
  }

  /** Waits for a macrotask. All promise callbacks run before it, however long their chain is. */
  protected drainMicrotasks(): Promise<void> {
    return new Promise((resolve) => realTimers.immediate(resolve));
  }

  async advance(ms: number): Promise<void> {
    const end = this.now + ms;
    await this.settle();
    for (let timer = this.timers.first(); timer !== undefined && timer.atMs <= end; timer = this.timers.first()) {
      this.timers.removeFirst();
      if (timer.cancelled) continue;
      this.now = Math.max(this.now, timer.atMs);
      timer.fn();
      await this.settle();
    }
    this.now = end;
  }

  /** Advances time until the condition holds. Throws after `maxMs` of virtual time. */
  async until(condition: () => boolean, what: string, maxMs = 60_000): Promise<void> {
    const end = this.now + maxMs;
    await this.settle();
    while (!condition()) {
      if (this.now >= end) throw new Error(`not within ${String(maxMs)} ms of virtual time: ${what}`);
      await this.advance(10);
    }
  }

  /** Advances time until the promise settles, and returns its result. */
  async resolve<T>(promise: Promise<T>, maxMs = 60_000): Promise<T> {
    let settled = false;
    const mark = (): void => void (settled = true);
    promise.then(mark, mark);
    await this.until(() => settled, 'a promise settles', maxMs);
    return promise;
  }
}

interface VirtualClockSkew {
  /** The speed of this process's clock. At 1.01 it gains 10 ms per second. */
  readonly rate: number;
  /** The initial value of the monotonic clock. */
  readonly offsetMs: number;
}

/** One process's view of a virtual clock. After kill(), none of its scheduled callbacks run. */
export class VirtualRuntime implements Runtime {
  readonly #clock: VirtualClock;
  readonly #prng: Prng;
  readonly #rate: number;
  readonly #offsetMs: number;
  isAlive = true;
  isPaused = false;
  /** The elapsed time at which the machine was suspended, or null if it is not suspended. */
  #asleepSinceMs: number | null = null;
  /** The time that the monotonic clock has missed during suspensions, at this process's clock rate. */
  #sleptMs = 0;
  #wallStepMs = 0;
  /** True while no clock advances, and the time that the wall clock and the uptime have missed in that way. */
  #isHalted = false;
  #haltedMs = 0;
  /** The callbacks that became due while the process was paused. */
  #backlog: (() => void)[] = [];

  constructor(clock: VirtualClock, seed: number, skew: VirtualClockSkew = { rate: 1, offsetMs: 0 }) {
    this.#clock = clock;
    this.#prng = new Prng(seed);
    this.#rate = skew.rate;
    this.#offsetMs = skew.offsetMs;
  }

  kill(): void {
    this.isAlive = false;
    this.#backlog = [];
  }

  /** Pauses the event loop. Due callbacks wait until resume(), and the clocks keep running. */
  pause(): void {
    this.isPaused = true;
  }

  /** Like pause(), but also stops the monotonic clock and its timers. The wall clock keeps running. */
  sleep(): void {
    this.pause();
    this.#asleepSinceMs ??= this.#elapsedMs();
  }

  /** Like sleep(), but stops all clocks, as a hypervisor can. The process cannot tell afterwards. */
  halt(): void {
    this.sleep();
    this.#isHalted = true;
  }

  resume(): void {
    const missedMs = this.#asleepSinceMs === null ? 0 : this.#elapsedMs() - this.#asleepSinceMs;
    this.#sleptMs += missedMs;
    if (this.#isHalted) this.#haltedMs += missedMs;
    this.#isHalted = false;
    this.#asleepSinceMs = null;
    this.isPaused = false;
    const backlog = this.#backlog;
    this.#backlog = [];
    for (const fn of backlog) this.#clock.addImmediate(() => this.run(fn));
  }

  nowMs(): number {
    return this.#offsetMs + (this.#asleepSinceMs ?? this.#elapsedMs()) - this.#sleptMs;
  }

  /** Like the monotonic clock, but it includes the time in which the machine was suspended. */
  uptimeMs(): number {
    return this.#offsetMs + this.#elapsedMs() - this.#haltedMs;
  }

  /** Runs at the same rate as the monotonic clock, because one oscillator drives both. */
  wallMs(): number {
    return this.#clock.wallOriginMs + Math.floor(this.#elapsedMs() - this.#haltedMs) + this.#wallStepMs;
  }

  /** Steps the wall clock, as an administrator or NTP would. */
  stepWall(ms: number): void {
    this.#wallStepMs += ms;
  }

  nextTurn(fn: () => void): void {
    this.#clock.addImmediate(() => this.run(fn));
  }

  after(delayMs: number, fn: () => void): TimerHandle {
    const dueMs = this.nowMs() + delayMs;
    let timer: Timer;
    const arm = (remainingMs: number): void => {
      const irregularMs = this.#sleptMs + this.#clock.skippedMs;
      const fire = (): void =>
        this.run(() => {
          // The timer may have been cancelled while the event loop was paused.
          if (timer.cancelled) return;
          const leftMs = dueMs - this.nowMs();
          if (this.#sleptMs + this.#clock.skippedMs > irregularMs && leftMs > 0) arm(leftMs);
          else fn();
        });
      timer = this.#clock.addTimer(remainingMs / this.#rate, fire, this);
    };
    arm(delayMs);
    return { cancel: () => void (timer.cancelled = true) };
  }

  every(periodMs: number, fn: () => void): TimerHandle {
    let timer: TimerHandle;
    const arm = (): void => {
      timer = this.after(periodMs, () => {
        arm();
        fn();
      });
    };
    arm();
    return { cancel: () => timer.cancel() };
  }

  random(): number {
    return this.#prng.random();
  }

  /** Runs an external event in the process: now, after resume() if it is paused, or never if it is dead. */
  run(fn: () => void): void {
    if (!this.isAlive) return;
    if (this.isPaused) this.#backlog.push(fn);
    else fn();
  }

  /** The virtual time as this process's oscillator has measured it. */
  #elapsedMs(): number {
    const { nowMs, skippedMs } = this.#clock;
    return nowMs * this.#rate - skippedMs * (this.#rate - 1);
  }
}
