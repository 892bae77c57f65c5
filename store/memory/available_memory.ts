import { formatSize } from '../../src/base/format_size.js';
import type { AvailableMemory } from '../../src/server/machine_memory.js';
import { memoryBytesMin, unconfinedBytesMax } from './limits.js';

/** Says where the budget comes from, for the log. */
export function nameBudgetSource(configuredBytes: number | undefined, { isConfined }: AvailableMemory): string {
  if (configuredBytes !== undefined) return 'memory_bytes';
  return isConfined ? 'control group' : 'machine';
}

/** Returns the budget of each of `stores` stores that share the configured or the available memory. */
export function chooseMemoryBytes(configuredBytes: number | undefined, available: AvailableMemory, stores = 1): number {
  const share = Math.max(memoryBytesMin, Math.floor((configuredBytes ?? available.memoryBytes) / stores));
  const isKnown = configuredBytes !== undefined || available.isConfined;
  return isKnown ? share : Math.min(share, unconfinedBytesMax);
}

/** Converts a text such as 50% to bytes. Returns null unless it is above 0% and at most 100%. */
export function parseMemoryShare(text: string, { memoryBytes }: AvailableMemory): number | null {
  const percent = Number(/^(\d+(?:\.\d+)?) ?%$/.exec(text)?.[1]);
  return percent > 0 && percent <= 100 ? Math.floor((memoryBytes * percent) / 100) : null;
}

/** Returns a warning if the configured budget exceeds the available memory, and otherwise null. */
export function describeExcessBudget(configuredBytes: number | undefined, available: AvailableMemory): string | null {
  if (configuredBytes === undefined || configuredBytes <= available.memoryBytes) return null;
  const limit = available.isConfined ? 'the control group allows' : 'the machine has';
  const problem = `memory_bytes is ${formatSize(configuredBytes)}, but ${limit} only ${formatSize(available.memoryBytes)}`;
  return `${problem}, so the store may be killed under load: lower it, or give a percentage such as 50%`;
}
