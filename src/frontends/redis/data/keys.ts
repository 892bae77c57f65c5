import type { Runtime } from '../../../base/runtime.js';
import { redisKeyBytesMax, timeSliceMs } from '../limits.js';
import { RedisError, wrongType } from '../protocol/reply.js';
import type { RowTransaction } from './row_transaction.js';
import {
  type CollectionType,
  decodeHead,
  encodeHead,
  type Head,
  type HeadContent,
  headTag,
  stringTag,
} from './head.js';
import { elementPrefix, generationBytes, keyRow, type RedisRow } from './rows.js';

export type KeyType = 'string' | CollectionType;

/**
 * Typed access to Redis keys. All reads and writes go through the RowTransaction of the command's batch, so
 * nothing is written before its commit.
 */
export class Keys {
  readonly tx: RowTransaction;
  /** Milliseconds since the Unix epoch, the same for a whole command. */
  readonly nowMs: number;
  /** The selected database. SELECT changes it within a transaction or script. */
  database: number;
  readonly #runtime: Runtime;

  constructor(tx: RowTransaction, runtime: Runtime, database = 0, nowMs = runtime.wallMs()) {
    this.database = database;
    this.tx = tx;
    this.#runtime = runtime;
    this.nowMs = nowMs;
  }

  /** Returns the keys of another database, in the same transaction. */
  inDatabase(database: number): Keys {
    return new Keys(this.tx, this.#runtime, database, this.nowMs);
  }

  /** Returns a random number in [0, 1). */
  random(): number {
    return this.#runtime.random();
  }

  /** Yields to the event loop if the batch has run for too long. A long computation calls it regularly. */
  async pace(): Promise<void> {
    if (this.#isYieldDue()) await this.#yield();
  }

  /** Visits many items without blocking the event loop. */
  async forEachPaced<T>(items: Iterable<T>, visit: (item: T) => void): Promise<void> {
    for (const item of items) {
      visit(item);
      if (this.#isYieldDue()) await this.#yield();
    }
  }

  /** Prefetches keys in one read. */
  async prepare(keys: readonly Buffer[]): Promise<void> {
    await this.tx.load(keys.map((key) => this.#rowKey(key)));
  }

  async type(key: Buffer): Promise<KeyType | null> {
    const row = await this.row(key);
    return row === null ? null : readKeyType(row);
  }

  /** Returns the row of a key of any type. */
  async row(key: Buffer): Promise<RedisRow | null> {
    return this.tx.read(this.#rowKey(key));
  }

  /** Returns the revision of a key that the transaction has not written, or 0 if the key does not exist. */
  async revision(key: Buffer): Promise<number> {
    return (await this.tx.read(this.#rowKey(key)))?.revision ?? 0;
  }

  /** @throws RedisError WRONGTYPE */
  async string(key: Buffer): Promise<RedisRow | null> {
    return requireStringRow(await this.row(key));
  }

  /** Overwrites a key of any type. With an `expiresAtMs` of 0 the key does not expire. */
  setString(key: Buffer, value: Buffer, expiresAtMs = 0): void {
    this.tx.set(this.#rowKey(key), { value, tag: stringTag, expiresAtMs });
  }

  /**
   * Opens a collection. Returns an empty one if the key does not exist.
   * @throws RedisError WRONGTYPE
   */
  async collection(key: Buffer, type: CollectionType): Promise<Head> {
    const row = await this.tx.read(this.#rowKey(key));
    const content = decodeCollectionHead(row, type);
    if (row === null || content === null) return this.newCollection(key, type);
    const head = this.#openHead(key, row, content);
    this.tx.open(head.elements, row.revision);
    return head;
  }

  /** Creates an empty collection. It is stored only when it is saved with elements. */
  newCollection(key: Buffer, type: CollectionType): Head {
    const generation = Buffer.allocUnsafe(generationBytes);
    for (const at of [0, 4]) generation.writeUInt32BE(Math.floor(this.random() * 2 ** 32), at);
    const elements = elementPrefix(validateKeyLength(key), generation, this.database);
    return { key, type, generation, elements, size: 0, first: 0, expiresAtMs: 0, isNew: true };
  }

  /** Call it after every change to a collection. An empty collection is deleted, unless it is a stream. */
  save(head: Head): void {
    const { key, size, expiresAtMs } = head;
    if (size > 0 || head.streamState !== undefined)
      this.tx.set(this.#rowKey(key), { value: encodeHead(head), tag: headTag, expiresAtMs });
    else this.tx.delete(this.#rowKey(key));
  }

  /** Returns false if the key did not exist. The elements of a collection are removed in the background. */
  async delete(key: Buffer): Promise<boolean> {
    const row = await this.row(key);
    if (row === null) return false;
    if (row.tag === headTag) this.tx.discard(this.#openHead(key, row).elements);
    this.tx.delete(this.#rowKey(key));
    return true;
  }

  /** Sets the expiry of an existing key. 0 removes the expiry, and a time in the past deletes the key. */
  async expire(key: Buffer, expiresAtMs: number): Promise<void> {
    const row = await this.row(key);
    if (expiresAtMs !== 0 && expiresAtMs <= this.nowMs) await this.delete(key);
    else if (row !== null) this.tx.set(this.#rowKey(key), { ...row, expiresAtMs });
  }

  #isYieldDue(): boolean {
    const nowMs = this.#runtime.nowMs();
    return nowMs - (this.tx.resumedAtMs ??= nowMs) > timeSliceMs;
  }

  async #yield(): Promise<void> {
    await new Promise<void>((resolve) => this.#runtime.nextTurn(resolve));
    this.tx.resumedAtMs = this.#runtime.nowMs();
  }

  #rowKey(key: Buffer): Buffer {
    return keyRow(validateKeyLength(key), this.database);
  }

  #openHead(key: Buffer, { value, expiresAtMs }: RedisRow, content = decodeHead(value)): Head {
    const { type, generation, size, first, streamState } = content;
    const elements = elementPrefix(key, generation, this.database);
    return { key, type, generation, size, first, streamState, elements, expiresAtMs };
  }
}

/** A collection that a command has opened. An empty one stands for a key that does not exist. */
export abstract class RedisCollection {
  protected readonly keys: Keys;
  head: Head;

  constructor(keys: Keys, head: Head) {
    this.keys = keys;
    this.head = head;
  }

  get size(): number {
    return this.head.size;
  }

  /**
   * Counts data that the command retains against its memory limit.
   * @throws RedisError above the limit
   */
  retain(part: Buffer, more = 0): Buffer {
    return this.keys.tx.memory.add(part, more);
  }

  /** Call it after every change. */
  save(): void {
    this.keys.save(this.head);
  }

  /** Writes an element row. */
  protected setRow(key: Buffer, value: Buffer): void {
    this.#write(key, { value, tag: stringTag, expiresAtMs: 0 });
  }

  protected deleteRow(key: Buffer): void {
    this.#write(key, null);
  }

  /** Continues with an empty generation. The old elements are removed later by a range delete. */
  protected startNewGeneration(): void {
    const { key, type, elements, expiresAtMs } = this.head;
    this.keys.tx.discard(elements);
    this.head = { ...this.keys.newCollection(key, type), expiresAtMs };
  }

  #write(key: Buffer, row: RedisRow | null): void {
    this.keys.tx.set(key, row, this.head.isNew === true ? this.head.elements : undefined);
  }
}

export function readKeyType({ tag, value }: RedisRow): KeyType {
  return tag === headTag ? decodeHead(value).type : 'string';
}

/**
 * Decodes the metadata of a collection. Returns null if the key does not exist.
 * @throws RedisError WRONGTYPE
 */
export function decodeCollectionHead(row: RedisRow | null, type: CollectionType): HeadContent | null {
  if (row === null) return null;
  const content = row.tag === headTag ? decodeHead(row.value) : null;
  if (content?.type !== type) throw wrongType();
  return content;
}

/** @throws RedisError WRONGTYPE */
export function requireStringRow(row: RedisRow | null): RedisRow | null {
  if (row !== null && row.tag === headTag) throw wrongType();
  return row;
}

function validateKeyLength(key: Buffer): Buffer {
  if (key.length <= redisKeyBytesMax) return key;
  throw new RedisError(`ERR the key has ${key.length} bytes; at most ${redisKeyBytesMax} are allowed`);
}
