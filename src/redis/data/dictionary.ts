import { crc32 } from 'node:zlib';
import { keyBytesMax } from '../../base/limits.js';
import { randomPoolMin, scannedRowsMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { type CollectionType, stringTag } from './head.js';
import { checkRows, Collection, type Keys } from './keys.js';

export interface Element {
  readonly name: Buffer;
  readonly value: Buffer;
}

/** The value of elements that are nothing but a name. */
export const noValue: Buffer = Buffer.alloc(0);
const area = 0;
const hashBytes = 4;
/** What a row has between the collection and the name, at the most: the area, and a score (sorted_set.ts). */
const placeBytesMax = 9;
const hashesEnd = 2 ** 32;

/**
 * The elements of a hash, a set or a sorted set: names, each with a value. Their rows begin with a hash of
 * the name:
 *
 *   0 ‖ CRC-32 u32 ‖ name ─▶ value
 *
 * So their order says nothing about the names. Whoever begins at a place that was drawn by lot finds
 * elements by chance, and a place is a number that every client can hold as its cursor.
 */
export class Dictionary extends Collection {
  private changedRows = 0;

  /** @throws RedisError WRONGTYPE */
  static async open(keys: Keys, key: Buffer, type: CollectionType): Promise<Dictionary> {
    return new Dictionary(keys, await keys.collection(key, type));
  }

  /** Their values; null: there is no such element. */
  async get(names: readonly Buffer[]): Promise<(Buffer | null)[]> {
    if (this.size === 0) return names.map(() => null);
    const [only, second] = names;
    if (only !== undefined && second === undefined) {
      return [(await this.keys.draft.element(this.rowOf(only)))?.value ?? null];
    }
    const found: (Buffer | null)[] = [];
    for (let at = 0; at < names.length; at += scannedRowsMax) {
      const rows = await this.keys.draft.elements(names.slice(at, at + scannedRowsMax).map((name) => this.rowOf(name)));
      found.push(...rows.map((row) => row?.value ?? null));
    }
    return found;
  }

  /** Of several values for one name the last one counts. How many elements are new. */
  async put(elements: readonly Element[]): Promise<number> {
    const distinct = [...new Map(elements.map((element) => [element.name.toString('latin1'), element])).values()];
    const old = await this.get(distinct.map(({ name }) => name));
    for (const [at, { name, value }] of distinct.entries()) this.set(name, value, old[at] === null);
    return old.filter((value) => value === null).length;
  }

  set(name: Buffer, value: Buffer, isNew: boolean): void {
    this.setRow(this.rowOf(name), value);
    if (isNew) this.head.size++;
  }

  /** How many there were. */
  async remove(names: readonly Buffer[]): Promise<number> {
    const distinct = [...new Map(names.map((name) => [name.toString('latin1'), name])).values()];
    const old = await this.get(distinct);
    const present = distinct.filter((_name, at) => old[at] !== null);
    for (const name of present) this.delete(name);
    return present.length;
  }

  /** The element is there. */
  delete(name: Buffer): void {
    this.deleteRow(this.rowOf(name));
    this.head.size--;
  }

  /** A row below this collection's elements. @throws RedisError when one command changes too many */
  protected setRow(key: Buffer, value: Buffer): void {
    checkRows(++this.changedRows, this.head.isNew);
    this.keys.draft.set(key, { value, tag: stringTag, expiresAtMs: 0 });
  }

  protected deleteRow(key: Buffer): void {
    checkRows(++this.changedRows, this.head.isNew);
    this.keys.draft.delete(key);
  }

  /** Elements from a hash on. Without values they come faster. */
  async *scan(
    from = 0,
    pageSize = scannedRowsMax,
    keysOnly = false,
  ): AsyncGenerator<Element & { readonly hash: number }, void, undefined> {
    if (this.size === 0) return;
    const { elements } = this.head;
    const nameAt = elements.length + 1 + hashBytes;
    const range = { prefix: Buffer.concat([elements, Buffer.of(area)]), start: this.rowKey(from), keysOnly, pageSize };
    for await (const { key, row } of this.keys.draft.scan(range)) {
      yield { hash: key.readUInt32BE(elements.length + 1), name: key.subarray(nameAt), value: row.value };
    }
  }

  async all(keysOnly = false): Promise<Element[]> {
    const found: Element[] = [];
    for await (const { name, value } of this.scan(0, Math.min(this.size, scannedRowsMax), keysOnly)) {
      found.push({ name: this.keep(name), value: this.keep(value) });
    }
    return found;
  }

  /**
   * Elements by chance, out of a pool of neighbours that is at least twice as large. So every element of a
   * small collection is as likely as any other, and of a large one nearly so.
   */
  async sample(count: number, hasRepeats: boolean): Promise<Element[]> {
    if (this.size === 0) return [];
    const pool = await this.pool(Math.max(2 * count, randomPoolMin));
    if (hasRepeats) return Array.from({ length: count }, () => pool[this.lot(0, pool.length)]).filter((one) => !!one);
    const wanted = Math.min(count, pool.length);
    for (let at = 0; at < wanted; at++) {
      const other = this.lot(at, pool.length);
      const [one, two] = [pool[at], pool[other]];
      if (one !== undefined && two !== undefined) [pool[at], pool[other]] = [two, one];
    }
    return pool.slice(0, wanted);
  }

  private async pool(count: number): Promise<Element[]> {
    if (count >= this.size) return this.all();
    const pool: Element[] = [];
    const from = this.lot(0, hashesEnd);
    for (const start of [from, 0]) {
      for await (const { name, value } of this.scan(start, Math.min(count, scannedRowsMax))) {
        pool.push({ name: this.keep(name), value: this.keep(value) });
        if (pool.length === count) return pool;
      }
    }
    return pool;
  }

  private lot(from: number, end: number): number {
    return from + Math.floor(this.keys.random() * (end - from));
  }

  /** Of an element, or with a hash alone where those with this hash begin. */
  private rowKey(hash: number, name = noValue): Buffer {
    const { elements } = this.head;
    const key = Buffer.allocUnsafe(elements.length + 1 + hashBytes + name.length);
    const excess = elements.length + placeBytesMax + name.length - keyBytesMax;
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

  private rowOf(name: Buffer): Buffer {
    return this.rowKey(crc32(name), name);
  }
}
