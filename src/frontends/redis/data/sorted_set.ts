import { assert } from '../../../base/assert.js';
import { keyAfter, toMapKey } from '../../../model/encoded_key.js';
import { rankIndexShape, scannedRowsMax } from '../limits.js';
import { Dictionary, noValue } from './dictionary.js';
import type { Head } from './head.js';
import type { Keys } from './keys.js';
import { type Bucket, lastPosition, RankIndex, type RankIndexShape, scoreArea } from './rank_index.js';
import type { RankNode } from './rank_node.js';
import { RankUpdates } from './rank_updates.js';

export interface Scored {
  readonly name: Buffer;
  readonly score: number;
}

/**
 * A range of the score index, from `start` up to but excluding `end`. A bound is an encoded score, optionally
 * followed by a name. A null end is unbounded.
 */
export interface Part {
  readonly start: Buffer;
  readonly end: Buffer | null;
}

const area = Buffer.of(scoreArea);
const scoreBytes = 8;
const signBit = 2n ** 63n;
const allBits = 2n ** 64n - 1n;

export const everything: Part = { start: Buffer.alloc(0), end: null };
const nothing: Part = { start: Buffer.alloc(0), end: Buffer.alloc(0) };

/**
 * A sorted set is a dictionary from names to scores plus a score index. The index has one row per element,
 * ordered by score and then by name:
 *
 *   1 ‖ score u64 ‖ name ─▶ nothing
 *
 * A range by score or by name is therefore a range of rows. A large set also has a rank index
 * (rank_index.ts), with which it counts the elements of a range or skips them without reading them.
 */
export class SortedSet extends Dictionary {
  /** The prefix of the score index. */
  readonly #prefix = Buffer.concat([this.head.elements, area]);
  readonly #shape: RankIndexShape;
  readonly #index: RankIndex;

  /** All users of a set must pass the same `shape`. Tests pass small ones. */
  constructor(keys: Keys, head: Head, shape: RankIndexShape = rankIndexShape) {
    super(keys, head);
    this.#shape = shape;
    this.#index = new RankIndex(keys.tx, head.elements, shape);
  }

  /** @throws RedisError WRONGTYPE */
  static override async open(keys: Keys, key: Buffer): Promise<SortedSet> {
    return new SortedSet(keys, await keys.collection(key, 'zset'));
  }

  /** Returns the scores, with null for elements that do not exist. */
  async scores(names: readonly Buffer[]): Promise<(number | null)[]> {
    return (await this.get(names)).map((value) => (value === null ? null : decodeScore(value)));
  }

  /** `old` is the element's current score, or null if it is new. */
  setScore(name: Buffer, score: number, old: number | null): void {
    const updates = this.#rankUpdates();
    this.set(name, encodeScore(score), old === null);
    if (old !== null) this.#changeScoreRow(updates, { name, score: old }, -1);
    this.#changeScoreRow(updates, { name, score }, 1);
  }

  deleteScored(element: Scored): void {
    this.#changeScoreRow(this.#rankUpdates(), element, -1);
    this.delete(element.name);
  }

  /** Scans a range in ascending order, or in descending order with `reverse`. */
  async *inOrder(
    { start, end }: Part,
    reverse = false,
    pageSize = scannedRowsMax,
  ): AsyncGenerator<Scored, void, undefined> {
    if (this.size === 0 || (end !== null && start.compare(end) >= 0)) return;
    const prefix = this.#prefix;
    const range = {
      prefix,
      start: Buffer.concat([prefix, start]),
      end: end === null ? undefined : Buffer.concat([prefix, end]),
      reverse,
      pageSize: Math.min(pageSize, scannedRowsMax),
    };
    const nameAt = prefix.length + scoreBytes;
    for await (const { key } of this.keys.tx.scanElements(this.head.elements, range)) {
      yield { name: key.subarray(nameAt), score: decodeScore(key.subarray(prefix.length, nameAt)) };
    }
  }

  count(part: Part): Promise<number> {
    return this.#count(part);
  }

  async #count(part: Part, knownRoot?: RankNode): Promise<number> {
    const [start, end] = [toMapKey(part.start), part.end && toMapKey(part.end)];
    if (this.size === 0 || (end !== null && start >= end)) return 0;
    if (start === '' && end === null) return this.size;
    const root = knownRoot ?? (await this.#root());
    if (root === null) return this.#index.countByScan(start, end);
    const [first, last] = await Promise.all([
      start === '' ? { start, end: start, before: 0, count: 0 } : this.#findBucket(root, start),
      end === null ? null : this.#findBucket(root, end),
    ]);
    if (first.end === null || (end !== null && end < first.end)) return this.#index.countByScan(start, end);
    const [inFirst, inLast] = await Promise.all([
      this.#index.countByScan(start, first.end),
      last === null ? 0 : this.#index.countByScan(last.start, end),
    ]);
    return inFirst + (last?.before ?? this.size) - (first.before + first.count) + inLast;
  }

  /** Returns `count` elements starting at a rank. It counts from the nearer end. */
  async slice(from: number, count: number, reverse = false): Promise<Scored[]> {
    const taken = Math.min(count, this.size - from);
    if (taken <= 0) return [];
    const after = this.size - from - taken;
    if (after < from) return (await this.take(everything, after, taken, !reverse)).reverse();
    return this.take(everything, from, taken, reverse);
  }

  /** Counts the elements before the given one, or those after it with `reverse`. */
  async rank({ name, score }: Scored, reverse: boolean): Promise<number> {
    const encoded = Buffer.concat([encodeScore(score), name]);
    const part = reverse ? { start: keyAfter(encoded), end: null } : { start: everything.start, end: encoded };
    return this.count(part);
  }

  /**
   * Returns the range between two names. It assumes that all scores are equal, and covers only the elements
   * with the lowest score. A null bound is past all names.
   */
  async rangeByName(start: Buffer | null, end: Buffer | null): Promise<Part> {
    const [first] = await this.slice(0, 1);
    if (first === undefined || start === null) return nothing;
    const encoded = encodeScore(first.score);
    return {
      start: Buffer.concat([encoded, start]),
      end: end === null ? afterScore(first.score) : Buffer.concat([encoded, end]),
    };
  }

  /** Returns up to `count` elements of a range after skipping the first `skipped`. */
  async take(part: Part, skipped: number, count: number, reverse: boolean): Promise<Scored[]> {
    if (skipped >= this.size) return [];
    const root = skipped > this.#shape.bucketElementsMax ? await this.#root() : null;
    if (root === null) return this.#takeByScan(part, skipped, count, reverse);
    const before = await this.#count({ start: everything.start, end: reverse ? part.end : part.start }, root);
    const rank = reverse ? before - 1 - skipped : before + skipped;
    if (rank < 0 || rank >= this.size) return [];
    const bucket = await this.#findBucket(root, rank);
    const offset = rank - bucket.before;
    if (!reverse)
      return this.#takeByScan({ ...part, start: Buffer.from(bucket.start, 'latin1') }, offset, count, false);
    const end = bucket.end === null ? null : Buffer.from(bucket.end, 'latin1');
    return this.#takeByScan({ ...part, end }, bucket.count - 1 - offset, count, true);
  }

  /** Runs one step of the build of the rank index. Returns false if the index was already complete. */
  async extendIndex(): Promise<boolean> {
    const { bucketElementsMax } = this.#shape;
    const root = await this.#root();
    const unindexed = root === null ? this.size : (await this.#index.find(root, lastPosition)).count;
    if (unindexed <= bucketElementsMax) return false;
    this.#rankUpdates().add({ position: lastPosition, delta: 0 });
    this.save();
    return true;
  }

  async #takeByScan(part: Part, skipped: number, count: number, reverse: boolean): Promise<Scored[]> {
    const found: Scored[] = [];
    let at = 0;
    for await (const { name, score } of this.inOrder(part, reverse, skipped + count)) {
      if (at++ >= skipped) found.push({ name: this.retain(name), score });
      if (found.length === count) break;
    }
    return found;
  }

  /** Returns the current root of the rank index, or null if the set has no index. */
  async #root(): Promise<RankNode | null> {
    if (this.size <= this.#shape.bucketElementsMax) return null;
    await this.keys.tx.writeDeferred(this.head.elements);
    const root = await this.#index.root();
    if (root === null) this.keys.tx.requestIndex(this.head.key, this.keys.database);
    return root;
  }

  async #findBucket(root: RankNode, wanted: string | number): Promise<Bucket> {
    const bucket = await this.#index.find(root, wanted);
    if (bucket.count > this.#shape.bucketElementsMax) this.keys.tx.requestIndex(this.head.key, this.keys.database);
    return bucket;
  }

  /** Adds or removes a score row. */
  #changeScoreRow(updates: RankUpdates, { name, score }: Scored, delta: 1 | -1): void {
    const row = Buffer.concat([this.#prefix, encodeScore(score), name]);
    updates.add({ position: row.toString('latin1', this.#prefix.length), delta });
    if (delta === 1) this.setRow(row, noValue);
    else this.deleteRow(row);
  }

  /** Call it before the size changes. */
  #rankUpdates(): RankUpdates {
    const { tx } = this.keys;
    const { elements } = this.head;
    const updates = tx.defer(elements, () => new RankUpdates(tx, elements, this.size, this.#shape));
    assert(updates instanceof RankUpdates, 'a sorted set defers only the updates of its rank index');
    return updates;
  }
}

export function compareScored(one: Scored, other: Scored): number {
  return one.score < other.score ? -1 : one.score > other.score ? 1 : one.name.compare(other.name);
}

/** Encodes a score in 8 bytes that sort in numeric order. -0 is encoded as 0. */
export function encodeScore(score: number): Buffer {
  const encoded = Buffer.allocUnsafe(scoreBytes);
  encoded.writeDoubleBE(score === 0 ? 0 : score);
  const bits = encoded.readBigUInt64BE();
  encoded.writeBigUInt64BE(bits < signBit ? bits + signBit : allBits - bits);
  return encoded;
}

/** Decodes the score at the start of an index position, or in a dictionary value. */
export function decodeScore(encoded: Buffer): number {
  const bits = encoded.readBigUInt64BE();
  const score = Buffer.allocUnsafe(scoreBytes);
  score.writeBigUInt64BE(bits < signBit ? allBits - bits : bits - signBit);
  return score.readDoubleBE();
}

/** Returns the index position after all elements with this score. */
export function afterScore(score: number): Buffer {
  const encoded = encodeScore(score);
  encoded.writeBigUInt64BE(encoded.readBigUInt64BE() + 1n);
  return encoded;
}
