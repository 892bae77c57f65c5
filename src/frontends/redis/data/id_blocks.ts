import { idBlockItemsMax, idBlockItemsMin, idBlocksPerPageMax } from '../limits.js';
import { stringTag } from './head.js';
import type { RowTransaction } from './row_transaction.js';
import { decodeStreamId, encodeStreamId, type StreamId, streamIdBytes, streamIdMax } from './stream_id.js';

/** An id and its value. As a change, a null value removes the id. */
export type IdItem<Value = Buffer> = readonly [id: StreamId, value: Value];

/** Ids and values are latin1 strings here, which are cheaper to slice and compare than buffers. */
interface Block {
  /** The greatest id that belongs to the block. */
  readonly bound: string;
  readonly items: ReadonlyMap<string, string>;
}

const lastBound = nameOfId(streamIdMax);
const lengthBytes = 2;

/**
 * An ordered map from stream ids to short values, stored in blocks of consecutive ids. One command can
 * therefore deliver or acknowledge many more entries than a transaction has rows.
 *
 *   prefix ‖ bound  →  (id ‖ value length u16 ‖ value)*
 *
 * A block holds the ids above the preceding bound, up to and including its own. The last block has the
 * greatest possible id as its bound, and has no row while it is empty. All others have at least
 * idBlockItemsMin ids. A map with few ids is thus one row, which is read without a scan.
 */
export class IdBlocks {
  readonly #tx: RowTransaction;
  readonly #prefix: Buffer;
  /** The number of ids. The owner stores it. */
  size: number;

  constructor(tx: RowTransaction, prefix: Buffer, size: number) {
    this.#tx = tx;
    this.#prefix = prefix;
    this.size = size;
  }

  /** Scans the ids between two ids, inclusive. `expected` is the number that the caller is likely to need. */
  async *scan(from: StreamId, to: StreamId, expected: number): AsyncGenerator<IdItem, void, undefined> {
    const [first, last] = [nameOfId(from), nameOfId(to)];
    for await (const { bound, items } of this.#blocksFrom(first, expected)) {
      for (const [name, value] of items) {
        if (name > last) return;
        if (name >= first) yield [idOfName(name), Buffer.from(value, 'latin1')];
      }
      if (bound >= last) return;
    }
  }

  async greatestId(): Promise<StreamId | null> {
    const range = { prefix: this.#prefix, reverse: true, pageSize: 1 };
    for await (const { value } of this.#tx.scan(range)) {
      return idOfName([...decodeItems(value).keys()].at(-1) ?? lastBound);
    }
    return null;
  }

  /** Returns the value of each id, or null if it is absent. */
  async find(ids: readonly StreamId[]): Promise<(Buffer | null)[]> {
    const names = ids.map(nameOfId);
    const found = new Map<string, string | undefined>();
    const blockOf = this.#reader();
    for (const [at, name] of names.toSorted().entries()) {
      found.set(name, (await blockOf(name, names.length - at)).items.get(name));
    }
    return names.map((name) => bufferOrNull(found.get(name)));
  }

  /** Applies changes in order, and returns the value that each has replaced. */
  async update(changes: readonly IdItem<Buffer | null>[]): Promise<(Buffer | null)[]> {
    const sorted = changes.map(([id, value], at) => ({ name: nameOfId(id), value: value?.toString('latin1'), at }));
    sorted.sort((a, b) => compareNames(a.name, b.name));
    const replaced = changes.map((): Buffer | null => null);
    const changed = new Map<string, Map<string, string>>();
    const blockOf = this.#reader();
    let size = this.size;
    for (const [done, { name, value, at }] of sorted.entries()) {
      const block = await blockOf(name, sorted.length - done);
      const before = (changed.get(block.bound) ?? block.items).get(name);
      replaced[at] = bufferOrNull(before);
      if (before === value) continue;
      const items = changed.get(block.bound) ?? new Map(block.items);
      changed.set(block.bound, items);
      if (value === undefined) items.delete(name);
      else items.set(name, value);
      size += Number(value !== undefined) - Number(before !== undefined);
    }
    await this.#store(changed);
    this.size = size;
    return replaced;
  }

  /** Writes changed blocks, which are in ascending order. One that is too small joins its successor. */
  async #store(changed: Map<string, ReadonlyMap<string, string>>): Promise<void> {
    const blockOf = this.#reader();
    const rows: Block[] = [];
    for (let [bound, items] of changed) {
      while (bound !== lastBound && items.size < idBlockItemsMin) {
        rows.push({ bound, items: new Map() });
        if (items.size === 0) break;
        const next = await blockOf(`${bound}\0`, changed.size);
        items = new Map([...items, ...(changed.get(next.bound) ?? next.items)]);
        changed.delete(next.bound);
        bound = next.bound;
      }
      for (const block of split(bound, items)) rows.push(block);
    }
    // The reads above must all see the blocks as they were.
    for (const { bound, items } of rows) {
      const row = items.size === 0 ? null : { value: encodeItems(items), tag: stringTag, expiresAtMs: 0 };
      this.#tx.set(this.#rowKey(bound), row);
    }
  }

  /**
   * Returns a function that finds the blocks of ascending ids. It reads ahead as far as the number of ids
   * that remain suggests, and seeks when an id lies beyond what it has read.
   */
  #reader(): (name: string, remaining: number) => Promise<Block> {
    let page: Block[] = [];
    return async (name, remaining) => {
      while (page[0] !== undefined && page[0].bound < name) page.shift();
      if (page.length === 0) {
        page = [];
        for await (const block of this.#blocksFrom(name, remaining)) {
          if (page.push(block) === pageSizeFor(remaining)) break;
        }
      }
      return page[0] ?? { bound: lastBound, items: new Map() };
    };
  }

  /** Yields the block of an id and all later ones. */
  async *#blocksFrom(name: string, expected: number): AsyncGenerator<Block, void, undefined> {
    if (this.size === 0) return;
    const [lastRow = null] = await this.#tx.elements([this.#rowKey(lastBound)]);
    const last: Block = { bound: lastBound, items: decodeItems(lastRow?.value) };
    const [lastBegin = lastBound] = last.items.keys();
    if (last.items.size < this.size && name < lastBegin) {
      const bounds = { start: this.#rowKey(name), end: this.#rowKey(lastBound) };
      const range = { prefix: this.#prefix, ...bounds, pageSize: pageSizeFor(expected) };
      for await (const { key, value } of this.#tx.scan(range)) {
        yield { bound: key.toString('latin1', this.#prefix.length), items: decodeItems(value) };
      }
    }
    yield last;
  }

  #rowKey(bound: string): Buffer {
    return Buffer.concat([this.#prefix, Buffer.from(bound, 'latin1')]);
  }
}

function pageSizeFor(ids: number): number {
  return Math.min(Math.ceil(ids / idBlockItemsMin), idBlocksPerPageMax);
}

/** Sorts the items of a block, and splits it if it is too large. The last part keeps the bound. */
function split(bound: string, items: ReadonlyMap<string, string>): Block[] {
  const sorted = [...items].sort(([a], [b]) => compareNames(a, b));
  const partSize = idBlockItemsMax - idBlockItemsMin;
  const blocks: Block[] = [];
  let at = 0;
  for (; sorted.length - at > idBlockItemsMax; at += partSize) {
    const part = sorted.slice(at, at + partSize);
    blocks.push({ bound: part.at(-1)?.[0] ?? bound, items: new Map(part) });
  }
  return [...blocks, { bound, items: new Map(sorted.slice(at)) }];
}

function encodeItems(items: ReadonlyMap<string, string>): Buffer {
  let text = '';
  for (const [name, value] of items) text += name + String.fromCharCode(value.length >> 8, value.length & 0xff) + value;
  return Buffer.from(text, 'latin1');
}

function decodeItems(row: Buffer = Buffer.alloc(0)): Map<string, string> {
  const text = row.toString('latin1');
  const items = new Map<string, string>();
  for (let at = 0; at < text.length;) {
    const begin = at + streamIdBytes + lengthBytes;
    const end = begin + row.readUInt16BE(at + streamIdBytes);
    items.set(text.slice(at, at + streamIdBytes), text.slice(begin, end));
    at = end;
  }
  return items;
}

function compareNames(one: string, other: string): number {
  return one < other ? -1 : Number(one > other);
}

function nameOfId(id: StreamId): string {
  return encodeStreamId(id).toString('latin1');
}

function idOfName(name: string): StreamId {
  return decodeStreamId(Buffer.from(name, 'latin1'));
}

function bufferOrNull(value: string | undefined): Buffer | null {
  return value === undefined ? null : Buffer.from(value, 'latin1');
}
