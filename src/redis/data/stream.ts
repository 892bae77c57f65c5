import { scannedRowsMax } from '../limits.js';
import { countUpTo } from './row_transaction.js';
import { Collection, type Keys } from './keys.js';

/** An entry id such as `1526919030474-55`: milliseconds and a sequence number. */
export interface StreamId {
  readonly ms: bigint;
  readonly serial: bigint;
}

export interface StreamEntry {
  readonly id: StreamId;
  /** Alternating names and values. */
  readonly fields: readonly Buffer[];
}

const idBytes = 16;
const lengthBytes = 4;
const partMax = 2n ** 64n - 1n;
export const firstId: StreamId = { ms: 0n, serial: 0n };
export const lastId: StreamId = { ms: partMax, serial: partMax };

/** A stream, stored as one row per entry in id order. An empty stream is deleted, along with its last id. */
export class Stream extends Collection {
  /** @throws RedisError WRONGTYPE */
  static async open(keys: Keys, key: Buffer): Promise<Stream> {
    return new Stream(keys, await keys.collection(key, 'stream'));
  }

  /** The id must be greater than all existing ids. */
  add({ id, fields }: StreamEntry): void {
    this.head.size++;
    this.setRow(this.#rowKey(id), encodeFields(fields));
  }

  async greatestId(): Promise<StreamId | null> {
    for await (const { id } of this.scan(firstId, lastId, 1, true)) return id;
    return null;
  }

  /** Scans the entries between two ids, inclusive. */
  async *scan(
    from: StreamId,
    to: StreamId,
    count: number,
    reverse = false,
  ): AsyncGenerator<StreamEntry, void, undefined> {
    const { elements: prefix } = this.head;
    const end = isLess(to, lastId) ? this.#rowKey(idAfter(to)) : undefined;
    const range = { prefix, start: this.#rowKey(from), end, reverse, pageSize: Math.min(count, scannedRowsMax) };
    let left = this.size === 0 ? 0 : count;
    if (left <= 0) return;
    for await (const { key, value } of this.keys.tx.scan(range)) {
      yield { id: idAt(key, prefix.length), fields: decodeFields(value) };
      if (--left === 0) return;
    }
  }

  /** Removes entries and returns how many existed. */
  async remove(ids: readonly StreamId[]): Promise<number> {
    if (this.size === 0) return 0;
    const rows = [...new Map(ids.map((id) => [`${id.ms}-${id.serial}`, this.#rowKey(id)])).values()];
    const found = await this.keys.tx.elements(rows);
    const present = rows.filter((_key, at) => found[at] !== null);
    for (const key of present) this.deleteRow(key);
    this.head.size -= present.length;
    return present.length;
  }

  /** Counts the entries before an id, up to `limit`. */
  countBefore(id: StreamId, limit: number): Promise<number> {
    const range = { prefix: this.head.elements, end: this.#rowKey(id), keysOnly: true };
    return countUpTo(Math.min(limit, this.size), this.keys.tx.scan(range));
  }

  /** Removes the `count` oldest entries. The stream must have that many. */
  async removeOldest(count: number): Promise<void> {
    const remaining = this.size - count;
    if (this.keys.tx.prefersCopy(count, remaining)) return this.#keepNewest(remaining);
    const range = { prefix: this.head.elements, keysOnly: true, pageSize: Math.min(count, scannedRowsMax) };
    for await (const { key } of this.keys.tx.scan(range)) {
      this.deleteRow(key);
      if (--this.head.size === remaining) return;
    }
  }

  async #keepNewest(count: number): Promise<void> {
    const entries: StreamEntry[] = [];
    for await (const entry of this.scan(firstId, lastId, count, true)) {
      for (const field of entry.fields) this.keep(field);
      entries.push(entry);
    }
    this.startNewGeneration();
    for (const entry of entries.reverse()) this.add(entry);
  }

  #rowKey({ ms, serial }: StreamId): Buffer {
    const { elements } = this.head;
    const key = Buffer.allocUnsafe(elements.length + idBytes);
    elements.copy(key);
    key.writeBigUInt64BE(ms, elements.length);
    key.writeBigUInt64BE(serial, elements.length + idBytes / 2);
    return key;
  }
}

export function isLess(one: StreamId, other: StreamId): boolean {
  return one.ms < other.ms || (one.ms === other.ms && one.serial < other.serial);
}

/** The id must not be `lastId`. */
export function idAfter({ ms, serial }: StreamId): StreamId {
  return serial < partMax ? { ms, serial: serial + 1n } : { ms: ms + 1n, serial: 0n };
}

/** The id must not be `firstId`. */
export function idBefore({ ms, serial }: StreamId): StreamId {
  return serial > 0n ? { ms, serial: serial - 1n } : { ms: ms - 1n, serial: partMax };
}

function idAt(key: Buffer, at: number): StreamId {
  return { ms: key.readBigUInt64BE(at), serial: key.readBigUInt64BE(at + idBytes / 2) };
}

/** Encodes each field as length u32 ‖ bytes. */
function encodeFields(fields: readonly Buffer[]): Buffer {
  return Buffer.concat(
    fields.flatMap((field) => {
      const length = Buffer.allocUnsafe(lengthBytes);
      length.writeUInt32BE(field.length);
      return [length, field];
    }),
  );
}

function decodeFields(value: Buffer): Buffer[] {
  const fields: Buffer[] = [];
  for (let at = 0; at < value.length;) {
    const begin = at + lengthBytes;
    at = begin + value.readUInt32BE(at);
    fields.push(value.subarray(begin, at));
  }
  return fields;
}
