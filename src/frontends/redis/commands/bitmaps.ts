import { combineBits, countOnes, findBit, getBit, readBits, setBit, writeBits } from '../algorithms/bits.js';
import { type Keys, requireStringRow } from '../data/keys.js';
import { RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, none, onKey, type RedisCommand, rowReadCommand, toKeyword } from './command.js';
import { integerWithin, parseInt64Argument, parseIntegerArgument } from './numbers.js';
import { checkStringSize } from './strings.js';

/** Redis accepts offsets below this one. A write also has to stay within the size limit of a value. */
const offsetsEnd = 2 ** 32;
const badOffset = 'ERR bit offset is not an integer or out of range';
const numberSign = 0x23;

/** With a `width`, the offset `#n` stands for the nth integer of that width. */
function parseOffset(text: Buffer, width = 0): number {
  const isIndex = width > 0 && text[0] === numberSign;
  const offset = isIndex ? width * integerWithin(text.subarray(1), 0, badOffset) : integerWithin(text, 0, badOffset);
  if (offset >= offsetsEnd) throw new RedisError(badOffset);
  return offset;
}

/**
 * Lets `change` modify a copy of a string that is padded to at least `bits` bits. It stores the copy only if
 * it differs, because a write replicates the whole string.
 */
async function changeBits<T>(keys: Keys, key: Buffer, bits: number, change: (bytes: Buffer) => T): Promise<Awaited<T>> {
  const old = await keys.string(key);
  const oldValue = old?.value ?? none;
  const length = Math.max(oldValue.length, Math.ceil(bits / 8));
  checkStringSize(length);
  await keys.pace();
  const value = Buffer.concat([oldValue, none], length);
  const result = await change(value);
  if (!value.equals(oldValue)) keys.setString(key, value, old?.expiresAtMs ?? 0);
  return result;
}

function setOneBit(keys: Keys, [key = none, offset = none, text = none]: Request): Promise<Reply> {
  const at = parseOffset(offset);
  const bit = ['0', '1'].indexOf(text.toString('latin1'));
  if (bit === -1) throw new RedisError('ERR bit is not an integer or out of range');
  return changeBits(keys, key, at + 1, (bytes) => {
    const old = getBit(bytes, at);
    setBit(bytes, at, bit);
    return old;
  });
}

/** An inclusive range of bytes or bits. Negative indexes count from the end. */
interface IndexRange {
  readonly first: number;
  readonly last: number;
  readonly unitBits: number;
}

/** Parses `[start [end [BYTE | BIT]]]`. */
function parseRange([start, end, unit, more]: Request): IndexRange {
  if (more !== undefined) throw syntaxError();
  const first = start === undefined ? 0 : parseIntegerArgument(start);
  const last = end === undefined ? -1 : parseIntegerArgument(end);
  const word = unit === undefined ? 'BYTE' : toKeyword(unit);
  if (word !== 'BYTE' && word !== 'BIT') throw syntaxError();
  return { first, last, unitBits: word === 'BIT' ? 1 : 8 };
}

/** Returns the first bit of a range and the bit after it. As in GETRANGE, indexes are clamped to 0. */
function resolveRange({ first, last, unitBits }: IndexRange, value: Buffer): readonly [number, number] {
  const units = (8 * value.length) / unitBits;
  const resolve = (index: number): number => Math.max(index < 0 ? index + units : index, 0);
  return [resolve(first) * unitBits, Math.min(resolve(last) + 1, units) * unitBits];
}

/** Reads a string for a command whose time grows with its length, which rules out the fast path. */
async function readPaced(keys: Keys, key: Buffer): Promise<Buffer | null> {
  const row = await keys.string(key);
  await keys.pace();
  return row?.value ?? null;
}

async function countBits(keys: Keys, [key = none, ...rest]: Request): Promise<Reply> {
  const range = parseRange(rest);
  const value = (await readPaced(keys, key)) ?? none;
  return range.first < 0 && range.first > range.last ? 0 : countOnes(value, ...resolveRange(range, value));
}

async function findFirstBit(keys: Keys, [key = none, text = none, ...rest]: Request): Promise<Reply> {
  const bit = parseIntegerArgument(text);
  if (bit !== 0 && bit !== 1) throw new RedisError('ERR The bit argument must be 1 or 0.');
  const range = parseRange(rest);
  const value = await readPaced(keys, key);
  if (value === null) return bit === 1 ? -1 : 0;
  const [from, end] = resolveRange(range, value);
  const found = findBit(value, bit, from, end);
  // Without an explicit end, the search continues into the zeros after the string.
  return found === -1 && bit === 0 && rest.length < 2 && from < end ? end : found;
}

async function bitOperation(keys: Keys, [name, target = none, ...sources]: Request): Promise<Reply> {
  const operation = toKeyword(name);
  if (operation !== 'AND' && operation !== 'OR' && operation !== 'XOR' && operation !== 'NOT') throw syntaxError();
  if (operation === 'NOT' && sources.length > 1) {
    throw new RedisError('ERR BITOP NOT must be called with a single source key.');
  }
  await keys.prepare(sources);
  const values: Buffer[] = [];
  for (const source of sources) values.push(keys.tx.memory.add((await readPaced(keys, source)) ?? none));
  const length = values.reduce((longest, value) => Math.max(longest, value.length), 0);
  // NOT is XOR with ones. The result of AND can only shrink, so each source clears what is left of it.
  const result = Buffer.alloc(length, operation === 'AND' || operation === 'NOT' ? 0xff : 0);
  let rest = result;
  await keys.forEachPaced(values, (value) => {
    combineBits(operation === 'NOT' ? 'XOR' : operation, rest, value);
    if (operation === 'AND') rest = rest.subarray(0, value.length);
  });
  await keys.delete(target);
  if (length > 0) keys.setString(target, result);
  return length;
}

/** One GET, SET or INCRBY of BITFIELD. */
interface FieldOperation {
  readonly verb: string;
  readonly isSigned: boolean;
  readonly width: number;
  readonly offset: number;
  readonly operand: bigint;
  readonly overflow: string;
}

function* parseFieldOperations(args: Request): Generator<FieldOperation, void, undefined> {
  let overflow = 'WRAP';
  for (let at = 0; at < args.length;) {
    const verb = toKeyword(args[at++]);
    if (verb === 'OVERFLOW') {
      overflow = toKeyword(argument(args, at++));
      if (!['WRAP', 'SAT', 'FAIL'].includes(overflow)) throw new RedisError('ERR Invalid OVERFLOW type specified');
      continue;
    }
    const count = verb === 'GET' ? 2 : verb === 'SET' || verb === 'INCRBY' ? 3 : Infinity;
    if (at + count > args.length) throw syntaxError();
    const [type = none, offset = none, operand] = args.slice(at, (at += count));
    const [, sign, digits] = /^([iu])([1-9]\d?)$/.exec(type.toString('latin1')) ?? [];
    const [isSigned, width] = [sign === 'i', Number(digits)];
    if (sign === undefined || width > (isSigned ? 64 : 63)) {
      throw new RedisError(
        'ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.',
      );
    }
    const field = { isSigned, width, offset: parseOffset(offset, width) };
    yield { verb, ...field, operand: operand === undefined ? 0n : parseInt64Argument(operand), overflow };
  }
}

/** Returns the reply to the operation, which is null if it would overflow under OVERFLOW FAIL. */
function applyField(bytes: Buffer, { verb, isSigned, width, offset, operand, overflow }: FieldOperation): Reply {
  const wrap = (value: bigint): bigint => (isSigned ? BigInt.asIntN(width, value) : BigInt.asUintN(width, value));
  const old = wrap(readBits(bytes, offset, width));
  if (verb === 'GET') return old;
  // Redis takes a negative value for an unsigned field as a very large one.
  const wanted = verb === 'INCRBY' ? old + operand : isSigned ? operand : BigInt.asUintN(64, operand);
  let value = wrap(wanted);
  if (value !== wanted && overflow === 'FAIL') return null;
  if (value !== wanted && overflow === 'SAT') {
    const max = 2n ** BigInt(isSigned ? width - 1 : width) - 1n;
    value = wanted > max ? max : wrap(max + 1n);
  }
  writeBits(bytes, offset, width, value);
  return verb === 'SET' ? old : value;
}

function bitField(access: 'read' | 'both'): RedisCommand {
  return onKey(access, -2, async (keys, [key = none, ...rest]) => {
    const operations: FieldOperation[] = [];
    let writtenBits = 0;
    await keys.forEachPaced(parseFieldOperations(rest), (operation) => {
      operations.push(operation);
      if (operation.verb !== 'GET') writtenBits = Math.max(writtenBits, operation.offset + operation.width);
    });
    const applyAll = async (bytes: Buffer): Promise<Reply> => {
      const replies: Reply[] = [];
      await keys.forEachPaced(operations, (operation) => replies.push(applyField(bytes, operation)));
      return replies;
    };
    if (writtenBits === 0) return applyAll((await keys.string(key))?.value ?? none);
    if (access === 'read') throw new RedisError('ERR BITFIELD_RO only supports the GET subcommand');
    return changeBits(keys, key, writtenBits, applyAll);
  });
}

export const bitmapCommands: Commands = {
  GETBIT: rowReadCommand(3, (row, [, offset = none]) => {
    const at = parseOffset(offset);
    return getBit(requireStringRow(row)?.value ?? none, at);
  }),
  SETBIT: onKey('both', 4, setOneBit),
  BITCOUNT: onKey('read', -2, countBits),
  BITPOS: onKey('read', -3, findFirstBit),
  BITOP: { arity: -4, keys: { first: 1, last: -1, step: 1 }, access: 'both', run: bitOperation },
  BITFIELD: bitField('both'),
  BITFIELD_RO: bitField('read'),
};
