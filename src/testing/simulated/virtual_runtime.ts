import { realTimers } from '../../base/real_time.js';
import { BTree } from '../../base/btree.js';
import { Prng } from '../../base/prng.js';
import type { Runtime, TimerHandle } from '../../base/runtime.js';

export interface Timer {
  readonly atMs: number;
  readonly sequence: number;
  readonly fn: () => void;
  cancelled: boolean;
}

/** What a BTree offers here. Its own type cannot be found by every way of importing it. */
interface Timers {
  minKey(): Timer | undefined;
  set(timer: Timer, isThere: true): boolean;
  delete(timer: Timer): boolean;
}

/**
 * Virtual time. Nothing happens but within advance() and settle(): timers fire in the order of their times,
 * and after each one all turns of the event loop and all promise callbacks that follow from it run before
 * time goes on.
 */
export class VirtualClock {
  protected now = 0;
  private sequence = 0;
  /** By their time, then by age. */
  protected readonly timers: Timers = new BTree([], (a: Timer, b: Timer) => {
    return a.atMs - b.atMs || a.sequence - b.sequence;
  });
  protected turns: (() => void)[] = [];
  /** What wall clocks showed when the time was 0, in ms since the Unix epoch. */
  wallOriginMs = 1_700_000_000_000;

  get nowMs(): number {
    return this.now;
  }

  addTimer(delayMs: number, fn: () => void): Timer {
    const timer = { atMs: this.now + Math.max(0, delayMs), sequence: this.sequence++, fn, cancelled: false };
    this.timers.set(timer, true);
    return timer;
  }

  addTurn(fn: () => void): void {
    this.turns.push(fn);
  }

  /** Runs turns and promise callbacks until there are none. */
  async settle(): Promise<void> {
    for (;;) {
      await this.drainMicrotasks();
      if (this.turns.length === 0) return;
      const due = this.turns;
      this.turns = [];
      for (const fn of due) {
        fn();
        await this.drainMicrotasks();
      }
    }
  }

  /** Promise callbacks run before the next macrotask, however long their chain is. */
  protected drainMicrotasks(): Promise<void> {
    return new Promise((resolve) => realTimers.immediate(resolve));
  }

  async advance(ms: number): Promise<void> {
    const end = this.now + ms;
    await this.settle();
    for (let timer = this.timers.minKey(); timer !== undefined && timer.atMs <= end; timer = this.timers.minKey()) {
      this.timers.delete(timer);
      if (timer.cancelled) continue;
      this.now = timer.atMs;
      timer.fn();
      await this.settle();
    }
    this.now = end;
  }

  /** Lets time pass until the condition holds. Throws after maxMs of virtual time. */
  async until(condition: () => boolean, what: string, maxMs = 60_000): Promise<void> {
    const end = this.now + maxMs;
    await this.settle();
    while (!condition()) {
      if (this.now >= end) throw new Error(`not within ${String(maxMs)} ms of virtual time: ${what}`);
      await this.advance(10);
    }
  }

  /** What a promise resolves to, letting time pass for it. */
  async resolve<T>(promise: Promise<T>, maxMs = 60_000): Promise<T> {
    let settled = false;
    const mark = (): void => void (settled = true);
    promise.then(mark, mark);
    await this.until(() => settled, 'a promise settles', maxMs);
    return promise;
  }
}

interface VirtualClockSkew {
  /** How fast this process's clock runs: 1.01 gains ten milliseconds in each second. */
  readonly rate: number;
  /** Where its monotonic clock begins. */
  readonly offsetMs: number;
}

/** One process's view of a virtual clock. After kill() nothing that it scheduled runs any more. */
export class VirtualRuntime implements Runtime {
  private readonly clock: VirtualClock;
  private readonly prng: Prng;
  private readonly rate: number;
  private readonly offsetMs: number;
  isAlive = true;
  isPaused = false;
  /** Virtual time at which the machine fell asleep; null: it is awake. */
  private asleepSinceMs: number | null = null;
  /** Time that the monotonic clock has missed, on its own scale. */
  private sleptMs = 0;
  private wallStepMs = 0;
  /** What would have run while the process was paused. */
  private backlog: (() => void)[] = [];

  constructor(clock: VirtualClock, seed: number, skew: VirtualClockSkew = { rate: 1, offsetMs: 0 }) {
    this.clock = clock;
    this.prng = new Prng(seed);
    this.rate = skew.rate;
    this.offsetMs = skew.offsetMs;
  }

  kill(): void {
    this.isAlive = false;
    this.backlog = [];
  }

  /** Stops the event loop: what comes due waits until resume(). Time goes on. */
  pause(): void {
    this.isPaused = true;
  }

  /** As pause(), but its monotonic clock and the timers that go by it stand still. Its wall clock goes on. */
  sleep(): void {
    this.pause();
    this.asleepSinceMs ??= this.clock.nowMs;
  }

  resume(): void {
    if (this.asleepSinceMs !== null) this.sleptMs += (this.clock.nowMs - this.asleepSinceMs) * this.rate;
    this.asleepSinceMs = null;
    this.isPaused = false;
    const { backlog } = this;
    this.backlog = [];
    for (const fn of backlog) this.clock.addTurn(() => this.run(fn));
  }

  nowMs(): number {
    return this.offsetMs + (this.asleepSinceMs ?? this.clock.nowMs) * this.rate - this.sleptMs;
  }

  /** Like the monotonic clock, but it includes the time in which the machine was suspended. */
  uptimeMs(): number {
    return this.offsetMs + this.clock.nowMs * this.rate;
  }

  /** As fast as the monotonic clock: one oscillator drives both. */
  wallMs(): number {
    return this.clock.wallOriginMs + Math.floor(this.clock.nowMs * this.rate) + this.wallStepMs;
  }

  /** Somebody, or NTP, sets the wall clock. */
  stepWall(ms: number): void {
    this.wallStepMs += ms;
  }

  nextTurn(fn: () => void): void {
    this.clock.addTurn(() => this.run(fn));
  }

  after(delayMs: number, fn: () => void): TimerHandle {
    const dueMs = this.nowMs() + delayMs;
    let timer: Timer;
    const arm = (restMs: number): void => {
      const { sleptMs } = this;
      timer = this.clock.addTimer(restMs / this.rate, () =>
        this.run(() => {
          // It may have been cancelled while it waited for a stalled event loop.
          if (timer.cancelled) return;
          const leftMs = dueMs - this.nowMs();
          if (this.sleptMs > sleptMs && leftMs > 0) arm(leftMs);
          else fn();
        }),
      );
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
    return this.prng.random();
  }

  /** Runs something that reaches the process from outside: now, when its event loop goes on, or never. */
  run(fn: () => void): void {
    if (!this.isAlive) return;
    if (this.isPaused) this.backlog.push(fn);
    else fn();
  }
}
