/**
 * Binary search for the first index below `count` at which a monotonic predicate holds. Returns `count` if
 * there is none.
 */
export function firstIndex(count: number, holds: (index: number) => boolean): number {
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Counts the leading items that pass a test. No later item may pass it. */
export function countLeading<T>(items: readonly T[], passes: (item: T) => boolean): number {
  return firstIndex(items.length, (index) => !passes(items[index] as T));
}
