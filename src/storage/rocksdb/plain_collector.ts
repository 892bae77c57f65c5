import type { SpaceCollector, CollectorSpace, Room, Surroundings } from '../space/collector.js';
import { selectOldestQuarter } from './binding_space.js';
import { type FileList, sumBytes } from './file_list.js';
import { ForcedCompactions, type PushProgress } from './forced_compactions.js';
import { HiddenBytes, measureKeptBytes, sumGarbage } from './hidden_bytes.js';
import { type Database, toErrorCode } from './rocksdb_binding.js';

const mib = 1024 * 1024;
/**
 * Shares of all table and blob files. A push needs `deadShare` of dead bytes, of which `hiddenShare` are hidden.
 * A relocation runs from `startShare` of known garbage down to `stopShare`. Neither runs for less than `bytesMin`.
 */
const thresholds = {
  ample: { deadShare: 0.25, hiddenShare: 0.05, startShare: 0.25, stopShare: 0.15, bytesMin: 32 * mib },
  scarce: { deadShare: 0.02, hiddenShare: 0.02, startShare: 0.1, stopShare: 0.1, bytesMin: 8 * mib },
} as const;
/** With ample space, work waits until less than this share was released in this time. Until then RocksDB compacts. */
const quiet = { ms: 4_000, share: 0.05 } as const;
/** The estimate of the live bytes may be too low by this factor. */
const liveMargin = 1.25;
/** A row with the estimate of the hidden bytes, so that it survives a restart. */
const hiddenKey = Buffer.from('\0hidden');
/** The row is rewritten when the estimate has changed by this much. */
const savedBytesStep = 16 * mib;

/**
 * Frees the space of dead values without the accelerator. RocksDB compacts a level only when it is large, so a
 * few small rows in an upper level can hide any number of dead values below them, and it collects blob files only
 * during such compactions. The collector forces these (forced_compactions.ts), but cannot limit their size or
 * RocksDB's own. The account therefore reserves the space of the largest one (binding_space.ts).
 *
 * It waits for open views, which keep dead values. If views overlap without a gap, it waits only for the first
 * ones, and then frees what was released before the remaining ones were opened.
 */
export class PlainCollector implements SpaceCollector {
  readonly #db: Database;
  readonly #around: Surroundings;
  readonly #compactions: ForcedCompactions;
  readonly #hidden: HiddenBytes;
  #push: (PushProgress & { readonly mark: number }) | null = null;
  #isRelocating = false;
  /** A full disk gets one push regardless of the estimate, which a directory may lack. */
  #hasPushed = false;
  /** The value of the row, and the total of released bytes when it was written. */
  #saved: { readonly hiddenBytes: number; readonly releasedBytes: number };
  /** The last time at which much was released, and the total then. */
  #lastRelease: { readonly atMs: number; readonly bytes: number };
  /** The total of released bytes up to which no open view can see the values. */
  #unseenMark = 0;
  /** While views are open: the newest at some time, the total then, and whether all earlier such views are gone. */
  #awaited: { readonly view: number; readonly mark: number; readonly isFirst: boolean } | null = null;

  /** `onTombstone` is told about the tombstones that the collector writes for keys without rows. */
  constructor(db: Database, around: Surroundings, onTombstone: (key: Buffer) => void) {
    this.#db = db;
    this.#around = around;
    this.#compactions = new ForcedCompactions(db, onTombstone);
    this.#saved = { hiddenBytes: readHiddenBytes(db), releasedBytes: 0 };
    this.#hidden = new HiddenBytes(db.listFiles(), this.#saved.hiddenBytes);
    this.#lastRelease = { atMs: around.nowMs(), bytes: 0 };
  }

  allowsFlush(freedBytes: number): boolean {
    const files = this.#observe();
    const { tableCopyBytes } = this.#db.space();
    // One flush more may precede the compaction.
    const blobs = this.#compactions.canRelocate ? selectOldestQuarter(files.blobs, 2) : [];
    const copiedBytes = tableCopyBytes + sumBytes(blobs) - sumGarbage(blobs);
    // A compaction writes only what is live. This lets deletes free a disk that another program has filled.
    const liveBytes = measureKeptBytes(files) - this.#unseenBytes;
    const { bytes, reservedBytes, pinnedBytes } = this.#around.room();
    // A view of `nxtedition` keeps the inputs, so the writers get the other half of the margin.
    const keepsInputs = this.#hasViews && !this.#compactions.canRelocate;
    const roomBytes = keepsInputs ? (bytes - reservedBytes - pinnedBytes) / 2 : bytes;
    return Math.min(copiedBytes, liveMargin * liveBytes) <= roomBytes + freedBytes;
  }

  /** Call it after each write, so that a crash loses little of the estimate. */
  afterWrite(): void {
    if (this.#around.releasedBytes() - this.#saved.releasedBytes < savedBytesStep) return;
    this.#observe();
    this.#save();
  }

  measure({ unfinishedBytes }: Room): Promise<CollectorSpace> {
    this.#observe();
    const found = { hiddenBytes: this.#hidden.bytes, collectionBytes: 0 };
    if (!this.#hasViews || this.#compactions.canRelocate || !this.#around.isBusy()) return Promise.resolve(found);
    // A view of `nxtedition` keeps the inputs of the running compaction, so the next needs space of its own.
    const { compactionBytes } = this.#db.space();
    return Promise.resolve({
      ...found,
      compactionBytes: compactionBytes + Math.max(0, compactionBytes - unfinishedBytes),
    });
  }

  async step(isSpaceLow: boolean): Promise<boolean> {
    // The work in progress may be enough, and another flush could stall writes.
    if (this.#around.isBusy()) return isSpaceLow || this.#push !== null || this.#isRelocating;
    const files = this.#observe();
    if (this.#push !== null && this.#compactions.hasEnded(this.#push, files)) {
      this.#hidden.notePushed(this.#push.mark);
      this.#push = null;
    }
    if (Math.abs(this.#hidden.bytes - this.#saved.hiddenBytes) >= savedBytesStep) this.#save();
    if (this.#awaited?.isFirst === true) return false;
    this.#plan(files, isSpaceLow);
    if ((this.#push === null && !this.#isRelocating) || !this.allowsFlush(0)) return false;
    await (this.#push === null ? this.#compactions.relocate(files) : this.#compactions.continuePush(this.#push, files));
    return true;
  }

  get #hasViews(): boolean {
    return this.#around.views().length > 0;
  }

  /** The hidden bytes that a compaction would drop. */
  get #unseenBytes(): number {
    return Math.max(0, this.#hidden.bytes - (this.#hidden.mark - this.#unseenMark));
  }

  #observeViews(): void {
    const [views, mark, awaited] = [this.#around.views(), this.#hidden.mark, this.#awaited];
    const [oldest, newest] = [views.at(0), views.at(-1)];
    if (oldest === undefined || newest === undefined) {
      this.#unseenMark = mark;
      this.#awaited = null;
    } else if (awaited === null || oldest > awaited.view) {
      this.#unseenMark = awaited?.mark ?? this.#unseenMark;
      this.#awaited = { view: newest, mark, isFirst: awaited === null };
    }
  }

  #observe(): FileList {
    const files = this.#db.listFiles();
    const [atMs, bytes] = [this.#around.nowMs(), this.#around.releasedBytes()];
    this.#hidden.update(files, bytes);
    this.#observeViews();
    if (bytes - this.#lastRelease.bytes > quiet.share * measureKeptBytes(files)) this.#lastRelease = { atMs, bytes };
    return files;
  }

  #save(): void {
    this.#saved = { hiddenBytes: Math.round(this.#hidden.bytes), releasedBytes: this.#hidden.mark };
    const batch = this.#db.newBatch();
    batch.put(hiddenKey, Buffer.from(String(this.#saved.hiddenBytes)));
    batch.write(false);
  }

  #plan({ tables, blobs }: FileList, isSpaceLow: boolean): void {
    const { deadShare, hiddenShare, startShare, stopShare, bytesMin } = thresholds[isSpaceLow ? 'scarce' : 'ample'];
    const allBytes = sumBytes(tables) + sumBytes(blobs);
    const isMuch = (bytes: number, share: number): boolean => bytes >= Math.max(bytesMin, share * allBytes);
    const garbageBytes = this.#compactions.canRelocate ? sumGarbage(blobs) : 0;
    const nowMs = this.#around.nowMs();
    const mayWork = isSpaceLow || nowMs - this.#lastRelease.atMs >= quiet.ms;
    this.#isRelocating = mayWork && isMuch(garbageBytes, this.#isRelocating ? stopShare : startShare);
    const hidesMuch = isMuch(this.#unseenBytes, hiddenShare) && isMuch(this.#unseenBytes + garbageBytes, deadShare);
    const isDue = (mayWork && hidesMuch) || (isSpaceLow && !this.#hasPushed);
    if (this.#push !== null || !isDue) return;
    this.#hasPushed = true;
    this.#push = { mark: this.#unseenMark, flushes: 0, tombstones: 0 };
  }
}

function readHiddenBytes(db: Database): number {
  try {
    return Number(db.getMany([hiddenKey])[0]?.toString() ?? 0);
  } catch (error) {
    // The estimate is not worth a failed start. The reads of other rows report the corruption.
    if (toErrorCode(error) === 'corruption') return 0;
    throw error;
  }
}
