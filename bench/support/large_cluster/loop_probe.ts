import { readFileSync } from 'node:fs';
import { PerformanceObserver } from 'node:perf_hooks';
import { isMainThread } from 'node:worker_threads';

/**
 * Preloaded into a server. It measures the CPU time of the event loop thread between two firings of a timer,
 * which excludes the time in which other processes ran. Each message from the parent starts a new period.
 */
export interface LoopUse {
  readonly cpuMs: number;
  readonly stallMs: number;
  /** The longest garbage collection, in elapsed time. */
  readonly collectionMs: number;
}

if (isMainThread) {
  const loopMs = (): number => parseInt(readFileSync(`/proc/self/task/${process.pid}/schedstat`, 'latin1')) / 1e6;
  let [lastMs, sinceMs, stallMs] = [loopMs(), 0, 0];
  const sample = (): void => {
    const nowMs = loopMs();
    stallMs = Math.max(stallMs, nowMs - lastMs);
    lastMs = nowMs;
  };
  let collectionMs = 0;
  new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) collectionMs = Math.max(collectionMs, duration);
  }).observe({ type: 'gc' });
  setInterval(sample, 5).unref();
  process.on('message', () => {
    sample();
    process.send?.({ cpuMs: lastMs - sinceMs, stallMs, collectionMs } satisfies LoopUse);
    [sinceMs, stallMs, collectionMs] = [lastMs, 0, 0];
  });
}
