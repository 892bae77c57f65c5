import { must } from '../base/assert.js';
import { firstIndex } from '../base/first_index.js';
import { Prng } from '../base/prng.js';
import { emptySpansMax, fencesMax, fenceStride, slowStepMs, suspectsMax } from './limits.js';
import { firstKey, pastEveryKey, type RowRange } from './keys.js';
import { keyAfter } from './scan_options.js';

/** [start, end) holds no row. */
interface EmptySpan extends RowRange {
  /** What it is worth to know it, besides the fences in it. */
  readonly worth: number;
}

/**
 * How far a scan has come that goes on later. No row is between `from`, where it began, and `next`: a put
 * there takes `next` back. So the page that it returns shows one point in time.
 */
export interface Passage {
  readonly reverse: boolean;
  readonly from: Buffer;
  next: Buffer;
}

/**
 * Knows where rows were deleted. RocksDB keeps deleted rows until it compacts them away, and an iterator
 * passes over all of them in one call that nothing can interrupt. With this map no call has to pass many of
 * them, and nobody has to pass them again and again:
 *
 *   fences      about one in fenceStride deleted keys. A range is read from fence to fence, and a read may
 *               stop at each
 *   stretches   ranges with a fence in them in which no row was found. They are exact: every write is noted
 *               here, and a write into a stretch divides it. Readers skip them
 *
 * After a restart there are no fences among rows that were deleted before. So a stretch that was slow to pass
 * twice is kept even without a fence.
 */
export class EmptySpans {
  /** Of the scans that go on later. */
  readonly passages = new Set<Passage>();
  /** In order, and apart from each other. */
  private stretches: EmptySpan[] = [];
  /** Around the last put, up to the next stretches. Puts come nearly in order, so the next is there, too. */
  private gap: RowRange | null = null;
  private fences: Buffer[] = [];
  private readonly suspects = new Set<string>();
  private readonly prng = new Prng(1);
  private untilFence = 1;
  private nextVictim = 0;

  get count(): number {
    return this.stretches.length;
  }

  get fenceCount(): number {
    return this.fences.length;
  }

  /** A copy of the present state, for views that read the present data later. */
  copy(): EmptySpans {
    const copy = new EmptySpans();
    copy.stretches = this.stretches.slice();
    return copy;
  }

  notePut(key: Buffer): void {
    for (const passage of this.passages) takeBack(passage, key);
    if (this.stretches.length === 0) return;
    const { gap } = this;
    if (gap !== null && Buffer.compare(key, gap.end) < 0 && Buffer.compare(key, gap.start) >= 0) return;
    const at = this.spanAt(key);
    const stretch = this.stretches[at];
    if (stretch === undefined || Buffer.compare(key, stretch.end) >= 0) {
      this.gap = { start: stretch?.end ?? firstKey, end: this.stretches[at + 1]?.start ?? pastEveryKey };
      return;
    }
    const worth = stretch.worth >> 1;
    const own = Buffer.from(key);
    const parts = [
      { start: stretch.start, end: own, worth },
      { start: keyAfter(own), end: stretch.end, worth },
    ];
    this.stretches.splice(at, 1, ...parts.filter((part) => this.isWorthWhile(part)));
    this.bound();
  }

  noteDelete(key: Buffer): void {
    if (--this.untilFence > 0) return;
    // At random distances, so that a pattern in the deletes does not hide some of them.
    this.untilFence = this.prng.int(1, 2 * fenceStride - 1);
    const at = countUpTo(this.fences, key, same);
    if (this.fences[at - 1]?.equals(key) === true) return;
    this.fences.splice(at, 0, Buffer.from(key));
    if (this.fences.length > fencesMax) this.fences = this.fences.filter((_, i) => i % 2 === 0);
  }

  /** Where the next row from `key` on may be. */
  skipUp(key: Buffer): Buffer {
    const stretch = this.stretches[this.spanAt(key)];
    return stretch !== undefined && Buffer.compare(key, stretch.end) < 0 ? stretch.end : key;
  }

  /** The end of the range in which the last row before `key` may be. */
  skipDown(key: Buffer): Buffer {
    const at = countUpTo(this.stretches, key, startOf) - 1;
    const stretch = this.stretches[this.stretches[at]?.start.equals(key) === true ? at - 1 : at];
    return stretch !== undefined && Buffer.compare(key, stretch.end) <= 0 ? stretch.start : key;
  }

  /** The next fence or stretch after `start`, or `end`: how far to read upwards in one step. */
  stopUp(start: Buffer, end: Buffer): Buffer {
    const fence = this.fences[countUpTo(this.fences, start, same)];
    const stretch = this.stretches[countUpTo(this.stretches, start, startOf)]?.start;
    return [fence, stretch].reduce<Buffer>((a, b) => (b !== undefined && Buffer.compare(b, a) < 0 ? b : a), end);
  }

  /** The same, down from `end`. */
  stopDown(start: Buffer, end: Buffer): Buffer {
    const fence = this.fences[countBelow(this.fences, end, same) - 1];
    const stretch = this.stretches[countBelow(this.stretches, end, endOf) - 1]?.end;
    return [fence, stretch].reduce<Buffer>((a, b) => (b !== undefined && Buffer.compare(b, a) > 0 ? b : a), start);
  }

  /** Reading [start, end) took this long and found no row. It is kept if that saves enough time later. */
  found(start: Buffer, end: Buffer, tookMs: number, hasFence: boolean): void {
    if (hasFence && tookMs < worthMs) {
      // So few deleted rows are not even worth a fence. The fence at the end goes, too: it may stand before a
      // row.
      const first = countBelow(this.fences, start, same);
      this.fences.splice(first, countUpTo(this.fences, end, same) - first);
      return;
    }
    const worth = tookMs >= slowStepMs && !hasFence && this.isSuspect(start) ? slowWorth : 0;
    this.noteRange(start, end, worth);
  }

  /** [start, end) holds no row: it was deleted as a whole, or read. Joins the stretches that it touches. */
  noteRange(start: Buffer, end: Buffer, worth = slowWorth): void {
    if (!this.isWorthWhile({ start, end, worth })) return;
    this.gap = null;
    const first = countBelow(this.stretches, start, endOf);
    const last = countUpTo(this.stretches, end, startOf);
    const touched = this.stretches.slice(first, last);
    for (const other of touched) worth += other.worth;
    const low = touched[0]?.start ?? start;
    const high = touched.at(-1)?.end ?? end;
    this.stretches.splice(first, touched.length, {
      start: Buffer.compare(low, start) < 0 ? low : Buffer.from(start),
      end: Buffer.compare(high, end) > 0 ? high : Buffer.from(end),
      worth,
    });
    this.bound();
  }

  /** True if it was slow before. Once may be chance, because the thread had to wait for the processor. */
  private isSuspect(start: Buffer): boolean {
    const name = start.toString('latin1');
    if (this.suspects.delete(name)) return true;
    if (this.suspects.size >= suspectsMax) this.suspects.clear();
    this.suspects.add(name);
    return false;
  }

  private isWorthWhile({ start, end, worth }: EmptySpan): boolean {
    if (Buffer.compare(start, end) >= 0) return false;
    return worth > 0 || countBelow(this.fences, end, same) > countBelow(this.fences, start, same);
  }

  private bound(): void {
    if (this.stretches.length <= emptySpansMax) return;
    this.nextVictim = (this.nextVictim + 1) % this.stretches.length;
    this.stretches.splice(this.nextVictim, 1);
  }

  /** The last stretch that does not start after `key`. */
  private spanAt(key: Buffer): number {
    return countUpTo(this.stretches, key, startOf) - 1;
  }
}

function takeBack(passage: Passage, key: Buffer): void {
  const { reverse, from, next } = passage;
  const [start, end] = reverse ? [next, from] : [from, next];
  if (Buffer.compare(key, start) < 0 || Buffer.compare(key, end) >= 0) return;
  passage.next = reverse ? keyAfter(key) : Buffer.from(key);
}

/** About what a new iterator costs, milliseconds. What is passed faster is not worth skipping. */
const worthMs = 0.1;
/** The worth of a slow stretch. It is halved at each division. */
const slowWorth = 64;

const same = (key: Buffer): Buffer => key;
const startOf = ({ start }: EmptySpan): Buffer => start;
const endOf = ({ end }: EmptySpan): Buffer => end;

/** How many of the items, which are in order, have a key of at most `key`. */
function countUpTo<T>(items: readonly T[], key: Buffer, keyOf: (item: T) => Buffer): number {
  return firstIndex(items.length, (i) => Buffer.compare(keyOf(must(items[i], 'an item')), key) > 0);
}

function countBelow<T>(items: readonly T[], key: Buffer, keyOf: (item: T) => Buffer): number {
  return firstIndex(items.length, (i) => Buffer.compare(keyOf(must(items[i], 'an item')), key) >= 0);
}
