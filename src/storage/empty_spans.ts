import { BoundedMap } from '../base/bounded_map.js';
import { must } from '../base/assert.js';
import { firstIndex } from '../base/first_index.js';
import { Prng } from '../base/prng.js';
import { retainBytes } from '../base/retain_bytes.js';
import { emptySpansMax, scanCheckpointsMax, scanCheckpointStride, slowStepMs, slowStepsMax } from './limits.js';
import { firstKey, afterAllKeys, type RowRange } from './keys.js';
import { keyAfter } from '../model/encoded_key.js';

/** A range [start, end) that contains no live row. */
interface EmptySpan extends RowRange {
  /** The value of remembering this span, apart from any checkpoints in it. */
  readonly benefit: number;
}

/**
 * The progress of a paused scan. There is no live row between `from`, where the scan started, and `next`. A
 * put in that range rewinds `next`, so the page that the scan returns is consistent at one point in time.
 */
export interface ScanProgress {
  readonly reverse: boolean;
  readonly from: Buffer;
  next: Buffer;
}

/**
 * Tracks where rows were deleted, so that scans can skip tombstones. RocksDB keeps tombstones until
 * compaction, and an iterator skips a run of them in one uninterruptible call. Two structures limit the
 * length of such calls and avoid repeating them:
 *
 * - Scan checkpoints are a sample of about one in scanCheckpointStride deleted keys. A range is read from
 *   checkpoint to checkpoint, and the scan can pause at each one.
 * - Empty spans (`spans`) are ranges that contain a checkpoint and in which a scan found no row. Readers skip
 *   them. They are exact, because every write is recorded here and a put into a span splits it.
 *
 * Keys deleted before a restart have no checkpoints, so a span that was slow to scan twice is also
 * remembered.
 */
export class EmptySpans {
  /** The progress of all paused scans. */
  readonly pausedScans = new Set<ScanProgress>();
  /** The empty spans, sorted and disjoint. */
  #spans: EmptySpan[] = [];
  /**
   * The gap between spans that contained the last put. Puts are nearly sorted, so the next one often does
   * too.
   */
  #gap: RowRange | null = null;
  #checkpoints: Buffer[] = [];
  readonly #slowSteps = new BoundedMap<string, true>(slowStepsMax);
  readonly #prng = new Prng(1);
  #untilCheckpoint = 1;
  #nextVictim = 0;

  get count(): number {
    return this.#spans.length;
  }

  get checkpointCount(): number {
    return this.#checkpoints.length;
  }

  /** Returns a copy of the current spans, for a view that reads the current data later. */
  copy(): EmptySpans {
    const copy = new EmptySpans();
    copy.#spans = this.#spans.slice();
    return copy;
  }

  notePut(key: Buffer): void {
    for (const progress of this.pausedScans) rewind(progress, key);
    if (this.#spans.length === 0) return;
    const gap = this.#gap;
    if (gap !== null && Buffer.compare(key, gap.end) < 0 && Buffer.compare(key, gap.start) >= 0) return;
    const at = this.#spanAt(key);
    const span = this.#spans[at];
    if (span === undefined || Buffer.compare(key, span.end) >= 0) {
      this.#gap = { start: span?.end ?? firstKey, end: this.#spans[at + 1]?.start ?? afterAllKeys };
      return;
    }
    const benefit = span.benefit >> 1;
    const copied = retainBytes(key);
    const parts = [
      { start: span.start, end: copied, benefit },
      { start: retainBytes(keyAfter(key)), end: span.end, benefit },
    ];
    this.#spans.splice(at, 1, ...parts.filter((part) => this.#isWorthKeeping(part)));
    this.#bound();
  }

  /** Records that rows appeared anywhere in a range, without a put for each. */
  noteIngested({ start, end }: RowRange): void {
    for (const progress of this.pausedScans) rewindBefore(progress, start, end);
    this.#spans = this.#spans.flatMap((span) =>
      Buffer.compare(span.end, start) <= 0 || Buffer.compare(end, span.start) <= 0
        ? [span]
        : [
            { ...span, end: retainBytes(start) },
            { ...span, start: retainBytes(end) },
          ].filter((part) => this.#isWorthKeeping(part)),
    );
    this.#bound();
  }

  /** Returns the first part of a range, in scan order, that has no span. `isLast` if no other follows. */
  firstGap({ start, end }: RowRange, reverse: boolean): RowRange & { readonly isLast: boolean } {
    if (reverse) {
      const high = this.skipDown(end);
      const low = this.#spans[countBelow(this.#spans, high, getStart) - 1]?.end ?? start;
      return Buffer.compare(low, start) > 0
        ? { start: low, end: high, isLast: false }
        : { start, end: high, isLast: true };
    }
    const low = this.skipUp(start);
    const high = this.#spans[countUpTo(this.#spans, low, getEnd)]?.start ?? end;
    return Buffer.compare(high, end) < 0 ? { start: low, end: high, isLast: false } : { start: low, end, isLast: true };
  }

  noteDelete(key: Buffer): void {
    if (--this.#untilCheckpoint > 0) return;
    // Sample at random intervals, so that a regular pattern of deletes cannot bias the sample.
    this.#untilCheckpoint = this.#prng.int(1, 2 * scanCheckpointStride - 1);
    const at = countUpTo(this.#checkpoints, key, identity);
    if (this.#checkpoints[at - 1]?.equals(key) === true) return;
    this.#checkpoints.splice(at, 0, retainBytes(key));
    if (this.#checkpoints.length > scanCheckpointsMax)
      this.#checkpoints = this.#checkpoints.filter((_, i) => i % 2 === 0);
  }

  /** Returns the first key at or after `key` that may have a row. */
  skipUp(key: Buffer): Buffer {
    const span = this.#spans[this.#spanAt(key)];
    return span !== undefined && Buffer.compare(key, span.end) < 0 ? span.end : key;
  }

  /** Returns the exclusive upper bound of the keys before `key` that may have a row. */
  skipDown(key: Buffer): Buffer {
    const at = countUpTo(this.#spans, key, getStart) - 1;
    const span = this.#spans[this.#spans[at]?.start.equals(key) === true ? at - 1 : at];
    return span !== undefined && Buffer.compare(key, span.end) <= 0 ? span.start : key;
  }

  /**
   * Returns where one step of a forward scan stops: at the next checkpoint or span after `start`, or at
   * `end`.
   */
  stopUp(start: Buffer, end: Buffer): Buffer {
    const checkpoint = this.#checkpoints[countUpTo(this.#checkpoints, start, identity)];
    const span = this.#spans[countUpTo(this.#spans, start, getStart)]?.start;
    return [checkpoint, span].reduce<Buffer>((a, b) => (b !== undefined && Buffer.compare(b, a) < 0 ? b : a), end);
  }

  /** Like stopUp(), for a reverse scan from `end`. */
  stopDown(start: Buffer, end: Buffer): Buffer {
    const checkpoint = this.#checkpoints[countBelow(this.#checkpoints, end, identity) - 1];
    const span = this.#spans[countBelow(this.#spans, end, getEnd) - 1]?.end;
    return [checkpoint, span].reduce<Buffer>((a, b) => (b !== undefined && Buffer.compare(b, a) > 0 ? b : a), start);
  }

  /** Records that scanning [start, end) found no row. The span is kept if skipping it saves enough time. */
  recordEmpty(start: Buffer, end: Buffer, tookMs: number, hasCheckpoint: boolean): void {
    if (hasCheckpoint && tookMs < iteratorCostMs) {
      // The range has too few tombstones to need checkpoints. Also drop the checkpoint at the end, which may
      // precede a row.
      const first = countBelow(this.#checkpoints, start, identity);
      this.#checkpoints.splice(first, countUpTo(this.#checkpoints, end, identity) - first);
      return;
    }
    const benefit = tookMs >= slowStepMs && !hasCheckpoint && this.#wasSlowBefore(start) ? slowSpanBenefit : 0;
    this.noteRange(start, end, benefit);
  }

  /** Records that [start, end) is empty, after a range delete or a scan. Merges it with adjacent spans. */
  noteRange(start: Buffer, end: Buffer, benefit = slowSpanBenefit): void {
    if (!this.#isWorthKeeping({ start, end, benefit })) return;
    this.#gap = null;
    const first = countBelow(this.#spans, start, getEnd);
    const last = countUpTo(this.#spans, end, getStart);
    const touched = this.#spans.slice(first, last);
    for (const other of touched) benefit += other.benefit;
    const low = touched[0]?.start ?? start;
    const high = touched.at(-1)?.end ?? end;
    this.#spans.splice(first, touched.length, {
      start: Buffer.compare(low, start) < 0 ? low : retainBytes(start),
      end: Buffer.compare(high, end) > 0 ? high : retainBytes(end),
      benefit,
    });
    this.#bound();
  }

  /** Returns true if this step was slow before. A single slow step may be caused by CPU scheduling. */
  #wasSlowBefore(start: Buffer): boolean {
    const name = start.toString('latin1');
    if (this.#slowSteps.delete(name)) return true;
    this.#slowSteps.set(name, true);
    return false;
  }

  #isWorthKeeping({ start, end, benefit }: EmptySpan): boolean {
    if (Buffer.compare(start, end) >= 0) return false;
    return benefit > 0 || countBelow(this.#checkpoints, end, identity) > countBelow(this.#checkpoints, start, identity);
  }

  #bound(): void {
    if (this.#spans.length <= emptySpansMax) return;
    this.#nextVictim = (this.#nextVictim + 1) % this.#spans.length;
    this.#spans.splice(this.#nextVictim, 1);
  }

  /** Returns the index of the last span that starts at or before `key`. */
  #spanAt(key: Buffer): number {
    return countUpTo(this.#spans, key, getStart) - 1;
  }
}

function rewind(progress: ScanProgress, key: Buffer): void {
  const { reverse, from, next } = progress;
  const [start, end] = reverse ? [next, from] : [from, next];
  if (Buffer.compare(key, start) < 0 || Buffer.compare(key, end) >= 0) return;
  progress.next = reverse ? keyAfter(key) : Buffer.from(key);
}

/** Like rewind(), for rows anywhere in [start, end). */
function rewindBefore(progress: ScanProgress, start: Buffer, end: Buffer): void {
  const { reverse, from, next } = progress;
  const [low, high] = reverse ? [next, from] : [from, next];
  if (Buffer.compare(end, low) <= 0 || Buffer.compare(start, high) >= 0) return;
  if (reverse) progress.next = Buffer.compare(end, from) < 0 ? end : from;
  else progress.next = Buffer.compare(start, from) > 0 ? start : from;
}

/** The approximate cost of creating an iterator. A span that is scanned faster is not worth skipping. */
const iteratorCostMs = 0.1;
/** The initial `benefit` of a slow span. It is halved each time the span is split. */
const slowSpanBenefit = 64;

const identity = (key: Buffer): Buffer => key;
const getStart = ({ start }: EmptySpan): Buffer => start;
const getEnd = ({ end }: EmptySpan): Buffer => end;

/** Counts the sorted items whose key is at most `key`. */
function countUpTo<T>(items: readonly T[], key: Buffer, getKey: (item: T) => Buffer): number {
  return firstIndex(items.length, (i) => Buffer.compare(getKey(must(items[i], 'an item')), key) > 0);
}

function countBelow<T>(items: readonly T[], key: Buffer, getKey: (item: T) => Buffer): number {
  return firstIndex(items.length, (i) => Buffer.compare(getKey(must(items[i], 'an item')), key) >= 0);
}
