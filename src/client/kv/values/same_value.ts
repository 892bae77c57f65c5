import { isDeepStrictEqual, types } from 'node:util';
import { isPlainObject } from '../../core/arguments.js';
import { hasToJson } from './json_data.js';
import { findBuiltInClass } from './v8_data.js';

/*
 * Compares values. Deep equality alone sees no private state, so it takes any two Temporal.Instants, Headers or
 * objects with private fields for equal.
 */

/** A deeper value may be cyclic, so it is left to deep equality. */
export const depthMax = 32;

/** Decides about two instances that look the same, but may differ in state that they do not show. */
type Tiebreak = (one: object, other: object) => boolean;

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}

/** Whether both values are the same data, which JSON does not change. */
export function isSameJson(one: unknown, other: unknown, depth = 0): boolean {
  if (typeof one !== 'object' || one === null) {
    return (
      one === other && (typeof one === 'string' || Number.isFinite(one) || typeof one === 'boolean' || one === null)
    );
  }
  if (depth === depthMax) return false;
  if (Array.isArray(one)) {
    if (!Array.isArray(other) || one.length !== other.length) return false;
    for (let at = 0; at < one.length; at++) if (!isSameJson(one[at], other[at], depth + 1)) return false;
    return true;
  }
  if (!isPlainObject(one) || !isPlainObject(other)) return false;
  for (const name in one) if (!isSameJson(one[name], other[name], depth + 1)) return false;
  for (const name in other) if (one[name] === undefined) return false;
  return true;
}

/** Whether the values are deeply equal, and their instances show the same state. */
export function isSameValue(one: unknown, other: unknown, tiebreak: Tiebreak = () => true): boolean {
  if (!isObject(one) || !isObject(other)) return one === other || Object.is(one, other);
  if (isSameJson(one, other)) return true;
  if (!isDeepStrictEqual(one, other)) return false;
  // The iteration of a map includes what is added meanwhile, and visits a cycle once.
  const pairs = new Map([[one, other]]);
  for (const [left, right] of pairs) {
    if (left === right || ArrayBuffer.isView(left)) continue;
    if (mayHideState(left) && !(showsSameState(left, right) && (hasToJson(left) || tiebreak(left, right))))
      return false;
    for (const [part, counterpart] of pairParts(left, right)) {
      if (!isObject(part)) continue;
      if (!isObject(counterpart)) return false;
      const known = pairs.getOrInsert(part, counterpart);
      if (known !== counterpart && mayHideState(part) && !showsSameState(known, counterpart)) return false;
    }
  }
  return true;
}

/** Pairs the fields of two objects by name, and the entries of maps and sets by position. */
export function pairParts(one: object, other: object): [unknown, unknown][] {
  const pairs = Object.entries(one).map(([name, part]): [unknown, unknown] => [part, Reflect.get(other, name)]);
  const counterparts = listEntries(other);
  return pairs.concat(listEntries(one).map((part, at): [unknown, unknown] => [part, counterparts[at]]));
}

function listEntries(value: object): unknown[] {
  if (types.isMap(value)) return [...value.keys(), ...value.values()];
  return types.isSet(value) ? [...value] : [];
}

export function mayHideState(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  if (Array.isArray(value) || isPlainObject(value) || ArrayBuffer.isView(value)) return false;
  if (findBuiltInClass(value) === '') return true;
  const { isDate, isMap, isSet, isRegExp, isAnyArrayBuffer, isBoxedPrimitive } = types;
  return (
    !Error.isError(value) &&
    ![isDate, isMap, isSet, isRegExp, isAnyArrayBuffer, isBoxedPrimitive].some((is) => is(value))
  );
}

/** Compares what two instances show apart from their fields: toJSON(), or else their getters, text and items. */
export function showsSameState(one: object, other: object): boolean {
  return Object.getPrototypeOf(one) === Object.getPrototypeOf(other) && isDeepStrictEqual(show(one), show(other));
}

/** A getter may return a new instance each time, so only this many levels of instances are read. */
const levelsMax = 3;

function show(value: unknown, level = 0, depth = 0): unknown {
  if (typeof value === 'function') return 'function';
  if (!isObject(value) || ArrayBuffer.isView(value) || depth === depthMax) return value;
  if (!mayHideState(value)) {
    const parts = [...Object.values(value), ...listEntries(value)];
    return parts.length === 0 ? value : [Object.keys(value), parts.map((part) => show(part, level, depth + 1))];
  }
  if (level === levelsMax) return null;
  const fields = level === 0 ? [] : Object.values(value);
  return [...fields, ...listReaders(value).map(tryToRead)].map((part) => show(part, level + 1, depth + 1));
}

function listReaders(value: object): (() => unknown)[] {
  if (hasToJson(value)) return [() => value.toJSON()];
  const readers = [(): unknown => (value as { toString(): string }).toString()];
  readers.push(() => (value.valueOf() === value ? null : value.valueOf()));
  // An iterator would be used up.
  if (Symbol.iterator in value && !('next' in value)) readers.push(() => [...(value as Iterable<unknown>)]);
  let prototype = Object.getPrototypeOf(value) as object;
  while (Object.getPrototypeOf(prototype) !== null) {
    for (const [name, field] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
      if (field.get !== undefined) readers.push(() => Reflect.get(value, name));
    }
    prototype = Object.getPrototypeOf(prototype) as object;
  }
  return readers;
}

/** A getter that is not valid in the present state of its object shows that state by its error. */
function tryToRead(read: () => unknown): unknown {
  try {
    return read();
  } catch (error) {
    return String(error);
  }
}

export function countEqualFields(one: unknown, other: unknown): number {
  if (!isPlainObject(one) || !isPlainObject(other)) return 0;
  return Object.keys(other).filter((name) => isSameValue(one[name], other[name])).length;
}

/** An item is compared with this many others, so that the time is linear in the length of an array. */
export const candidatesMax = 64;

/** Whether a schema has left each item in its place, as far as the fields that it does not change show. */
export function isInSameOrder(input: readonly unknown[], output: readonly unknown[]): boolean {
  if (input.length !== output.length) return false;
  return output.every((item, at) => {
    if (!isPlainObject(item) || isSameJson(input[at], item)) return true;
    const own = countEqualFields(input[at], item);
    if (own === Object.keys(item).length) return true;
    const first = Math.max(0, at - candidatesMax / 2);
    return input.slice(first, first + candidatesMax).every((other) => countEqualFields(other, item) <= own);
  });
}
