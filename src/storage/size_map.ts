import { assert, must } from '../base/assert.js';
import { firstIndex } from '../base/first_index.js';
import { Prng } from '../base/prng.js';
import type { RangeSize } from './engine.js';
import {
  sizeBucketGrowthBytes,
  sizeBucketsMax,
  sizeSampleStride,
  sizeRecheckKeys,
  sizeRecheckEstimatesMax,
  sizeSmallBucketsMax,
  sizeSmallKeys,
  sizeTrackedPutBytes,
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
type Accuracy = 'unseen' | 'guessed' | 'counted';

interface Bucket {
  /** The bucket extends from this key to the start of the next bucket. */
  readonly start: Buffer;
  accuracy: Accuracy;
  /** The totals at the last count. */
  keys: number;
  bytes: number;
  /** The writes since the last count, extrapolated from samples. */
  putKeys: number;
  putBytes: number;
  deletedKeys: number;
  /** The factor by which the next recount is delayed, because earlier recounts matched the estimate. */
  recountFactor: number;
  /** The engine-wide write count at the last count. If it is unchanged, the count is still exact. */
  writesAtCount: number;
  /** The estimates since the last count. A small bucket is recounted after `recheckInterval` of them. */
  estimates: number;
  recheckInterval: number;
}

const emptyBuffer = Buffer.alloc(0);

/** A bucket is recounted once its writes exceed this share of its content. */
const churnShareMax = 0.25;
/** Replaces `churnShareMax` in a thorough estimate. */
const thoroughChurnShareMax = 0.05;
/** A recount whose relative error is at most this doubles the time until the next one. */
const deviationMin = 0.1;
/** The maximum factor by which recounts are delayed. */
const recountFactorMax = 16;
/** The minimum number of puts needed to estimate the fraction that create new keys. */
const samplePutsMin = 256;
/** In a smaller range, the errors of single buckets would place the middle too inaccurately. */
const middleBytesMin = 8 * sizeBucketGrowthBytes;
/** The largest share of a range that may lie before its reported middle. */
const middleShareMax = 0.65;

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
 * - Between counts, a bucket tracks its writes by sampling about one in sizeSampleStride. The intervals are
 *   random so that a regular pattern cannot bias the sample. Recounts calibrate the fraction of puts that
 *   create new keys.
 * - A bucket that grows faster than it is counted is divided at a written key. Nothing shows where inside a
 *   bucket its rows are, so this bounds the error at the ends of a range, such as a shard after a split.
 * - Sampling is unreliable for small buckets: deleting 90 rows may produce one sample or none. They are
 *   therefore recounted periodically as long as there are any writes.
 * - Storage quotas need thorough estimates. From the first of those on, all deletes and large puts are
 *   tracked without sampling, and such an estimate recounts any bucket in which a key was deleted.
 *
 * A counted range without writes costs nothing, and one whose keys are only overwritten costs little.
 */
export class SizeMap {
  #buckets: Bucket[] = [emptyBucket(emptyBuffer, 'unseen')];
  readonly #countSlice: CountSlice;
  #newShare = 1;
  readonly #prng = new Prng(1);
  #untilSample = 1;
  #writes = 0;
  /** The write count at the first thorough estimate, or null if there has been none. */
  #trackedSince: number | null = null;

  constructor(countSlice: CountSlice) {
    this.#countSlice = countSlice;
  }

  get bucketCount(): number {
    return this.#buckets.length;
  }

  notePut(key: Buffer, value: Buffer): void {
    this.#writes++;
    const isTracked = this.#trackedSince !== null && value.length >= sizeTrackedPutBytes;
    if (!isTracked && !this.#shouldSample()) return;
    const weight = isTracked ? 1 : sizeSampleStride;
    const bucket = this.#findBucket(key);
    bucket.putKeys += weight;
    bucket.putBytes += weight * (key.length + value.length);
    if (this.#newKeyShare(bucket) * bucket.putBytes <= sizeBucketGrowthBytes) return;
    if (this.#buckets.length >= sizeBucketsMax) this.#coarsen();
    this.#cutAt(key);
  }

  noteDelete(key: Buffer): void {
    this.#writes++;
    if (this.#trackedSince !== null) this.#findBucket(key).deletedKeys++;
    else if (this.#shouldSample()) this.#findBucket(key).deletedKeys += sizeSampleStride;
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
    this.#buckets.splice(first, last - first, { ...emptyBucket(from, 'counted'), writesAtCount: this.#writes });
  }

  estimate(start: Buffer, end: Buffer, thorough = false): RangeSize {
    if (end.length > 0 && Buffer.compare(start, end) >= 0) return { bytes: 0, keys: 0, complete: true };
    if (thorough) this.#trackedSince ??= this.#writes;
    let small = this.#recountWorst(start, end, Infinity, thorough) ? sizeSmallBucketsMax : 0;
    while (small > 0 && this.#recountWorst(start, end, sizeSmallKeys, false)) small--;
    this.#recheckSmall(start, end);
    const { first, last } = this.#cutOut(start, end);
    let bytes = 0;
    let keys = 0;
    let complete = true;
    for (let i = first; i < last; i++) {
      const bucket = must(this.#buckets[i], 'a bucket');
      bytes += this.#estimateBytes(bucket);
      keys += this.#estimateKeys(bucket);
      if (bucket.accuracy === 'unseen') complete = false;
    }
    const size = { bytes: Math.round(bytes), keys: Math.round(keys), complete };
    const middle = bytes < middleBytesMin ? null : this.#findMiddle(first, last, bytes);
    return middle === null ? size : { ...size, middle };
  }

  /** Returns the first bucket boundary that has about half of `totalBytes` before it, or null. */
  #findMiddle(first: number, last: number, totalBytes: number): Buffer | null {
    let bytes = 0;
    for (let i = first; i < last; i++) {
      const bucket = must(this.#buckets[i], 'a bucket');
      if (bytes >= totalBytes / 2) return bytes <= totalBytes * middleShareMax ? bucket.start : null;
      bytes += this.#estimateBytes(bucket);
    }
    return null;
  }

  #shouldSample(): boolean {
    if (--this.#untilSample > 0) return false;
    this.#untilSample = this.#prng.int(1, 2 * sizeSampleStride - 1);
    return true;
  }

  /**
   * Counts a slice of the least certain bucket in [start, end). A finite `keysMax` restricts this to buckets
   * that had at most that many keys at their last count. Returns false if nothing was counted.
   */
  #recountWorst(start: Buffer, end: Buffer, keysMax: number, thorough: boolean): boolean {
    const { first, last } = this.#cutOut(start, end);
    let worst = -1;
    let worstScore = 0;
    for (let i = first; i < last; i++) {
      const bucket = must(this.#buckets[i], 'a bucket');
      const score = this.#estimateUncertainty(bucket, thorough);
      const isEligible = keysMax === Infinity || (bucket.accuracy === 'counted' && bucket.keys <= keysMax);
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
    if (this.#buckets[worst]?.accuracy !== 'counted') {
      while (to < last && this.#buckets[to]?.accuracy !== 'counted') to++;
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
      if (bucket.accuracy !== 'counted' || bucket.keys > sizeRecheckKeys || bucket.writesAtCount === this.#writes)
        continue;
      if (++bucket.estimates >= bucket.recheckInterval && due < 0) due = i;
    }
    if (due >= 0) this.#recount(due, due + 1);
  }

  /** Returns the priority of recounting a bucket, or 0 if its estimate is good enough. */
  #estimateUncertainty(bucket: Bucket, thorough: boolean): number {
    if (bucket.accuracy === 'unseen') return Number.MAX_VALUE;
    if (bucket.accuracy === 'guessed') return Number.MAX_SAFE_INTEGER + this.#estimateBytes(bucket);
    const rowBytes = bucket.keys === 0 ? 0 : bucket.bytes / bucket.keys;
    const churn = bucket.putBytes + bucket.deletedKeys * rowBytes;
    if (!thorough) return churn > bucket.bytes * churnShareMax * bucket.recountFactor ? churn : 0;
    // Sampling may have missed the writes from before the tracking began.
    if (bucket.writesAtCount < (this.#trackedSince ?? 0)) return churn + 1;
    return bucket.deletedKeys > 0 || churn > bucket.bytes * thoroughChurnShareMax ? churn : 0;
  }

  /** Counts a slice of buckets [first, last) and replaces the covered part with one counted bucket. */
  #recount(first: number, last: number): void {
    const { start, accuracy } = must(this.#buckets[first], 'a bucket');
    const slice = this.#countSlice(start, this.#bucketEnd(last - 1), accuracy === 'counted' ? 2 : 1);
    const covered = this.#buckets.slice(first, slice.next === null ? last : this.#indexOf(slice.next) + 1);
    if (accuracy === 'counted') this.#learn(must(covered[0], 'a bucket'), slice);
    const recountFactor = accuracy === 'counted' && slice.next === null ? this.#nextRecountFactor(covered, slice) : 1;
    const recheckInterval =
      recountFactor === 1 ? 1 : Math.min(sizeRecheckEstimatesMax, 2 * must(covered[0], 'a bucket').recheckInterval);
    const exact = { keys: slice.keys, bytes: slice.bytes, writesAtCount: this.#writes };
    const counted = { ...emptyBucket(start, 'counted'), ...exact, recountFactor, recheckInterval };
    this.#buckets.splice(first, covered.length, counted);
    if (slice.next === null) return;
    // Estimate the rest of the last bucket as the expected total minus what was counted.
    const rest = emptyBucket(slice.next, covered.at(-1)?.accuracy === 'unseen' ? 'unseen' : 'guessed');
    rest.keys = Math.max(0, covered.reduce((sum, bucket) => sum + this.#estimateKeys(bucket), 0) - slice.keys);
    rest.bytes = Math.max(0, covered.reduce((sum, bucket) => sum + this.#estimateBytes(bucket), 0) - slice.bytes);
    this.#buckets.splice(first + 1, 0, rest);
  }

  /** Returns the delay factor for the next recount, based on the accuracy of the last estimate. */
  #nextRecountFactor([bucket, ...others]: readonly Bucket[], { bytes }: CountedSlice): number {
    if (bucket === undefined || others.length > 0) return 1;
    const isEstimateOff = Math.abs(this.#estimateBytes(bucket) - bytes) > deviationMin * bytes;
    return isEstimateOff ? 1 : Math.min(recountFactorMax, bucket.recountFactor * 2);
  }

  #learn(bucket: Bucket, slice: CountedSlice): void {
    if (bucket.putKeys < samplePutsMin || bucket.keys === 0) return;
    const share = Math.min(1, Math.max(0, (slice.keys - bucket.keys + bucket.deletedKeys) / bucket.putKeys));
    // A slice that ended early missed some new keys, so it can only raise the estimated fraction.
    if (slice.next === null || share > this.#newShare) this.#newShare += (share - this.#newShare) / 8;
  }

  #estimateKeys(bucket: Bucket): number {
    return Math.max(0, bucket.keys + this.#newKeyShare(bucket) * bucket.putKeys - bucket.deletedKeys);
  }

  #estimateBytes(bucket: Bucket): number {
    const keys = bucket.keys + bucket.putKeys;
    const rowBytes = keys === 0 ? 0 : (bucket.bytes + bucket.putBytes) / keys;
    return Math.max(0, bucket.bytes + this.#newKeyShare(bucket) * bucket.putBytes - bucket.deletedKeys * rowBytes);
  }

  #newKeyShare(bucket: Bucket): number {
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
    const accuracy = bucket.accuracy === 'unseen' ? 'unseen' : 'guessed';
    const right = emptyBucket(Buffer.from(key), accuracy);
    for (const field of ['keys', 'bytes', 'putKeys', 'putBytes', 'deletedKeys'] as const) {
      right[field] = bucket[field] / 2;
      bucket[field] /= 2;
    }
    bucket.accuracy = accuracy;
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
      if (right.accuracy === 'unseen') left.accuracy = 'unseen';
      else if (right.accuracy === 'guessed' && left.accuracy === 'counted') left.accuracy = 'guessed';
    }
    assert(joined.length < this.#buckets.length, 'fewer buckets than before');
    this.#buckets = joined;
  }

  #bucketEnd(at: number): Buffer {
    return this.#buckets[at + 1]?.start ?? emptyBuffer;
  }

  #findBucket(key: Buffer): Bucket {
    return must(this.#buckets[this.#indexOf(key)], 'a bucket');
  }

  /** Returns the index of the bucket that contains `key`. */
  #indexOf(key: Buffer): number {
    return (
      firstIndex(this.#buckets.length, (i) => Buffer.compare(must(this.#buckets[i], 'a bucket').start, key) > 0) - 1
    );
  }
}

function emptyBucket(start: Buffer, accuracy: Accuracy): Bucket {
  const notes = { putKeys: 0, putBytes: 0, deletedKeys: 0 };
  return {
    start,
    accuracy,
    keys: 0,
    bytes: 0,
    ...notes,
    recountFactor: 1,
    writesAtCount: -1,
    estimates: 0,
    recheckInterval: 1,
  };
}
