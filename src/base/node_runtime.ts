import { randomFillSync } from 'node:crypto';
import { timerDelayMsMax } from './limits.js';
import { realNowMs, realTimers, realWallMs } from './real_time.js';
import type { Runtime, TimerHandle } from './runtime.js';

/** The real clock, timers and randomness of this process. */
export function nodeRuntime(): Runtime {
  return {
    nowMs: realNowMs,
    wallMs: () => Date.now(),
    nextTurn: (fn) => void realTimers.immediate(fn),
    after: (delayMs, fn) => toTimerHandle((due) => realTimers.timeout(clampDelay(delayMs), due), fn),
    every: (periodMs, fn) => toTimerHandle((due) => realTimers.interval(clampDelay(periodMs), due), fn),
    random: pooledRandom(),
  };
}

/** Node.js prints a warning for a delay outside these bounds, such as that of a deadline that has passed. */
function clampDelay(delayMs: number): number {
  return Math.min(Math.max(delayMs, 0), timerDelayMsMax);
}

/** For code that runs in a user's process, where a test may fake Date. Servers read Date.now() directly. */
export function libraryRuntime(): Runtime {
  return { ...nodeRuntime(), wallMs: realWallMs };
}

/**
 * Node.js runs due timers before it reads from sockets. After a stall, a deadline would expire although its
 * response has arrived, and an election would start despite a pending heartbeat. A due timer therefore waits
 * until the I/O of this event loop iteration has been processed.
 */
function toTimerHandle(begin: (due: () => void) => TimerHandle, fn: () => void): TimerHandle {
  let immediate: TimerHandle | undefined;
  const timer = begin(() => {
    immediate = realTimers.immediate(fn);
  });
  return {
    cancel: () => {
      timer.cancel();
      immediate?.cancel();
    },
    unref: () => timer.unref?.(),
  };
}

const randomPoolBytes = 6;

/** Returns floats in [0, 1) from the system's generator. It buffers them, because a call costs microseconds. */
function pooledRandom(): () => number {
  const pool = Buffer.alloc(256 * randomPoolBytes);
  let used = pool.length;
  return () => {
    if (used === pool.length) {
      randomFillSync(pool);
      used = 0;
    }
    const value = pool.readUIntBE(used, randomPoolBytes) / 2 ** (8 * randomPoolBytes);
    used += randomPoolBytes;
    return value;
  };
}
