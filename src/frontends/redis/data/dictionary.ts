import { crc32 } from 'node:zlib';
import { keyBytesMax } from '../../../base/limits.js';
import { randomPoolMin, scannedRowsMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import type { CollectionType } from './head.js';
import { RedisCollection, type Keys } from './keys.js';

export interface Element {
  readonly name: Buffer;
  readonly value: Buffer;
}

/** The value of an element that has only a name, such as a set member. */
export const noValue: Buffer = Buffer.alloc(0);
const area = 0;
const hashBytes = 4;
/** The most bytes between the collection prefix and the name: the area byte and a score (sorted_set.ts). */
const positionBytesMax = 9;
const hashesEnd = 2 ** 32;

/**
 * The elements of a hash, set or sorted set, as a map from names to values. Each row key starts with a hash
 * of the name:
 *
 *   0 ‖ CRC-32 u32 ‖ name ─▶ value
 *
 * The row order is therefore unrelated to the names. A scan from a random hash yields random elements, and a
 * hash is small enough to serve as a cursor for any client.
 */
export class Dictionary extends RedisCollection {
  /** @throws RedisError WRONGTYPE */
  static async open(keys: Keys, key: Buffer, type: CollectionType): Promise<Dictionary> {
    return new Dictionary(keys, await keys.collection(key, type));
  }

  /** Returns the values of the elements, with null for those that do not exist. */
  async get(names: readonly Buffer[]): Promise<(Buffer | null)[]> {
    if (this.size === 0) return names.map(() => null);
    const [only, second] = names;
    if (only !== undefined && second === undefined) {
      return [(await this.keys.tx.element(this.#rowKeyForName(only)))?.value ?? null];
    }
    const found: (Buffer | null)[] = [];
    for (let at = 0; at < names.length; at += scannedRowsMax) {
      const rows = await this.keys.tx.elements(
        names.slice(at, at + scannedRowsMax).map((name) => this.#rowKeyForName(name)),
      );
      found.push(...rows.map((row) => row?.value ?? null));
    }
    return found;
  }

  /** Returns the keys of the rows that get() reads. @throws RedisError if a name is too long */
  listRowKeys(names: readonly Buffer[]): Buffer[] {
    return names.map((name) => this.#rowKeyForName(name));
  }

  /** Sets elements and returns how many are new. If a name is repeated, its last value wins. */
  async put(elements: readonly Element[]): Promise<number> {
    const distinct = [...new Map(elements.map((element) => [element.name.toString('latin1'), element])).values()];
    const old = await this.get(distinct.map(({ name }) => name));
    for (const [at, { name, value }] of distinct.entries()) this.set(name, value, old[at] === null);
    return old.filter((value) => value === null).length;
  }

  set(name: Buffer, value: Buffer, isNew: boolean): void {
    this.setRow(this.#rowKeyForName(name), value);
    if (isNew) this.head.size++;
  }

  /** Removes elements and returns how many existed. */
  async remove(names: readonly Buffer[]): Promise<number> {
    const distinct = [...new Map(names.map((name) => [name.toString('latin1'), name])).values()];
    const old = await this.get(distinct);
    const present = distinct.filter((_name, at) => old[at] !== null);
    for (const name of present) this.delete(name);
    return present.length;
  }

  /** The element must exist. */
  delete(name: Buffer): void {
    this.deleteRow(this.#rowKeyForName(name));
    this.head.size--;
  }

  /** Scans the elements, starting at the hash `from`. A scan with `keysOnly` is faster. */
  async *scan(
    from = 0,
    pageSize = scannedRowsMax,
    keysOnly = false,
  ): AsyncGenerator<Element & { readonly hash: number }, void, undefined> {
    if (this.size === 0) return;
    const { elements } = this.head;
    const nameAt = elements.length + 1 + hashBytes;
    const range = { prefix: Buffer.concat([elements, Buffer.of(area)]), start: this.#rowKey(from), keysOnly, pageSize };
    for await (const { key, value } of this.keys.tx.scanElements(elements, range)) {
      yield { hash: key.readUInt32BE(elements.length + 1), name: key.subarray(nameAt), value };
    }
  }

  async all(keysOnly = false): Promise<Element[]> {
    const found: Element[] = [];
    for await (const { name, value } of this.scan(0, Math.min(this.size + 1, scannedRowsMax), keysOnly)) {
      found.push({ name: this.retain(name), value: this.retain(value) });
      // After a full page, the scan would need another round trip to find its end. A small collection is
      // scanned to its end, so that the cache knows all of it.
      if (found.length === this.size && this.size >= scannedRowsMax) break;
    }
    return found;
  }

  /**
   * Picks random elements from a pool of adjacent rows that is at least twice as large as `count`. The
   * distribution is uniform for a small collection and nearly uniform for a large one.
   */
  async sample(count: number, hasRepeats: boolean, from = this.#randomBetween(0, hashesEnd)): Promise<Element[]> {
    if (this.size === 0) return [];
    const pool = await this.#pool(Math.max(2 * count, randomPoolMin), from);
    if (hasRepeats)
      return Array.from({ length: count }, () => pool[this.#randomBetween(0, pool.length)]).filter((one) => !!one);
    const wanted = Math.min(count, pool.length);
    for (let at = 0; at < wanted; at++) {
      const other = this.#randomBetween(at, pool.length);
      const [one, two] = [pool[at], pool[other]];
      if (one !== undefined && two !== undefined) [pool[at], pool[other]] = [two, one];
    }
    return pool.slice(0, wanted);
  }

  /** Like sample(), for elements that the caller removes. The pops of a batch share a pool, so they share its read. */
  sampleToPop(count: number): Promise<Element[]> {
    return this.sample(count, false, (this.keys.tx.popPoolStart ??= this.#randomBetween(0, hashesEnd)));
  }

  async #pool(count: number, from: number): Promise<Element[]> {
    if (count >= this.size) return this.all();
    const pool: Element[] = [];
    for (const start of [from, 0]) {
      for await (const { name, value } of this.scan(start, Math.min(count, scannedRowsMax))) {
        pool.push({ name: this.retain(name), value: this.retain(value) });
        if (pool.length === count) return pool;
      }
    }
    return pool;
  }

  #randomBetween(from: number, end: number): number {
    return from + Math.floor(this.keys.random() * (end - from));
  }

  /** Returns the row key of an element. Without a name, returns the first possible key for the hash. */
  #rowKey(hash: number, name = noValue): Buffer {
    const { elements } = this.head;
    const key = Buffer.allocUnsafe(elements.length + 1 + hashBytes + name.length);
    const excess = elements.length + positionBytesMax + name.length - keyBytesMax;
    if (excess > 0) {
      throw new RedisError(
        `ERR the element has ${name.length} bytes; with this key at most ${name.length - excess} are allowed`,
      );
    }
    elements.copy(key);
    key[elements.length] = area;
    key.writeUInt32BE(hash, elements.length + 1);
    name.copy(key, elements.length + 1 + hashBytes);
    return key;
  }

  #rowKeyForName(name: Buffer): Buffer {
    return this.#rowKey(crc32(name), name);
  }
}
