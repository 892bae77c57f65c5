import { parseInt64Argument } from '../commands/numbers.js';
import type { StreamEntry } from '../data/stream.js';
import type { StreamId } from '../data/stream_id.js';
import { decodeListpack, ListpackWriter, nextItem } from './packed.js';
import { badFormat } from './payload_cursor.js';

/**
 * A node of a stream is a listpack of entries whose ids are relative to the id of the node:
 *
 *   live entries ‖ deleted entries ‖ field count ‖ field names ‖ 0 ‖ entries
 *
 * An entry is `flags ‖ ms difference ‖ serial difference ‖ content ‖ item count`. Its content is one value
 * for each field name of the node, or else a field count followed by names and values.
 */
const deletedFlag = 1;
const sameFieldsFlag = 2;

/** The defaults of the Redis settings stream-node-max-entries and stream-node-max-bytes. */
const nodeEntriesMax = 100;
const nodeBytesMax = 4_096;

/**
 * Yields the entries of a node, with null for each deleted one.
 * @throws RedisError if the node is corrupt
 */
export function* decodeStreamNode(base: StreamId, packed: Buffer): Generator<StreamEntry | null, void, undefined> {
  const items = decodeListpack(packed);
  const readInteger = (): bigint => parseInt64Argument(nextItem(items), 'ERR Bad data format');
  const readCount = (): number => Number(BigInt.asUintN(64, readInteger()));
  const readItems = (count: number): Buffer[] => {
    const found: Buffer[] = [];
    while (found.length < count) found.push(nextItem(items));
    return found;
  };
  const entries = readCount() + readCount();
  const names = readItems(readCount());
  if (readCount() !== 0) throw badFormat();
  for (let at = 0; at < entries; at++) {
    const flags = readCount();
    const id = {
      ms: BigInt.asUintN(64, base.ms + readInteger()),
      serial: BigInt.asUintN(64, base.serial + readInteger()),
    };
    const hasSameFields = (flags & sameFieldsFlag) !== 0;
    const fields = hasSameFields ? names.flatMap((name) => [name, nextItem(items)]) : readItems(2 * readCount());
    readCount();
    if (fields.length === 0) throw badFormat();
    yield (flags & deletedFlag) === 0 ? { id, fields } : null;
  }
  if (items.next().done !== true) throw badFormat();
}

/** Encodes a node, which takes its id and its field names from its first entry. */
export class StreamNodeWriter {
  readonly id: StreamId;
  readonly #names: readonly Buffer[];
  readonly #entries = new ListpackWriter();
  #count = 0;

  constructor({ id, fields }: StreamEntry) {
    this.id = id;
    this.#names = fields.filter((_field, at) => at % 2 === 0);
  }

  get isFull(): boolean {
    return this.#count >= nodeEntriesMax || this.#entries.bytes >= nodeBytesMax;
  }

  add({ id, fields }: StreamEntry): void {
    const [entries, names] = [this.#entries, this.#names];
    const hasSameFields = fields.length === 2 * names.length && names.every((name, at) => fields[2 * at]?.equals(name));
    const content = hasSameFields ? fields.filter((_field, at) => at % 2 === 1) : fields;
    entries.addInteger(hasSameFields ? sameFieldsFlag : 0);
    entries.addInteger(BigInt.asIntN(64, id.ms - this.id.ms));
    entries.addInteger(BigInt.asIntN(64, id.serial - this.id.serial));
    if (!hasSameFields) entries.addInteger(fields.length / 2);
    for (const item of content) entries.addString(item);
    entries.addInteger(content.length + (hasSameFields ? 3 : 4));
    this.#count++;
  }

  finish(): Buffer {
    const node = new ListpackWriter();
    for (const number of [this.#count, 0, this.#names.length]) node.addInteger(number);
    for (const name of this.#names) node.addString(name);
    node.addInteger(0);
    node.addAll(this.#entries);
    return node.finish();
  }
}
