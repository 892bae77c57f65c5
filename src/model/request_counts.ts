import type { RequestCounts } from '../gen/skerry/v1/activity.js';

export function zeroCounts(): RequestCounts {
  return { reads: 0, writes: 0, readBytes: 0, writtenBytes: 0, lockWaits: 0, lockWaitUs: 0, conflicts: 0 };
}

/** Adds `counts`, multiplied by `factor`, to `sum`. */
export function addCounts(sum: RequestCounts, counts: RequestCounts | undefined, factor = 1): void {
  if (counts === undefined) return;
  sum.reads += counts.reads * factor;
  sum.writes += counts.writes * factor;
  sum.readBytes += counts.readBytes * factor;
  sum.writtenBytes += counts.writtenBytes * factor;
  sum.lockWaits += counts.lockWaits * factor;
  sum.lockWaitUs += counts.lockWaitUs * factor;
  sum.conflicts += counts.conflicts * factor;
}

/** The measures by which shards and keys can be ranked. */
export const rankings = {
  requests: ({ reads, writes }: RequestCounts): number => reads + writes,
  reads: ({ reads }: RequestCounts): number => reads,
  writes: ({ writes }: RequestCounts): number => writes,
  bytes: ({ readBytes, writtenBytes }: RequestCounts): number => readBytes + writtenBytes,
  contention: ({ lockWaits, conflicts }: RequestCounts): number => lockWaits + conflicts,
} as const;

export type Ranking = keyof typeof rankings;

/** Returns up to `count` items with the highest positive scores, highest first. `count` should be small. */
export function selectHighest<T>(items: Iterable<T>, count: number, score: (item: T) => number): T[] {
  const highest: { readonly item: T; readonly value: number }[] = [];
  for (const item of items) {
    const value = score(item);
    if (value <= (highest[count - 1]?.value ?? 0)) continue;
    const at = highest.findIndex((known) => known.value < value);
    highest.splice(at === -1 ? highest.length : at, 0, { item, value });
    if (highest.length > count) highest.pop();
  }
  return highest.map(({ item }) => item);
}
