import { keyAfter } from '../../../model/encoded_key.js';
import { scannedRowsMax, searchPageRowsMin } from '../limits.js';
import { RedisCollection, type Keys } from './keys.js';

export type Side = 'left' | 'right';

interface Indexed {
  readonly index: number;
  readonly value: Buffer;
}

const positionBytes = 6;
/** This bias makes negative positions sort correctly as unsigned bytes. */
const positionZero = 2 ** 47;

/**
 * A list. Its elements are rows at consecutive positions, so both ends and any index take one lookup,
 * regardless of the length. Inserting or removing in the middle shifts the elements on the shorter side.
 *
 * Indexes are zero-based and must be within the list.
 */
export class RedisList extends RedisCollection {
  /** @throws RedisError WRONGTYPE */
  static async open(keys: Keys, key: Buffer): Promise<RedisList> {
    return new RedisList(keys, await keys.collection(key, 'list'));
  }

  async at(index: number): Promise<Buffer | null> {
    const [row = null] = await this.keys.tx.elements([this.#rowKey(index)]);
    return row?.value ?? null;
  }

  set(index: number, value: Buffer): void {
    this.setRow(this.#rowKey(index), value);
  }

  /** The last value ends up outermost. */
  push(side: Side, values: readonly Buffer[]): void {
    for (const value of values) {
      if (side === 'left') this.head.first--;
      this.head.size++;
      this.set(side === 'left' ? 0 : this.size - 1, value);
    }
  }

  /** Returns the outermost element first. */
  async pop(side: Side, count: number): Promise<Buffer[]> {
    const taken = Math.min(count, this.size);
    const isLeft = side === 'left';
    const values = await (taken === 1 ? this.#outermost(isLeft) : this.slice(isLeft ? 0 : this.size - taken, taken));
    await this.cut(isLeft ? taken : 0, isLeft ? 0 : taken);
    return isLeft ? values : values.reverse();
  }

  async #outermost(isLeft: boolean): Promise<Buffer[]> {
    const rowAt = (depth: number): Buffer => this.#rowKey(isLeft ? depth : this.size - 1 - depth);
    const following = (count: number): Buffer[] =>
      Array.from({ length: Math.min(this.size - 1, count) }, (_, at) => rowAt(at + 1));
    const row = await this.keys.tx.elementToPop(rowAt(0), following);
    return row === null ? [] : [row.value];
  }

  async slice(from = 0, count = this.size): Promise<Buffer[]> {
    const values: Buffer[] = [];
    if (count === 1) {
      const value = await this.at(from);
      return value === null ? values : [value];
    }
    for await (const { value } of this.#scanPart(from, count, false)) values.push(this.retain(value));
    return values;
  }

  /**
   * Scans forward from an index, or with `reverse` backward from the element before it. The pages grow, so a
   * search that ends early reads little.
   */
  async *scan(from: number, count: number, reverse = false): AsyncGenerator<Indexed, void, undefined> {
    for (let passed = 0; passed < count;) {
      const rows = Math.min(Math.max(3 * passed, searchPageRowsMin), count - passed);
      yield* this.#scanPart(reverse ? from - passed : from + passed, rows, reverse);
      passed += rows;
    }
  }

  async *#scanPart(from: number, count: number, reverse: boolean): AsyncGenerator<Indexed, void, undefined> {
    if (count === 0) return;
    const begin = reverse ? from - count : from;
    const range = { prefix: this.head.elements, start: this.#startKey(begin), end: this.#rowKey(begin + count) };
    const all = { start: this.#startKey(0), end: this.#rowKey(this.size) };
    const pageSize = Math.min(count, scannedRowsMax);
    let index = reverse ? from - 1 : from;
    for await (const { value } of this.keys.tx.scanElements(range.prefix, { ...range, reverse, pageSize }, all)) {
      yield { index, value };
      index += reverse ? -1 : 1;
      // After a full page, the scan would need another round trip to find its end.
      if (index < begin || index === begin + count) return;
    }
  }

  /** Removes elements from both ends. */
  async cut(left: number, right: number): Promise<void> {
    const removed = left + right;
    const kept = this.size - removed;
    if (this.keys.tx.prefersCopy(removed, kept)) return this.#replace(left, kept, (values) => values);
    for (let at = 0; at < left; at++) this.#clear(at);
    for (let at = 0; at < right; at++) this.#clear(this.size - 1 - at);
    this.head.first += left;
    this.head.size = kept;
  }

  /** Inserts an element before an index. */
  async insert(index: number, value: Buffer): Promise<void> {
    const isLeft = index < this.size / 2;
    const [from, count] = isLeft ? [0, index] : [index, this.size - index];
    if (this.keys.tx.prefersCopy(count + 1, this.size + 1)) {
      return this.#replace(0, this.size, (values) => values.toSpliced(index, 0, value));
    }
    const moved = await this.slice(from, count);
    if (isLeft) this.head.first--;
    this.head.size++;
    for (const [at, one] of moved.entries()) this.set(from + at + (isLeft ? 0 : 1), one);
    this.set(index, value);
  }

  /**
   * Removes the elements at these ascending indexes. The longest run of remaining elements stays in place,
   * and the others shift toward it.
   */
  async remove(indexes: readonly number[]): Promise<void> {
    const ends = [...indexes, this.size];
    let stays = { from: 0, to: ends[0] ?? 0, removedBefore: 0 };
    for (const [at, removed] of indexes.entries()) {
      const to = ends[at + 1] ?? this.size;
      if (to - removed - 1 > stays.to - stays.from) stays = { from: removed + 1, to, removedBefore: at + 1 };
    }
    const isRemoved = new Set(indexes);
    if (this.keys.tx.prefersCopy(this.size - (stays.to - stays.from), this.size - indexes.length)) {
      return this.#replace(0, this.size, (values) => values.filter((_value, at) => !isRemoved.has(at)));
    }
    const before = await this.slice(0, stays.from);
    const after = await this.slice(stays.to, this.size - stays.to);
    const left = before.filter((_value, at) => !isRemoved.has(at));
    const right = after.filter((_value, at) => !isRemoved.has(stays.to + at));
    for (const [at, value] of left.entries()) this.set(stays.removedBefore + at, value);
    for (const [at, value] of right.entries()) this.set(stays.to + at, value);
    await this.cut(stays.removedBefore, indexes.length - stays.removedBefore);
  }

  /** Rewrites the list as a new collection. */
  async #replace(from: number, count: number, change: (values: Buffer[]) => Buffer[]): Promise<void> {
    const values = change(await this.slice(from, count));
    this.startNewGeneration();
    this.push('right', values);
  }

  #clear(index: number): void {
    this.deleteRow(this.#rowKey(index));
  }

  /** A scan that starts right after the previous element continues that element's range in the cache. */
  #startKey(index: number): Buffer {
    return keyAfter(this.#rowKey(index - 1));
  }

  #rowKey(index: number): Buffer {
    const { elements, first } = this.head;
    const key = Buffer.allocUnsafe(elements.length + positionBytes);
    elements.copy(key);
    key.writeUIntBE(positionZero + first + index, elements.length, positionBytes);
    return key;
  }
}
