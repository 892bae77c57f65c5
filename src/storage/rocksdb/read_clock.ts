import { openSync, readSync } from 'node:fs';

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

/**
 * A monotonic clock, in milliseconds, that is paused while this thread waits for a processor. More threads
 * help a read that waits for the disk, and only hurt one that waits for the CPU.
 */
export function readClockMs(): number {
  if (schedstat === undefined) schedstat = openSchedstat();
  if (schedstat === null) return performance.now();
  // The fields are the nanoseconds on a processor, the nanoseconds in the run queue, and the time slices.
  const [, waitedNs = '0'] = text.toString('latin1', 0, readSync(schedstat, text, 0, text.length, 0)).split(' ');
  return performance.now() - Number(waitedNs) / 1e6;
}
