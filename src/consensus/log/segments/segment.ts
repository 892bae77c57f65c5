import { assert, must } from '../../../base/assert.js';
import type { Disk, DiskFile } from '../../../base/disk.js';
import {
  emptyFrameBytes,
  encodeSegmentHeader,
  framesOffset,
  headerCopyOffset,
  segmentName,
  segmentSeed,
} from '../format.js';
import { fillSyncBytes, firstSegmentBytes, spareSegmentsMax } from '../limits.js';

const sizeAlignBytes = 4096;
const fillBytes = 1024 * 1024;

/**
 * One segment of the log. Its lifecycle is:
 *
 *   planned ──prepare──▶ ready ──frames──▶ sealed ──collected──▶ spare ──prepare──▶ ready (new number)
 *
 * A planned segment's addresses can be assigned before its file exists. The writer waits for `ready`.
 */
export class Segment {
  readonly sequence: number;
  readonly base: number;
  readonly sizeBytes: number;
  readonly seed: number;
  file: DiskFile | null = null;
  ready: Promise<void> = Promise.resolve();
  /** The offset of the next frame. */
  tail = framesOffset;
  /** The bytes of live entries in this segment. */
  liveBytes = 0;
  /** The number of groups whose newest record is in this segment. */
  lastRecordCount = 0;
  #readers = 0;
  #idleWaiters: (() => void)[] = [];

  constructor(sequence: number, base: number, sizeBytes: number, seed: number) {
    this.sequence = sequence;
    this.base = base;
    this.sizeBytes = sizeBytes;
    this.seed = seed;
  }

  /** The first address after the segment. */
  get end(): number {
    return this.base + this.sizeBytes;
  }

  /** The bytes available for frames, excluding the space reserved for the seal. */
  get freeBytes(): number {
    return this.sizeBytes - emptyFrameBytes - this.tail;
  }

  get needed(): boolean {
    return this.liveBytes > 0 || this.lastRecordCount > 0;
  }

  openFile(): DiskFile {
    return must(this.file, 'file of a ready segment');
  }

  /** Reads from the segment (see DiskFile.read). The file is not recycled while a read is in progress. */
  async read(address: number, bytes: number, into?: Buffer): Promise<Buffer> {
    this.#readers++;
    try {
      return await this.openFile().read(address - this.base, bytes, into);
    } finally {
      this.#readers--;
      if (this.#readers === 0) for (const wake of this.#idleWaiters.splice(0)) wake();
    }
  }

  /** Resolves when no read is in progress. */
  idle(): Promise<void> {
    if (this.#readers === 0) return Promise.resolve();
    return new Promise((resolve) => this.#idleWaiters.push(resolve));
  }
}

/** The segments of a log, ordered by number and address, with the live bytes of each. */
export class SegmentTable {
  readonly list: Segment[] = [];
  liveBytes = 0;
  /** The bytes of all entries ever added. A relocated entry is counted again. */
  addedBytes = 0;
  /** The total size of all segments. */
  sizeBytes = 0;
  /** Cached lookups: the segment last returned by find(), and the one last returned by findNew(). */
  #hit: Segment | null = null;
  #newest: Segment | null = null;

  get first(): Segment {
    return must(this.list[0], 'first segment');
  }

  get last(): Segment {
    return must(this.list.at(-1), 'last segment');
  }

  /** Bytes for frames in all segments but the last. */
  get sealedBytes(): number {
    return this.sizeBytes - this.last.sizeBytes - (this.list.length - 1) * framesOffset;
  }

  push(segment: Segment): void {
    const last = this.list.at(-1);
    assert(last === undefined || (last.end <= segment.base && last.sequence < segment.sequence), 'segments ascend');
    this.list.push(segment);
    this.sizeBytes += segment.sizeBytes;
  }

  shift(): Segment {
    return this.#detachSegment(must(this.list.shift(), 'first segment'));
  }

  pop(): Segment {
    return this.#detachSegment(must(this.list.pop(), 'last segment'));
  }

  #detachSegment(segment: Segment): Segment {
    if (this.#hit === segment) this.#hit = null;
    if (this.#newest === segment) this.#newest = null;
    this.sizeBytes -= segment.sizeBytes;
    return segment;
  }

  find(address: number): Segment | undefined {
    const hit = this.#hit;
    if (hit !== null && address >= hit.base && address < hit.end) return hit;
    for (let i = this.list.length - 1; i >= 0; i--) {
      const segment = must(this.list[i], 'segment');
      if (address >= segment.base) {
        if (address >= segment.end) return undefined;
        this.#hit = segment;
        return segment;
      }
    }
    return undefined;
  }

  addLive(address: number, bytes: number): void {
    this.#findNew(address).liveBytes += bytes;
    this.liveBytes += bytes;
    this.addedBytes += bytes;
  }

  removeLive(address: number, bytes: number): void {
    const segment = must(this.find(address), 'segment of a live entry');
    segment.liveBytes -= bytes;
    this.liveBytes -= bytes;
    assert(segment.liveBytes >= 0, 'live bytes are not negative');
  }

  /** Updates the counts when the address of a group's newest record changes. Address 0 means none. */
  moveLastRecord(from: number, to: number): void {
    if (to !== 0) {
      const target = this.#findNew(to);
      if (from >= target.base && from < target.end && from !== 0) return;
      target.lastRecordCount++;
    }
    if (from !== 0) must(this.find(from), 'segment of a last record').lastRecordCount--;
  }

  /** Finds the segment of a newly written address, which is nearly always the same as last time. */
  #findNew(address: number): Segment {
    const newest = this.#newest;
    if (newest !== null && address >= newest.base && address < newest.end) return newest;
    this.#newest = must(this.find(address), 'segment of a new record');
    return this.#newest;
  }
}

/**
 * Creates, recycles and deletes segment files, one operation at a time and in order. A new file is filled
 * with zeros and synced before it becomes a segment, so syncing a frame never has to record a new size or new
 * extents. A rename adds a file to the log or removes it, and is synced before anything relies on it.
 */
export class SegmentFiles {
  /** Recycled segment files. They are open and have the configured size. */
  readonly spares: { readonly name: string; readonly file: DiskFile }[] = [];
  /** The size of the segments that were removed from the log but are not yet recycled or deleted. */
  recyclingBytes = 0;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly logId: Buffer;
  readonly #segmentBytes: number;
  #chain: Promise<void> = Promise.resolve();

  constructor(disk: Disk, directory: string, logId: Buffer, segmentBytes: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.logId = logId;
    this.#segmentBytes = segmentBytes;
  }

  /** The size of the files outside the log: spares and segments that are being recycled. */
  get overheadBytes(): number {
    return this.spares.length * this.#segmentBytes + this.recyclingBytes;
  }

  /**
   * Plans the segment after `previous`, large enough for `frameBytes`, and starts creating its file. Up to the
   * configured size, it is as large as `previous`, or twice as large with `grows`.
   */
  plan(previous: Segment | null, frameBytes: number, { grows = false } = {}): Segment {
    const sequence = (previous?.sequence ?? 0) + 1;
    const wantedBytes = Math.max(firstSegmentBytes, (previous?.sizeBytes ?? 0) * (grows ? 2 : 1));
    const size = Math.max(Math.min(wantedBytes, this.#segmentBytes), sizeOfSegmentWith(frameBytes));
    const segment = new Segment(sequence, previous?.end ?? 0, size, segmentSeed(this.logId, sequence));
    segment.ready = this.#enqueue(() => this.#prepare(segment));
    return segment;
  }

  /** The largest size that the segment for a frame of this length can have. */
  sizeFor(frameBytes: number): number {
    return Math.max(this.#segmentBytes, sizeOfSegmentWith(frameBytes));
  }

  /** Turns an obsolete segment's file into a spare, or deletes it. */
  recycle(segment: Segment): Promise<void> {
    this.recyclingBytes += segment.sizeBytes;
    return this.#enqueue(async () => {
      await segment.idle();
      const file = segment.openFile();
      const name = segmentName(segment.sequence, 'log');
      segment.file = null;
      if (segment.sizeBytes === this.#segmentBytes && this.spares.length < spareSegmentsMax) {
        const spare = this.#spareName();
        await this.#disk.rename(this.path(name), this.path(spare));
        this.spares.push({ name: spare, file });
      } else {
        await file.close();
        await this.#disk.unlink(this.path(name));
      }
      await this.#disk.syncDirectory(this.#directory);
      this.recyclingBytes -= segment.sizeBytes;
    });
  }

  dropSpares(): Promise<void> {
    if (this.spares.length === 0) return Promise.resolve();
    return this.#enqueue(async () => {
      for (const { name, file } of this.spares.splice(0)) {
        await file.close();
        await this.#disk.unlink(this.path(name));
      }
      await this.#disk.syncDirectory(this.#directory);
    });
  }

  /** Waits until no file operation is running, then closes the spares. */
  async close(): Promise<void> {
    await this.#enqueue(async () => {
      for (const spare of this.spares.splice(0)) await spare.file.close();
    });
  }

  path(name: string): string {
    return `${this.#directory}/${name}`;
  }

  /** Returns an unused name for a spare. It does not use the segment's number, which may be reused. */
  #spareName(): string {
    for (let n = 0; ; n++) {
      const name = segmentName(n, 'spare');
      if (!this.spares.some((spare) => spare.name === name)) return name;
    }
  }

  #enqueue(work: () => Promise<void>): Promise<void> {
    // After a failure, every later operation is skipped and rejects with the same error.
    this.#chain = this.#chain.then(work);
    this.#chain.catch(() => undefined);
    return this.#chain;
  }

  async #prepare(segment: Segment): Promise<void> {
    const spare = segment.sizeBytes === this.#segmentBytes ? this.spares.shift() : undefined;
    const { name, file } = spare ?? (await this.#makeFile(segment));
    const { sequence, base, sizeBytes } = segment;
    const header = encodeSegmentHeader({ logId: this.logId, sequence, base, sizeBytes });
    await file.write([header], 0);
    await file.write([header], headerCopyOffset);
    await file.datasync();
    await this.#disk.rename(this.path(name), this.path(segmentName(sequence, 'log')));
    await this.#disk.syncDirectory(this.#directory);
    assert(segment.file === null, 'a segment is prepared once');
    segment.file = file;
  }

  async #makeFile({ sequence, sizeBytes }: Segment) {
    const name = segmentName(sequence, 'new');
    const file = await this.#disk.open(this.path(name), { create: true });
    const zeros = Buffer.alloc(Math.min(fillBytes, sizeBytes));
    for (let at = 0; at < sizeBytes; at += zeros.length) {
      await file.write([zeros.subarray(0, Math.min(zeros.length, sizeBytes - at))], at);
      if ((at + zeros.length) % fillSyncBytes === 0) await file.datasync();
    }
    await file.datasync();
    return { name, file };
  }
}

function sizeOfSegmentWith(frameBytes: number): number {
  return Math.ceil((framesOffset + frameBytes + emptyFrameBytes) / sizeAlignBytes) * sizeAlignBytes;
}
