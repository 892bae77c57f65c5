import type { Keys } from '../data/keys.js';
import { Stream } from '../data/stream.js';
import {
  formatStreamId,
  idAfter,
  isLess,
  isSameId,
  type StreamId,
  streamIdMax,
  streamIdMin,
} from '../data/stream_id.js';
import { approximateTrimMax } from '../limits.js';
import { noArray, ok, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Commands, none, onKey, toKeyword } from './command.js';
import { sizeCommand } from './elements.js';
import { parseInt64Argument, parseIntegerArgument } from './numbers.js';
import { entryReply, parseIdBound, parseStreamId } from './stream_arguments.js';
import { streamClaimCommands } from './stream_claims.js';
import { streamGroupCommands } from './stream_groups.js';
import { streamInfoCommands } from './stream_info.js';
import { streamReadCommands } from './stream_reads.js';

/** The id argument of XADD: `*`, `1526919030474-*` or a complete id. The stream chooses the missing parts. */
type RequestedId = Partial<StreamId>;

function parseRequestedId(text: Buffer): RequestedId {
  if (text.toString('latin1') === '*') return {};
  const hasAutoSequence = /^[^-]*-\*$/.test(text.toString('latin1'));
  return hasAutoSequence ? { ms: parseStreamId(text.subarray(0, -2)).ms } : parseStreamId(text);
}

function nextId({ ms, serial }: RequestedId, last: StreamId, nowMs: number): StreamId {
  if (isSameId(last, streamIdMax)) {
    throw new RedisError('ERR The stream has exhausted the last possible ID, unable to add more items');
  }
  const after = idAfter(last);
  if (ms === undefined) return last.ms < nowMs ? { ms: BigInt(nowMs), serial: 0n } : after;
  const id = { ms, serial: serial ?? (ms === after.ms ? after.serial : 0n) };
  if (isLess(last, id)) return id;
  throw new RedisError('ERR The ID specified in XADD is equal or smaller than the target stream top item');
}

interface WriteOptions {
  /** The length or the smallest id that trimming keeps, or null without trimming. */
  threshold: number | StreamId | null;
  /** The most entries to remove. */
  limit: number;
  mayCreate: boolean;
  /** The position after the options. */
  end: number;
}

/**
 * Parses `[NOMKSTREAM] [MAXLEN | MINID [= | ~] threshold [LIMIT count]]`. An approximate threshold is treated
 * as exact, up to the limit.
 */
function parseWriteOptions(args: Request, command: 'XADD' | 'XTRIM'): WriteOptions {
  const options: WriteOptions = { threshold: null, limit: Infinity, mayCreate: true, end: 1 };
  let isApproximate = false;
  let limit: number | null = null;
  for (; options.end < args.length; options.end++) {
    const word = toKeyword(args[options.end]);
    const following = args.length - options.end - 1;
    if ((word === 'MAXLEN' || word === 'MINID') && following > 0) {
      if (options.threshold !== null) {
        throw new RedisError('ERR syntax error, MAXLEN and MINID options at the same time are not compatible');
      }
      const operator = following > 1 ? toKeyword(args[options.end + 1]) : '';
      isApproximate = operator === '~';
      options.end += isApproximate || operator === '=' ? 2 : 1;
      const text = argument(args, options.end);
      options.threshold = word === 'MAXLEN' ? parseNonNegative(text, word) : parseStreamId(text);
    } else if (word === 'LIMIT' && following > 0) limit = parseNonNegative(argument(args, ++options.end), word);
    else if (command === 'XTRIM') throw syntaxError();
    else if (word === 'NOMKSTREAM') options.mayCreate = false;
    else {
      // Redis reports an invalid id before an invalid combination of options.
      parseRequestedId(argument(args, options.end));
      break;
    }
  }
  if (options.threshold === null && (limit ?? 0) > 0) {
    throw new RedisError('ERR syntax error, LIMIT cannot be used without specifying a trimming strategy');
  }
  if (options.threshold === null && command === 'XTRIM') {
    throw new RedisError('ERR syntax error, XTRIM must be called with a trimming strategy');
  }
  if (isApproximate) options.limit = (limit ?? approximateTrimMax) || Infinity;
  else if (limit !== null) throw new RedisError('ERR syntax error, LIMIT cannot be used without the special ~ option');
  return options;
}

function parseNonNegative(text: Buffer, option: string): number {
  const value = parseIntegerArgument(text);
  if (value < 0) throw new RedisError(`ERR The ${option} argument must be >= 0.`);
  return value;
}

async function trim(stream: Stream, { threshold, limit }: WriteOptions): Promise<number> {
  if (threshold === null) return 0;
  const isLength = typeof threshold === 'number';
  const count = isLength ? Math.min(stream.size - threshold, limit) : await stream.countBefore(threshold, limit);
  if (count <= 0) return 0;
  await stream.removeOldest(count);
  return count;
}

async function add(keys: Keys, args: Request): Promise<Reply> {
  const options = parseWriteOptions(args, 'XADD');
  const fields = args.slice(options.end + 1);
  if (fields.length === 0 || fields.length % 2 !== 0) {
    throw new RedisError("ERR wrong number of arguments for 'xadd' command");
  }
  const wanted = parseRequestedId(argument(args, options.end));
  if (wanted.ms === 0n && wanted.serial === 0n) {
    throw new RedisError('ERR The ID specified in XADD must be greater than 0-0');
  }
  const stream = await Stream.open(keys, argument(args, 0));
  if (!options.mayCreate && !stream.exists) return null;
  const id = nextId(wanted, stream.state.lastId, keys.nowMs);
  stream.add({ id, fields });
  await trim(stream, options);
  stream.save();
  return formatStreamId(id);
}

function range(reverse: boolean): RedisCommand {
  return onKey('read', -4, async (keys, [key = none, first = none, second = none, ...options]) => {
    const from = parseIdBound(reverse ? second : first, 'start');
    const to = parseIdBound(reverse ? first : second, 'end');
    let count = Infinity;
    for (let at = 0; at < options.length; at += 2) {
      if (toKeyword(options[at]) !== 'COUNT') throw syntaxError();
      count = parseIntegerArgument(argument(options, at + 1));
    }
    const stream = await Stream.open(keys, key);
    if (stream.exists && count <= 0) return noArray;
    return (await stream.read(from, to, count, reverse)).map(entryReply);
  });
}

/** Modifies an existing stream and saves it if anything changed. */
async function change(keys: Keys, key: Buffer, how: (stream: Stream) => Promise<number>): Promise<number> {
  const stream = await Stream.open(keys, key);
  const changed = stream.exists ? await how(stream) : 0;
  if (changed > 0) stream.save();
  return changed;
}

/** `key last-id [ENTRIESADDED count] [MAXDELETEDID id]` */
async function setLastId(keys: Keys, [key = none, text = none, ...options]: Request): Promise<Reply> {
  const id = parseStreamId(text);
  const tooSmall = (other: string): RedisError =>
    new RedisError(`ERR The ID specified in XSETID is smaller than ${other}`);
  let entriesAdded: bigint | null = null;
  let maxDeletedId = streamIdMin;
  for (let at = 0; at < options.length; at += 2) {
    const [word, value] = [toKeyword(options[at]), argument(options, at + 1)];
    if (word === 'ENTRIESADDED') {
      entriesAdded = parseInt64Argument(value);
      if (entriesAdded < 0n) throw new RedisError('ERR entries_added must be positive');
    } else if (word === 'MAXDELETEDID') {
      maxDeletedId = parseStreamId(value);
      if (isLess(id, maxDeletedId)) throw tooSmall('the provided max_deleted_entry_id');
    } else throw syntaxError();
  }
  const stream = await Stream.open(keys, key);
  const { state } = stream;
  if (!stream.exists) throw new RedisError('ERR no such key');
  if (isLess(id, state.maxDeletedId)) throw tooSmall('current max_deleted_entry_id');
  if (isLess(id, (await stream.lastEntry())?.id ?? streamIdMin)) throw tooSmall('the target stream top item');
  if (entriesAdded !== null && entriesAdded < stream.size) {
    throw new RedisError('ERR The entries_added specified in XSETID is smaller than the target stream length');
  }
  state.lastId = id;
  state.entriesAdded = entriesAdded ?? state.entriesAdded;
  if (!isSameId(maxDeletedId, streamIdMin)) state.maxDeletedId = maxDeletedId;
  stream.save();
  return ok;
}

export const streamCommands: Commands = {
  XADD: onKey('both', -5, add),
  XLEN: sizeCommand('stream'),
  XRANGE: range(false),
  XREVRANGE: range(true),
  XDEL: onKey('both', -3, (keys, [key = none, ...ids]) =>
    change(keys, key, (stream) => stream.remove(ids.map((id) => parseStreamId(id)))),
  ),
  XTRIM: onKey('both', -4, (keys, args) => {
    const options = parseWriteOptions(args, 'XTRIM');
    return change(keys, argument(args, 0), (stream) => trim(stream, options));
  }),
  XSETID: onKey('both', -3, setLastId),
  ...streamReadCommands,
  ...streamGroupCommands,
  ...streamClaimCommands,
  ...streamInfoCommands,
};
