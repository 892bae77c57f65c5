import { openSync, readSync } from 'node:fs';

/**
 * The time as the storage thread and its readers see it. It decides where a page ends and which thread
 * reads, so it is passed in. Only this file may read the real clock.
 */
export interface StorageClock {
  readonly nowMs: () => number;
  /**
   * Like nowMs(), but paused while this thread waits for a processor. More threads help a read that waits
   * for the disk, and only hurt one that waits for the CPU.
   */
  readonly readMs: () => number;
}

export type ClockKind = 'real' | 'stepped';

/** Far below every duration that counts as slow. */
const stepMs = 0.001;

/** A stepped clock advances only when it is read, so no pause of the thread can pass for a slow disk. */
export function createClock(kind: ClockKind): StorageClock {
  if (kind === 'real') return { nowMs: () => performance.now(), readMs: readRealMs };
  let steps = 0;
  const nowMs = (): number => ++steps * stepMs;
  return { nowMs, readMs: nowMs };
}

/** The wall clock is only for comparisons with the times of files. */
export const readFileClockMs = (): number => Date.now();

const text = Buffer.alloc(64);
/** The scheduler's statistics of this thread, or null on a system without them. */
let schedstat: number | null | undefined;

function openSchedstat(): number | null {
  try {
    return openSync('/proc/thread-self/schedstat', 'r');
  } catch {
    // Without the file, a busy processor can pass for a slow disk. That costs time but no correctness.
    return null;
  }
}

function readRealMs(): number {
  if (schedstat === undefined) schedstat = openSchedstat();
  if (schedstat === null) return performance.now();
  // The fields are the nanoseconds on a processor, the nanoseconds in the run queue, and the time slices.
  const [, waitedNs = '0'] = text.toString('latin1', 0, readSync(schedstat, text, 0, text.length, 0)).split(' ');
  return performance.now() - Number(waitedNs) / 1e6;
}
