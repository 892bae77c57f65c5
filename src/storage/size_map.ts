import { assert, must } from '../base/assert.js';
import { firstIndex } from '../base/first_index.js';
import { Prng } from '../base/prng.js';
import { retainBytes } from '../base/retain_bytes.js';
import type { RangeSize } from './engine.js';
import {
  blobBytesMinLowest,
  sizeBucketGrowthBytes,
  sizeBucketsMax,
  sizeSampleStride,
  sizeRecheckKeys,
  sizeRecheckEstimatesMax,
  sizeSmallBucketsMax,
  sizeSmallKeys,
  sizeTrackedPutBytes,
} from './limits.js';
import { CountBudget, LookupSampler } from './size_budgets.js';
import { LargeValues } from './space/large_values.js';

/** A counted part of a range. `next` is where to continue, or null at the end of the range. */
export interface CountedSlice {
  readonly bytes: number;
  readonly keys: number;
  readonly next: Buffer | null;
}

/** A slice that an estimate needs. See SizeSource.countSlice(). */
export interface SliceRequest {
  readonly start: Buffer;
  readonly end: Buffer;
  readonly slices: 1 | 2;
}

/** Yields the slices that it needs. Each count must be current when it is passed back. */
export type Counting<Result> = Generator<SliceRequest, Result, CountedSlice>;

/** The rows whose size is estimated. */
export interface SizeSource {
  /** Counts from `start` on, up to `slices` times the rows and bytes of a slice. */
  countSlice(start: Buffer, end: Buffer, slices: 1 | 2): CountedSlice;
  /** Returns the length of a key's value, undefined if the key is absent, or null if it cannot be read. */
  readValueLength(key: Buffer): number | undefined | null;
  nowMs(): number;
}

/** What is kept of a bucket across a restart. It extends to the start of the next one. */
export interface SavedBucket {
  readonly start: Buffer;
  readonly keys: number;
  readonly bytes: number;
  /** False if the figures are only a lower bound. */
  readonly complete: boolean;
}

/**
 * How well a bucket's size is known, from worst to best:
 *
 * - `unseen`: it was never counted, so only later writes are known;
 * - `restored`: it has the size that was saved before a restart, which may lack the last writes;
 * - `guessed`: it has an estimated share of a larger bucket;
 * - `counted`: it was counted, and later writes are tracked.
 */
const accuracies = ['unseen', 'restored', 'guessed', 'counted'] as const;
type Accuracy = (typeof accuracies)[number];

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
  /** What the puts since the last count have added to the totals, extrapolated from lookups. */
  addedKeys: number;
  addedBytes: number;
  /** The factor by which the next recount is delayed, because earlier recounts matched the estimate. */
  recountFactor: number;
  /** The engine-wide write count at the last count. If it is unchanged, the count is still exact. */
  writesAtCount: number;
  /** The estimates since the last count. A small bucket is recounted after `recheckInterval` of them. */
  estimates: number;
  recheckInterval: number;
}

const emptyBuffer = Buffer.alloc(0);
const totals = ['keys', 'bytes', 'putKeys', 'putBytes', 'deletedKeys', 'addedKeys', 'addedBytes'] as const;

/** A bucket is recounted once its writes exceed this share of its content. */
const churnShareMax = 0.25;
/** Replaces `churnShareMax` in a thorough estimate. */
const thoroughChurnShareMax = 0.05;
/** A recount whose relative error is at most this doubles the time until the next one. */
const deviationMin = 0.1;
/** The maximum factor by which recounts are delayed. */
const recountFactorMax = 16;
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
 * - Writes keep the sizes current. A random sample of the puts looks up the row that each one replaces, which
 *   tells new rows from overwrites without bias. Another sample, of about one in sizeSampleStride writes,
 *   tracks deletes and how much of a bucket has changed. Its intervals are random so that a regular pattern
 *   cannot bias it.
 * - Counting corrects the errors of sampling. It gets a small share of the thread (size_budgets.ts), except
 *   for unseen buckets and thorough estimates, whose callers set the pace.
 * - An estimate counts one slice of the least certain bucket in its range: those that are not counted first,
 *   then those with many later writes. For the last kind it counts a double slice, since they may have grown.
 * - It then recounts some small buckets. This is cheap, and a few sampled writes can make them look many
 *   times too large, which would needlessly split a shard that has many of them.
 * - A bucket that grows faster than it is counted is divided at a written key. Nothing shows where inside a
 *   bucket its rows are, so this bounds the error at the ends of a range, such as a shard after a split.
 * - Sampling is unreliable for small buckets: deleting 90 rows may produce one sample or none. They are
 *   therefore recounted periodically as long as there are any writes.
 * - Storage quotas need thorough estimates. From the first of those on, all deletes and large puts are
 *   tracked without sampling, and such an estimate recounts any bucket in which a key was deleted.
 *
 * A counted range without writes costs nothing. The buckets outlast a restart (saved_sizes.ts).
 */
export class SizeMap {
  /** The bytes of all rows that were deleted, individually or in ranges. Only `#largeValues` count exactly. */
  deletedBytes = 0;
  /** Likewise, the bytes of all values that puts have replaced and that may be in blob files. */
  replacedBytes = 0;
  #buckets: Bucket[];
  readonly #source: SizeSource;
  readonly #budget: CountBudget;
  readonly #putLookups = new LookupSampler();
  readonly #deleteLookups = new LookupSampler();
  readonly #largeValues = new LargeValues();
  readonly #prng = new Prng(1);
  #untilSample = 1;
  #writes = 0;
  #counts = 0;
  /** The write count at the first thorough estimate, or null if there has been none. */
  #trackedSince: number | null = null;

  constructor(source: SizeSource, saved: readonly SavedBucket[] = []) {
    this.#source = source;
    this.#budget = new CountBudget(source.nowMs());
    this.#buckets = saved.map(({ start, keys, bytes, complete }) => ({
      ...emptyBucket(start, complete ? 'restored' : 'unseen'),
      keys,
      bytes,
    }));
    if (saved.length === 0) this.#buckets.push(emptyBucket(emptyBuffer, 'unseen'));
    assert(this.#buckets[0]?.start.length === 0, 'the buckets cover all keys');
  }

  /** Increases whenever the result of save() may have changed. */
  get changeCount(): number {
    return this.#writes + this.#counts;
  }

  get writeCount(): number {
    return this.#writes;
  }

  save(): SavedBucket[] {
    return this.#buckets.map((bucket) => ({
      start: bucket.start,
      keys: estimateKeys(bucket),
      bytes: estimateBytes(bucket),
      complete: bucket.accuracy !== 'unseen',
    }));
  }

  get bucketCount(): number {
    return this.#buckets.length;
  }

  /** Must be called before the row is written. */
  notePut(key: Buffer, value: Buffer): void {
    this.#writes++;
    const knownBytes = this.#largeValues.replace(key, value.length);
    this.replacedBytes += knownBytes;
    const lookupWeight = this.#putLookups.sample(value.length);
    if (lookupWeight > 0) this.#addGrowth(key, value, lookupWeight, knownBytes > 0);
    const isTracked = this.#trackedSince !== null && value.length >= sizeTrackedPutBytes;
    if (!isTracked && !this.#shouldSample()) return;
    const weight = isTracked ? 1 : sizeSampleStride;
    const bucket = this.#findBucket(key);
    bucket.putKeys += weight;
    bucket.putBytes += weight * (key.length + value.length);
  }

  /** Looks up the row that a put replaces, and adds the difference for the `weight` puts it represents. */
  #addGrowth(key: Buffer, value: Buffer, weight: number, isCounted: boolean): void {
    const oldLength = this.#lookUp(key, this.#putLookups);
    if (oldLength === null) return;
    const bucket = this.#findBucket(key);
    if (oldLength === undefined) bucket.addedKeys += weight;
    else if (!isCounted && oldLength >= blobBytesMinLowest) this.replacedBytes += weight * oldLength;
    bucket.addedBytes += weight * (oldLength === undefined ? key.length + value.length : value.length - oldLength);
    if (bucket.addedBytes <= sizeBucketGrowthBytes) return;
    if (this.#buckets.length >= sizeBucketsMax) this.#coarsen();
    this.#cutAt(key);
  }

  /** Must be called before the row is deleted. */
  noteDelete(key: Buffer): void {
    this.#writes++;
    const knownBytes = this.#largeValues.replace(key, 0);
    this.deletedBytes += knownBytes;
    const isTracked = this.#trackedSince !== null;
    if (!isTracked && !this.#shouldSample()) return;
    const bucket = this.#findBucket(key);
    const weight = isTracked ? 1 : sizeSampleStride;
    bucket.deletedKeys += weight;
    if (knownBytes > 0) return;
    // The average row of the bucket only sets the rate of lookups, because users often delete the largest rows.
    const lookupWeight = this.#deleteLookups.sample(weight * estimateRowBytes(bucket));
    const length = lookupWeight > 0 ? this.#lookUp(key, this.#deleteLookups) : undefined;
    if (typeof length === 'number') this.deletedBytes += weight * lookupWeight * (key.length + length);
  }

  #lookUp(key: Buffer, sampler: LookupSampler): number | undefined | null {
    const beganMs = this.#source.nowMs();
    const length = this.#source.readValueLength(key);
    sampler.noteDuration(this.#source.nowMs() - beganMs);
    return length;
  }

  /** Records that [start, end) was deleted, or was loaded with `content`. An empty `end` means unbounded. */
  noteRange(start: Buffer, end: Buffer, content = { keys: 0, bytes: 0 }): void {
    if (end.length > 0 && Buffer.compare(start, end) >= 0) return;
    // Enforce the bucket limit here too, because estimate() may never be called.
    if (this.#buckets.length >= sizeBucketsMax) this.#coarsen();
    const { first, last } = this.#cutOut(start, end);
    if (first >= last) return;
    this.#writes++;
    const { start: from } = must(this.#buckets[first], 'a bucket');
    const exact = { keys: content.keys, bytes: content.bytes, writesAtCount: this.#writes };
    const replaced = this.#buckets.splice(first, last - first, { ...emptyBucket(from, 'counted'), ...exact });
    for (const bucket of replaced) this.deletedBytes += estimateBytes(bucket);
  }

  estimate(start: Buffer, end: Buffer, thorough = false): RangeSize {
    const counting = this.estimateInSteps(start, end, thorough);
    for (let step = counting.next(); ;) {
      if (step.done === true) return step.value;
      step = counting.next(this.#source.countSlice(step.value.start, step.value.end, step.value.slices));
    }
  }

  /** Like estimate(), but the caller counts the slices. Writes and other estimates may run in between. */
  *estimateInSteps(start: Buffer, end: Buffer, thorough: boolean): Counting<RangeSize> {
    if (end.length > 0 && Buffer.compare(start, end) >= 0) return { bytes: 0, keys: 0, complete: true };
    if (thorough) this.#trackedSince ??= this.#writes;
    if (thorough || this.#hasUnseen(start, end)) {
      yield* this.#count(start, end, thorough);
    } else if (this.#budget.admits(this.#source.nowMs())) {
      const beganMs = this.#source.nowMs();
      yield* this.#count(start, end, false);
      this.#budget.spend(this.#source.nowMs() - beganMs);
    }
    const { first, last } = this.#cutOut(start, end);
    let bytes = 0;
    let keys = 0;
    let complete = true;
    let isRough = false;
    for (let i = first; i < last; i++) {
      const bucket = must(this.#buckets[i], 'a bucket');
      bytes += estimateBytes(bucket);
      keys += estimateKeys(bucket);
      if (bucket.accuracy === 'unseen' || (thorough && bucket.accuracy === 'restored')) complete = false;
      isRough ||= thorough && (bucket.accuracy !== 'counted' || this.#predatesTracking(bucket));
    }
    const size = { bytes: Math.round(bytes), keys: Math.round(keys), complete, ...(isRough && { isRough }) };
    const middle = bytes < middleBytesMin ? null : this.#findMiddle(first, last, bytes);
    return middle === null ? size : { ...size, middle };
  }

  #hasUnseen(start: Buffer, end: Buffer): boolean {
    const { first, last } = this.#cutOut(start, end);
    return this.#buckets.slice(first, last).some(({ accuracy }) => accuracy === 'unseen');
  }

  /** Does the counting of one estimate. */
  *#count(start: Buffer, end: Buffer, thorough: boolean): Counting<void> {
    let small = (yield* this.#recountWorst(start, end, Infinity, thorough)) ? sizeSmallBucketsMax : 0;
    while (small > 0 && (yield* this.#recountWorst(start, end, sizeSmallKeys, false))) small--;
    yield* this.#recheckSmall(start, end);
  }

  /** Returns the first bucket boundary that has about half of `totalBytes` before it, or null. */
  #findMiddle(first: number, last: number, totalBytes: number): Buffer | null {
    let bytes = 0;
    for (let i = first; i < last; i++) {
      const bucket = must(this.#buckets[i], 'a bucket');
      if (bytes >= totalBytes / 2) return bytes <= totalBytes * middleShareMax ? bucket.start : null;
      bytes += estimateBytes(bucket);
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
  *#recountWorst(start: Buffer, end: Buffer, keysMax: number, thorough: boolean): Counting<boolean> {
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
    yield* this.#recount(worst, to);
    return true;
  }

  /** Recounts one small bucket if one is due, because its few samples may have missed large changes. */
  *#recheckSmall(start: Buffer, end: Buffer): Counting<void> {
    const { first, last } = this.#cutOut(start, end);
    let due = -1;
    for (let i = first; i < last; i++) {
      const bucket = must(this.#buckets[i], 'a bucket');
      if (bucket.accuracy !== 'counted' || bucket.keys > sizeRecheckKeys || bucket.writesAtCount === this.#writes)
        continue;
      if (++bucket.estimates >= bucket.recheckInterval && due < 0) due = i;
    }
    if (due >= 0) yield* this.#recount(due, due + 1);
  }

  /** Returns the priority of recounting a bucket, or 0 if its estimate is good enough. */
  #estimateUncertainty(bucket: Bucket, thorough: boolean): number {
    if (bucket.accuracy === 'unseen') return Number.MAX_VALUE;
    if (bucket.accuracy !== 'counted') return Number.MAX_SAFE_INTEGER + estimateBytes(bucket);
    const rowBytes = bucket.keys === 0 ? 0 : bucket.bytes / bucket.keys;
    const churn = Math.max(bucket.putBytes, Math.abs(bucket.addedBytes)) + bucket.deletedKeys * rowBytes;
    if (!thorough) return churn > bucket.bytes * churnShareMax * bucket.recountFactor ? churn : 0;
    if (this.#predatesTracking(bucket)) return churn + 1;
    return bucket.deletedKeys > 0 || churn > bucket.bytes * thoroughChurnShareMax ? churn : 0;
  }

  /** Sampling may have missed the writes from before the tracking began. */
  #predatesTracking(bucket: Bucket): boolean {
    return bucket.writesAtCount < (this.#trackedSince ?? 0);
  }

  /** Counts a slice of buckets [first, last) and replaces the covered part with one counted bucket. */
  *#recount(from: number, to: number): Counting<void> {
    const { start, accuracy } = must(this.#buckets[from], 'a bucket');
    const end = this.#bucketEnd(to - 1);
    const slice = yield { start, end, slices: accuracy === 'counted' ? 2 : 1 };
    this.#counts++;
    // The buckets may have been divided or merged while the slice was counted.
    const { first, last } = this.#cutOut(start, end);
    const covered = this.#buckets.slice(first, slice.next === null ? last : this.#indexOf(slice.next) + 1);
    const recountFactor = accuracy === 'counted' && slice.next === null ? this.#nextRecountFactor(covered, slice) : 1;
    const recheckInterval =
      recountFactor === 1 ? 1 : Math.min(sizeRecheckEstimatesMax, 2 * must(covered[0], 'a bucket').recheckInterval);
    const exact = { keys: slice.keys, bytes: slice.bytes, writesAtCount: this.#writes };
    const counted = { ...emptyBucket(start, 'counted'), ...exact, recountFactor, recheckInterval };
    this.#buckets.splice(first, covered.length, counted);
    if (slice.next === null) return;
    // Estimate the rest of the last bucket as the expected total minus what was counted.
    const rest = emptyBucket(slice.next, worseOf(must(covered.at(-1), 'a bucket').accuracy, 'guessed'));
    rest.keys = Math.max(0, covered.reduce((sum, bucket) => sum + estimateKeys(bucket), 0) - slice.keys);
    rest.bytes = Math.max(0, covered.reduce((sum, bucket) => sum + estimateBytes(bucket), 0) - slice.bytes);
    this.#buckets.splice(first + 1, 0, rest);
  }

  /** Returns the delay factor for the next recount, based on the accuracy of the last estimate. */
  #nextRecountFactor([bucket, ...others]: readonly Bucket[], { bytes }: CountedSlice): number {
    if (bucket === undefined || others.length > 0) return 1;
    const isEstimateOff = Math.abs(estimateBytes(bucket) - bytes) > deviationMin * bytes;
    return isEstimateOff ? 1 : Math.min(recountFactorMax, bucket.recountFactor * 2);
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
    const accuracy = worseOf(bucket.accuracy, 'guessed');
    const right = emptyBucket(retainBytes(key), accuracy);
    for (const field of totals) {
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
      for (const field of totals) left[field] += right[field];
      left.accuracy = worseOf(left.accuracy, right.accuracy);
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

function estimateKeys(bucket: Bucket): number {
  return Math.max(0, bucket.keys + bucket.addedKeys - bucket.deletedKeys);
}

function estimateRowBytes({ keys, addedKeys, bytes, addedBytes }: Bucket): number {
  return keys + addedKeys === 0 ? 0 : Math.max(0, bytes + addedBytes) / (keys + addedKeys);
}

function estimateBytes(bucket: Bucket): number {
  const keys = bucket.keys + bucket.addedKeys;
  return keys === 0 ? 0 : (Math.max(0, bucket.bytes + bucket.addedBytes) * estimateKeys(bucket)) / keys;
}

function worseOf(a: Accuracy, b: Accuracy): Accuracy {
  return accuracies.indexOf(a) < accuracies.indexOf(b) ? a : b;
}

function emptyBucket(start: Buffer, accuracy: Accuracy): Bucket {
  const notes = { putKeys: 0, putBytes: 0, deletedKeys: 0, addedKeys: 0, addedBytes: 0 };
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
