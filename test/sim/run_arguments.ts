import type { Run } from './simulation.js';

/** Returns the command-line arguments (main.ts) for everything but the seed. */
export function toArguments({ steps, stores, shards, placementLosses, focus, scenario }: Omit<Run, 'seed'>): string[] {
  const values = { steps, stores, shards, 'placement-losses': placementLosses, focus, scenario };
  return Object.entries(values).flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`, String(value)]));
}
