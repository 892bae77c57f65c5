/**
 * A Lua value as libraries and other threads see it. Strings hold one byte per character. undefined is nil.
 * null is `cjson.null`, which a table can hold, unlike nil.
 */
export type LuaValue = undefined | null | boolean | number | string | LuaTable;

export interface LuaTable {
  /** The values at the consecutive indexes from 1. */
  readonly list: readonly LuaValue[];
  /** All other entries. */
  readonly fields: readonly (readonly [LuaValue, LuaValue])[];
}

export function isTable(value: LuaValue): value is LuaTable {
  return typeof value === 'object' && value !== null;
}

export function toLuaList(list: readonly LuaValue[]): LuaTable {
  return { list, fields: [] };
}

export function toLuaRecord(fields: Readonly<Record<string, LuaValue>>): LuaTable {
  return { list: [], fields: Object.entries(fields) };
}

export function getField({ fields }: LuaTable, name: string): LuaValue {
  return fields.find(([key]) => key === name)?.[1];
}

/** An error that a library function raises in the calling script. */
export class LuaError extends Error {
  readonly value: LuaValue;
  /** Whether the message is prefixed with the location of the call, as for Lua's built-in functions. */
  readonly hasLocation: boolean;

  constructor(value: LuaValue, hasLocation = true) {
    super(typeof value === 'string' ? value : 'a script has raised an error');
    this.value = value;
    this.hasLocation = hasLocation;
  }
}

/** A function that scripts can call. @throws LuaError */
export type LuaFunction = (args: readonly LuaValue[]) => readonly LuaValue[];

/** The significant digits with which Lua formats a number. */
export const numberDigitsMax = 14;

/** By the number of digits, minus 1: matches what follows them in an exact tie, if the last one is even. */
const tiesAfterEven = Array.from(
  { length: numberDigitsMax },
  (_, at) => new RegExp(`(?<=${at === 0 ? '[02468]\\.' : `\\.\\d{${at - 1}}[02468]`})50+(?=e)`),
);

/** Formats a finite number like C's %.14g, or with fewer digits. */
export function numberText(given: number, digits: number = numberDigitsMax): string {
  if (Number.isInteger(given) && Math.abs(given) < 10 ** digits) return String(given);
  // C rounds an exact tie to an even digit, and JavaScript away from zero.
  const value = Number(given.toExponential(100).replace(tiesAfterEven[digits - 1] ?? '', ''));
  const [mantissa = '', exponentText] = value.toExponential(digits - 1).split('e');
  const exponent = Number(exponentText);
  const short = (text: string): string => (text.includes('.') ? text.replace(/\.?0+$/, '') : text);
  if (exponent >= -4 && exponent < digits) return short(value.toFixed(digits - 1 - exponent));
  return `${short(mantissa)}e${exponent < 0 ? '-' : '+'}${String(Math.abs(exponent)).padStart(2, '0')}`;
}

/** Returns the first argument as a string. A number is converted, as in Lua's built-in functions. */
export function stringArgument([value]: readonly LuaValue[]): string {
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return numberText(value);
  throw new LuaError('bad argument #1 (string expected)');
}

/** Formats a Lua value for a message. */
export function formatLuaValue(value: LuaValue): string {
  if (typeof value === 'number') return numberText(value);
  return isTable(value) ? 'a table' : String(value ?? 'nil');
}

const valueBytes = 32;

/** Estimates the memory that a value takes in an interpreter. */
export function estimateBytes(value: LuaValue): number {
  if (!isTable(value)) return valueBytes + (typeof value === 'string' ? value.length : 0);
  let bytes = valueBytes;
  for (const item of value.list) bytes += estimateBytes(item);
  for (const [key, item] of value.fields) bytes += estimateBytes(key) + estimateBytes(item);
  return bytes;
}
