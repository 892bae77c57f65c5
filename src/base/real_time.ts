import { performance } from 'node:perf_hooks';
import timers from 'node:timers';
import { scheduler } from 'node:timers/promises';
import { runInNewContext } from 'node:vm';
import { timerDelayMsMax } from './limits.js';
import type { TimerHandle } from './runtime.js';

/**
 * Timers and clocks that fake timers do not affect, whether a test installs them before or after it imports
 * this package. Jest replaces the globals; Vitest and node:test also replace the exports of node:timers. A
 * lint rule keeps the rest of the client and of skerry/testing away from all of those.
 */
export interface RealTimers {
  /** With `keepsProcess` false, the timer does not keep the process alive. */
  timeout(delayMs: number, fn: () => void, keepsProcess?: boolean): TimerHandle;
  interval(periodMs: number, fn: () => void): TimerHandle;
  immediate(fn: () => void): TimerHandle;
}

const { setTimeout, setInterval, setImmediate, clearTimeout, clearInterval, clearImmediate } = timers;

/** Fakes are anonymous or bound functions, and spies have a `mock` property. */
const isReal = ([name, fn]: [string, { readonly name: string }]): boolean => fn.name === name && !('mock' in fn);

const areTimersReal = Object.entries({
  setTimeout,
  setInterval,
  setImmediate,
  clearTimeout,
  clearInterval,
  clearImmediate,
}).every(isReal);

const callbackTimers: RealTimers = {
  timeout: (delayMs, fn, keepsProcess = true) => {
    const timer = setTimeout(fn, delayMs);
    if (!keepsProcess) timer.unref();
    return { cancel: () => clearTimeout(timer) };
  },
  interval: (periodMs, fn) => {
    const timer = setInterval(fn, periodMs);
    return { cancel: () => clearInterval(timer), unref: () => void timer.unref() };
  },
  immediate: (fn) => {
    const immediate = setImmediate(fn);
    return { cancel: () => clearImmediate(immediate) };
  },
};

/** node:test replaces wait() on the instance, but not on its prototype. */
const realScheduler = Object.getPrototypeOf(scheduler) as typeof scheduler;

/** Slower than callbackTimers, so it is used only if node:timers was faked before this module was loaded. */
const schedulerTimers: RealTimers = {
  timeout: (delayMs, fn, keepsProcess = true) => {
    const cancelled = new AbortController();
    const options = { signal: cancelled.signal, ref: keepsProcess };
    const end = (): void => {
      if (!cancelled.signal.aborted) fn();
    };
    // wait() rejects only when it is cancelled.
    void realScheduler.wait.call(scheduler, delayMs, options).then(end, end);
    return { cancel: () => cancelled.abort() };
  },
  interval: (periodMs, fn) => {
    let keepsProcess = true;
    const tick = (): void => {
      timer = schedulerTimers.timeout(periodMs, tick, keepsProcess);
      fn();
    };
    let timer = schedulerTimers.timeout(periodMs, tick);
    const unref = (): void => {
      keepsProcess = false;
      timer.cancel();
      timer = schedulerTimers.timeout(periodMs, tick, false);
    };
    return { cancel: () => timer.cancel(), unref };
  },
  immediate: (fn) => {
    let isCancelled = false;
    void realScheduler.yield.call(scheduler).then(() => {
      if (!isCancelled) fn();
    });
    return { cancel: () => void (isCancelled = true) };
  },
};

/** Makes the timers accept any delay, by chaining several that are at most `stepMsMax` long. */
export function withLongDelays(native: RealTimers, stepMsMax = timerDelayMsMax): RealTimers {
  const chain = (delayMs: number, fn: () => void, repeats: boolean, keepsProcess = true): Required<TimerHandle> => {
    let timer: TimerHandle;
    let leftMs = delayMs;
    const wait = (): void => {
      const stepMs = Math.min(leftMs, stepMsMax);
      const next = (): void => {
        leftMs -= stepMs;
        const isDue = leftMs <= 0;
        if (isDue) leftMs = delayMs;
        if (!isDue || repeats) wait();
        if (isDue) fn();
      };
      timer = native.timeout(stepMs, next, keepsProcess);
    };
    wait();
    const unref = (): void => {
      keepsProcess = false;
      timer.cancel();
      wait();
    };
    return { cancel: () => timer.cancel(), unref };
  };
  return {
    timeout: (delayMs, fn, keepsProcess) =>
      delayMs > stepMsMax ? chain(delayMs, fn, false, keepsProcess) : native.timeout(delayMs, fn, keepsProcess),
    interval: (periodMs, fn) => (periodMs > stepMsMax ? chain(periodMs, fn, true) : native.interval(periodMs, fn)),
    immediate: (fn) => native.immediate(fn),
  };
}

export const realTimers: RealTimers = withLongDelays(areTimersReal ? callbackTimers : schedulerTimers);

const nextTick = Reflect.get(process, 'nextTick');
const afterMicrotasks: (fn: () => void) => unknown = isReal(['nextTick', nextTick])
  ? nextTick
  : (fn) => realTimers.immediate(fn);

/**
 * Resolves when all promise callbacks that need no I/O or timer have run. Call it from a promise callback. It
 * does not wait for an iteration of the event loop, unless fake timers were installed first.
 */
export function drainMicrotasks(): Promise<void> {
  return new Promise((resolve) => void afterMicrotasks(resolve));
}

/** A spy replaces now() on the instance, but not on its prototype. Bun defines it only on the instance. */
const realPerformance = Object.getPrototypeOf(performance) as Partial<typeof performance>;

/** Monotonic milliseconds. */
export const realNowMs: () => number = realPerformance.now?.bind(performance) ?? performance.now.bind(performance);

/** The milliseconds that the event loop has been idle and active since the process began. */
export function realEventLoopMs(): { readonly idle: number; readonly active: number } {
  return performance.eventLoopUtilization();
}

let dateNow: (() => number) | undefined;

/** Milliseconds since the Unix epoch. A new context has its own Date, which fake timers have not replaced. */
export function realWallMs(): number {
  dateNow ??= runInNewContext('Date.now') as () => number;
  return dateNow();
}
