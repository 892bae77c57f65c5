import { crc32 } from 'node:zlib';
import { assert, must } from '../../base/assert.js';
import { BucketCounts } from '../../base/bucket_counts.js';
import type { Runtime } from '../../base/runtime.js';
import { toError } from '../../base/thrown.js';
import { emptyBuffer } from '../../raft/message.js';
import { varintSize } from '../../net/wire/writer.js';
import {
  LogFrameKind,
  emptyFrameBytes,
  encodeFrame,
  frameAlignBytes,
  frameBytes,
  frameFooterBytes,
  frameHeaderBytes,
  frameOverheadBytes,
} from './format.js';
import { batchBytesBounds, segmentGrowthMs, syncSamplesMax, syncSecondsBounds } from './limits.js';
import { RaftLogError } from './log_error.js';
import { putVarint, tableItemBytesMax } from './record_codec.js';
import type { EntryAccess } from './segmented_group.js';
import type { LogBuffer } from './segments/log_buffer.js';
import type { Segment, SegmentFiles, SegmentTable } from './segments/segment.js';

/** A batch that is being filled, is queued, or is being written. */
export interface WriteBatch {
  readonly segment: Segment;
  readonly offset: number;
  /** The number of the batch, which also identifies its write. */
  readonly sequence: number;
  readonly sinceMs: number;
  /** The offset of the batch's frame in its arena. */
  readonly start: number;
  readonly table: number[];
  frame: Buffer;
}

interface Waiter {
  readonly sequence: number;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/** The durations of the last syncs, for percentiles. */
export class SyncTimes {
  readonly #samplesMs = new Float64Array(syncSamplesMax);
  #count = 0;

  add(durationMs: number): void {
    this.#samplesMs[this.#count % syncSamplesMax] = durationMs;
    this.#count++;
  }

  /** Returns the given quantile of the recent sync durations, or 0 before the first sync. */
  percentile(fraction: number): number {
    const n = Math.min(this.#count, syncSamplesMax);
    if (n === 0) return 0;
    const sorted = this.#samplesMs.slice(0, n).sort();
    return sorted[Math.min(n - 1, Math.floor(n * fraction))] ?? 0;
  }
}

/** The writer's dependencies and callbacks. */
interface WriterParts {
  readonly files: SegmentFiles;
  readonly runtime: Runtime;
  /** Called when all writes up to this number are durable. */
  readonly onSynced: (sequence: number) => void;
  readonly onFailure: (error: Error) => void;
}

/**
 * The log's only writer. It builds batches in memory, at the addresses that they will have on disk, and
 * writes and syncs them one at a time. The next batch fills while the previous one is being written (group
 * commit).
 */
export class LogWriter {
  readonly syncTimes = new SyncTimes();
  readonly syncSeconds = new BucketCounts(syncSecondsBounds);
  readonly batchBytes = new BucketCounts(batchBytesBounds);
  failure: Error | null = null;
  #nextSequence: number;
  readonly #buffer: LogBuffer;
  readonly #table: SegmentTable;
  readonly #parts: WriterParts;
  /** The preallocated segment that will follow the last one in the table. */
  nextSegment: Segment | null;
  /** The segment that is currently being written. Later segments in the table are still empty on disk. */
  writtenSegment: Segment;
  /** The batches waiting to be written, oldest first. Only the last one may be open. */
  readonly #queue: WriteBatch[] = [];
  #open: WriteBatch | null = null;
  #writing: WriteBatch | null = null;
  #startedMs = 0;
  /** When the writer began to fill `writtenSegment`. */
  #rolledAtMs: number;
  /** Sorted by sequence number. */
  readonly #waiters: Waiter[] = [];

  constructor({ buffer, table }: EntryAccess, nextSequence: number, parts: WriterParts) {
    this.#buffer = buffer;
    this.#table = table;
    this.#nextSequence = nextSequence;
    this.#parts = parts;
    this.writtenSegment = table.last;
    this.#rolledAtMs = parts.runtime.nowMs();
    this.nextSegment = parts.files.plan(this.writtenSegment, 0);
  }

  /** True if `bytes` of records fit into the newest segment, even if they need a batch of their own. */
  fits(bytes: number): boolean {
    const open = this.#open;
    const needed = bytes + frameOverheadBytes;
    if (open === null) return needed <= this.#table.last.freeBytes;
    return this.#buffer.pos - open.start + closingBytes(open) + needed <= open.segment.freeBytes;
  }

  /** Returns the batch for the next `bytes` of records, and positions the buffer's cursor for them. */
  reserve(bytes: number): WriteBatch {
    const open = this.#open;
    if (open === null) return this.#begin(bytes);
    const needed = bytes + closingBytes(open);
    const fits = this.#buffer.pos - open.start + needed <= open.segment.freeBytes;
    if (fits && needed <= this.#buffer.freeBytes) return open;
    this.#finish(open);
    return this.#begin(bytes);
  }

  /**
   * Starts writing the oldest batch, unless a write is in progress or the queue is empty. The write is
   * submitted within this call, so the caller's later work, such as sending frames, does not delay it.
   * Returns the number of the write that will make everything reserved so far durable.
   */
  kick(): number {
    try {
      if (this.#writing === null && this.failure === null) this.#writeNext();
    } catch (error) {
      this.fail(error);
    }
    return this.#nextSequence - 1;
  }

  /** Resolves when everything reserved so far is on disk. Writes an empty batch if nothing is waiting. */
  flush(): Promise<void> {
    this.reserve(0);
    return this.synced();
  }

  /** Starts writing, and resolves when everything reserved so far is durable. */
  synced(): Promise<void> {
    const sequence = this.kick();
    if (this.failure !== null) return Promise.reject(this.failure);
    if (this.#writing === null && this.#queue.length === 0) return Promise.resolve();
    return new Promise((resolve, reject) => this.#waiters.push({ sequence, resolve, reject }));
  }

  /** Writes the close mark, which lets recovery distinguish a corrupt last batch from a torn tail. */
  async close(): Promise<void> {
    // Any failure has already been reported.
    await this.synced().catch(() => undefined);
    if (this.failure !== null) return;
    await this.nextSegment?.ready;
    const mark = this.#encodeEmptyFrame(LogFrameKind.close);
    const segment = this.writtenSegment;
    assert(segment === this.#table.last, 'all batches are written');
    // Skip the mark if it would use the space reserved for the seal.
    if (segment.tail + mark.length > segment.sizeBytes - emptyFrameBytes) return;
    await segment.openFile().writeThrough([mark], segment.tail);
  }

  /** Returns true once a write or sync has failed. Nothing is acknowledged after that (INV-24). */
  hasFailed(): boolean {
    return this.failure !== null;
  }

  /** The offset in `writtenSegment` up to which its frames are durable. */
  get durableEnd(): number {
    const pending = this.#writing ?? this.#queue[0];
    return pending?.segment === this.writtenSegment ? pending.offset : this.writtenSegment.tail;
  }

  /** When the oldest batch that is not yet durable was started, or null if all are durable. */
  get pendingSinceMs(): number | null {
    return this.#writing?.sinceMs ?? this.#queue[0]?.sinceMs ?? null;
  }

  #begin(bytes: number): WriteBatch {
    const needed = bytes + frameOverheadBytes;
    const segment = this.#segmentFor(needed);
    const buffer = this.#buffer;
    buffer.beginFrame(segment.base + segment.tail, needed);
    const batch: WriteBatch = {
      segment,
      offset: segment.tail,
      sequence: this.#nextSequence++,
      sinceMs: this.#parts.runtime.nowMs(),
      start: buffer.pos,
      table: [],
      frame: emptyBuffer,
    };
    buffer.pos += frameHeaderBytes;
    this.#open = batch;
    this.#queue.push(batch);
    return batch;
  }

  #segmentFor(bytes: number): Segment {
    let segment = this.#table.last;
    while (segment.freeBytes < bytes) {
      segment = this.nextSegment ?? this.#parts.files.plan(segment, bytes, { grows: true });
      this.nextSegment = null;
      this.#table.push(segment);
    }
    return segment;
  }

  /** Completes the batch's frame by writing its table, checksums, header and footer. */
  #finish(batch: WriteBatch): void {
    assert(batch === this.#open, 'the open batch is the one to finish');
    this.#open = null;
    const { segment, sequence, start, table } = batch;
    const { buffer: b, pos } = this.#buffer;
    let tableBytes = 0;
    for (const id of table) tableBytes += varintSize(id);
    const recordsBytes = pos - start - frameHeaderBytes;
    const totalBytes = frameBytes(recordsBytes, tableBytes);
    const frame = b.subarray(start, start + totalBytes);
    const tableAt = totalBytes - frameFooterBytes - tableBytes;
    frame.fill(0, pos - start, tableAt);
    let at = tableAt;
    for (const id of table) at = putVarint(frame, at, id);
    const recordsCrc = crc32(frame.subarray(frameHeaderBytes, pos - start), segment.seed);
    const firstSegment = this.#table.first.sequence;
    const header = { sequence, firstSegment, kind: LogFrameKind.batch, recordsBytes, tableBytes, recordsCrc };
    encodeFrame(frame, header, segment.seed);
    batch.frame = frame;
    this.#buffer.pos = start + totalBytes;
    segment.tail = batch.offset + totalBytes;
    assert(segment.freeBytes >= 0 && this.#buffer.freeBytes >= 0, 'space remains for the seal record');
  }

  #writeNext(): void {
    const batch = this.#queue.shift();
    if (batch === undefined) return;
    if (batch === this.#open) this.#finish(batch);
    this.#writing = batch;
    if (batch.segment === this.writtenSegment) this.#write(batch);
    else this.#roll(batch).catch(this.fail);
  }

  #write({ segment, frame, offset }: WriteBatch): void {
    this.#startedMs = this.#parts.runtime.nowMs();
    segment.openFile().writeThrough([frame], offset).then(this.#onWritten).catch(this.fail);
  }

  readonly #onWritten = (): void => {
    if (this.failure !== null) return;
    const { segment, offset, frame, sequence } = must(this.#writing, 'the batch that was written');
    const endMs = this.#parts.runtime.nowMs();
    this.syncTimes.add(endMs - this.#startedMs);
    this.syncSeconds.add((endMs - this.#startedMs) / 1_000);
    this.batchBytes.add(frame.length);
    this.#buffer.trim(segment.base + offset + frame.length);
    this.#writing = null;
    this.#writeNext();
    while ((this.#waiters[0]?.sequence ?? Infinity) <= sequence) this.#waiters.shift()?.resolve();
    this.#parts.onSynced(sequence);
  };

  /**
   * Rolls over to the batch's segment and writes the batch. Each new segment must be durable before the
   * previous one is sealed.
   */
  async #roll(batch: WriteBatch): Promise<void> {
    while (this.writtenSegment !== batch.segment) {
      // Looked up each time, since the collector may remove segments from the front meanwhile.
      const list = this.#table.list;
      const next = must(list[list.indexOf(this.writtenSegment) + 1], 'segment after the current one');
      await next.ready;
      const seal = this.#encodeEmptyFrame(LogFrameKind.seal, batch.sequence);
      await this.writtenSegment.openFile().writeThrough([seal], this.writtenSegment.tail);
      this.writtenSegment = next;
    }
    const nowMs = this.#parts.runtime.nowMs();
    const grows = nowMs - this.#rolledAtMs < segmentGrowthMs;
    this.#rolledAtMs = nowMs;
    if (this.nextSegment === null && this.writtenSegment === this.#table.last)
      this.nextSegment = this.#parts.files.plan(this.writtenSegment, 0, { grows });
    this.#write(batch);
  }

  #encodeEmptyFrame(kind: LogFrameKind, sequence = this.#nextSequence): Buffer {
    const b = Buffer.alloc(emptyFrameBytes);
    const seed = this.writtenSegment.seed;
    const firstSegment = this.#table.first.sequence;
    encodeFrame(b, { sequence, firstSegment, kind, recordsBytes: 0, tableBytes: 0, recordsCrc: seed }, seed);
    return b;
  }

  /** Latches the failure: rejects all waiters and notifies the owner once (INV-24). */
  readonly fail = (cause: unknown): void => {
    if (this.failure !== null) return;
    this.failure = new RaftLogError('failed', 'the Raft log failed to write or sync; the process must exit', { cause });
    this.#queue.length = 0;
    this.#open = null;
    for (const waiter of this.#waiters.splice(0)) waiter.reject(this.failure);
    this.#parts.onFailure(toError(cause));
  };
}

/** Returns the maximum size of the batch's table, padding and footer. */
function closingBytes(batch: WriteBatch): number {
  return batch.table.length * tableItemBytesMax + frameFooterBytes + frameAlignBytes;
}
