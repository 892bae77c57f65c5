import { jsonGapsMax } from '../limits.js';
import { defaultJsonSettings, jsonSettingFunctions, type JsonSettings, type JsonState } from './json_settings.js';
import type { LuaLibraries } from './lua_machine.js';
import { isTable, toLuaList, LuaError, type LuaTable, type LuaValue, numberText, stringArgument } from './lua_value.js';

/** One call of `cjson.encode`. */
interface Encoding {
  readonly settings: JsonSettings;
  /** The gaps in the arrays that only changed settings allow. */
  gaps: number;
}

/** Unlike JSON.stringify(), cjson also escapes slashes and DEL. */
function encodeString(text: string): string {
  return JSON.stringify(text).replaceAll('/', '\\/').replaceAll('\x7f', '\\u007f');
}

function encodeNumber(value: number, { digits, encodesInvalid }: JsonSettings): string {
  if (Number.isFinite(value)) return numberText(value, digits);
  if (encodesInvalid === false) throw new LuaError('Cannot serialise number: must not be NaN or Inf');
  if (encodesInvalid === 'null') return 'null';
  return Number.isNaN(value) ? 'nan' : value > 0 ? 'inf' : '-inf';
}

function isTooSparse(length: number, values: number, { sparseFrom, sparseRatio }: JsonSettings): boolean {
  return sparseRatio > 0 && length > sparseFrom && length > values * sparseRatio;
}

/** Returns a table as a JSON array, or null if it must be encoded as an object. */
function toJsonArray({ list, fields }: LuaTable, encoding: Encoding): readonly LuaValue[] | null {
  if (fields.length === 0) return list.length > 0 ? list : null;
  let length = list.length;
  for (const [key] of fields) {
    if (typeof key !== 'number' || !Number.isInteger(key) || key < 1) return null;
    length = Math.max(length, key);
  }
  const values = list.length + fields.length;
  if (isTooSparse(length, values, encoding.settings)) {
    if (encoding.settings.convertsSparse) return null;
    throw new LuaError('Cannot serialise table: excessively sparse array');
  }
  if (isTooSparse(length, values, defaultJsonSettings)) encoding.gaps += length - values;
  if (encoding.gaps > jsonGapsMax) {
    throw new LuaError(`Cannot serialise table: sparse arrays have more than ${jsonGapsMax} gaps; use string keys`);
  }
  const byKey = new Map(fields);
  return Array.from({ length }, (_, at) => list[at] ?? byKey.get(at + 1) ?? null);
}

function encode(value: LuaValue, nesting: number, encoding: Encoding): string {
  const { settings } = encoding;
  if (value === null) return 'null';
  if (typeof value === 'boolean') return String(value);
  if (typeof value === 'string') return encodeString(value);
  if (typeof value === 'number') return encodeNumber(value, settings);
  if (!isTable(value)) throw new LuaError('Cannot serialise function: type not supported');
  if (nesting > settings.encodeDepthMax) throw new LuaError(`Cannot serialise, excessive nesting (${nesting})`);
  const array = toJsonArray(value, encoding);
  if (array !== null) return `[${array.map((one) => encode(one, nesting + 1, encoding)).join(',')}]`;
  const all: readonly (readonly [LuaValue, LuaValue])[] = [
    ...value.list.map((one, at) => [at + 1, one] as const),
    ...value.fields,
  ];
  const members = all.map(([key, one]) => {
    if (typeof key !== 'string' && typeof key !== 'number') {
      throw new LuaError('Cannot serialise table: table key must be a number or string');
    }
    const name = typeof key === 'number' ? encodeNumber(key, settings) : key;
    return `${encodeString(name)}:${encode(one, nesting + 1, encoding)}`;
  });
  return `{${members.join(',')}}`;
}

/** Converts the result of JSON.parse() to a Lua value. */
function toLuaValue(parsed: unknown, nesting: number, nestingMax: number): LuaValue {
  if (typeof parsed !== 'object' || parsed === null) return parsed as null | boolean | number | string;
  if (nesting > nestingMax) throw new LuaError(`Found too many nested data structures (${nesting})`);
  const convert = (value: unknown): LuaValue => toLuaValue(value, nesting + 1, nestingMax);
  if (Array.isArray(parsed)) return toLuaList(parsed.map(convert));
  const fields = Object.entries(parsed).map(([key, value]) => [key, convert(value)] as const);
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
function decode(text: string, { decodeDepthMax }: JsonSettings): LuaValue {
  try {
    return toLuaValue(JSON.parse(escapeBytewise(text)), 1, decodeDepthMax);
  } catch (error) {
    if (error instanceof LuaError) throw error;
    throw new LuaError(`Expected value but found invalid token: ${error instanceof Error ? error.message : ''}`);
  }
}

/** The commonly used part of `cjson`. */
export function jsonLibrary(state: JsonState): LuaLibraries[string] {
  return {
    null: null,
    encode: (args) => [encode(args[0], 1, { settings: state.settings, gaps: 0 })],
    decode: (args) => [decode(stringArgument(args), state.settings)],
    ...jsonSettingFunctions(state),
  };
}
