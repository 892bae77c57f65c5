import { AbstractIterator, AbstractLevel } from 'abstract-level';
import type { AbstractBatchOperation, AbstractDatabaseOptions, AbstractIteratorOptions } from 'abstract-level';
import { codecs, type Entry, type Key, type Kv } from '../index.js';

type Bytes = Buffer;
type Entries = Kv<Uint8Array>;
type Operation = AbstractBatchOperation<unknown, Bytes, Bytes>;

/** Range options as abstract-level passes them: with encoded keys, and a limit of -1 for no limit. */
interface Bounds {
  readonly gt?: Bytes;
  readonly gte?: Bytes;
  readonly lt?: Bytes;
  readonly lte?: Bytes;
  readonly reverse: boolean;
  readonly limit: number;
}

interface Range {
  /** Always empty. It restricts the range to byte keys, because the Kv may also contain strings and tuples. */
  readonly prefix: Bytes;
  readonly start: Bytes;
  /** The exclusive upper bound, if there is one. */
  readonly end?: Bytes;
}

/**
 * An abstract-level database, with support for its encodings, sublevels and hooks.
 *
 *     import { SkerryLevel } from 'skerry/adapters/abstract-level';
 *
 *     const db = new SkerryLevel(kv.at('level'), { valueEncoding: 'json' });
 *     await db.batch([{ type: 'put', key: 'a', value: 1 }]); // atomic
 *     for await (const [key, value] of db.iterator({ gte: 'a' })) console.log(key, value);
 *
 * Differences from an embedded database:
 * - Other clients can write concurrently, and there are no snapshots. An iterator reads pages, and only each
 *   page is consistent.
 * - A batch is one atomic write, and has its size limits (docs/limits.md).
 * - `clear()` without a limit deletes shard by shard, not atomically.
 * - Expiry and `getSync()` are not supported.
 *
 * It requires an ordered keyspace. `close()` does not close the `kv` that you passed in.
 */
export class SkerryLevel<K = string, V = string> extends AbstractLevel<Buffer, K, V> {
  readonly #kv: Entries;

  constructor(kv: Kv, options?: AbstractDatabaseOptions<K, V>) {
    super({ encodings: { buffer: true }, has: true, implicitSnapshots: false, permanence: true, seek: true }, options);
    this.#kv = kv.typed(codecs.bytes);
  }

  /** @internal */
  async _get(key: Bytes): Promise<Uint8Array | undefined> {
    return (await this.#kv.get(key)).value ?? undefined;
  }

  /** @internal */
  async _getMany(keys: readonly Bytes[]): Promise<(Uint8Array | undefined)[]> {
    return (await this.#kv.getMany(keys)).map(({ value }) => value ?? undefined);
  }

  /** @internal */
  async _has(key: Bytes): Promise<boolean> {
    return (await this.#kv.get(key)).revision !== null;
  }

  /** @internal */
  async _hasMany(keys: readonly Bytes[]): Promise<boolean[]> {
    return (await this.#kv.getMany(keys)).map(({ revision }) => revision !== null);
  }

  /** @internal */
  async _put(key: Bytes, value: Bytes): Promise<void> {
    await this.#kv.set(key, value);
  }

  /** @internal */
  async _del(key: Bytes): Promise<void> {
    await this.#kv.delete(key);
  }

  /** @internal */
  async _batch(operations: readonly Operation[]): Promise<void> {
    // If several operations have the same key, the last one wins.
    const last = new Map(operations.map((operation) => [operation.key.toString('latin1'), operation]));
    const write = this.#kv.atomic();
    for (const operation of last.values()) {
      if (operation.type === 'put') write.set(operation.key, operation.value);
      else write.delete(operation.key);
    }
    await write.commit();
  }

  /** @internal */
  async _clear(bounds: Bounds): Promise<void> {
    const range = toRange(bounds);
    if (range === null || bounds.limit === 0) return;
    if (bounds.limit < 0) {
      if (range.start.length > 0 || range.end !== undefined) return this.#kv.deleteRange(range);
      // A deletion needs a bound, and kv.clear() would also delete the keys that are not bytes.
      const middle = successor(range.start);
      await this.#kv.deleteRange({ ...range, end: middle });
      return this.#kv.deleteRange({ ...range, start: middle });
    }
    const { limit, reverse } = bounds;
    for await (const key of this.#kv.list(range, { limit, reverse }).keys()) await this.#kv.delete(key);
  }

  /** @internal */
  _iterator(options: AbstractIteratorOptions<K, V> & Bounds): AbstractIterator<this, K, V> {
    return new SkerryIterator(this, this.#kv, options);
  }
}

class SkerryIterator<D, K, V> extends AbstractIterator<D, K, V> {
  readonly #kv: Entries;
  readonly #range: Range | null;
  readonly #options: AbstractIteratorOptions<K, V> & Bounds;
  /** The remaining rows, or null before the first read. */
  #rows: AsyncIterator<Entry<Uint8Array> | Key> | null = null;
  #left: Range | null;

  constructor(db: D, kv: Entries, options: AbstractIteratorOptions<K, V> & Bounds) {
    super(db, options);
    this.#kv = kv;
    this.#range = toRange(options);
    this.#left = this.#range;
    this.#options = options;
  }

  /** @internal */
  async _next(): Promise<[unknown, unknown] | undefined> {
    if (this.#left === null) return undefined;
    this.#rows ??= this.#read(this.#left);
    const next = await this.#rows.next();
    if (next.done === true) return undefined;
    const { value } = next;
    return isEntry(value) ? [unwrapKey(value.key), value.value] : [unwrapKey(value), undefined];
  }

  #read(range: Range): AsyncIterator<Entry<Uint8Array> | Key> {
    const { reverse, limit, values, signal } = this.#options;
    const list = this.#kv.list(range, { reverse, signal, ...(limit > 0 ? { limit } : {}) });
    return values === false ? list.keys() : list[Symbol.asyncIterator]();
  }

  /** @internal */
  _seek(target: Bytes): void {
    void this.#rows?.return?.();
    this.#rows = null;
    const range = this.#range;
    const isInside = range !== null && target.compare(range.start) >= 0 && isBelow(target, range.end);
    if (!isInside) this.#left = null;
    else this.#left = this.#options.reverse ? { ...range, end: successor(target) } : { ...range, start: target };
  }

  /** @internal */
  async _close(): Promise<void> {
    await this.#rows?.return?.();
  }
}

function isEntry(row: Entry<Uint8Array> | Key): row is Entry<Uint8Array> {
  return typeof row === 'object' && 'revision' in row;
}

/** Unwraps the one-part tuple that a subspace returns as the key. */
function unwrapKey(key: Key): unknown {
  return Array.isArray(key) ? key[0] : key;
}

/** Converts the bounds to a half-open range. Returns null if it is empty. */
function toRange({ gt, gte, lt, lte }: Bounds): Range | null {
  const prefix = Buffer.alloc(0);
  const start = gte ?? (gt === undefined ? prefix : successor(gt));
  const end = lte === undefined ? lt : successor(lte);
  if (end === undefined) return { prefix, start };
  return start.compare(end) < 0 ? { prefix, start, end } : null;
}

/** Returns the smallest key that is greater than `key`. */
function successor(key: Bytes): Bytes {
  return Buffer.concat([key, Buffer.of(0)]);
}

function isBelow(key: Bytes, end: Bytes | undefined): boolean {
  return end === undefined || key.compare(end) < 0;
}
