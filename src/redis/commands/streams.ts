import type { Keys } from '../data/keys.js';
import { firstId, idAfter, idBefore, isLess, lastId, Stream, type StreamEntry, type StreamId } from '../data/stream.js';
import { approximateTrimMax } from '../limits.js';
import { Entries, noArray, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Commands, none, onKey, wordOf } from './command.js';
import { sizeOf } from './elements.js';
import { parseIntegerArgument, integerWithin } from './numbers.js';

const partMax = lastId.serial;

const invalidId = (): RedisError => new RedisError('ERR Invalid stream ID specified as stream command argument');

/** Parses an entry id. `serial` is the default for an omitted sequence number. */
function parseId(text: string, serial: bigint): StreamId {
  const match = /^(\d{1,20})(?:-(\d{1,20}))?$/.exec(text);
  const id =
    match === null ? null : { ms: BigInt(match[1] ?? 0), serial: match[2] === undefined ? serial : BigInt(match[2]) };
  if (id === null || id.ms > partMax || id.serial > partMax) throw invalidId();
  return id;
}

const textOf = ({ ms, serial }: StreamId): string => `${ms}-${serial}`;
const replyOf = ({ id, fields }: StreamEntry): Reply => [textOf(id), fields];

/** Returns the id of a new entry. `text` is `*`, `1526919030474-*` or a complete id. */
function nextId(text: string, last: StreamId | null, nowMs: number): StreamId {
  if (last !== null && !isLess(last, lastId)) {
    throw new RedisError('ERR The stream has exhausted the last possible ID, unable to add more items');
  }
  const after = last === null ? { ms: 0n, serial: 1n } : idAfter(last);
  if (text === '*') return isLess(after, { ms: BigInt(nowMs), serial: 0n }) ? { ms: BigInt(nowMs), serial: 0n } : after;
  const hasSerial = !text.endsWith('-*');
  const given = parseId(hasSerial ? text : text.slice(0, -2), 0n);
  const id = hasSerial || after.ms !== given.ms ? given : after;
  if (hasSerial && id.ms === 0n && id.serial === 0n) {
    throw new RedisError('ERR The ID specified in XADD must be greater than 0-0');
  }
  if (!isLess(id, after)) return id;
  throw new RedisError('ERR The ID specified in XADD is equal or smaller than the target stream top item');
}

/** The part of a stream that trimming keeps. */
interface Trimming {
  readonly length: number | null;
  readonly from: StreamId | null;
  /** The most entries to remove. */
  readonly limit: number;
}

/**
 * Parses `MAXLEN | MINID [= | ~] threshold [LIMIT count]` and returns the position after it. An approximate
 * threshold is treated as exact, up to the limit.
 */
function trimmingAt(args: Request, begin: number): { readonly trimming: Trimming; readonly end: number } {
  const word = wordOf(argument(args, begin));
  let at = begin + 1;
  const operator = argument(args, at).toString('latin1');
  if (operator === '=' || operator === '~') at++;
  const threshold = argument(args, at++);
  let limit = operator === '~' ? approximateTrimMax : Infinity;
  if (wordOf(args[at]) === 'LIMIT') {
    limit = integerWithin(argument(args, at + 1), 0, 'ERR The LIMIT argument must be >= 0.') || Infinity;
    if (operator !== '~') throw new RedisError('ERR syntax error, LIMIT cannot be used without the special ~ option');
    at += 2;
  }
  const isLength = word === 'MAXLEN';
  const length = isLength ? integerWithin(threshold, 0, 'ERR The MAXLEN argument must be >= 0.') : null;
  return { trimming: { length, from: isLength ? null : parseId(threshold.toString('latin1'), 0n), limit }, end: at };
}

async function trim(stream: Stream, { length, from, limit }: Trimming): Promise<number> {
  const count = from === null ? Math.min(stream.size - (length ?? 0), limit) : await stream.countBefore(from, limit);
  if (count <= 0) return 0;
  await stream.removeOldest(count);
  return count;
}

const isTrimming = (word: string): boolean => word === 'MAXLEN' || word === 'MINID';

async function add(keys: Keys, args: Request): Promise<Reply> {
  let at = 1;
  let mayCreate = true;
  let trimming: Trimming | null = null;
  for (;;) {
    const word = wordOf(argument(args, at));
    if (word === 'NOMKSTREAM') {
      mayCreate = false;
      at++;
    } else if (isTrimming(word)) ({ trimming, end: at } = trimmingAt(args, at));
    else break;
  }
  const fields = args.slice(at + 1);
  if (fields.length === 0 || fields.length % 2 !== 0) {
    throw new RedisError("ERR wrong number of arguments for 'xadd' command");
  }
  const key = argument(args, 0);
  const stream = await Stream.open(keys, key);
  if (!mayCreate && stream.size === 0) return null;
  const id = nextId(argument(args, at).toString('latin1'), await stream.greatestId(), keys.nowMs);
  stream.add({ id, fields });
  if (trimming !== null) await trim(stream, trimming);
  stream.save();
  return textOf(id);
}

/** Parses a range bound: `-`, `+` or an id. A leading `(` makes the id exclusive. */
function parseBound(text: string, isStart: boolean): StreamId {
  if (text === '-') return firstId;
  if (text === '+') return lastId;
  const id = parseId(text.replace(/^\(/, ''), isStart ? 0n : partMax);
  if (!text.startsWith('(')) return id;
  return isStart ? idAfter(id) : idBefore(id);
}

function range(reverse: boolean): RedisCommand {
  return onKey('read', -4, async (keys, [key = none, first = none, second = none, option, count]) => {
    const [from, to] = (reverse ? [second, first] : [first, second]).map((text) => text.toString('latin1'));
    const bounds = [parseBound(from ?? '', true), parseBound(to ?? '', false)] as const;
    if (option !== undefined && (wordOf(option) !== 'COUNT' || count === undefined)) {
      throw syntaxError();
    }
    const wanted = count === undefined ? Infinity : parseIntegerArgument(count);
    if (wanted <= 0) return noArray;
    const stream = await Stream.open(keys, key);
    return readEntries(stream, bounds[0], bounds[1], wanted, reverse);
  });
}

async function readEntries(
  stream: Stream,
  from: StreamId,
  to: StreamId,
  count: number,
  reverse = false,
): Promise<Reply[]> {
  const found: Reply[] = [];
  if (isLess(to, from)) return found;
  for await (const entry of stream.scan(from, to, count, reverse)) {
    for (const field of entry.fields) stream.keep(field);
    found.push(replyOf(entry));
  }
  return found;
}

/** Modifies an existing stream and saves it if anything changed. */
async function change(keys: Keys, key: Buffer, how: (stream: Stream) => Promise<number>): Promise<number> {
  const stream = await Stream.open(keys, key);
  const changed = await how(stream);
  if (changed > 0) stream.save();
  return changed;
}

interface Reading {
  readonly count: number;
  /** How long to block: 0 means forever, and null means not at all. */
  readonly blockMs: number | null;
  readonly names: Request;
  readonly ids: Request;
}

/** `[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]` */
function parseReadOptions(args: Request): Reading {
  let count = Infinity;
  let blockMs: number | null = null;
  let at = 0;
  for (; wordOf(argument(args, at)) !== 'STREAMS'; at += 2) {
    const word = wordOf(argument(args, at));
    const value = argument(args, at + 1);
    if (word === 'COUNT') count = Math.max(parseIntegerArgument(value), 0) || Infinity;
    else if (word === 'BLOCK') blockMs = integerWithin(value, 0, 'ERR timeout is not an integer or out of range');
    else throw syntaxError();
  }
  const rest = args.slice(at + 1);
  const middle = rest.length / 2;
  if (middle > 0 && Number.isInteger(middle)) {
    return { count, blockMs, names: rest.slice(0, middle), ids: rest.slice(middle) };
  }
  throw new RedisError("ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.");
}

/** Replaces each `$` with the stream's current last id. */
async function withLastIds(keys: Keys, args: Request): Promise<Request> {
  const { names, ids } = parseReadOptions(args);
  const found = ids.map(async (id, at) => {
    if (id.toString('latin1') !== '$') return Buffer.from(textOf(parseId(id.toString('latin1'), 0n)));
    const last = await (await Stream.open(keys, argument(names, at))).greatestId();
    return Buffer.from(textOf(last ?? firstId));
  });
  return [...args.slice(0, -ids.length), ...(await Promise.all(found))];
}

async function read(keys: Keys, args: Request): Promise<Reply> {
  const { count, names, ids } = parseReadOptions(args);
  const found: [Reply, Reply][] = [];
  for (const [at, name] of names.entries()) {
    const text = argument(ids, at).toString('latin1');
    const stream = await Stream.open(keys, name);
    if (text === '$') continue;
    const id = parseId(text, 0n);
    const entries = isLess(id, lastId) ? await readEntries(stream, idAfter(id), lastId, count) : [];
    if (entries.length > 0) found.push([name, entries]);
  }
  return found.length === 0 ? noArray : new Entries(found);
}

/** The stream commands for using a stream as an event log. Consumer groups are not supported. */
export const streamCommands: Commands = {
  XADD: onKey('both', -5, add),
  XLEN: sizeOf('stream'),
  XRANGE: range(false),
  XREVRANGE: range(true),
  XDEL: onKey('both', -3, (keys, [key = none, ...ids]) => {
    const wanted = ids.map((id) => parseId(id.toString('latin1'), 0n));
    return change(keys, key, (stream) => stream.remove(wanted));
  }),
  XTRIM: onKey('both', -4, (keys, args) => {
    if (!isTrimming(wordOf(argument(args, 1)))) throw syntaxError();
    const { trimming } = trimmingAt(args, 1);
    return change(keys, argument(args, 0), (stream) => trim(stream, trimming));
  }),
  XREAD: {
    arity: -4,
    keys: (args) => parseReadOptions(args).names,
    access: 'read',
    run: read,
    waiting: {
      type: 'stream',
      sources: (args) => parseReadOptions(args).names,
      take: async (keys, _source, args) => {
        const found = await read(keys, args);
        return found === noArray ? null : found;
      },
      nothing: noArray,
      timeoutMs: (args) => parseReadOptions(args).blockMs,
      isShared: true,
      begin: withLastIds,
    },
  },
};
