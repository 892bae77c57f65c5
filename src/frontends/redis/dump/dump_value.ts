import { Dictionary } from '../data/dictionary.js';
import { type Keys, readKeyType } from '../data/keys.js';
import { RedisList } from '../data/list.js';
import { everything, SortedSet } from '../data/sorted_set.js';
import { rdbTypes, rdbVersions, sealPayload } from './payload.js';
import { RdbWriter } from './rdb_encoding.js';
import { dumpStream } from './streams.js';

/**
 * Returns the payload of a key, or null if the key does not exist. The receiving server converts the plain
 * encodings to its compact ones.
 * @throws RedisError above the memory limit of a command
 */
export async function dumpValue(keys: Keys, key: Buffer): Promise<Buffer | null> {
  const row = await keys.row(key);
  if (row === null) return null;
  const type = readKeyType(row);
  const body = new RdbWriter();
  let version: number = rdbVersions.redis5;
  switch (type) {
    case 'string':
      body.writeByte(rdbTypes.string);
      body.writeString(row.value);
      break;
    case 'list':
      await dumpList(body, await RedisList.open(keys, key));
      break;
    case 'set':
    case 'hash':
      await dumpDictionary(body, await Dictionary.open(keys, key, type), type);
      break;
    case 'zset':
      await dumpSortedSet(body, await SortedSet.open(keys, key));
      break;
    case 'stream':
      version = await dumpStream(body, keys, key);
  }
  return sealPayload(body, version, () => keys.pace());
}

async function dumpList(body: RdbWriter, list: RedisList): Promise<void> {
  body.writeByte(rdbTypes.list);
  body.writeLength(list.size);
  for await (const { value } of list.scan(0, list.size)) body.writeString(list.retain(value));
}

async function dumpDictionary(body: RdbWriter, elements: Dictionary, type: 'set' | 'hash'): Promise<void> {
  body.writeByte(rdbTypes[type]);
  body.writeLength(elements.size);
  for await (const { name, value } of elements.scan()) {
    body.writeString(elements.retain(name, value.length));
    if (type === 'hash') body.writeString(value);
  }
}

async function dumpSortedSet(body: RdbWriter, set: SortedSet): Promise<void> {
  body.writeByte(rdbTypes.sortedSet);
  body.writeLength(set.size);
  // Redis builds its skip list fastest from descending scores.
  for await (const { name, score } of set.inOrder(everything, true)) {
    body.writeString(set.retain(name));
    body.writeDouble(score);
  }
}
