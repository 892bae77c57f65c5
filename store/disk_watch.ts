import type { DiskSpaceLevel } from '../src/base/disk.js';
import type { TimerHandle } from '../src/base/runtime.js';
import { diskWatchMs, reclaimSpaceMs, snapshotPauseMs } from './limits.js';
import type { StoreParts } from './store_parts.js';

/**
 * Watches the free space. A store with a full disk hands its leaderships over and refuses writes and
 * snapshots. In the end it also refuses entries from leaders elsewhere. It goes on with everything else.
 */
export class DiskWatch {
  totalBytes = 0;
  freeBytes = 0;
  /** By this store. */
  usedBytes = 0;
  private readonly parts: StoreParts;
  private readonly setRoom: (room: DiskSpaceLevel) => void;
  private timer: TimerHandle | null = null;
  private reclaimTimer: TimerHandle | null = null;
  private room: DiskSpaceLevel = 'enough';
  private pausedUntilMs = 0;

  constructor(parts: StoreParts, setRoom: (room: DiskSpaceLevel) => void) {
    this.parts = parts;
    this.setRoom = setRoom;
  }

  async start(): Promise<void> {
    await this.look();
    this.timer = this.parts.runtime.every(diskWatchMs, () => {
      this.look().catch((error: unknown) => {
        if (this.timer !== null) this.parts.logger.warn({ err: error }, 'cannot read the free disk space');
      });
    });
    this.reclaimTimer = this.parts.runtime.every(reclaimSpaceMs, () => {
      this.parts.engine.reclaimSpace(this.room !== 'enough').catch((error: unknown) => {
        // A failed write ends the store through the engine's own failure callback.
        if (this.timer !== null) this.parts.logger.warn({ err: error }, 'cannot free the space of deleted rows');
      });
    });
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = null;
    this.reclaimTimer?.cancel();
  }

  /** False also for a while after a snapshot was given up: it would come again at once, and in vain. */
  get takesReplicas(): boolean {
    return this.room === 'enough' && this.parts.runtime.nowMs() >= this.pausedUntilMs;
  }

  /**
   * Whether snapshots of which so much is staged can be installed. That writes as much again, and the last
   * look may have come before the staged files. 0: whether another one may begin.
   */
  hasRoomFor(stagedBytes: number): boolean {
    if (stagedBytes === 0 || this.room !== 'enough') return this.takesReplicas;
    const fits = this.freeBytes - 2 * stagedBytes >= this.parts.diskReserveBytes;
    if (!fits) this.pausedUntilMs = this.parts.runtime.nowMs() + snapshotPauseMs;
    return fits;
  }

  private async look(): Promise<void> {
    const { disk, engine, raftLog, logger, dataDirectory, diskReserveBytes } = this.parts;
    const { freeBytes, totalBytes } = await disk.space(dataDirectory);
    this.totalBytes = totalBytes;
    this.freeBytes = freeBytes;
    const log = raftLog.stats();
    this.usedBytes = (await engine.diskBytes()) + log.diskBytes;
    const reserveLeft = freeBytes / Math.max(1, diskReserveBytes);
    const scarce = diskReserveBytes > 0 && reserveLeft < this.limit(1, 'full');
    const critical = diskReserveBytes > 0 && reserveLeft < this.limit(0.5, 'critical');
    const room = critical ? 'critical' : scarce || log.underPressure ? 'full' : 'enough';
    if (room === this.room) return;
    this.room = room;
    if (scarce) logger.error({ room, freeBytes, diskReserveBytes }, 'the disk is nearly full: writes are refused');
    else if (room === 'full') {
      const { diskBytes, diskBytesMax, liveBytes } = log;
      logger.error({ diskBytes, diskBytesMax, liveBytes }, 'the Raft log is near its size bound: writes are refused');
    } else logger.info({ freeBytes }, 'the disk has free space again: writes are accepted');
    this.setRoom(room);
  }

  /** Hysteresis: a disk at a limit must not change its state at every look. */
  private limit(share: number, room: DiskSpaceLevel): number {
    const within = this.room === room || this.room === 'critical';
    return within ? share * 1.1 : share;
  }
}
