import type { DiskSpaceLevel } from '../src/base/disk.js';
import type { TimerHandle } from '../src/base/runtime.js';
import { SpaceAccount, type SpaceFigures } from '../src/storage/space/account.js';
import { diskWatchMs, reclaimSpaceMs, snapshotPauseMs } from './limits.js';
import type { StoreParts } from './store_parts.js';

/** With less free space than this many reserves, a fast writer could use the margin between two measurements. */
const nearReserves = 8;
/** The disk is then measured this often while writers wait, or while the log grows by a share of the reserve. */
export const nearDiskWatchMs = 100;
const nearGrowthShare = 1 / 64;
/** An urgent collection continues until this many reserves are free, so that writers need not wait again at once. */
const recoveredReserves = 2;
/** While writes wait, the log says so this often. They may begin and cease to wait with every measurement. */
export const waitLogMs = 10_000;

/** What the store does with the state of its disk. */
export interface DiskUsers {
  setLevel(level: DiskSpaceLevel, rejectsWrites: boolean): void;
  /** The snapshots that are being received or installed. */
  stagedBytes(): number;
}

/**
 * Measures the disk for the account of its space (src/storage/space/account.ts), and has the engine collect.
 * A store with a full disk transfers its leaderships and rejects writes and snapshots. If space becomes
 * critical, it also rejects the log entries of shards that have a quorum without it. It continues all other work.
 */
export class DiskWatch {
  totalBytes = 0;
  freeBytes = 0;
  /** Bytes that this store uses. */
  usedBytes = 0;
  readonly #parts: StoreParts;
  readonly #users: DiskUsers;
  readonly #account: SpaceAccount;
  #timers: TimerHandle[] = [];
  #nearTimer: TimerHandle | null = null;
  #level: DiskSpaceLevel = 'enough';
  #rejectsWrites = false;
  /** Whether the last line in the log says that writes wait. */
  #hasLoggedWait = false;
  #nextWaitLogMs = 0;
  #pausedUntilMs = 0;
  #allowsBlobFiles = false;
  #isMeasuring = false;
  #engineBytes = 0;
  /** The end of the Raft log at the last measurement. */
  #measuredAddress = 0;
  /** The calls of Engine.reclaimSpace() that have not resolved. */
  #collections = 0;
  /** True if the last of those calls said that space is low. */
  #isCollectionUrgent = false;

  constructor(parts: StoreParts, users: DiskUsers) {
    this.#parts = parts;
    this.#users = users;
    this.#account = new SpaceAccount(parts.diskReserveBytes);
  }

  async start(): Promise<void> {
    const { runtime } = this.#parts;
    await this.#measure();
    this.#timers = [
      runtime.every(diskWatchMs, () => this.#measureLater()),
      runtime.every(reclaimSpaceMs, () => this.#collect()),
    ];
    this.#collectIfShort();
  }

  stop(): void {
    for (const timer of this.#timers.splice(0)) timer.cancel();
    this.#watchClosely(false);
  }

  /** The account as of the last measurement. */
  get space(): SpaceFigures {
    return this.#account.figures;
  }

  /** It is also false for a while after a snapshot did not fit, because an early retry would fail again. */
  get acceptsReplicas(): boolean {
    const hasSpace = this.#level === 'enough' && this.#account.state === 'enough';
    return hasSpace && this.#parts.runtime.nowMs() >= this.#pausedUntilMs;
  }

  /** Reserves the space of a write. If it returns false, the write must wait for collection or be rejected. */
  reserveWrite(bytes: number): boolean {
    return this.#account.reserveWrite(bytes);
  }

  /** Whether snapshots with `stagedBytes` staged can be installed. With 0, returns whether a new one may start. */
  hasSpaceFor(stagedBytes: number): boolean {
    if (stagedBytes === 0 || this.#level !== 'enough') return this.acceptsReplicas;
    const fits = this.#account.fitsReplicas(stagedBytes);
    if (!fits) this.#pausedUntilMs = this.#parts.runtime.nowMs() + snapshotPauseMs;
    return fits;
  }

  get #isRunning(): boolean {
    return this.#timers.length > 0;
  }

  /** Blob files need the periodic reclaiming of this class. */
  #allowBlobFiles(): void {
    const { engine, logger } = this.#parts;
    if (this.#allowsBlobFiles) return;
    this.#allowsBlobFiles = true;
    engine.allowBlobFiles().catch((error: unknown) => {
      this.#allowsBlobFiles = false;
      if (this.#isRunning) logger.warn({ err: error }, 'cannot enable blob files');
    });
  }

  /** It must follow every measurement, because the account takes a collection that does not run for a failed one. */
  #collectIfShort(): void {
    const isShort = this.#account.state === 'slowed' || this.#account.isLagging;
    if (isShort && (this.#collections === 0 || !this.#isCollectionUrgent)) this.#collect();
  }

  #collect(): void {
    const { engine, logger } = this.#parts;
    const { freeBytes, reservedBytes } = this.space;
    const continues =
      this.#collections > 0 && this.#isCollectionUrgent && freeBytes < recoveredReserves * reservedBytes;
    this.#isCollectionUrgent = continues || this.#account.isLagging || !this.acceptsReplicas;
    this.#collections++;
    void engine
      .reclaimSpace(this.#isCollectionUrgent)
      .catch((error: unknown) => {
        // A failed write stops the store through the engine's own failure callback.
        if (this.#isRunning) logger.warn({ err: error }, 'cannot free the space of deleted rows');
      })
      .then(() => this.#collections--);
  }

  #measureLater(): void {
    if (this.#isMeasuring) return;
    this.#isMeasuring = true;
    void this.#measure()
      .catch((error: unknown) => {
        if (this.#isRunning) this.#parts.logger.warn({ err: error }, 'cannot read the free disk space');
      })
      .then(() => (this.#isMeasuring = false));
  }

  async #measure(): Promise<void> {
    this.#allowBlobFiles();
    const { disk, engine, raftLog, runtime, dataDirectory } = this.#parts;
    const account = this.#account;
    const before = { writtenBytes: account.writtenBytes, isCollecting: this.#collections > 0 };
    this.#measuredAddress = raftLog.endAddress;
    // The engine replies after its earlier writes, so the free space includes them.
    await this.#measureEngine();
    const { freeBytes, totalBytes } = await disk.space(dataDirectory);
    this.totalBytes = totalBytes;
    this.freeBytes = freeBytes;
    this.usedBytes = this.#engineBytes + raftLog.stats().diskBytes;
    account.update({
      ...before,
      nowMs: runtime.nowMs(),
      totalBytes,
      freeBytes,
      usedBytes: this.usedBytes,
      engine: engine.stats.space,
      segmentBytes: raftLog.segmentBytes,
      stagedBytes: this.#users.stagedBytes(),
    });
    this.#announce();
    if (!this.#isRunning) return;
    this.#collectIfShort();
    this.#watchClosely(freeBytes < nearReserves * account.figures.reservedBytes);
  }

  /** After a failure the last figures remain, because the writers' margin must still follow the disk. */
  async #measureEngine(): Promise<void> {
    try {
      this.#engineBytes = await this.#parts.engine.diskBytes();
    } catch (error) {
      if (!this.#isRunning) throw error;
      this.#parts.logger.warn({ err: error }, 'cannot measure the files of the engine');
    }
  }

  #watchClosely(isNear: boolean): void {
    const { runtime, raftLog } = this.#parts;
    if (!isNear) {
      this.#nearTimer?.cancel();
      this.#nearTimer = null;
      return;
    }
    this.#nearTimer ??= runtime.every(nearDiskWatchMs, () => {
      const { state, figures } = this.#account;
      const hasGrown = raftLog.endAddress - this.#measuredAddress > nearGrowthShare * figures.reservedBytes;
      if (hasGrown || (state !== 'full' && !this.#account.hasMargin)) this.#measureLater();
    });
  }

  #announce(): void {
    const { raftLog, logger, diskReserveBytes } = this.#parts;
    const { state, figures, level: diskLevel } = this.#account;
    const { underPressure, diskBytes, diskBytesMax, liveBytes } = raftLog.stats();
    const level = diskLevel === 'enough' && underPressure ? 'full' : diskLevel;
    const rejectsWrites = state === 'full' || underPressure;
    const isChanged = level !== this.#level || rejectsWrites !== this.#rejectsWrites;
    const waits = state === 'slowed' && !rejectsWrites;
    const nowMs = this.#parts.runtime.nowMs();
    if (!isChanged && (waits ? nowMs < this.#nextWaitLogMs : !this.#hasLoggedWait)) return;
    this.#hasLoggedWait = waits;
    if (waits) this.#nextWaitLogMs = nowMs + waitLogMs;
    if (state === 'full')
      logger.error(
        { room: level, ...figures, diskReserveBytes },
        'the disk is nearly full: writes are rejected until space is freed',
      );
    else if (underPressure)
      logger.error(
        { diskBytes, diskBytesMax, liveBytes },
        'the Raft log is near its size limit: writes are rejected until it is compacted',
      );
    else if (state === 'slowed') logger.warn(figures, 'the disk is nearly full: writes wait while space is freed');
    else logger.info({ freeBytes: figures.freeBytes }, 'the disk has free space again: writes are accepted');
    if (!isChanged) return;
    this.#level = level;
    this.#rejectsWrites = rejectsWrites;
    this.#users.setLevel(level, rejectsWrites);
  }
}
