import { Dictionary, type Element, noValue } from '../data/dictionary.js';
import type { RedisCollection, Keys } from '../data/keys.js';
import { RedisList } from '../data/list.js';
import { type Scored, SortedSet } from '../data/sorted_set.js';
import { parseFloatArgument } from '../commands/numbers.js';
import { RedisError } from '../protocol/reply.js';
import { decodeIntset, decodeListpack, decodeZiplist, nextItem, type PackedItems } from './packed.js';
import { rdbTypes } from './payload.js';
import { badFormat } from './payload_cursor.js';
import type { RdbReader } from './rdb_encoding.js';
import { isStreamType, restoreStream } from './streams.js';

/** A value whose elements are decoded while they are iterated. */
type Decoded =
  | { readonly type: 'list' | 'set'; readonly items: Iterable<Buffer> }
  | { readonly type: 'hash'; readonly items: Iterable<Element> }
  | { readonly type: 'zset'; readonly items: Iterable<Scored> };

/**
 * Creates a key, which must not exist, from the body of a payload.
 * @throws RedisError if the payload is corrupt or has something that Skerry cannot store
 */
export async function restoreValue(keys: Keys, key: Buffer, body: RdbReader, expiresAtMs: number): Promise<void> {
  const type = body.readByte();
  if (type === rdbTypes.string) keys.setString(key, body.readString(), expiresAtMs);
  else {
    const collection = await (isStreamType(type)
      ? restoreStream(body, keys, key, type)
      : build(keys, key, decode(type, body)));
    if (collection.size === 0 && !isStreamType(type)) throw badFormat();
    collection.head.expiresAtMs = expiresAtMs;
    collection.save();
  }
  body.expectEnd();
}

function decode(type: number, body: RdbReader): Decoded {
  switch (type) {
    case rdbTypes.list:
      return { type: 'list', items: body.readEach(() => body.readString()) };
    case rdbTypes.listZiplist:
      return { type: 'list', items: decodeZiplist(body.readString()) };
    case rdbTypes.listQuicklist:
      return { type: 'list', items: flatten(body.readEach(() => decodeZiplist(body.readString()))) };
    case rdbTypes.listQuicklist2:
      return { type: 'list', items: flatten(body.readEach(() => readQuicklistNode(body))) };
    case rdbTypes.set:
      return { type: 'set', items: body.readEach(() => body.readString()) };
    case rdbTypes.setIntset:
      return { type: 'set', items: decodeIntset(body.readString()) };
    case rdbTypes.setListpack:
      return { type: 'set', items: decodeListpack(body.readString()) };
    case rdbTypes.sortedSetText:
      return { type: 'zset', items: body.readEach(() => ({ name: body.readString(), score: readTextScore(body) })) };
    case rdbTypes.sortedSet:
      return { type: 'zset', items: body.readEach(() => ({ name: body.readString(), score: readScore(body) })) };
    case rdbTypes.sortedSetZiplist:
      return { type: 'zset', items: unpackScored(decodeZiplist(body.readString())) };
    case rdbTypes.sortedSetListpack:
      return { type: 'zset', items: unpackScored(decodeListpack(body.readString())) };
    default:
      return { type: 'hash', items: decodeHash(type, body) };
  }
}

/** The encodings with field expiry are accepted as long as no field has an expiry time. */
function decodeHash(type: number, body: RdbReader): Iterable<Element> {
  const readField = (): Element => ({ name: body.readString(), value: body.readString() });
  switch (type) {
    case rdbTypes.hash:
      return body.readEach(readField);
    case rdbTypes.hashZiplist:
      return unpackFields(decodeZiplist(body.readString()), false);
    case rdbTypes.hashListpack:
      return unpackFields(decodeListpack(body.readString()), false);
    case rdbTypes.valkeyHashWithExpiry:
      return body.readEach(() => {
        const field = readField();
        rejectFieldExpiry(body.readTime() !== -1);
        return field;
      });
    case rdbTypes.redisHashWithExpiry:
      body.readTime();
      return body.readEach(() => {
        rejectFieldExpiry(body.readLength() !== 0);
        return readField();
      });
    case rdbTypes.redisHashListpackWithExpiry:
      body.readTime();
      return unpackFields(decodeListpack(body.readString()), true);
    default:
      throw new RedisError(
        `ERR Bad data format: RDB type ${type} is not supported; only strings, lists, sets, sorted sets, hashes and ` +
          'streams can be restored',
      );
  }
}

function rejectFieldExpiry(hasExpiry: boolean): void {
  if (!hasExpiry) return;
  throw new RedisError('ERR hash fields with an expiry time are not supported; run HPERSIST on them before DUMP');
}

function* flatten(nodes: Iterable<Iterable<Buffer>>): PackedItems {
  for (const node of nodes) {
    let isEmpty = true;
    for (const item of node) {
      isEmpty = false;
      yield item;
    }
    // No server writes empty nodes, and decoding them would never yield to the event loop.
    if (isEmpty) throw badFormat();
  }
}

const plainNode = 1;
const packedNode = 2;

function readQuicklistNode(body: RdbReader): Iterable<Buffer> {
  const container = body.readLength();
  if (container === plainNode) return [body.readString()];
  if (container === packedNode) return decodeListpack(body.readString());
  throw badFormat();
}

function* unpackFields(items: PackedItems, hasExpiry: boolean): Generator<Element, void, undefined> {
  for (const name of items) {
    const value = nextItem(items);
    if (hasExpiry) rejectFieldExpiry(nextItem(items).toString('latin1') !== '0');
    yield { name, value };
  }
}

function* unpackScored(items: PackedItems): Generator<Scored, void, undefined> {
  for (const name of items) yield { name, score: parseScore(nextItem(items)) };
}

function parseScore(text: Buffer): number {
  return parseFloatArgument(text, 'ERR Bad data format');
}

function readScore(body: RdbReader): number {
  const score = body.readBytes(8).readDoubleLE();
  if (Number.isNaN(score)) throw badFormat();
  return score;
}

/** The lengths 253 to 255 stand for NaN and the infinities. */
function readTextScore(body: RdbReader): number {
  const length = body.readByte();
  if (length === 253) throw badFormat();
  return length === 254 ? Infinity : length === 255 ? -Infinity : parseScore(body.readBytes(length));
}

/** Writes the elements of a new collection. It needs no reads, because it rejects duplicate names itself. */
async function build(keys: Keys, key: Buffer, decoded: Decoded): Promise<RedisCollection> {
  const head = keys.newCollection(key, decoded.type);
  const names = new Set<string>();
  const unique = (name: Buffer): Buffer => {
    if (names.size === names.add(name.toString('latin1')).size) throw badFormat();
    return name;
  };
  switch (decoded.type) {
    case 'list': {
      const list = new RedisList(keys, head);
      await keys.forEachPaced(decoded.items, (value) => list.push('right', [value]));
      return list;
    }
    case 'set': {
      const set = new Dictionary(keys, head);
      await keys.forEachPaced(decoded.items, (name) => set.set(unique(name), noValue, true));
      return set;
    }
    case 'hash': {
      const hash = new Dictionary(keys, head);
      await keys.forEachPaced(decoded.items, ({ name, value }) => hash.set(unique(name), value, true));
      return hash;
    }
    case 'zset': {
      const set = new SortedSet(keys, head);
      await keys.forEachPaced(decoded.items, ({ name, score }) => set.setScore(unique(name), score, null));
      return set;
    }
  }
}
