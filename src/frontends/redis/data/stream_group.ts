import { appendTo } from '../../../base/maps.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { keyBytesMax } from '../../../base/limits.js';
import { scannedRowsMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { stringTag } from './head.js';
import { IdBlocks, type IdItem } from './id_blocks.js';
import type { RowTransaction } from './row_transaction.js';
import type { Stream } from './stream.js';
import {
  decodeStreamId,
  encodeStreamId,
  isLess,
  type StreamId,
  streamIdBytes,
  streamIdMax,
  streamIdMin,
} from './stream_id.js';
import { countAddedUpTo, hasGapFrom } from './stream_state.js';

/** An entry that was delivered and is not acknowledged yet. Times are milliseconds since the Unix epoch. */
export interface PendingDelivery {
  readonly id: StreamId;
  readonly consumer: Buffer;
  readonly deliveredAtMs: number;
  readonly deliveries: bigint;
}

export interface StreamConsumer {
  readonly name: Buffer;
  /** The time of its last attempt to read or claim. */
  seenAtMs: number;
  /** The time at which it last received an entry, or -1. */
  activeAtMs: number;
  /** The ids of its pending entries. */
  readonly pending: IdBlocks;
}

/** How far a group has read. */
export interface GroupPosition {
  readonly lastId: StreamId;
  /** The number of entries that were ever added up to `lastId`, or null if that is unknown. */
  readonly entriesRead: bigint | null;
}

const groupArea = Buffer.of(0);
const memberArea = Buffer.of(1);
const consumerArea = Buffer.of(0);
const pendingArea = Buffer.of(1);
const ownedArea = Buffer.of(2);
const noBytes = Buffer.alloc(0);

/**
 * A consumer group. Its rows follow Stream.groupRows. Numbers are big-endian i64, and -1 stands for none.
 *
 *   0 ‖ group                                  last id ‖ entries read ‖ pending ‖ consumers
 *   1 ‖ length u16 ‖ group ‖ 0 ‖ consumer      seen time ‖ active time ‖ pending
 *   1 ‖ length u16 ‖ group ‖ 1                 IdBlocks of delivery time ‖ deliveries ‖ consumer
 *   1 ‖ length u16 ‖ group ‖ 2 ‖ length u16 ‖ consumer    IdBlocks of the ids that the consumer owns
 */
export class StreamGroup {
  readonly stream: Stream;
  readonly name: Buffer;
  position: GroupPosition;
  consumerCount: number;
  readonly #tx: RowTransaction;
  readonly #prefix: Buffer;
  readonly #pending: IdBlocks;
  /** The consumers that save() writes, by name in latin1. */
  readonly #opened = new Map<string, StreamConsumer>();

  private constructor(tx: RowTransaction, stream: Stream, name: Buffer, row: Buffer) {
    const [entriesRead = -1n, pending, consumers] = decodeNumbers(row.subarray(streamIdBytes), 3);
    this.stream = stream;
    this.name = name;
    this.position = { lastId: decodeStreamId(row), entriesRead: entriesRead < 0n ? null : entriesRead };
    this.consumerCount = Number(consumers);
    this.#tx = tx;
    this.#prefix = Buffer.concat([stream.groupRows, memberArea, withLength(name)]);
    this.#pending = new IdBlocks(tx, Buffer.concat([this.#prefix, pendingArea]), Number(pending));
  }

  /** Returns null if the group does not exist. */
  static async open(tx: RowTransaction, stream: Stream, name: Buffer): Promise<StreamGroup | null> {
    const key = groupKey(stream, name);
    const [row = null] = stream.state.groups === 0 || key.length > keyBytesMax ? [] : await tx.elements([key]);
    return row === null ? null : new StreamGroup(tx, stream, name, row.value);
  }

  /**
   * Adds a group that does not exist yet. Call save() to store it.
   * @throws RedisError
   */
  static create(tx: RowTransaction, stream: Stream, name: Buffer, position: GroupPosition): StreamGroup {
    checkNameLength(stream, name, noBytes);
    stream.state.groups++;
    return new StreamGroup(tx, stream, name, encodeGroup(position, 0, 0));
  }

  /** Returns the groups of a stream in the order of their names. */
  static async list(tx: RowTransaction, stream: Stream): Promise<StreamGroup[]> {
    const groups: StreamGroup[] = [];
    if (stream.state.groups === 0) return groups;
    const prefix = groupKey(stream, noBytes);
    for await (const { key, value } of tx.scan({ prefix, pageSize: scannedRowsMax })) {
      groups.push(new StreamGroup(tx, stream, stream.retain(key.subarray(prefix.length)), value));
    }
    return groups;
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  /** The number of entries that the group has yet to read, or null if deletions make that unknown. */
  get lag(): bigint | null {
    const { state, size } = this.stream;
    const { lastId, entriesRead } = this.position;
    if (state.entriesAdded === 0n) return 0n;
    const isExact = entriesRead !== null && !hasGapFrom(state, size, lastId);
    const read = isExact ? entriesRead : countAddedUpTo(state, size, lastId);
    return read === null ? null : state.entriesAdded - read;
  }

  /** Moves the position to the next entry of the stream. */
  advanceTo(id: StreamId): void {
    const { state, size } = this.stream;
    const { lastId, entriesRead } = this.position;
    const isExact = entriesRead !== null && !isLess(lastId, state.firstId) && !hasGapFrom(state, size, lastId);
    this.position = { lastId: id, entriesRead: isExact ? entriesRead + 1n : countAddedUpTo(state, size, id) };
  }

  /** Call it after every change. It also saves the stream. */
  save(): void {
    for (const { name, seenAtMs, activeAtMs, pending } of this.#opened.values()) {
      this.#write(this.#consumerKey(name), encodeNumbers(seenAtMs, activeAtMs, pending.size));
    }
    this.#write(groupKey(this.stream, this.name), encodeGroup(this.position, this.pendingCount, this.consumerCount));
    this.stream.save();
  }

  /** Deletes the group and saves the stream. */
  async destroy(): Promise<void> {
    for await (const { key } of this.#tx.scan({ prefix: this.#prefix, keysOnly: true, pageSize: scannedRowsMax })) {
      this.#tx.delete(key);
    }
    this.#tx.delete(groupKey(this.stream, this.name));
    this.stream.state.groups--;
    this.stream.state.wakeups++;
    this.stream.save();
  }

  async consumer(name: Buffer): Promise<StreamConsumer | null> {
    const opened = this.#opened.get(toMapKey(name));
    if (opened !== undefined) return opened;
    const key = this.#consumerKey(name);
    const [row = null] = this.consumerCount === 0 || key.length > keyBytesMax ? [] : await this.#tx.elements([key]);
    return row === null ? null : this.#track(this.#decodeConsumer(name, row.value));
  }

  /**
   * Adds a consumer that does not exist yet.
   * @throws RedisError
   */
  addConsumer(name: Buffer, seenAtMs: number): StreamConsumer {
    checkNameLength(this.stream, this.name, name);
    this.consumerCount++;
    return this.#track(this.#decodeConsumer(name, encodeNumbers(seenAtMs, -1, 0)));
  }

  /** Records that a consumer tries to read or claim, and creates it if necessary. */
  async touchConsumer(name: Buffer, nowMs: number): Promise<StreamConsumer> {
    const consumer = (await this.consumer(name)) ?? this.addConsumer(name, nowMs);
    consumer.seenAtMs = nowMs;
    return consumer;
  }

  /** Deletes a consumer together with its pending entries. */
  async removeConsumer({ name, pending }: StreamConsumer): Promise<void> {
    const ids: StreamId[] = [];
    for await (const [id] of pending.scan(streamIdMin, streamIdMax, Infinity)) ids.push(id);
    await this.changePending([], ids);
    this.#opened.delete(toMapKey(name));
    this.#tx.delete(this.#consumerKey(name));
    this.consumerCount--;
  }

  /** Returns the stored consumers in the order of their names. */
  async consumers(): Promise<StreamConsumer[]> {
    const prefix = this.#consumerKey(noBytes);
    const consumers: StreamConsumer[] = [];
    for await (const { key, value } of this.#tx.scan({ prefix, pageSize: scannedRowsMax })) {
      consumers.push(this.#decodeConsumer(this.stream.retain(key.subarray(prefix.length)), value));
    }
    return consumers;
  }

  /** Returns the pending entry of each id, or null if it is not pending. */
  async findPending(ids: readonly StreamId[]): Promise<(PendingDelivery | null)[]> {
    const values = await this.#pending.find(ids);
    return ids.map((id, at) => {
      const value = values[at] ?? null;
      return value === null ? null : decodePending(id, value);
    });
  }

  /**
   * Scans the pending entries between two ids, inclusive, optionally only those of one consumer. `expected`
   * is the number that the caller is likely to need.
   */
  async *scanPending(
    from: StreamId,
    to: StreamId,
    expected: number,
    owner?: StreamConsumer,
  ): AsyncGenerator<PendingDelivery, void, undefined> {
    if (owner === undefined) {
      for await (const [id, value] of this.#pending.scan(from, to, expected)) yield decodePending(id, value);
      return;
    }
    const ids: StreamId[] = [];
    const lookUp = async (): Promise<PendingDelivery[]> =>
      (await this.findPending(ids.splice(0))).filter((entry) => entry !== null);
    let pageSize = Math.min(expected, scannedRowsMax);
    for await (const [id] of owner.pending.scan(from, to, expected)) {
      if (ids.push(id) < pageSize) continue;
      yield* await lookUp();
      pageSize = Math.min(2 * pageSize, scannedRowsMax);
    }
    yield* await lookUp();
  }

  /** Returns the pending entries between two ids, and counts them against the command's memory limit. */
  async readPending(from: StreamId, count: number, owner?: StreamConsumer): Promise<PendingDelivery[]> {
    const entries: PendingDelivery[] = [];
    for await (const entry of this.scanPending(from, streamIdMax, count, owner)) {
      this.stream.retain(entry.consumer);
      if (entries.push(entry) === count) break;
    }
    return entries;
  }

  greatestPendingId(): Promise<StreamId | null> {
    return this.#pending.greatestId();
  }

  /**
   * Stores pending entries, whose consumers must exist, and removes others. Returns how many of the latter
   * were pending.
   */
  async changePending(stored: readonly PendingDelivery[], removed: readonly StreamId[] = []): Promise<number> {
    const changes = [
      ...stored.map((entry): IdItem => [entry.id, encodePending(entry)]),
      ...removed.map((id): IdItem<null> => [id, null]),
    ];
    const replaced = await this.#pending.update(changes);
    const owned = new Map<string, IdItem<Buffer | null>[]>();
    const change = (consumer: Buffer, item: IdItem<Buffer | null>): void => appendTo(owned, toMapKey(consumer), item);
    for (const [at, [id]] of changes.entries()) {
      const value = replaced[at] ?? null;
      const [before, after] = [value === null ? undefined : decodePending(id, value).consumer, stored[at]?.consumer];
      if (after !== undefined && before?.equals(after) === true) continue;
      if (before !== undefined) change(before, [id, null]);
      if (after !== undefined) change(after, [id, noBytes]);
    }
    for (const [name, items] of owned) await (await this.consumer(Buffer.from(name, 'latin1')))?.pending.update(items);
    return replaced.slice(stored.length).filter((value) => value !== null).length;
  }

  #track(consumer: StreamConsumer): StreamConsumer {
    this.#opened.set(toMapKey(consumer.name), consumer);
    return consumer;
  }

  #decodeConsumer(name: Buffer, row: Buffer): StreamConsumer {
    const [seenAtMs = 0, activeAtMs = -1, size = 0] = decodeNumbers(row, 3).map(Number);
    const pending = new IdBlocks(this.#tx, Buffer.concat([this.#prefix, ownedArea, withLength(name)]), size);
    return { name, seenAtMs, activeAtMs, pending };
  }

  #consumerKey(name: Buffer): Buffer {
    return Buffer.concat([this.#prefix, consumerArea, name]);
  }

  #write(key: Buffer, value: Buffer): void {
    this.#tx.set(key, { value, tag: stringTag, expiresAtMs: 0 });
  }
}

function groupKey(stream: Stream, name: Buffer): Buffer {
  return Buffer.concat([stream.groupRows, groupArea, name]);
}

/** The longest row key of a group is that of a consumer's block: two areas, two lengths and a bound. */
function checkNameLength({ groupRows, head }: Stream, group: Buffer, consumer: Buffer): void {
  const bytesMax = keyBytesMax - (groupRows.length - head.key.length) - 6 - streamIdBytes;
  if (head.key.length + group.length + consumer.length <= bytesMax) return;
  throw new RedisError(`ERR the key, group name and consumer name can have at most ${bytesMax} bytes together`);
}

function withLength(name: Buffer): Buffer {
  return Buffer.concat([Buffer.of(name.length >> 8, name.length & 0xff), name]);
}

function encodeGroup({ lastId, entriesRead }: GroupPosition, pending: number, consumers: number): Buffer {
  return Buffer.concat([encodeStreamId(lastId), encodeNumbers(entriesRead ?? -1, pending, consumers)]);
}

function encodePending({ consumer, deliveredAtMs, deliveries }: PendingDelivery): Buffer {
  return Buffer.concat([encodeNumbers(deliveredAtMs, deliveries), consumer]);
}

function decodePending(id: StreamId, value: Buffer): PendingDelivery {
  const [deliveredAtMs, deliveries = 0n] = decodeNumbers(value, 2);
  return { id, consumer: value.subarray(16), deliveredAtMs: Number(deliveredAtMs), deliveries };
}

/** A counter that a client has set to the greatest i64 wraps around when it is incremented, as in Redis. */
function encodeNumbers(...numbers: readonly (number | bigint)[]): Buffer {
  const bytes = Buffer.allocUnsafe(8 * numbers.length);
  for (const [at, value] of numbers.entries()) {
    bytes.writeBigInt64BE(BigInt.asIntN(64, typeof value === 'bigint' ? value : BigInt(Math.floor(value))), 8 * at);
  }
  return bytes;
}

function decodeNumbers(bytes: Buffer, count: number): bigint[] {
  return Array.from({ length: count }, (_, at) => bytes.readBigInt64BE(8 * at));
}
