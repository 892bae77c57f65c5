import {
  isTable,
  toLuaList,
  LuaError,
  type LuaFunction,
  type LuaTable,
  type LuaValue,
  numberText,
  stringArgument,
} from './lua_value.js';

const nestingMax = 1_000;
/** An array is too sparse if it is longer than this and mostly consists of gaps. */
const sparseFrom = 10;
const sparseRatio = 2;

/** Unlike JSON.stringify(), cjson also escapes slashes and DEL. */
function encodeString(text: string): string {
  return JSON.stringify(text).replaceAll('/', '\\/').replaceAll('\x7f', '\\u007f');
}

/** Returns a table as a JSON array, or null if it must be encoded as an object. */
function toJsonArray({ list, fields }: LuaTable): readonly LuaValue[] | null {
  if (fields.length === 0) return list.length > 0 ? list : null;
  let length = list.length;
  for (const [key] of fields) {
    if (typeof key !== 'number' || !Number.isInteger(key) || key < 1) return null;
    length = Math.max(length, key);
  }
  if (length > sparseFrom && length > (list.length + fields.length) * sparseRatio) {
    throw new LuaError('Cannot serialise table: excessively sparse array');
  }
  const byKey = new Map(fields);
  return Array.from({ length }, (_, at) => list[at] ?? byKey.get(at + 1) ?? null);
}

function encode(value: LuaValue, nesting: number): string {
  if (value === null) return 'null';
  if (typeof value === 'boolean') return String(value);
  if (typeof value === 'string') return encodeString(value);
  if (typeof value === 'number') {
    if (Number.isFinite(value)) return numberText(value);
    throw new LuaError('Cannot serialise number: must not be NaN or Inf');
  }
  if (!isTable(value)) throw new LuaError('Cannot serialise function: type not supported');
  if (nesting > nestingMax) throw new LuaError(`Cannot serialise, excessive nesting (${nesting})`);
  const array = toJsonArray(value);
  if (array !== null) return `[${array.map((one) => encode(one, nesting + 1)).join(',')}]`;
  const all: readonly (readonly [LuaValue, LuaValue])[] = [
    ...value.list.map((one, at) => [at + 1, one] as const),
    ...value.fields,
  ];
  const members = all.map(([key, one]) => {
    if (typeof key !== 'string' && typeof key !== 'number') {
      throw new LuaError('Cannot serialise table: table key must be a number or string');
    }
    return `${encodeString(typeof key === 'number' ? numberText(key) : key)}:${encode(one, nesting + 1)}`;
  });
  return `{${members.join(',')}}`;
}

/** Converts the result of JSON.parse() to a Lua value. */
function toLuaValue(parsed: unknown): LuaValue {
  if (typeof parsed !== 'object' || parsed === null) return parsed as null | boolean | number | string;
  if (Array.isArray(parsed)) return toLuaList(parsed.map(toLuaValue));
  const fields = Object.entries(parsed).map(([key, value]) => [toLuaValue(key), toLuaValue(value)] as const);
  return { list: [], fields };
}

/** Rewrites each `\u` escape as the escapes of its UTF-8 bytes, which is how a Lua string holds it. */
function escapeBytewise(text: string): string {
  return text.replace(/(?:\\u[\da-fA-F]{4})+|\\\\/g, (escapes) => {
    if (escapes === '\\\\') return escapes;
    const bytes = Buffer.from(JSON.parse(`"${escapes}"`) as string);
    return bytes.toString('hex').replace(/../g, '\\u00$&');
  });
}

/** As in cjson, strings keep their bytes even if these are not valid UTF-8. */
function decode(text: string): LuaValue {
  try {
    return toLuaValue(JSON.parse(escapeBytewise(text)));
  } catch (error) {
    throw new LuaError(`Expected value but found invalid token: ${error instanceof Error ? error.message : ''}`);
  }
}

const none: LuaFunction = () => [];

/** The commonly used part of `cjson`. Its settings are accepted but ignored. */
export const jsonLibrary = {
  null: null,
  encode: ((args) => [encode(args[0], 1)]) satisfies LuaFunction,
  decode: ((args) => [decode(stringArgument(args))]) satisfies LuaFunction,
  encode_keep_buffer: none,
  encode_max_depth: none,
  decode_max_depth: none,
  encode_number_precision: none,
  encode_sparse_array: none,
  encode_invalid_numbers: none,
  decode_invalid_numbers: none,
};
