import type { Runtime, TimerHandle } from '../base/runtime.js';
import { activeTickMs, idleAfterMs, idleTickMs } from './limits.js';

interface PeriodicTask {
  readonly periodMs: number;
  readonly run: () => void;
  dueMs: number;
}

export interface IdleRuntime extends Runtime {
  /** Reports a request. Periodic work then runs at its usual rate. */
  wake(): void;
  readonly isIdle: () => boolean;
}

/**
 * Returns a runtime whose periodic timers share one timer, which slows down while the database is idle. The
 * servers treat the omitted runs like those that a stall makes them miss. A group with one replica has no
 * heartbeats that could be late.
 */
export function createIdleRuntime(base: Runtime): IdleRuntime {
  const tasks = new Set<PeriodicTask>();
  let isIdle = false;
  let hasRequest = true;
  let lastRequestMs = 0;
  const setIdle = (value: boolean): void => {
    isIdle = value;
    ticker.cancel();
    ticker = base.every(isIdle ? idleTickMs : activeTickMs, tick);
  };
  const tick = (): void => {
    const nowMs = base.nowMs();
    if (hasRequest) lastRequestMs = nowMs;
    hasRequest = false;
    if (!isIdle && nowMs - lastRequestMs >= idleAfterMs) setIdle(true);
    for (const task of tasks) {
      // A task runs at the tick that is nearest to its time.
      if (task.dueMs - nowMs > activeTickMs / 2) continue;
      task.dueMs = nowMs + task.periodMs;
      task.run();
    }
  };
  let ticker = base.every(activeTickMs, tick);
  return {
    ...base,
    every: (periodMs, run): TimerHandle => {
      if (periodMs < activeTickMs) return base.every(periodMs, run);
      const task = { periodMs, run, dueMs: base.nowMs() + periodMs };
      tasks.add(task);
      return { cancel: () => void tasks.delete(task) };
    },
    isIdle: () => isIdle,
    wake: () => {
      hasRequest = true;
      if (isIdle) setIdle(false);
    },
  };
}
