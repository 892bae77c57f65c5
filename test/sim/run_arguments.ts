import type { Run } from './simulation.js';

/** Returns the command-line arguments (main.ts) for everything but the seed. */
export function toArguments(run: Omit<Run, 'seed'>): string[] {
  const { steps, stores, shards, placementLosses, focus, scenario, without } = run;
  const values = { steps, stores, shards, 'placement-losses': placementLosses, focus, scenario, without };
  return Object.entries(values).flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`, String(value)]));
}
