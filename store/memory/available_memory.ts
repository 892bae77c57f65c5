import { totalmem } from 'node:os';
import { unconfinedBytesMax } from './limits.js';

/** The memory that a process may use. */
export interface AvailableMemory {
  readonly memoryBytes: number;
  /** True if that is the limit of its container or control group, and not the size of the machine. */
  readonly isConfined: boolean;
}

export function measureMemory(): AvailableMemory {
  // Without a limit, constrainedMemory() returns 0 or a huge number, depending on the version of Node.js.
  const memoryBytes = Math.min(totalmem(), process.constrainedMemory() || Infinity);
  return { memoryBytes, isConfined: memoryBytes < totalmem() };
}

/** Returns the budget of each of `stores` stores that share the configured or the available memory. */
export function chooseMemoryBytes(configuredBytes: number | undefined, available: AvailableMemory, stores = 1): number {
  const share = Math.floor((configuredBytes ?? available.memoryBytes) / stores);
  const isKnown = configuredBytes !== undefined || available.isConfined;
  return isKnown ? share : Math.min(share, unconfinedBytesMax);
}
