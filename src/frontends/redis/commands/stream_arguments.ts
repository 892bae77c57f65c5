import type { Keys } from '../data/keys.js';
import { Stream, type StreamEntry } from '../data/stream.js';
import { StreamGroup } from '../data/stream_group.js';
import {
  formatStreamId,
  idAfter,
  idBefore,
  isSameId,
  type StreamId,
  streamIdMax,
  streamIdMin,
} from '../data/stream_id.js';
import { RedisError, type Reply } from '../protocol/reply.js';

/** Arguments and replies that the stream commands share. */

const partMax = streamIdMax.serial;
const idText = /^\s*\+?(\d+)(?:-\s*\+?(\d+))?$/;
/** Redis rejects longer ids too. */
const idBytesMax = 127;

/** Parses an entry id, or returns null. `serial` is the default for an omitted sequence number. */
export function tryParseStreamId(text: Buffer, serial = 0n): StreamId | null {
  const match = text.length > idBytesMax ? null : idText.exec(text.toString('latin1'));
  if (match === null) return null;
  const id = { ms: BigInt(match[1] ?? 0), serial: match[2] === undefined ? serial : BigInt(match[2]) };
  return id.ms > partMax || id.serial > partMax ? null : id;
}

/** @throws RedisError */
export function parseStreamId(text: Buffer, serial = 0n): StreamId {
  const id = tryParseStreamId(text, serial);
  if (id === null) throw new RedisError('ERR Invalid stream ID specified as stream command argument');
  return id;
}

/** Parses an entry id, `-` or `+`. @throws RedisError */
export function parseIdOrEnd(text: Buffer, serial = 0n): StreamId {
  const sign = text.length === 1 ? text.toString('latin1') : '';
  return sign === '-' ? streamIdMin : sign === '+' ? streamIdMax : parseStreamId(text, serial);
}

/** Parses a bound of a range. A leading `(` makes the id exclusive. @throws RedisError */
export function parseIdBound(text: Buffer, side: 'start' | 'end'): StreamId {
  const isStart = side === 'start';
  const serial = isStart ? 0n : partMax;
  if (text.toString('latin1', 0, 1) !== '(') return parseIdOrEnd(text, serial);
  const id = parseStreamId(text.subarray(1), serial);
  if (isSameId(id, isStart ? streamIdMax : streamIdMin))
    throw new RedisError(`ERR invalid ${side} ID for the interval`);
  return isStart ? idAfter(id) : idBefore(id);
}

export function entryReply({ id, fields }: StreamEntry): Reply {
  return [formatStreamId(id), fields];
}

/** @throws RedisError WRONGTYPE, or NOGROUP with `context` at the end of its message */
export async function requireGroup(keys: Keys, key: Buffer, name: Buffer, context = ''): Promise<StreamGroup> {
  const group = await StreamGroup.open(keys.tx, await Stream.open(keys, key), name);
  if (group !== null) return group;
  throw new RedisError(`NOGROUP No such key '${key.toString()}' or consumer group '${name.toString()}'${context}`);
}

/** The error of XGROUP and XINFO for a stream without this group. */
export function missingGroupError(key: Buffer, name: Buffer): RedisError {
  return new RedisError(`NOGROUP No such consumer group '${name.toString()}' for key name '${key.toString()}'`);
}
