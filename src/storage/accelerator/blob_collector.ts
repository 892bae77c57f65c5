import { HiddenBytes } from '../rocksdb/hidden_bytes.js';
import type { SpaceCollector, CollectorSpace, Room, Surroundings } from '../space/collector.js';
import {
  countEfficient,
  countRelocatable,
  countWorthwhile,
  measureCost,
  measureSmallestStep,
  relocationRounds,
  sum,
  sumFiles,
} from '../space/costs.js';
import { collection as limits } from '../space/limits.js';
import type { BlobStore, DataFiles } from './accelerator.js';
import { CompactionGuard, type FileSurvey } from './compaction_guard.js';

interface Totals {
  readonly tableBytes: number;
  readonly allBytes: number;
  readonly garbageBytes: number;
  /** The bytes of all files with large values. A push moves those of table files into blob files. */
  readonly largeBytes: number;
}

interface Push {
  /** The levels that it has yet to pass. */
  levelsLeft: number;
  /** True if RocksDB has not been told about the current level yet. */
  isPending: boolean;
  /** releasedBytes() at its start. */
  readonly mark: number;
}

/** A relocation ends when `lastFile` is gone. */
interface Relocation {
  readonly lastFile: number;
  /** True if it was chosen while space was low, and may thus be too costly otherwise. */
  readonly isUrgent: boolean;
}

/**
 * The collector of a database with the accelerator. RocksDB does the work in its compactions, but its own
 * policy copies live values all the time, and frees nothing once the writes have ended.
 *
 * 1. Pushing down. RocksDB learns that a row is dead only when a compaction joins it with the later write.
 *    Tombstones and references are small, so they may never cause one. The collector therefore has the upper
 *    levels compacted when much was released, and at a low rate otherwise.
 * 2. Relocation. RocksDB deletes a blob file once all its values are dead. While there is much garbage, the
 *    collector has it copy the live values of the oldest files, as few at a time as is efficient. The copy must
 *    fit, and must free a share of what it copies. It waits for open views, which would keep the old files, and
 *    for a while for replicas that leave the store, whose values it would copy in vain.
 */
export class BlobCollector implements SpaceCollector {
  readonly #store: BlobStore;
  readonly #around: Surroundings;
  readonly #guard: CompactionGuard;
  #survey: FileSurvey | null = null;
  readonly #hidden = new HiddenBytes({ tables: [], blobs: [] });
  /** writes() and the time at the start of the last push. Without a push, an earlier run may have released bytes. */
  #pushed: { readonly writes: number | null; readonly atMs: number };
  #push: Push | null = null;
  /** True if a push has begun since space became low. */
  #hasPushedUrgently = false;
  /** releasedBytes() when it had last grown much, and the time of that. */
  #released = { bytes: 0, atMs: -Infinity };
  #relocation: Relocation | null = null;
  /** The share of the files that RocksDB relocates, or NaN if a change of it has failed. */
  #share = 0;
  /** The bytes that RocksDB may copy with that share before it frees any. */
  #copyBytes = 0;
  /** The newest view that was open when the relocation began to wait for views. */
  #awaitedView: number | null = null;
  /** The number of files that the last merge left. */
  #mergedFiles = 0;
  /** largeRanges() when it last changed, the time of that change, and the time since the one before. */
  #removal = { count: 0, atMs: -Infinity, gapMs: Infinity };
  /** When the relocation that is waiting became due, and the size of all files then. */
  #waiting: { readonly sinceMs: number; readonly bytes: number } | null = null;

  /** RocksDB runs `compactionSlots` compactions at the same time. */
  constructor(store: BlobStore, around: Surroundings, compactionSlots = 1) {
    this.#store = store;
    this.#around = around;
    this.#guard = new CompactionGuard(store, around, compactionSlots);
    this.#pushed = { writes: null, atMs: around.nowMs() };
  }

  allowsFlush(): boolean {
    return this.#guard.allowsFlush;
  }

  async measure(room: Room): Promise<CollectorSpace> {
    if (this.#survey === null || !this.#guard.isAmple(room)) this.#survey = await this.#guard.check();
    const { files, compactionBytes } = this.#survey;
    this.#hidden.update(files, this.#around.releasedBytes());
    const largestBlobBytes = files.blobs.reduce((most, { bytes }) => Math.max(most, bytes), 0);
    const stepBytes = Math.max(
      measureSmallestStep(files),
      relocationRounds * largestBlobBytes + measureTableCopy(files),
    );
    return {
      hiddenBytes: this.#hidden.bytes,
      compactionBytes,
      collectionBytes: Math.max(stepBytes, this.#copyBytes),
    };
  }

  async step(isSpaceLow: boolean): Promise<boolean> {
    // Read first, so that the list includes the result of a compaction that ends in between.
    const isBusy = this.#around.isBusy();
    let survey = (this.#survey = await this.#guard.check());
    const totals = addUp(survey.files);
    this.#hidden.update(survey.files, this.#around.releasedBytes());
    this.#noteReleases(totals);
    this.#hasPushedUrgently &&= isSpaceLow;
    this.#updateRelocation(survey.files, totals, isSpaceLow);
    await this.#relocate(survey);
    if (survey.room.bytes < 0) return survey.room.unfinishedBytes > 0;
    if (this.#push === null && this.#isPushDue(totals, isSpaceLow)) {
      this.#startPush(survey.files, isSpaceLow);
      survey = this.#survey = await this.#guard.flush();
    }
    if (survey.oversized !== null) {
      // The files may move to another level, and lose RocksDB's marks.
      if (this.#push !== null) this.#push = { ...this.#push, levelsLeft: countLevels(survey.files), isPending: true };
      return this.#guard.shrink(survey);
    }
    const wasPushing = this.#push !== null;
    await this.#continuePush(survey.files, isBusy);
    // A push that has ended may be followed by another.
    return wasPushing || this.#share > 0 || (isSpaceLow && isBusy);
  }

  #isPushDue(totals: Totals, isSpaceLow: boolean): boolean {
    const { tableBytes, allBytes, garbageBytes, largeBytes } = totals;
    const { hiddenShare, deadShare, bytesMin } = isSpaceLow ? limits.scarce : limits.ample;
    const [hiddenBytes, nowMs] = [this.#hidden.bytes, this.#around.nowMs()];
    const hasLargeValues = allBytes > 0 && largeBytes >= deadShare * allBytes;
    if (hiddenBytes >= Math.max(bytesMin, hiddenShare * allBytes, deadShare * allBytes - garbageBytes)) {
      // While small entries are being deleted, RocksDB's own compactions free them at a lower cost.
      return isSpaceLow || hasLargeValues || nowMs - this.#released.atMs >= limits.quietMs;
    }
    // A flush is all that smaller deletions need (space_reclaimer.ts), but only a push can make room for it.
    if (isSpaceLow && !this.allowsFlush() && hiddenBytes >= bytesMin) return true;
    if (isSpaceLow && this.#pushed.writes === null && allBytes > 0) return true;
    // The estimate misses some of the large values that were written before the engine was opened.
    if (!hasLargeValues || this.#around.writes() === this.#pushed.writes) return false;
    if (isSpaceLow && !this.#hasPushedUrgently && tableBytes <= limits.scarce.gainShare * allBytes) return true;
    const intervalMs = Math.max(limits.pushIntervalMsMin, tableBytes / limits.pushBytesPerMs);
    return nowMs - this.#pushed.atMs >= intervalMs;
  }

  #startPush(files: DataFiles, isSpaceLow: boolean): void {
    this.#push = { levelsLeft: countLevels(files), isPending: true, mark: this.#hidden.mark };
    this.#pushed = { writes: this.#around.writes(), atMs: this.#around.nowMs() };
    this.#hasPushedUrgently = isSpaceLow;
  }

  async #continuePush({ tables }: DataFiles, isBusy: boolean): Promise<void> {
    const push = this.#push;
    if (push === null || (isBusy && !push.isPending)) return;
    const lastLevel = tables.at(-1)?.level ?? 0;
    const hasArrived = tables.every(({ level }) => level === 0 || level === lastLevel);
    if (!push.isPending && (hasArrived || --push.levelsLeft === 0)) {
      this.#hidden.notePushed(push.mark);
      this.#push = null;
      return;
    }
    await this.#store.pushDown();
    push.isPending = false;
  }

  #noteReleases({ allBytes }: Totals): void {
    const [count, bytes, atMs] = [this.#around.largeRanges(), this.#around.releasedBytes(), this.#around.nowMs()];
    if (count !== this.#removal.count) this.#removal = { count, atMs, gapMs: atMs - this.#removal.atMs };
    if (bytes - this.#released.bytes >= limits.ample.hiddenShare * allBytes) this.#released = { bytes, atMs };
  }

  #updateRelocation({ blobs }: DataFiles, { allBytes, garbageBytes }: Totals, isSpaceLow: boolean): void {
    const { startShare, stopShare, gainShare, bytesMin } = isSpaceLow ? limits.scarce : limits.ample;
    if (this.#relocation !== null) {
      const isComplete = (blobs[0]?.number ?? Infinity) > this.#relocation.lastFile;
      if (!isComplete && (isSpaceLow || !this.#relocation.isUrgent)) return;
      if (this.#mergedFiles === Infinity) this.#mergedFiles = blobs.length;
      this.#relocation = null;
    }
    // Each flush with one large value adds a file, and RocksDB keeps them all open.
    const filesMax = Math.max(limits.smallFilesMax + allBytes / limits.smallFileBytes, 2 * this.#mergedFiles);
    const isMerging = !isSpaceLow && blobs.length > filesMax;
    const wantedBytes = (garbageBytes - stopShare * allBytes) / (1 - stopShare);
    const hasGarbage = garbageBytes >= Math.max(bytesMin, startShare * allBytes);
    const worthwhile = hasGarbage ? countWorthwhile(blobs, gainShare, wantedBytes) : 0;
    const last = blobs[(isMerging ? blobs.length : worthwhile) - 1];
    if (last !== undefined && !isSpaceLow && this.#waitForRemovals(allBytes)) return;
    this.#waiting = null;
    if (last === undefined) return;
    this.#relocation = { lastFile: last.number, isUrgent: isSpaceLow };
    if (isMerging) this.#mergedFiles = Infinity;
  }

  /** Returns true if a relocation that is due should not start yet. */
  #waitForRemovals(allBytes: number): boolean {
    const { gapMs, waitMsMax, growthShare } = limits.removals;
    const nowMs = this.#around.nowMs();
    const { sinceMs, bytes } = (this.#waiting ??= { sinceMs: nowMs, bytes: allBytes });
    const areRemovalsOngoing = Math.max(this.#removal.gapMs, nowMs - this.#removal.atMs) < gapMs;
    return areRemovalsOngoing && nowMs - sinceMs < waitMsMax && allBytes <= (1 + growthShare) * bytes;
  }

  /** Returns the bytes of values that may be copied. The account then keeps them from the writers. */
  #reserveCopy({ files, room, oversized }: FileSurvey): number {
    const views = this.#around.views();
    const [oldestView] = views;
    if (this.#relocation === null || oldestView === undefined) this.#awaitedView = null;
    else this.#awaitedView ??= views.at(-1) ?? null;
    if (oversized !== null) return -1;
    const bytes = room.bytes + room.unfinishedBytes - measureTableCopy(files);
    if (oldestView === undefined) return bytes;
    if (oldestView <= (this.#awaitedView ?? Infinity)) return -1;
    // Views that overlap without a gap must not stop collection forever. They get half of the margin to pin.
    return (bytes - room.reservedBytes - room.pinnedBytes) / 2;
  }

  async #relocate(survey: FileSurvey): Promise<void> {
    const { blobs } = survey.files;
    const lastFile = this.#relocation?.lastFile ?? 0;
    const chosen = blobs.filter(({ number }) => number <= lastFile);
    const fitting = Math.min(chosen.length, countRelocatable(blobs, this.#reserveCopy(survey)));
    const wanted = Math.min(fitting, countEfficient(survey.files));
    const current = Math.floor(this.#share * blobs.length);
    // Each change syncs RocksDB's options, so a similar share is kept.
    const isKept = wanted === 0 ? this.#share === 0 : 2 * current >= wanted && current <= Math.min(fitting, 2 * wanted);
    const reached = blobs.slice(0, relocationRounds * (isKept ? current : wanted));
    this.#copyBytes = sum(reached, (blob) => blob.bytes - blob.garbageBytes);
    if (isKept) return;
    const share = wanted === 0 ? 0 : Math.min(1, (wanted + 0.5) / blobs.length);
    this.#share = NaN;
    await this.#store.relocateOldest(share);
    this.#share = share;
  }
}

function addUp({ blobs, tables }: DataFiles): Totals {
  const [tableBytes, blobBytes] = [sumFiles(tables), sumFiles(blobs)];
  return {
    tableBytes,
    allBytes: tableBytes + blobBytes,
    largeBytes: blobBytes + sumFiles(tables.filter(({ hasLargeValues }) => hasLargeValues)),
    garbageBytes: sum(blobs, (blob) => blob.garbageBytes),
  };
}

/** Level 0 and the level into which it is compacted may be empty now. */
function countLevels({ tables }: DataFiles): number {
  return new Set(tables.map(({ level }) => level).filter((level) => level > 0)).size + 1;
}

/** A relocation rewrites the table files that refer to its values, one at a time. */
function measureTableCopy({ tables, fileBytes }: DataFiles): number {
  const largestBytes = tables.reduce((most, { bytes, oldestBlob }) => Math.max(most, oldestBlob > 0 ? bytes : 0), 0);
  return measureCost(largestBytes, fileBytes);
}
