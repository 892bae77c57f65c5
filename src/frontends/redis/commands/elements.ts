import { Dictionary, type Element } from '../data/dictionary.js';
import type { CollectionType } from '../data/head.js';
import { decodeCollectionHead } from '../data/keys.js';
import { Pattern } from '../glob.js';
import { randomRepeatsMax, scannedRowsMax } from '../limits.js';
import { PairList, RedisError, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, rowReadCommand, none, onKey, toKeyword } from './command.js';
import { int64Max, parseSignedCount, parseIntegerArgument, integerWithin } from './numbers.js';

/** Code shared by the commands on collections. */

/** LLEN, HLEN, SCARD, ZCARD and XLEN. */
export function sizeCommand(type: CollectionType): RedisCommand {
  return rowReadCommand(2, (row) => decodeCollectionHead(row, type)?.size ?? 0);
}

/** HDEL and SREM. */
export function removeCommand(type: 'hash' | 'set'): RedisCommand {
  return onKey('both', -3, async (keys, [key = none, ...names]) => {
    const elements = await Dictionary.open(keys, key, type);
    const removed = await elements.remove(names);
    if (removed > 0) elements.save();
    return removed;
  });
}

/** A filter for keys or elements. */
export interface ScanFilter {
  readonly pattern: Pattern | null;
  readonly type: string | null;
}

interface ScanOptions extends ScanFilter {
  /** The number of keys or elements to examine. */
  readonly count: number;
  readonly hasValues: boolean;
}

/** Parses the options of the SCAN family. `special` is an extra option that this command accepts. */
export function scanOptions(args: Request, special?: 'TYPE' | 'NOVALUES' | 'NOSCORES'): ScanOptions {
  let [pattern, type, count, hasValues]: [Pattern | null, string | null, number, boolean] = [null, null, 10, true];
  for (let at = 0; at < args.length; at++) {
    const word = toKeyword(args[at]);
    if (special === word && word !== 'TYPE') {
      hasValues = false;
      continue;
    }
    const value = argument(args, ++at);
    if (word === 'MATCH') pattern = new Pattern(value);
    else if (word === 'COUNT') count = parseIntegerArgument(value);
    else if (word === 'TYPE' && special === word) type = value.toString('latin1').toLowerCase();
    else throw syntaxError();
    if (count < 1) throw syntaxError();
  }
  return { pattern, type, count: Math.min(count, scannedRowsMax), hasValues };
}

/**
 * HSCAN, SSCAN and ZSCAN. The cursor is the hash of the next element (data/dictionary.ts), so any store can
 * continue the scan. Elements with the same hash are returned in the same reply.
 */
export function scanCommand(type: CollectionType, toReply: (element: Element) => readonly Reply[]): RedisCommand {
  return onKey('read', -3, async (keys, [key = none, cursor = none, ...options]) => {
    const from = parseCursor(cursor);
    const found: Reply[] = [];
    const elements = await Dictionary.open(keys, key, type);
    if (elements.size === 0) return ['0', found];
    const { pattern, count, hasValues } = scanOptions(
      options,
      type === 'hash' ? 'NOVALUES' : type === 'zset' ? 'NOSCORES' : undefined,
    );
    if (from === null) return ['0', found];
    let passed = 0;
    let last = -1;
    for await (const element of elements.scan(from, count + 1)) {
      if (passed++ >= count && element.hash !== last) return [String(element.hash), found];
      last = element.hash;
      if (pattern !== null && !pattern.matches(element.name)) continue;
      if (hasValues) elements.retain(element.value);
      found.push(...(hasValues ? toReply(element) : [element.name]));
    }
    return ['0', found];
  });
}

/** Parses a cursor. Returns null if it is past all elements. */
function parseCursor(text: Buffer): number | null {
  const digits = text.toString('latin1');
  if (!/^\d{1,20}$/.test(digits) || BigInt(digits) >= 2n ** 64n) throw new RedisError('ERR invalid cursor');
  return Number(digits) < 2 ** 32 ? Number(digits) : null;
}

/**
 * HRANDFIELD, SRANDMEMBER and ZRANDMEMBER: `key [count [option]]`. If the option is given, `getValue` returns
 * the value or score that follows each name. Sets have no such option.
 */
export function randomElementsCommand(
  type: CollectionType,
  option: string | null,
  getValue: (element: Element) => Reply,
): RedisCommand {
  return onKey('read', -2, async (keys, [key = none, count, word, more]) => {
    const hasValues = word !== undefined;
    if (hasValues && option === null) throw syntaxError();
    const draw = count === undefined ? null : parseRandomCount(count, hasValues ? 2 : 1);
    if (more !== undefined || (hasValues && toKeyword(word) !== option)) throw syntaxError();
    const elements = await Dictionary.open(keys, key, type);
    const found = await elements.sample(draw?.count ?? 1, draw?.hasRepeats ?? false);
    if (draw === null) return found[0]?.name ?? null;
    // Each repetition takes memory in the reply.
    if (draw.hasRepeats) for (const { name, value } of found) elements.retain(name, hasValues ? value.length : 0);
    return hasValues ? new PairList(found.map((one) => [one.name, getValue(one)])) : found.map(({ name }) => name);
  });
}

/**
 * Parses the number of random elements. A negative count allows repeats. `partsEach` is the number of reply
 * items per element.
 */
function parseRandomCount(text: Buffer, partsEach: 1 | 2): { readonly count: number; readonly hasRepeats: boolean } {
  const provided = parseSignedCount(text);
  const count = Number(provided < 0n ? -provided : provided);
  const hasRepeats = provided < 0n;
  if (partsEach === 2 && count > Number(int64Max / 2n)) throw new RedisError('ERR value is out of range');
  if (!hasRepeats || count <= randomRepeatsMax) return { count, hasRepeats };
  throw new RedisError(`ERR value is out of range, at most ${randomRepeatsMax} elements can be drawn with repeats`);
}

/** Parses an optional `LIMIT count`. Returns Infinity if there is no limit. */
export function parseLimit(options: Request): number {
  let limit = 0;
  for (let at = 0; at < options.length; at += 2) {
    const value = argument(options, at + 1);
    if (toKeyword(options[at]) !== 'LIMIT') throw syntaxError();
    limit = integerWithin(value, 0, "ERR LIMIT can't be negative");
  }
  return limit === 0 ? Infinity : limit;
}
