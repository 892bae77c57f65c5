import { LuaError, type LuaFunction, type LuaValue, numberText, stringArgument } from './lua_value.js';

/** The sizes of the options that have a fixed one, as on a 64-bit platform. */
const fixedSizes: Readonly<Record<string, number>> = {
  b: 1,
  B: 1,
  h: 2,
  H: 2,
  l: 8,
  L: 8,
  T: 8,
  f: 4,
  d: 8,
  x: 1,
  s: 0,
};
const integerBytesMax = 32;
const alignmentDefault = 8;

/** An option of a format string that stands for data. */
interface Field {
  readonly option: string;
  /** The size in bytes. It is 0 for `s` and `c0`, whose size depends on the data. */
  readonly size: number;
  readonly isLittleEndian: boolean;
  readonly alignment: number;
}

function badArgument(position: number, name: string, problem: string): LuaError {
  return new LuaError(`bad argument #${position} to '${name}' (${problem})`);
}

function* parseFormat(format: string, name: string): Generator<Field, void, undefined> {
  let [isLittleEndian, alignmentMax] = [true, 1];
  for (const [text] of format.matchAll(/[ciI!]\d*|[^ ]/g)) {
    const option = text.charAt(0);
    const count = text.length > 1 ? Number(text.slice(1)) : null;
    if (count !== null && count >= 2 ** 31) throw new LuaError('integral size overflow');
    if (option === '<' || option === '>') isLittleEndian = option === '<';
    else if (option === '!') {
      alignmentMax = count ?? alignmentDefault;
      if (!Number.isInteger(Math.log2(alignmentMax)))
        throw new LuaError(`alignment ${alignmentMax} is not a power of 2`);
    } else if (option === 'c') yield { option, size: count ?? 1, isLittleEndian, alignment: 1 };
    else {
      const size = option === 'i' || option === 'I' ? (count ?? 4) : fixedSizes[option];
      if (size === undefined) throw badArgument(1, name, `invalid format option '${option}'`);
      if (size > integerBytesMax)
        throw new LuaError(`integral size ${size} is larger than limit of ${integerBytesMax}`);
      yield { option, size, isLittleEndian, alignment: Math.max(Math.min(size, alignmentMax), 1) };
    }
  }
}

/** Returns the padding before a field at an offset. The mask matches C for sizes such as 3. */
function paddingBefore({ alignment }: Field, offset: number): number {
  return (alignment - (offset & (alignment - 1))) & (alignment - 1);
}

function describeType(value: LuaValue): string {
  if (value === undefined) return 'nil';
  return value === null ? 'userdata' : typeof value === 'object' ? 'table' : typeof value;
}

/** Like Lua's built-in functions, it accepts a string that is a number. */
function toNumber(value: LuaValue): number | null {
  if (typeof value === 'number') return value;
  return typeof value === 'string' && value.trim() !== '' && !Number.isNaN(Number(value)) ? Number(value) : null;
}

function packNumber({ option, size, isLittleEndian }: Field, value: number): string {
  const bytes = Buffer.alloc(Math.max(size, 8));
  if (option === 'f') bytes.writeFloatLE(value);
  else if (option === 'd') bytes.writeDoubleLE(value);
  else bytes.writeBigUInt64LE(BigInt.asUintN(64, BigInt(Number.isFinite(value) ? Math.trunc(value) : 0)));
  const used = bytes.subarray(0, size);
  return (isLittleEndian ? used : used.reverse()).toString('latin1');
}

function unpackNumber({ option, size, isLittleEndian }: Field, text: string): number {
  const bytes = Buffer.from(text, 'latin1');
  if (!isLittleEndian) bytes.reverse();
  if (option === 'f') return bytes.readFloatLE();
  if (option === 'd') return bytes.readDoubleLE();
  const bits = Buffer.concat([bytes, Buffer.alloc(8)]).readBigUInt64LE();
  return Number(option === option.toLowerCase() ? BigInt.asIntN(8 * Math.min(size, 8), bits) : bits);
}

/** `position` is the number of the argument, for errors. */
function packValue(field: Field, value: LuaValue, position: number): string {
  const { option, size } = field;
  if (option !== 'c' && option !== 's') {
    const number = toNumber(value);
    if (number === null) throw badArgument(position, 'pack', `number expected, got ${describeType(value)}`);
    return packNumber(field, number);
  }
  const text = typeof value === 'number' ? numberText(value) : value;
  if (typeof text !== 'string') throw badArgument(position, 'pack', `string expected, got ${describeType(value)}`);
  if (text.length < size) throw badArgument(position + 1, 'pack', 'string too short');
  return option === 's' ? `${text}\0` : text.slice(0, size || text.length);
}

function pack(args: readonly LuaValue[]): LuaValue[] {
  let packed = '';
  let used = 1;
  for (const field of parseFormat(stringArgument(args), 'pack')) {
    packed += '\0'.repeat(paddingBefore(field, packed.length));
    packed += field.option === 'x' ? '\0' : packValue(field, args[used++], used);
  }
  return [packed];
}

/** Returns the values, followed by the position after them. */
function unpack(args: readonly LuaValue[]): LuaValue[] {
  const [, given, start = 1] = args;
  const data = typeof given === 'number' ? numberText(given) : given;
  if (typeof data !== 'string') throw badArgument(2, 'unpack', `string expected, got ${describeType(given)}`);
  const first = toNumber(start);
  if (first === null) throw badArgument(3, 'unpack', `number expected, got ${describeType(start)}`);
  if (!(first >= 1)) throw badArgument(3, 'unpack', 'offset must be 1 or greater');
  let at = Math.trunc(first) - 1;
  const take = (size: number): string => {
    if (!(size >= 0 && at + size <= data.length)) throw badArgument(2, 'unpack', 'data string too short');
    return data.slice(at, (at += size));
  };
  const values: LuaValue[] = [];
  for (const field of parseFormat(stringArgument(args), 'unpack')) {
    at += paddingBefore(field, at);
    const bytes = take(field.size);
    if (field.option === 's') {
      const end = data.indexOf('\0', at);
      if (end === -1) throw new LuaError('unfinished string in data');
      values.push(take(end + 1 - at).slice(0, -1));
    } else if (field.option === 'c' && field.size === 0) {
      const size = toNumber(values.pop());
      if (size === null) throw new LuaError("format 'c0' needs a previous size");
      values.push(take(Math.trunc(size)));
    } else if (field.option !== 'x') values.push(field.option === 'c' ? bytes : unpackNumber(field, bytes));
  }
  return [...values, at + 1];
}

function size(args: readonly LuaValue[]): LuaValue[] {
  let total = 0;
  for (const field of parseFormat(stringArgument(args), 'size')) {
    if (field.option === 's') throw badArgument(1, 'size', "option 's' has no fixed size");
    if (field.option === 'c' && field.size === 0) throw badArgument(1, 'size', "option 'c0' has no fixed size");
    total += paddingBefore(field, total) + field.size;
  }
  return [total];
}

/** `struct`, which converts between Lua values and binary records. */
export const structLibrary: Readonly<Record<string, LuaFunction>> = { pack, unpack, size };
