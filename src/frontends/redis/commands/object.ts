import type { RedisRow } from '../data/rows.js';
import { decodeHead, type Head } from '../data/head.js';
import { type Keys, type KeyType, readKeyType } from '../data/keys.js';
import { scannedRowsMax } from '../limits.js';
import { CommandFormError, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, none, toKeyword } from './command.js';
import { parseInt64Argument, parseIntegerArgument } from './numbers.js';

/** Above these sizes, Redis with its default configuration switches to another encoding. */
const packedElementsMax = 128;
const embeddedBytesMax = 44;
/** The default number of elements that MEMORY USAGE samples. */
const samplesDefault = 5;

const largeEncodings: Readonly<Record<Exclude<KeyType, 'string'>, string>> = {
  list: 'quicklist',
  hash: 'hashtable',
  set: 'hashtable',
  zset: 'skiplist',
  stream: 'stream',
};

/** Returns the encoding that Redis would most likely report. Skerry stores all types as rows. */
function guessEncoding(row: RedisRow): string {
  const type = readKeyType(row);
  if (type === 'stream') return type;
  if (type !== 'string') return decodeHead(row.value).size <= packedElementsMax ? 'listpack' : largeEncodings[type];
  try {
    parseInt64Argument(row.value);
    return 'int';
  } catch {
    return row.value.length <= embeddedBytesMax ? 'embstr' : 'raw';
  }
}

/** The subcommands of OBJECT. */
const facts: Readonly<Record<string, (row: RedisRow) => Reply>> = {
  ENCODING: guessEncoding,
  REFCOUNT: () => 1,
  IDLETIME: () => 0,
};

/** OBJECT, which tools use to inspect the representation of a key. */
export const object: RedisCommand = {
  arity: -2,
  keys: (args) => {
    if (args.length === 2) return args.slice(1);
    const verb = argument(args, 0).toString('latin1').toLowerCase();
    throw new CommandFormError(`ERR wrong number of arguments for 'object|${verb}' command`);
  },
  access: 'read',
  run: async (keys, [verb = none, key = none]) => {
    const row = await keys.row(key);
    const factOf = facts[toKeyword(verb)];
    if (factOf === undefined) throw new RedisError(`ERR OBJECT ${verb.toString('latin1', 0, 128)} is not supported`);
    return row === null ? null : factOf(row);
  },
};

/** MEMORY USAGE returns the size of a key's rows. For a collection it extrapolates from the first elements. */
export const memory: RedisCommand = {
  arity: -3,
  keys: (args) => [argument(args, 1)],
  access: 'read',
  run: async (keys, [verb = none, key = none, ...options]) => {
    if (toKeyword(verb) !== 'USAGE')
      throw new RedisError(`ERR MEMORY ${verb.toString('latin1', 0, 128)} is not supported`);
    const samples = parseSampleCount(options);
    const row = await keys.row(key);
    if (row === null) return null;
    const own = key.length + row.value.length;
    const type = readKeyType(row);
    return type === 'string' ? own : own + (await elementBytes(keys, await keys.collection(key, type), samples));
  },
};

/** SAMPLES 0 asks for all elements, but the number is capped. */
function parseSampleCount([option, count, ...more]: Request): number {
  if (option === undefined) return samplesDefault;
  if (toKeyword(option) !== 'SAMPLES' || count === undefined || more.length > 0) throw syntaxError();
  const wanted = parseIntegerArgument(count);
  if (wanted < 0) throw syntaxError();
  return Math.min(wanted || scannedRowsMax, scannedRowsMax);
}

async function elementBytes({ tx }: Keys, { elements, size }: Head, samples: number): Promise<number> {
  if (size === 0) return 0;
  let bytes = 0;
  let seen = 0;
  for await (const { key, value } of tx.scan({ prefix: elements, pageSize: samples })) {
    bytes += key.length + value.length;
    if (++seen === Math.min(samples, size)) break;
  }
  return Math.round((bytes / seen) * size);
}
