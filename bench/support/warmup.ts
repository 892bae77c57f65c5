import { warmupTurnSeconds } from './limits.js';

/** Runs each system for `seconds` in total, in turns. */
export async function warmUp<T>(
  systems: readonly T[],
  seconds: number,
  run: (system: T, seconds: number) => Promise<unknown>,
): Promise<void> {
  for (let left = seconds; left > 0; left -= warmupTurnSeconds) {
    for (const system of systems) await run(system, Math.min(left, warmupTurnSeconds));
  }
}
