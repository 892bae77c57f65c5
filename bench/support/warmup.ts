import { compilerTurnSeconds, warmCompilationsPerSecondMax, warmupTurnSeconds } from './limits.js';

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

/**
 * Runs each case in turns until V8 has stopped compiling for it, but at most for `secondsMax`. `run` returns
 * the compilations per second, or null for a case without V8, which runs as long as any other.
 * Returns the cases that were still compiling at the limit.
 */
export async function warmUpUntilCompiled<T>(
  cases: readonly T[],
  secondsMax: number,
  run: (one: T, seconds: number) => Promise<number | null>,
): Promise<T[]> {
  const compiling = new Set(cases);
  const withoutV8 = new Set<T>();
  for (let left = secondsMax; left > 0 && compiling.size > 0; left -= compilerTurnSeconds) {
    for (const one of cases.filter((each) => compiling.has(each) || withoutV8.has(each))) {
      const perSecond = await run(one, Math.min(left, compilerTurnSeconds));
      if (perSecond === null) withoutV8.add(one);
      if (perSecond === null || perSecond <= warmCompilationsPerSecondMax) compiling.delete(one);
    }
    if (withoutV8.size === cases.length) throw new Error('no process has recorded a compilation of V8');
  }
  return [...compiling];
}
