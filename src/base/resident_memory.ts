import { isSystemError } from './thrown.js';

let lastBytes = 0;

/** Returns the resident memory of the process, or the last result while no descriptor is free to read it. */
export function readResidentBytes(): number {
  try {
    lastBytes = process.memoryUsage.rss();
  } catch (error) {
    if (!isSystemError(error)) throw error;
  }
  return lastBytes;
}
