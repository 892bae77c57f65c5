/**
 * The account of a store's disk space. Everything that needs space reserves it here before it starts.
 *
 *     ├── live ──┼─ dead ─┼─ pinned ─┼── other programs ──┼── margin ──┼────────── reserved ──────────┤
 *                                                           writes      staged   collection   need
 *
 * - The need is for work that cannot wait: the next flush, RocksDB's own compactions, and a segment of the Raft
 *   log. The engine reports its part (space_keeper.ts), and starts no collection that would use a flush's space.
 * - The reserve adds the room for one step of collection, so that a full disk can recover. It is at least the
 *   configured size. An incoming replica adds what it has staged, because its installation writes that again.
 * - Writes use the margin, which each measurement renews. It is small while collection lags. Without one, only a
 *   limited amount of small writes is accepted.
 *
 * The account has these states:
 *
 *     enough ──no margin──▶ slowed ──collection rests, or cannot free enough in time──▶ full
 *        ▲                   │  ▲                                                        │
 *        │                   │  └────────────collection will free enough─────────────────┤
 *        └─────a margin──────┴─────────────────────a margin with hysteresis──────────────┘
 *
 * A store therefore rejects writes only after it has collected what it can, which gives the promise in limits.ts.
 * This file has no clock and does no I/O. store/disk_watch.ts measures the disk and acts on the state.
 */
import type { DiskSpaceLevel } from '../../base/disk.js';
import {
  followerReserveShare,
  hysteresisShare,
  lagDiskShare,
  lagPaceShare,
  slowing,
  smallWrites,
  spacePromise,
  writeCopies,
} from './limits.js';

/** Where the space of a store's disk is. Live, dead and pinned bytes add up to the bytes that the store uses. */
export interface SpaceFigures {
  /** The size of the file system. Other programs may use a part of it. */
  readonly totalBytes: number;
  /** The free space of the file system, which includes `reservedBytes`. */
  readonly freeBytes: number;
  /** The store's files, except for their dead and pinned bytes. It includes the Raft log. */
  readonly liveBytes: number;
  /** Deleted and replaced data that collection can free. */
  readonly deadBytes: number;
  /** Deleted and replaced data that open snapshots keep on the disk. */
  readonly pinnedBytes: number;
  /** The free space that is set aside for the store's own work. Writes are rejected if no more is free. */
  readonly reservedBytes: number;
}

/** The engine's part of the account. */
export interface EngineSpace {
  readonly deadBytes: number;
  readonly pinnedBytes: number;
  /** The most that flushes and compactions may add to the files before they delete their inputs. */
  readonly workBytes: number;
  /** What one step of collection needs in addition. */
  readonly collectionBytes: number;
}

export const noEngineSpace: EngineSpace = { deadBytes: 0, pinnedBytes: 0, workBytes: 0, collectionBytes: 0 };

export interface Measurement {
  readonly nowMs: number;
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** The files of the engine and of the Raft log. */
  readonly usedBytes: number;
  readonly engine: EngineSpace;
  /** The size of the next file of the Raft log. */
  readonly segmentBytes: number;
  /** The snapshots that are being received or installed. */
  readonly stagedBytes: number;
  /** The value of SpaceAccount.writtenBytes before the disk was measured. */
  readonly writtenBytes: number;
  /** True if the engine was still collecting before the disk was measured. */
  readonly isCollecting: boolean;
}

export type SpaceState = 'enough' | 'slowed' | 'full';

export class SpaceAccount {
  figures: SpaceFigures = {
    totalBytes: 0,
    freeBytes: 0,
    liveBytes: 0,
    deadBytes: 0,
    pinnedBytes: 0,
    reservedBytes: 0,
  };
  state: SpaceState = 'enough';
  /** True while writers get only a share of the room, so that collection can catch up. */
  isLagging = false;
  /** The bytes of all writes that were reserved. */
  writtenBytes = 0;
  /** The configured minimum of the reserve. With 0, no write is slowed or rejected. */
  readonly #reserveBytesMin: number;
  /** The value of writtenBytes at which the margin is used up. */
  #writtenBytesMax = Infinity;
  /** What small writes may still use until the next measurement that finds a margin. */
  #smallBytesLeft = 0;
  /** The free space beyond the reserve, without regard to incoming replicas. */
  #spareBytes = 0;
  #isCritical = false;
  /** Set while there is no margin. `sinceMs` is when that began, or when collection was last expected to end it. */
  #shortage: { readonly sinceMs: number; readonly wasFull: boolean } | null = null;

  constructor(reserveBytesMin: number) {
    this.#reserveBytesMin = reserveBytesMin;
    this.#renewSmallWrites();
  }

  /** What the Raft host may accept. At `critical`, entries from other stores would use the need. */
  get level(): DiskSpaceLevel {
    if (this.#isCritical && this.state !== 'enough') return 'critical';
    return this.state === 'full' ? 'full' : 'enough';
  }

  get hasMargin(): boolean {
    return this.state === 'enough' && this.writtenBytes <= this.#writtenBytesMax;
  }

  /** Reserves the space of a write. The last one may exceed the margin, so that a large one cannot starve. */
  reserveWrite(bytes: number): boolean {
    if (!this.hasMargin) {
      if (this.level !== 'enough' || bytes > Math.min(smallWrites.bytesMax, this.#smallBytesLeft)) return false;
      this.#smallBytesLeft -= bytes;
    }
    this.writtenBytes += bytes;
    return true;
  }

  /** Whether snapshots of this size can be installed. The last measurement may not include their staged files. */
  fitsReplicas(stagedBytes: number): boolean {
    return 2 * stagedBytes <= this.#spareBytes;
  }

  update(measurement: Measurement): void {
    const { totalBytes, freeBytes, usedBytes, engine, segmentBytes, stagedBytes } = measurement;
    const pinnedBytes = Math.min(engine.pinnedBytes, usedBytes);
    const deadBytes = Math.min(engine.deadBytes, usedBytes - pinnedBytes);
    const liveBytes = usedBytes - pinnedBytes - deadBytes;
    const bytesMin = this.#reserveBytesMin;
    const needBytes = engine.workBytes + segmentBytes;
    const slackBytes = Math.max(engine.collectionBytes, followerReserveShare * bytesMin);
    const ownBytes = bytesMin === 0 ? 0 : Math.ceil(Math.max(bytesMin, needBytes + slackBytes));
    this.figures = { totalBytes, freeBytes, liveBytes, deadBytes, pinnedBytes, reservedBytes: ownBytes + stagedBytes };
    this.#spareBytes = freeBytes - ownBytes;
    if (bytesMin === 0) return;
    this.#isCritical = freeBytes < Math.max(bytesMin / 2, needBytes) * (this.#isCritical ? 1 + hysteresisShare : 1);
    const marginBytes = this.#measureMargin(measurement.isCollecting);
    this.#writtenBytesMax = measurement.writtenBytes + marginBytes / writeCopies;
    this.#changeState(marginBytes, measurement);
  }

  #measureMargin(isCollecting: boolean): number {
    const { totalBytes, freeBytes, liveBytes, deadBytes, reservedBytes } = this.figures;
    const excessBytes = Math.max(0, deadBytes - (spacePromise.liveFactor - 1) * liveBytes);
    const lagBytes = isCollecting ? Math.min(excessBytes, lagDiskShare * totalBytes) : 0;
    const hysteresisBytes = this.#shortage?.wasFull === true ? hysteresisShare * reservedBytes : 0;
    const roomBytes = freeBytes - reservedBytes;
    this.isLagging = lagBytes > 0 && roomBytes < lagBytes;
    const pacedBytes = roomBytes > 0 ? Math.max(roomBytes - lagBytes, lagPaceShare * roomBytes) : roomBytes;
    return Math.min(pacedBytes, roomBytes - hysteresisBytes);
  }

  #renewSmallWrites(): void {
    this.#smallBytesLeft = smallWrites.reserveShare * this.#reserveBytesMin;
  }

  #changeState(marginBytes: number, { nowMs, isCollecting }: Measurement): void {
    if (marginBytes >= 0) {
      this.#shortage = null;
      this.state = 'enough';
      this.#renewSmallWrites();
      return;
    }
    // The dead bytes are an estimate, which can run out before the collection has freed them.
    const willFreeEnough = isCollecting && this.figures.deadBytes >= -marginBytes;
    const sinceMs = willFreeEnough ? nowMs : (this.#shortage?.sinceMs ?? nowMs);
    const isPatient = this.state !== 'full' && nowMs - sinceMs < (isCollecting ? slowing.msMax : slowing.msMin);
    this.state = isPatient || willFreeEnough ? 'slowed' : 'full';
    this.#shortage = { sinceMs, wasFull: this.#shortage?.wasFull === true || this.state === 'full' };
  }
}
