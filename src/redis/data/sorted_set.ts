import { scannedRowsMax } from '../limits.js';
import { Dictionary, noValue } from './dictionary.js';
import { countUpTo } from './row_transaction.js';
import type { Keys } from './keys.js';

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

const area = Buffer.of(1);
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
 * A range by score or by name is therefore a range of rows. Ranks are not stored: computing a rank or seeking
 * to one scans all preceding elements.
 */
export class SortedSet extends Dictionary {
  /** The prefix of the score index. */
  readonly #prefix = Buffer.concat([this.head.elements, area]);

  /** @throws RedisError WRONGTYPE */
  static override async open(keys: Keys, key: Buffer): Promise<SortedSet> {
    return new SortedSet(keys, await keys.collection(key, 'zset'));
  }

  /** Returns the scores, with null for elements that do not exist. */
  async scores(names: readonly Buffer[]): Promise<(number | null)[]> {
    return (await this.get(names)).map((value) => (value === null ? null : scoreOf(value)));
  }

  /** `old` is the element's current score, or null if it is new. */
  setScore(name: Buffer, score: number, old: number | null): void {
    if (old !== null) this.deleteRow(this.#scoreRow(name, old));
    this.set(name, placeOf(score), old === null);
    this.setRow(this.#scoreRow(name, score), noValue);
  }

  deleteScored({ name, score }: Scored): void {
    this.deleteRow(this.#scoreRow(name, score));
    this.delete(name);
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
    for await (const { key } of this.keys.tx.scan(range)) {
      yield { name: key.subarray(nameAt), score: scoreOf(key.subarray(prefix.length, nameAt)) };
    }
  }

  count(part: Part): Promise<number> {
    return countUpTo(Infinity, this.inOrder(part));
  }

  /** Returns `count` elements starting at a rank. It scans from the nearer end. */
  async slice(from: number, count: number, reverse = false): Promise<Scored[]> {
    const taken = Math.min(count, this.size - from);
    if (taken <= 0) return [];
    const after = this.size - from - taken;
    if (after < from) return (await this.take(everything, after, taken, !reverse)).reverse();
    return this.take(everything, from, taken, reverse);
  }

  /** Counts the elements before the given one, or those after it with `reverse`. */
  async rank({ name, score }: Scored, reverse: boolean): Promise<number> {
    const place = Buffer.concat([placeOf(score), name]);
    const part = reverse ? { start: justAfter(place), end: null } : { start: everything.start, end: place };
    return this.count(part);
  }

  /**
   * Returns the range between two names. It assumes that all scores are equal, and covers only the elements
   * with the lowest score. A null bound is past all names.
   */
  async named(start: Buffer | null, end: Buffer | null): Promise<Part> {
    const [first] = await this.slice(0, 1);
    if (first === undefined || start === null) return nothing;
    const place = placeOf(first.score);
    return {
      start: Buffer.concat([place, start]),
      end: end === null ? afterScore(first.score) : Buffer.concat([place, end]),
    };
  }

  /** Returns up to `count` elements of a range after skipping the first `skipped`. */
  async take(part: Part, skipped: number, count: number, reverse: boolean): Promise<Scored[]> {
    const found: Scored[] = [];
    let at = 0;
    for await (const { name, score } of this.inOrder(part, reverse, skipped + count)) {
      if (at++ >= skipped) found.push({ name: this.keep(name), score });
      if (found.length === count) break;
    }
    return found;
  }

  #scoreRow(name: Buffer, score: number): Buffer {
    return Buffer.concat([this.#prefix, placeOf(score), name]);
  }
}

export function compareScored(one: Scored, other: Scored): number {
  return one.score < other.score ? -1 : one.score > other.score ? 1 : one.name.compare(other.name);
}

/** Encodes a score in 8 bytes that sort in numeric order. -0 is encoded as 0. */
export function placeOf(score: number): Buffer {
  const place = Buffer.allocUnsafe(scoreBytes);
  place.writeDoubleBE(score === 0 ? 0 : score);
  const bits = place.readBigUInt64BE();
  place.writeBigUInt64BE(bits < signBit ? bits + signBit : allBits - bits);
  return place;
}

/** Decodes the score at the start of an index position, or in a dictionary value. */
export function scoreOf(place: Buffer): number {
  const bits = place.readBigUInt64BE();
  const score = Buffer.allocUnsafe(scoreBytes);
  score.writeBigUInt64BE(bits < signBit ? allBits - bits : bits - signBit);
  return score.readDoubleBE();
}

/** Returns the index position after all elements with this score. */
export function afterScore(score: number): Buffer {
  const place = placeOf(score);
  place.writeBigUInt64BE(place.readBigUInt64BE() + 1n);
  return place;
}

/** Returns the smallest byte string that is greater than `name`. */
export function justAfter(name: Buffer): Buffer {
  return Buffer.concat([name, Buffer.of(0)]);
}
