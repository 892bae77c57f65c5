import { assert, must } from '../base/assert.js';
import { firstIndex } from '../base/first_index.js';
import { Prng } from '../base/prng.js';
import type { RangeSize } from './engine.js';
import {
  sizeBucketsMax,
  sizeNoteStride,
  sizeRecheckKeys,
  sizeRecheckQuestionsMax,
  sizeSmallBucketsMax,
  sizeSmallKeys,
} from './limits.js';

/** A counted part of a range. `next` is where to continue, or null at the end of the range. */
export interface CountedSlice {
  readonly bytes: number;
  readonly keys: number;
  readonly next: Buffer | null;
}

/** Counts from `start` on, up to `slices` times the rows and bytes of a slice. */
export type CountSlice = (start: Buffer, end: Buffer, slices: 1 | 2) => CountedSlice;

/**
 * How well a bucket's size is known:
 *
 * - `unseen`: it was not counted since the engine was opened, so only later writes are known;
 * - `guessed`: it has an estimated share of a larger bucket that was counted;
 * - `counted`: it was counted, and later writes are tracked.
 */
type Knowledge = 'unseen' | 'guessed' | 'counted';

interface Bucket {
  /** The bucket extends from this key to the start of the next bucket. */
  readonly start: Buffer;
  knowledge: Knowledge;
  /** The totals at the last count. */
  keys: number;
  bytes: number;
  /** The writes since the last count, extrapolated from samples. */
  putKeys: number;
  putBytes: number;
  deletedKeys: number;
  /** The factor by which the next recount is delayed, because earlier recounts matched the estimate. */
  trust: number;
  /** The engine-wide write count at the last count. If it is unchanged, the count is still exact. */
  writesThen: number;
  /** The estimates since the last count. A small bucket is recounted after `recheckInterval` of them. */
  questions: number;
  recheckInterval: number;
}

const none = Buffer.alloc(0);

/** A bucket is recounted once its writes exceed this share of its content. */
const churnShareMax = 0.25;
/** A recount whose relative error is at most this doubles the time until the next one. */
const surpriseMin = 0.1;
/** The maximum factor by which recounts are delayed. */
const trustMax = 16;
/** The minimum number of puts needed to estimate the fraction that create new keys. */
const samplePutsMin = 256;

/**
 * Estimates the size of key ranges. Each estimate does a bounded amount of work, and there is no background
 * work.
 *
 * The key space is divided into buckets at the bounds of requested ranges and at the ends of counted slices.
 *
 * - Each estimate counts one slice of the least certain bucket in its range: unseen buckets first, then
 *   guessed ones, then counted ones with many later writes. For the last kind it counts a double slice, since
 *   they may have grown.
 * - It then recounts some small buckets. This is cheap, and a few sampled writes can make them look many
 *   times too large, which would needlessly split a shard that has many of them.
 * - Between counts, a bucket tracks its writes by sampling about one in sizeNoteStride. The intervals are
 *   random so that a regular pattern cannot bias the sample. Recounts calibrate the fraction of puts that
 *   create new keys.
 * - Sampling is unreliable for small buckets: deleting 90 rows may produce one sample or none. They are
 *   therefore recounted periodically as long as there are any writes.
 *
 * A counted range without writes costs nothing, and one whose keys are only overwritten costs little.
 */
export class SizeMap {
  #buckets: Bucket[] = [emptyBucket(none, 'unseen')];
  readonly #countSlice: CountSlice;
  #newShare = 1;
  readonly #prng = new Prng(1);
  #untilNote = 1;
  #writes = 0;

  constructor(countSlice: CountSlice) {
    this.#countSlice = countSlice;
  }

  get bucketCount(): number {
    return this.#buckets.length;
  }

  notePut(key: Buffer, value: Buffer): void {
    this.#writes++;
    if (!this.#isNoted()) return;
    const bucket = this.#bucketOf(key);
    bucket.putKeys += sizeNoteStride;
    bucket.putBytes += sizeNoteStride * (key.length + value.length);
  }

  noteDelete(key: Buffer): void {
    this.#writes++;
    if (!this.#isNoted()) return;
    this.#bucketOf(key).deletedKeys += sizeNoteStride;
  }

  /** Records that [start, end) was deleted. An empty `end` means unbounded. */
  noteRange(start: Buffer, end: Buffer): void {
    if (end.length > 0 && Buffer.compare(start, end) >= 0) return;
    // Enforce the bucket limit here too, because estimate() may never be called.
    if (this.#buckets.length >= sizeBucketsMax) this.#coarsen();
    const { first, last } = this.#cutOut(start, end);
    if (first >= last) return;
    this.#writes++;
    const { start: from } = must(this.#buckets[first], 'a bucket');
    this.#buckets.splice(first, last - first, { ...emptyBucket(from, 'counted'), writesThen: this.#writes });
  }

  estimate(start: Buffer, end: Buffer): RangeSize {
    if (end.length > 0 && Buffer.compare(start, end) >= 0) return { bytes: 0, keys: 0, complete: true };
    let small = this.#recountWorst(start, end, Infinity) ? sizeSmallBucketsMax : 0;
    while (small > 0 && this.#recountWorst(start, end, sizeSmallKeys)) small--;
    this.#recheckSmall(start, end);
    const { first, last } = this.#cutOut(start, end);
    let bytes = 0;
    let keys = 0;
    let complete = true;
    for (let i = first; i < last; i++) {
      const bucket = must(this.#buckets[i], 'a bucket');
      bytes += this.#bytesOf(bucket);
      keys += this.#keysOf(bucket);
      if (bucket.knowledge === 'unseen') complete = false;
    }
    return { bytes: Math.round(bytes), keys: Math.round(keys), complete };
  }

  #isNoted(): boolean {
    if (--this.#untilNote > 0) return false;
    this.#untilNote = this.#prng.int(1, 2 * sizeNoteStride - 1);
    return true;
  }

  /**
   * Counts a slice of the least certain bucket in [start, end). A finite `keysMax` restricts this to buckets
   * that had at most that many keys at their last count. Returns false if nothing was counted.
   */
  #recountWorst(start: Buffer, end: Buffer, keysMax: number): boolean {
    const { first, last } = this.#cutOut(start, end);
    let worst = -1;
    let worstScore = 0;
    for (let i = first; i < last; i++) {
      const bucket = must(this.#buckets[i], 'a bucket');
      const score = this.#estimateUncertainty(bucket);
      const isEligible = keysMax === Infinity || (bucket.knowledge === 'counted' && bucket.keys <= keysMax);
      if (isEligible && score > worstScore) {
        worst = i;
        worstScore = score;
      }
    }
    if (worst < 0) return false;
    if (this.#buckets.length >= sizeBucketsMax) {
      this.#coarsen();
      return false;
    }
    // Include the following uncounted buckets, as far as the slice reaches.
    let to = worst + 1;
    if (this.#buckets[worst]?.knowledge !== 'counted') {
      while (to < last && this.#buckets[to]?.knowledge !== 'counted') to++;
    }
    this.#recount(worst, to);
    return true;
  }

  /** Recounts one small bucket if one is due, because its few samples may have missed large changes. */
  #recheckSmall(start: Buffer, end: Buffer): void {
    const { first, last } = this.#cutOut(start, end);
    let due = -1;
    for (let i = first; i < last; i++) {
      const bucket = must(this.#buckets[i], 'a bucket');
      if (bucket.knowledge !== 'counted' || bucket.keys > sizeRecheckKeys || bucket.writesThen === this.#writes)
        continue;
      if (++bucket.questions >= bucket.recheckInterval && due < 0) due = i;
    }
    if (due >= 0) this.#recount(due, due + 1);
  }

  /** Returns the priority of recounting a bucket, or 0 if its estimate is good enough. */
  #estimateUncertainty(bucket: Bucket): number {
    if (bucket.knowledge === 'unseen') return Number.MAX_VALUE;
    if (bucket.knowledge === 'guessed') return Number.MAX_SAFE_INTEGER + this.#bytesOf(bucket);
    const rowBytes = bucket.keys === 0 ? 0 : bucket.bytes / bucket.keys;
    const churn = bucket.putBytes + bucket.deletedKeys * rowBytes;
    return churn > bucket.bytes * churnShareMax * bucket.trust ? churn : 0;
  }

  /** Counts a slice of buckets [first, last) and replaces the covered part with one counted bucket. */
  #recount(first: number, last: number): void {
    const { start, knowledge } = must(this.#buckets[first], 'a bucket');
    const slice = this.#countSlice(start, this.#endOf(last - 1), knowledge === 'counted' ? 2 : 1);
    const covered = this.#buckets.slice(first, slice.next === null ? last : this.#indexOf(slice.next) + 1);
    if (knowledge === 'counted') this.#learn(must(covered[0], 'a bucket'), slice);
    const trust = knowledge === 'counted' && slice.next === null ? this.#trustIn(covered, slice) : 1;
    const recheckInterval =
      trust === 1 ? 1 : Math.min(sizeRecheckQuestionsMax, 2 * must(covered[0], 'a bucket').recheckInterval);
    const exact = { keys: slice.keys, bytes: slice.bytes, writesThen: this.#writes };
    const counted = { ...emptyBucket(start, 'counted'), ...exact, trust, patience: recheckInterval };
    this.#buckets.splice(first, covered.length, counted);
    if (slice.next === null) return;
    // Estimate the rest of the last bucket as the expected total minus what was counted.
    const rest = emptyBucket(slice.next, covered.at(-1)?.knowledge === 'unseen' ? 'unseen' : 'guessed');
    rest.keys = Math.max(0, covered.reduce((sum, bucket) => sum + this.#keysOf(bucket), 0) - slice.keys);
    rest.bytes = Math.max(0, covered.reduce((sum, bucket) => sum + this.#bytesOf(bucket), 0) - slice.bytes);
    this.#buckets.splice(first + 1, 0, rest);
  }

  /** Returns the delay factor for the next recount, based on the accuracy of the last estimate. */
  #trustIn([bucket, ...others]: readonly Bucket[], { bytes }: CountedSlice): number {
    if (bucket === undefined || others.length > 0) return 1;
    const isSurprise = Math.abs(this.#bytesOf(bucket) - bytes) > surpriseMin * bytes;
    return isSurprise ? 1 : Math.min(trustMax, bucket.trust * 2);
  }

  #learn(bucket: Bucket, slice: CountedSlice): void {
    if (bucket.putKeys < samplePutsMin || bucket.keys === 0) return;
    const share = Math.min(1, Math.max(0, (slice.keys - bucket.keys + bucket.deletedKeys) / bucket.putKeys));
    // A slice that ended early missed some new keys, so it can only raise the estimated fraction.
    if (slice.next === null || share > this.#newShare) this.#newShare += (share - this.#newShare) / 8;
  }

  #keysOf(bucket: Bucket): number {
    return Math.max(0, bucket.keys + this.#shareOf(bucket) * bucket.putKeys - bucket.deletedKeys);
  }

  #bytesOf(bucket: Bucket): number {
    const keys = bucket.keys + bucket.putKeys;
    const rowBytes = keys === 0 ? 0 : (bucket.bytes + bucket.putBytes) / keys;
    return Math.max(0, bucket.bytes + this.#shareOf(bucket) * bucket.putBytes - bucket.deletedKeys * rowBytes);
  }

  #shareOf(bucket: Bucket): number {
    return bucket.keys === 0 ? 1 : this.#newShare;
  }

  /** Returns the buckets that cover exactly [start, end), splitting those that cross its bounds. */
  #cutOut(start: Buffer, end: Buffer): { first: number; last: number } {
    const first = this.#cutAt(start);
    return { first, last: end.length === 0 ? this.#buckets.length : this.#cutAt(end) };
  }

  /** Ensures that a bucket starts at `key` and returns its index. A split halves the bucket's totals. */
  #cutAt(key: Buffer): number {
    const at = this.#indexOf(key);
    const bucket = must(this.#buckets[at], 'a bucket');
    if (bucket.start.equals(key)) return at;
    const knowledge = bucket.knowledge === 'unseen' ? 'unseen' : 'guessed';
    const right = emptyBucket(Buffer.from(key), knowledge);
    for (const field of ['keys', 'bytes', 'putKeys', 'putBytes', 'deletedKeys'] as const) {
      right[field] = bucket[field] / 2;
      bucket[field] /= 2;
    }
    bucket.knowledge = knowledge;
    this.#buckets.splice(at + 1, 0, right);
    return at + 1;
  }

  /** Merges adjacent pairs of buckets, which halves their number and preserves the totals. */
  #coarsen(): void {
    const joined: Bucket[] = [];
    for (let i = 0; i < this.#buckets.length; i += 2) {
      const left = must(this.#buckets[i], 'a bucket');
      const right = this.#buckets[i + 1];
      joined.push(left);
      if (right === undefined) continue;
      for (const field of ['keys', 'bytes', 'putKeys', 'putBytes', 'deletedKeys'] as const) left[field] += right[field];
      if (right.knowledge === 'unseen') left.knowledge = 'unseen';
      else if (right.knowledge === 'guessed' && left.knowledge === 'counted') left.knowledge = 'guessed';
    }
    assert(joined.length < this.#buckets.length, 'fewer buckets than before');
    this.#buckets = joined;
  }

  #endOf(at: number): Buffer {
    return this.#buckets[at + 1]?.start ?? none;
  }

  #bucketOf(key: Buffer): Bucket {
    return must(this.#buckets[this.#indexOf(key)], 'a bucket');
  }

  /** Returns the index of the bucket that contains `key`. */
  #indexOf(key: Buffer): number {
    return (
      firstIndex(this.#buckets.length, (i) => Buffer.compare(must(this.#buckets[i], 'a bucket').start, key) > 0) - 1
    );
  }
}

function emptyBucket(start: Buffer, knowledge: Knowledge): Bucket {
  const notes = { putKeys: 0, putBytes: 0, deletedKeys: 0 };
  return { start, knowledge, keys: 0, bytes: 0, ...notes, trust: 1, writesThen: -1, questions: 0, recheckInterval: 1 };
}
