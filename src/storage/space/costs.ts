/** What compactions and relocations of a database's files cost, and which of them are worth it. It is all pure. */
import type { BlobFile, DataFiles, RankedTable } from '../accelerator/accelerator.js';
import { collection, compactionSizes } from './limits.js';

/** RocksDB preallocates this multiple of the expected size of a table file. */
const preallocationFactor = 1.1;
/**
 * RocksDB relocates a share of the blob files. When that round ends, it starts another with the following files,
 * before it has deleted the first ones and before the collector can stop it. Both rounds must therefore fit.
 */
export const relocationRounds = 2;

/** A compaction that RocksDB may start: all of level 0, or one other file, with their overlap in the next level. */
export interface Compaction {
  readonly level: number;
  /** The files of the upper level. Those of level 0 are listed oldest first, and may be none. */
  readonly tables: readonly RankedTable[];
  readonly costBytes: number;
  /** True if splitting the upper file would not lower the cost. */
  readonly isSmallest: boolean;
}

export function sum<T>(items: readonly T[], measure: (item: T) => number): number {
  return items.reduce((total, item) => total + measure(item), 0);
}

export function sumFiles(files: readonly { readonly bytes: number }[]): number {
  return sum(files, ({ bytes }) => bytes);
}

/** The most that a compaction of `inputBytes` adds to the disk. Its inputs are deleted only at its end. */
export function measureCost(inputBytes: number, fileBytes: number): number {
  return Math.ceil(inputBytes + preallocationFactor * Math.min(inputBytes, fileBytes));
}

/** The cost of the largest compaction that no split can make smaller: that of a few keys within one file. */
export function measureSmallestStep({ tables }: Pick<DataFiles, 'tables'>): number {
  const largestBytes = tables.reduce((most, { level, bytes }) => Math.max(most, level > 0 ? bytes : 0), 0);
  return measureCost(largestBytes + compactionSizes.finestBytes, compactionSizes.tightFileBytes);
}

/**
 * Lists the compactions by ascending level. `bufferedBytes` are about to reach level 0. The files in `finest`
 * cannot be split further. A compaction does not copy the files that its range tombstones cover.
 */
export function listCompactions(files: DataFiles, bufferedBytes: number, finest: ReadonlySet<number>): Compaction[] {
  const levels: RankedTable[][] = Array.from({ length: files.levels }, () => []);
  for (const table of files.tables) levels[table.level]?.push(table);
  const [level0 = []] = levels;
  const level0Bytes = sumFiles(level0) + bufferedBytes + sumFiles(levels[files.baseLevel] ?? []);
  const compactions = [
    { level: 0, tables: level0.toReversed(), costBytes: measureCost(level0Bytes, files.fileBytes), isSmallest: false },
  ];
  for (let level = 1; level + 1 < levels.length; level++) {
    const below = levels[level + 1] ?? [];
    let first = 0;
    for (const table of levels[level] ?? []) {
      while ((below[first]?.lastKey ?? Infinity) < table.firstKey) first++;
      let end = first;
      while ((below[end]?.firstKey ?? Infinity) <= table.lastKey) end++;
      const copiedBytes = sumFiles(below.slice(first, end)) - table.coveredBytes;
      const costBytes = measureCost(table.bytes + copiedBytes, files.fileBytes);
      compactions.push({ level, tables: [table], costBytes, isSmallest: finest.has(table.number) || end - first <= 1 });
    }
  }
  return compactions;
}

/** Returns the table with the neighbours to which range tombstones join it. RocksDB rewrites them only together. */
export function findJoined({ tables }: Pick<DataFiles, 'tables'>, table: RankedTable): RankedTable[] {
  const level = tables.filter((other) => other.level === table.level);
  const touchesNext = (at: number): boolean => (level[at]?.lastKey ?? NaN) === level[at + 1]?.firstKey;
  let first = level.indexOf(table);
  let last = first;
  while (touchesNext(first - 1)) first--;
  while (touchesNext(last)) last++;
  return level.slice(first, last + 1);
}

/**
 * Returns how many of the oldest blob files to relocate, because RocksDB selects them by age alone. They free at
 * least `gainShare` of what they copy. They are the fewest that free `wantedBytes`, or else the most profitable.
 */
export function countWorthwhile(blobs: readonly BlobFile[], gainShare: number, wantedBytes: number): number {
  let [freedBytes, profit] = [0, 0];
  let best = { count: 0, profit: 0 };
  for (const [at, { bytes, garbageBytes }] of blobs.entries()) {
    freedBytes += garbageBytes;
    profit += garbageBytes - gainShare * (bytes - garbageBytes);
    if (profit >= 0 && freedBytes >= wantedBytes) return at + 1;
    if (profit > best.profit) best = { count: at + 1, profit };
  }
  return best.count;
}

/** Returns how many of the oldest blob files RocksDB may relocate in each round. */
export function countRelocatable(blobs: readonly BlobFile[], roomBytes: number): number {
  let liveBytes = 0;
  const count = blobs.findIndex(({ bytes, garbageBytes }) => (liveBytes += bytes - garbageBytes) > roomBytes);
  return count === -1 ? blobs.length : Math.floor(count / relocationRounds);
}

/** Returns how many of the oldest blob files outweigh the table files that a relocation must rewrite for them. */
export function countEfficient({ blobs, tables }: DataFiles): number {
  const referringBytes = new Map<number, number>();
  for (const { oldestBlob, bytes } of tables)
    referringBytes.set(oldestBlob, (referringBytes.get(oldestBlob) ?? 0) + bytes);
  const bytesMin = Math.min(collection.stepBytes, collection.stepShare * sumFiles(blobs));
  let [stepBytes, tableBytes] = [0, 0];
  for (const [at, { number, bytes }] of blobs.entries()) {
    stepBytes += bytes;
    tableBytes += referringBytes.get(number) ?? 0;
    if (stepBytes >= Math.max(bytesMin, collection.stepBytesPerTableByte * tableBytes)) return at + 1;
  }
  return blobs.length;
}
