import { getHeapStatistics } from 'node:v8';
import { realEventLoopMs } from '../src/base/real_time.js';
import { readResidentBytes } from '../src/base/resident_memory.js';
import { measureMemory } from '../src/server/machine_memory.js';
import { capacitySampleMs, spareCapacityShare } from './limits.js';

/** Returns a function that says whether this process has the CPU time and the memory for more clients. */
export function measureSpareCapacity(): () => boolean {
  const { memoryBytes } = measureMemory();
  let previous = realEventLoopMs();
  let hasSpare = true;
  return () => {
    const now = realEventLoopMs();
    const [idle, active] = [now.idle - previous.idle, now.active - previous.active];
    if (idle + active < capacitySampleMs) return hasSpare;
    previous = now;
    const utilization = active / (idle + active);
    const heap = getHeapStatistics();
    const shares = [utilization, heap.used_heap_size / heap.heap_size_limit, readResidentBytes() / memoryBytes];
    hasSpare = Math.max(...shares) < spareCapacityShare;
    return hasSpare;
  };
}
