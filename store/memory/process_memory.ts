import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { BufferCollector } from '../../src/storage/buffer_collector.js';
import { allocatorHeadroomBytes, collectionLimits, readerThreadMemory } from './limits.js';

/** Returns the reader threads that a store with this budget may start. */
export function countReaderThreads(memoryBytes: number): number {
  const { firstBytes, eachBytes, threadsMin } = readerThreadMemory;
  return Math.max(threadsMin, Math.floor((memoryBytes - firstBytes) / eachBytes));
}

/** What a store observes and controls of its process. */
export interface ProcessMemory {
  readResidentBytes(): number;
  /** Null if the allocator cannot be controlled. It is called at most once. */
  readonly makeFrugal: (() => void) | null;
}

/**
 * Neither V8 nor the allocator knows the budget, and both keep dead buffers to save time. As the process
 * nears its budget, this makes them give up that memory.
 */
export function watchProcessMemory(runtime: Runtime, memoryBytes: number, own: ProcessMemory): TimerHandle {
  const { share, growthBytes, intervalMs } = collectionLimits;
  const buffers = new BufferCollector(growthBytes, 'major');
  let { makeFrugal } = own;
  return runtime.every(intervalMs, () => {
    const residentBytes = own.readResidentBytes();
    if (memoryBytes - residentBytes < allocatorHeadroomBytes) {
      makeFrugal?.();
      makeFrugal = null;
    }
    if (residentBytes > share * memoryBytes) buffers.check();
  });
}
