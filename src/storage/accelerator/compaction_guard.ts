import type { Room, Surroundings } from '../space/collector.js';
import {
  type Compaction,
  findJoined,
  listCompactions,
  measureCost,
  measureSmallestStep,
  sum,
  sumFiles,
} from '../space/costs.js';
import { compactionSizes as sizes } from '../space/limits.js';
import type { BlobStore, DataFiles, RankedTable } from './accelerator.js';

/** The state of the files at one check. */
export interface FileSurvey {
  readonly files: DataFiles;
  readonly room: Room;
  /** What the largest compactions that may run together have yet to write. */
  readonly compactionBytes: number;
  /** The first compaction that does not fit. RocksDB starts none while there is one. */
  readonly oversized: Compaction | null;
}

/**
 * Keeps RocksDB's compactions within the free space.
 *
 * A small file of tombstones or references can overlap the whole next level, which its compaction rewrites at
 * once. With little room, RocksDB therefore cuts new files at the borders of the files below them. If an older
 * file is still too wide, the guard pauses compactions and splits that file within its level. Level 0 cannot be
 * split, so its files move to an empty level first.
 *
 * The engine opens its database with compactions paused, and the first check resumes them.
 */
export class CompactionGuard {
  /** False if a file in level 0 would start a compaction that does not fit. */
  allowsFlush = true;
  readonly #store: BlobStore;
  readonly #around: Pick<Surroundings, 'room' | 'views'>;
  /** The compactions that RocksDB runs at the same time. */
  readonly #slots: number;
  /** The size of new table files with which the database was opened. */
  #ampleFileBytes: number | undefined;
  #isTight = false;
  /** True while a flush must not start a compaction. */
  #isFlushing = false;
  /** The files that cannot be split further. */
  #finest = new Set<number>();
  #lastCheck: Promise<unknown> = Promise.resolve();

  constructor(store: BlobStore, around: Pick<Surroundings, 'room' | 'views'>, slots: number) {
    this.#store = store;
    this.#around = around;
    this.#slots = slots;
  }

  /** True if any compaction fits, so that no check is needed. */
  isAmple({ bytes, listedBytes }: Room): boolean {
    return !this.#isTight && bytes >= this.#measureAmpleRoom(listedBytes + sizes.level0Bytes);
  }

  /** Lists the files, and limits, pauses or resumes compactions. Checks run one after the other. */
  check(): Promise<FileSurvey> {
    const check = (): Promise<FileSurvey> => this.#check();
    return (this.#lastCheck = this.#lastCheck.then(check, check));
  }

  /** Flushes the write buffer, and resolves once its file is in level 0. */
  async flush(): Promise<FileSurvey> {
    this.#isFlushing = true;
    try {
      if (this.#isTight) await this.check();
      await this.#store.flush();
    } finally {
      this.#isFlushing = false;
    }
    return this.check();
  }

  /** Makes the oversized compaction smaller. Returns false if nothing can be done until more space is free. */
  async shrink({ files, room, oversized }: FileSurvey): Promise<boolean> {
    const [table] = oversized?.tables ?? [];
    if (oversized === null || table === undefined) return false;
    // A compaction that began before the pause may free its inputs.
    if (files.tables.some(({ isCompacting }) => isCompacting)) return true;
    const fits = (tables: readonly RankedTable[]): boolean =>
      measureCost(sumFiles(tables), sizes.tightFileBytes) <= room.bytes;
    if (table.level === 0) {
      const tables = oversized.tables.filter((_, at) => fits(oversized.tables.slice(0, at + 1)));
      const firstLevel = files.tables.find((other) => other.level > 0)?.level ?? files.levels;
      if (tables.length === 0 || firstLevel === 1) return false;
      // On their way through a second empty level, RocksDB cuts the files at the borders of the first full one.
      await this.#store.rewrite(tables, Math.max(1, firstLevel - 2), sizes.tightFileBytes);
      return true;
    }
    const joined = findJoined(files, table);
    // An open view would keep the old file, and leaves so little room that the pieces would be tiny.
    if (oversized.isSmallest || !fits(joined) || this.#around.views().length > 0) return false;
    await this.#split(files, joined);
    return true;
  }

  async #split(before: DataFiles, joined: readonly RankedTable[]): Promise<void> {
    const [bytes, level] = [sumFiles(joined), joined[0]?.level ?? 0];
    const hasFewRows = (tables: readonly RankedTable[]): boolean => sum(tables, ({ rows }) => rows) <= sizes.finestRows;
    // A cut by size cannot separate joined files, or a range tombstone from the distant rows beside it.
    const isLast = bytes <= sizes.finestBytes || (joined.length > 1 && hasFewRows(joined));
    const pieceBytes = isLast ? 0 : Math.min(sizes.tightFileBytes, Math.ceil(bytes / sizes.pieces));
    if (!(await this.#store.rewrite(joined, level, pieceBytes))) return;
    const after = await this.#store.listFiles();
    const old = new Set(before.tables.map(({ number }) => number));
    const pieces = after.tables.filter((table) => table.level === level && !old.has(table.number));
    const isFinest = (piece: RankedTable): boolean => {
      const group = findJoined(after, piece);
      return isLast || (group.length > 1 ? !hasFewRows(group) : pieces.length === 1);
    };
    const kept = after.tables.filter(({ number }) => this.#finest.has(number));
    this.#finest = new Set([...kept, ...pieces.filter(isFinest)].map(({ number }) => number));
  }

  async #check(): Promise<FileSurvey> {
    const listed = await this.#store.listFiles();
    const room = this.#around.room();
    const [tableBytes, blobBytes] = [sumFiles(listed.tables), sumFiles(listed.blobs)];
    const { unfinishedBytes } = room;
    const roomBytes = room.bytes + unfinishedBytes;
    // A flush leaves only references to large values in its table file.
    const bufferedBytes = listed.bufferedBytes * (blobBytes === 0 ? 1 : tableBytes / (tableBytes + blobBytes));
    // Each change syncs RocksDB's options, so the way back needs more room.
    const isTight = roomBytes < (this.#isTight ? 1.5 : 1) * this.#measureAmpleRoom(tableBytes + bufferedBytes);
    const ampleFileBytes = (this.#ampleFileBytes ??= listed.fileBytes);
    const fileBytes = isTight ? Math.min(ampleFileBytes, sizes.tightFileBytes) : ampleFileBytes;
    const files = { ...listed, fileBytes };
    const compactions = listCompactions(files, bufferedBytes, this.#finest);
    const stepBytes = measureSmallestStep(files);
    const fits = (compaction: Compaction): boolean => !isTight || this.#fits(compaction, roomBytes, stepBytes);
    this.allowsFlush = compactions.slice(0, 1).every(fits);
    const oversized = compactions.find((compaction) => compaction.tables.length > 0 && !fits(compaction)) ?? null;
    const isPaused = oversized !== null || (this.#isFlushing && isTight);
    if (isTight !== this.#isTight || isPaused !== listed.isPaused) {
      await this.#store.limitCompactions({ bytes: isTight ? sizes.tightBytes : sizes.ampleBytes, fileBytes, isPaused });
      this.#isTight = isTight;
    }
    // RocksDB cuts its files so that a larger overlap comes only from range tombstones.
    const bytesMax = measureCost(sizes.ampleBytes, fileBytes);
    const costs = compactions.map((one) => (one.level === 0 || fits(one) ? Math.min(one.costBytes, bytesMax) : 0));
    const largest = costs.sort((a, b) => b - a).slice(0, this.#slots);
    const compactionBytes = Math.max(0, largest.reduce((a, b) => a + b, 0) - unfinishedBytes);
    return { files, room, compactionBytes, oversized };
  }

  /** The account keeps the room of level 0 free. Other compactions leave half of it to the writers if they can. */
  #fits({ level, costBytes, isSmallest }: Compaction, roomBytes: number, stepBytes: number): boolean {
    const isPinned = this.#around.views().length > 0;
    if (level === 0) return costBytes <= roomBytes / (isPinned ? 2 : 1);
    const shareBytes = roomBytes / this.#slots;
    if (isPinned) return costBytes <= shareBytes / sizes.pinnedCompactions;
    const isSmall = isSmallest || costBytes <= 2 * stepBytes;
    return costBytes <= shareBytes / (isSmall ? 1 : 2);
  }

  #measureAmpleRoom(tableBytes: number): number {
    const costBytes = measureCost(
      Math.min(tableBytes, this.#slots * sizes.ampleBytes),
      this.#ampleFileBytes ?? Infinity,
    );
    return 2 * costBytes;
  }
}
