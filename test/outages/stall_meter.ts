import { nowMs } from './clock.js';

export interface Stall {
  readonly startMs: number;
  readonly stallMs: number;
}

/** A stall can be up to this much longer than reported, and a shorter one is not reported. */
const sampleMs = 20;

/** Reports each stall of this thread's event loop, in elapsed time, for as long as the process lives. */
export function meterStalls(report: (stall: Stall) => void): void {
  let lastMs = nowMs();
  setInterval(() => {
    const startMs = lastMs + sampleMs;
    lastMs = nowMs();
    if (lastMs - startMs >= sampleMs) report({ startMs: Math.round(startMs), stallMs: Math.round(lastMs - startMs) });
  }, sampleMs).unref();
}
