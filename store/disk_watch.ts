import type { DiskSpaceLevel } from '../src/base/disk.js';
import type { TimerHandle } from '../src/base/runtime.js';
import { blobFileVersion } from '../src/model/cluster_version.js';
import type { SpaceFigures } from '../src/storage/space/account.js';
import { diskWatchMs, reclaimSpaceMs, snapshotPauseMs } from './limits.js';
import type { StoreParts } from './store_parts.js';

/**
 * Monitors free disk space. A store with a full disk transfers its leaderships and rejects writes and
 * snapshots. If space becomes critical, it also rejects the log entries of shards that have a quorum without
 * it. It continues all other work.
 */
export class DiskWatch {
  totalBytes = 0;
  freeBytes = 0;
  /** Bytes that this store uses. */
  usedBytes = 0;
  readonly #parts: StoreParts;
  readonly #setLevel: (level: DiskSpaceLevel) => void;
  #timer: TimerHandle | null = null;
  #reclaimTimer: TimerHandle | null = null;
  #level: DiskSpaceLevel = 'enough';
  #pausedUntilMs = 0;
  #allowsBlobFiles = false;

  constructor(parts: StoreParts, setLevel: (level: DiskSpaceLevel) => void) {
    this.#parts = parts;
    this.#setLevel = setLevel;
  }

  async start(): Promise<void> {
    await this.#check();
    this.#timer = this.#parts.runtime.every(diskWatchMs, () => {
      this.#check().catch((error: unknown) => {
        if (this.#timer !== null) this.#parts.logger.warn({ err: error }, 'cannot read the free disk space');
      });
    });
    this.#reclaimTimer = this.#parts.runtime.every(reclaimSpaceMs, () => {
      this.#parts.engine.reclaimSpace(this.#level !== 'enough').catch((error: unknown) => {
        // A failed write stops the store through the engine's own failure callback.
        if (this.#timer !== null) this.#parts.logger.warn({ err: error }, 'cannot free the space of deleted rows');
      });
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#reclaimTimer?.cancel();
  }

  /** The account as of the last measurement. */
  get space(): SpaceFigures {
    const { totalBytes, freeBytes, usedBytes } = this;
    const { deadBytes, pinnedBytes, workBytes } = this.#parts.engine.stats.space;
    const liveBytes = Math.max(0, usedBytes - deadBytes - pinnedBytes);
    const reservedBytes = Math.max(this.#parts.diskReserveBytes, workBytes);
    return { totalBytes, freeBytes, liveBytes, deadBytes, pinnedBytes, reservedBytes };
  }

  /** It is also false for a while after a snapshot did not fit, because an early retry would fail again. */
  get acceptsReplicas(): boolean {
    return this.#level === 'enough' && this.#parts.runtime.nowMs() >= this.#pausedUntilMs;
  }

  /**
   * Whether snapshots with `stagedBytes` staged can be installed. Installing them writes the same amount
   * again, and the last measurement may not include the staged files. With 0, returns whether a new snapshot
   * may start.
   */
  hasSpaceFor(stagedBytes: number): boolean {
    if (stagedBytes === 0 || this.#level !== 'enough') return this.acceptsReplicas;
    const fits = this.freeBytes - 2 * stagedBytes >= this.#parts.diskReserveBytes;
    if (!fits) this.#pausedUntilMs = this.#parts.runtime.nowMs() + snapshotPauseMs;
    return fits;
  }

  /** Blob files need the periodic reclaiming of this class, which an earlier release would not continue. */
  #allowBlobFiles(): void {
    const { engine, clusterVersion, logger } = this.#parts;
    if (this.#allowsBlobFiles || clusterVersion.current.active < blobFileVersion) return;
    this.#allowsBlobFiles = true;
    engine.allowBlobFiles().catch((error: unknown) => {
      this.#allowsBlobFiles = false;
      if (this.#timer !== null) logger.warn({ err: error }, 'cannot enable blob files');
    });
  }

  async #check(): Promise<void> {
    this.#allowBlobFiles();
    const { disk, engine, raftLog, logger, dataDirectory, diskReserveBytes } = this.#parts;
    const { freeBytes, totalBytes } = await disk.space(dataDirectory);
    this.totalBytes = totalBytes;
    this.freeBytes = freeBytes;
    const log = raftLog.stats();
    this.usedBytes = (await engine.diskBytes()) + log.diskBytes;
    const reserveLeft = freeBytes / Math.max(1, diskReserveBytes);
    const isSpaceLow = diskReserveBytes > 0 && reserveLeft < this.#threshold(1, 'full');
    const critical = diskReserveBytes > 0 && reserveLeft < this.#threshold(0.5, 'critical');
    const level = critical ? 'critical' : isSpaceLow || log.underPressure ? 'full' : 'enough';
    if (level === this.#level) return;
    this.#level = level;
    if (isSpaceLow)
      logger.error(
        { room: level, freeBytes, diskReserveBytes },
        'the disk is nearly full: writes are rejected until space is freed',
      );
    else if (level === 'full') {
      const { diskBytes, diskBytesMax, liveBytes } = log;
      logger.error(
        { diskBytes, diskBytesMax, liveBytes },
        'the Raft log is near its size limit: writes are rejected until it is compacted',
      );
    } else logger.info({ freeBytes }, 'the disk has free space again: writes are accepted');
    this.#setLevel(level);
  }

  /** Adds hysteresis, so that a disk near a threshold does not change state at every check. */
  #threshold(share: number, level: DiskSpaceLevel): number {
    const within = this.#level === level || this.#level === 'critical';
    return within ? share * 1.1 : share;
  }
}
