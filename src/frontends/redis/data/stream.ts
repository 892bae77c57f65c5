import { keyAfter } from '../../../model/encoded_key.js';
import { scannedRowsMax } from '../limits.js';
import type { Head } from './head.js';
import { RedisCollection, type Keys } from './keys.js';
import { countUpTo } from './row_transaction.js';
import {
  decodeStreamId,
  encodeStreamId,
  formatStreamId,
  isLess,
  isSameId,
  type StreamId,
  streamIdMax,
  streamIdMin,
} from './stream_id.js';
import { decodeStreamState, encodeStreamState, type StreamState } from './stream_state.js';

export interface StreamEntry {
  readonly id: StreamId;
  /** Alternating names and values. */
  readonly fields: readonly Buffer[];
}

const lengthBytes = 4;

/**
 * A stream, stored as one row per entry in id order. The rows of its consumer groups (stream_group.ts) follow
 * the row of the greatest possible id, so they are copied, expired and collected together with the entries.
 *
 * A head that was stored before cluster version 3 has no StreamState. The state is then derived from the entries,
 * and the next write stores it.
 */
export class Stream extends RedisCollection {
  /** False if the key did not exist when the stream was opened. */
  readonly exists: boolean;
  readonly state: StreamState;

  private constructor(keys: Keys, head: Head) {
    super(keys, head);
    this.exists = head.isNew !== true;
    const ids = { firstId: streamIdMin, lastId: streamIdMin, maxDeletedId: streamIdMin };
    this.state =
      head.streamState === undefined
        ? { ...ids, entriesAdded: BigInt(head.size), groups: 0, wakeups: 0 }
        : decodeStreamState(head.streamState);
  }

  /** @throws RedisError WRONGTYPE */
  static async open(keys: Keys, key: Buffer): Promise<Stream> {
    const stream = new Stream(keys, await keys.collection(key, 'stream'));
    if (stream.head.streamState !== undefined) return stream;
    await stream.#findFirstId();
    stream.state.lastId = (await stream.lastEntry())?.id ?? streamIdMin;
    return stream;
  }

  /** The prefix of the rows of the consumer groups. */
  get groupRows(): Buffer {
    return this.#rowKey(streamIdMax);
  }

  override save(): void {
    this.head = { ...this.head, streamState: encodeStreamState(this.state) };
    super.save();
  }

  /** The id must be greater than the last id. */
  add({ id, fields }: StreamEntry): void {
    const { state } = this;
    if (this.head.size++ === 0) state.firstId = id;
    state.lastId = id;
    state.entriesAdded++;
    state.wakeups++;
    this.setRow(this.#rowKey(id), encodeFields(fields));
  }

  async firstEntry(): Promise<StreamEntry | null> {
    for await (const entry of this.scan(streamIdMin, streamIdMax, 1)) return entry;
    return null;
  }

  async lastEntry(): Promise<StreamEntry | null> {
    for await (const entry of this.scan(streamIdMin, streamIdMax, 1, true)) return entry;
    return null;
  }

  /** Scans the entries between two ids, inclusive. */
  async *scan(
    from: StreamId,
    to: StreamId,
    count: number,
    reverse = false,
  ): AsyncGenerator<StreamEntry, void, undefined> {
    let left = Math.min(count, this.size);
    // Starting at the first entry saves the storage engine from skipping the trimmed ones.
    const start = isLess(from, this.state.firstId) ? this.state.firstId : from;
    if (left <= 0 || isLess(to, start)) return;
    const { elements: prefix } = this.head;
    const end = keyAfter(this.#rowKey(to));
    const all = { start: this.#rowKey(this.state.firstId) };
    const range = { prefix, start: this.#rowKey(start), end, reverse, pageSize: Math.min(left, scannedRowsMax) };
    for await (const { key, value } of this.keys.tx.scanElements(prefix, range, all)) {
      yield { id: decodeStreamId(key, prefix.length), fields: decodeFields(value) };
      if (--left === 0) return;
    }
  }

  /** Like scan(), but collects the entries and counts them against the command's memory limit. */
  async read(from: StreamId, to: StreamId, count: number, reverse = false): Promise<StreamEntry[]> {
    const entries: StreamEntry[] = [];
    for await (const entry of this.scan(from, to, count, reverse)) entries.push(this.retainEntry(entry));
    return entries;
  }

  /** @throws RedisError above the command's memory limit */
  retainEntry(entry: StreamEntry): StreamEntry {
    for (const field of entry.fields) this.retain(field);
    return entry;
  }

  /** Yields the entry of each id, or null if it does not exist. */
  async *lookUp(ids: readonly StreamId[]): AsyncGenerator<StreamEntry | null, void, undefined> {
    for (let at = 0; at < ids.length; at += scannedRowsMax) {
      const page = ids.slice(at, at + scannedRowsMax);
      const rows = this.size === 0 ? [] : await this.keys.tx.elements(page.map((id) => this.#rowKey(id)));
      for (const [index, id] of page.entries()) {
        const row = rows[index] ?? null;
        yield row === null ? null : { id, fields: decodeFields(row.value) };
      }
    }
  }

  /** Removes entries and returns how many existed. */
  async remove(ids: readonly StreamId[]): Promise<number> {
    const { state } = this;
    const present: StreamId[] = [];
    for await (const entry of this.lookUp([...new Map(ids.map((id) => [formatStreamId(id), id])).values()])) {
      if (entry !== null) present.push(entry.id);
    }
    for (const id of present) {
      this.deleteRow(this.#rowKey(id));
      if (isLess(state.maxDeletedId, id)) state.maxDeletedId = id;
    }
    this.head.size -= present.length;
    if (present.some((id) => isSameId(id, state.firstId))) await this.#findFirstId();
    return present.length;
  }

  /** Counts the entries before an id, up to `limit`. */
  async countBefore(id: StreamId, limit: number): Promise<number> {
    const { firstId } = this.state;
    if (!isLess(firstId, id)) return 0;
    const range = { prefix: this.head.elements, start: this.#rowKey(firstId), end: this.#rowKey(id), keysOnly: true };
    return countUpTo(Math.min(limit, this.size), this.keys.tx.scan(range));
  }

  /** Removes the `count` oldest entries. The stream must have that many. */
  async removeOldest(count: number): Promise<void> {
    const remaining = this.size - count;
    if (this.keys.tx.prefersCopy(count, remaining)) return this.#keepNewest(remaining);
    const { elements: prefix } = this.head;
    const start = this.#rowKey(this.state.firstId);
    const range = { prefix, start, keysOnly: true, pageSize: Math.min(count + 1, scannedRowsMax) };
    this.state.firstId = streamIdMin;
    for await (const { key } of this.keys.tx.scanElements(prefix, range)) {
      if (this.size === remaining) {
        this.state.firstId = decodeStreamId(key, prefix.length);
        return;
      }
      this.deleteRow(key);
      if (--this.head.size === 0) return;
    }
  }

  /** Continues in a new generation with the newest entries and all consumer groups. */
  async #keepNewest(count: number): Promise<void> {
    const entries = await this.read(streamIdMin, streamIdMax, count, true);
    const { groupRows: prefix } = this;
    const groupRows: [suffix: Buffer, value: Buffer][] = [];
    for await (const { key, value } of this.keys.tx.scan({ prefix, pageSize: scannedRowsMax })) {
      if (key.length > prefix.length) groupRows.push([key.subarray(prefix.length), this.retain(value)]);
    }
    this.startNewGeneration();
    for (const { id, fields } of entries) this.setRow(this.#rowKey(id), encodeFields(fields));
    for (const [suffix, value] of groupRows) this.setRow(Buffer.concat([this.groupRows, suffix]), value);
    this.head.size = entries.length;
    this.state.firstId = entries.at(-1)?.id ?? streamIdMin;
  }

  async #findFirstId(): Promise<void> {
    this.state.firstId = (await this.firstEntry())?.id ?? streamIdMin;
  }

  #rowKey(id: StreamId): Buffer {
    return Buffer.concat([this.head.elements, encodeStreamId(id)]);
  }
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
