import type { Runtime } from '../../base/runtime.js';
import { elementsChangedMax, elementsMadeMax, redisKeyBytesMax } from '../limits.js';
import { RedisError, wrongType } from '../protocol/reply.js';
import type { Draft, RedisRow } from './draft.js';
import {
  type CollectionType,
  decodeHead,
  encodeHead,
  type Head,
  type HeadContent,
  headTag,
  stringTag,
} from './head.js';
import { elementsOf, generationBytes, keyRow } from './rows.js';

export type KeyType = 'string' | CollectionType;

/**
 * The keys that a command works on, by their types. Everything goes through the draft of the command's batch:
 * nothing is written before its commit.
 */
export class Keys {
  readonly draft: Draft;
  /** Milliseconds since the Unix epoch, the same for a whole command. */
  readonly nowMs: number;
  private readonly runtime: Runtime;

  constructor(draft: Draft, runtime: Runtime) {
    this.draft = draft;
    this.runtime = runtime;
    this.nowMs = runtime.wallMs();
  }

  /** From 0 on, and less than 1. */
  random(): number {
    return this.runtime.random();
  }

  /** Reads keys at once that are needed one after the other. */
  async prepare(keys: readonly Buffer[]): Promise<void> {
    await this.draft.load(keys.map(rowKeyOf));
  }

  async type(key: Buffer): Promise<KeyType | null> {
    const row = await this.row(key);
    return row === null ? null : typeOf(row);
  }

  /** The row of a key of any type. */
  async row(key: Buffer): Promise<RedisRow | null> {
    const [row = null] = await this.draft.read([rowKeyOf(key)]);
    return row;
  }

  /** @throws RedisError WRONGTYPE */
  async string(key: Buffer): Promise<RedisRow | null> {
    return stringOf(await this.row(key));
  }

  /** Replaces whatever was there. expiresAtMs 0: never. */
  setString(key: Buffer, value: Buffer, expiresAtMs = 0): void {
    this.draft.set(rowKeyOf(key), { value, tag: stringTag, expiresAtMs });
  }

  /** One without elements if there is no such key. @throws RedisError WRONGTYPE */
  async collection(key: Buffer, type: CollectionType): Promise<Head> {
    const row = await this.row(key);
    const content = contentOf(row, type);
    return row === null || content === null ? this.newCollection(key, type) : headOf(key, row, content);
  }

  /** A new collection without elements. It exists once it is saved with some. */
  newCollection(key: Buffer, type: CollectionType): Head {
    const generation = Buffer.allocUnsafe(generationBytes);
    for (const at of [0, 4]) generation.writeUInt32BE(Math.floor(this.random() * 2 ** 32), at);
    const elements = elementsOf(checked(key), generation);
    return { key, type, generation, elements, size: 0, first: 0, expiresAtMs: 0, isNew: true };
  }

  /** To be called after every change of a collection. One without elements is deleted. */
  save(head: Head): void {
    const { key, size, expiresAtMs } = head;
    if (head.isNew) this.draft.make(head.elements);
    if (size > 0) this.draft.set(keyRow(key), { value: encodeHead(head), tag: headTag, expiresAtMs });
    else this.draft.delete(keyRow(key));
  }

  /** False: there was none. Elements of a collection are removed later. */
  async delete(key: Buffer): Promise<boolean> {
    const row = await this.row(key);
    if (row === null) return false;
    if (row.tag === headTag) this.draft.discard(headOf(key, row).elements);
    this.draft.delete(rowKeyOf(key));
    return true;
  }

  /** 0: never. The key is there. A time that has passed deletes it. */
  async expire(key: Buffer, expiresAtMs: number): Promise<void> {
    const row = await this.row(key);
    if (expiresAtMs !== 0 && expiresAtMs <= this.nowMs) await this.delete(key);
    else if (row !== null) this.draft.set(rowKeyOf(key), { ...row, expiresAtMs });
  }
}

/** A collection that a command works on. One without elements is that of a key that is not there. */
export abstract class Collection {
  protected readonly keys: Keys;
  head: Head;

  constructor(keys: Keys, head: Head) {
    this.keys = keys;
    this.head = head;
  }

  get size(): number {
    return this.head.size;
  }

  /** Whatever a command gathers of the elements goes through here. @throws RedisError when it is too much */
  keep(part: Buffer, more = 0): Buffer {
    return this.keys.draft.kept.add(part, more);
  }

  /** To be called after every change. */
  save(): void {
    this.keys.save(this.head);
  }
}

function headOf(key: Buffer, { value, expiresAtMs }: RedisRow, content = decodeHead(value)): Head {
  return { key, ...content, elements: elementsOf(key, content.generation), expiresAtMs };
}

export function typeOf({ tag, value }: RedisRow): KeyType {
  return tag === headTag ? decodeHead(value).type : 'string';
}

/** What the row of a collection's key has; null: there is no such key. @throws RedisError WRONGTYPE */
export function contentOf(row: RedisRow | null, type: CollectionType): HeadContent | null {
  if (row === null) return null;
  const content = row.tag === headTag ? decodeHead(row.value) : null;
  if (content?.type !== type) throw wrongType();
  return content;
}

/** @throws RedisError WRONGTYPE */
export function stringOf(row: RedisRow | null): RedisRow | null {
  if (row !== null && row.tag === headTag) throw wrongType();
  return row;
}

function rowKeyOf(key: Buffer): Buffer {
  return keyRow(checked(key));
}

function checked(key: Buffer): Buffer {
  if (key.length <= redisKeyBytesMax) return key;
  throw new RedisError(`ERR the key has ${key.length} bytes; at most ${redisKeyBytesMax} are allowed`);
}

/** @throws RedisError when a command changes too many rows of elements. `isNew`: those of a new collection */
export function checkRows(rows: number, isNew = false): void {
  const max = isNew ? elementsMadeMax : elementsChangedMax;
  if (rows > max) throw new RedisError(`ERR the write changes more than ${max} rows; change fewer elements at a time`);
}
