import { types } from 'node:util';
import { isPlainObject } from '../../core/arguments.js';
import { describeType, Refusal } from './refusal.js';

/**
 * Returns the value as data that JSON.stringify() writes completely: strings, finite numbers, booleans, null, dense
 * arrays and plain objects, whose undefined fields are omitted. A part with toJSON() is replaced by the result, and
 * only its containers are copied. A replacer function would double the encoding time.
 * @throws Refusal for anything else
 */
export function toJsonData(value: unknown): unknown {
  const data = isScalar(value) ? value : convert(value, '', 0, []);
  if (data !== undefined && data !== null) return data;
  throw new Refusal(`${String(data)} in JSON`, 'store another value, or delete the entry');
}

function convert(value: unknown, name: string | number, depth: number, parents: unknown[]): unknown {
  for (let level = 0; level < depth; level++) {
    if (parents[level] === value) throw new Refusal('a circular reference', 'remove it, or use codecs.v8');
  }
  parents[depth] = value;
  const data = hasToJson(value) ? callToJson(value, name) : value;
  if (isScalar(data)) return data;
  if (isPlainArray(data)) return convertItems(data, depth + 1, parents);
  if (isPlainData(data)) return convertFields(data, depth + 1, parents);
  throw refuse(data);
}

function isScalar(value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value);
  return typeof value === 'string' || typeof value === 'boolean' || value === null || value === undefined;
}

export function hasToJson(value: unknown): value is { toJSON(name?: string): unknown } {
  return typeof (value as { toJSON?: unknown } | null | undefined)?.toJSON === 'function';
}

/** The conversions of a Buffer and of an invalid Date are built in, but no reader would recognize their results. */
function callToJson(value: { toJSON(name: string): unknown }, name: string | number): unknown {
  if (Buffer.isBuffer(value)) throw refuse(value);
  const result = value.toJSON(String(name));
  if (result === null && types.isDate(value)) throw new Refusal('an invalid Date', 'store a valid one, or null');
  return result;
}

/** Array.prototype is itself an array in every realm, whereas the prototype of a subclass is not. */
export function isPlainArray(value: unknown): value is readonly unknown[] {
  return Array.isArray(value) && Array.isArray(Object.getPrototypeOf(value));
}

/** Built-in namespaces, such as Math, have the prototype of a plain object, but also a tag. */
export function isPlainData(value: unknown): value is Readonly<Record<string, unknown>> {
  return isPlainObject(value) && !(Symbol.toStringTag in value);
}

function convertItems(items: readonly unknown[], depth: number, parents: unknown[]): readonly unknown[] {
  let copy: unknown[] | undefined;
  let at = 0;
  try {
    for (; at < items.length; at++) {
      const item = items[at];
      const data = isScalar(item) ? item : convert(item, at, depth, parents);
      if (data === undefined) throw new Refusal('undefined or missing', 'an array needs null there, or use codecs.v8');
      if (data !== item) (copy ??= [...items])[at] = data;
    }
  } catch (error) {
    throw Refusal.within(error, at);
  }
  if (Object.values(items).length > items.length) {
    throw new Refusal('an array with named fields, which JSON would omit', 'copy it with [...array], or use codecs.v8');
  }
  return copy ?? items;
}

function convertFields(fields: Readonly<Record<string, unknown>>, depth: number, parents: unknown[]): object {
  let copy: Record<string, unknown> | undefined;
  for (const name in fields) {
    try {
      const field = fields[name];
      const data = isScalar(field) ? field : convert(field, name, depth, parents);
      if (data !== field) (copy ??= { ...fields })[name] = data;
    } catch (error) {
      throw Refusal.within(error, name);
    }
  }
  checkFieldNames(fields);
  return copy ?? fields;
}

/** Spread syntax copies this field, by which an update recognizes the copy of an object (origins.ts). */
export const originField = Symbol('skerry.origin');

/** A field that is not enumerable is no part of the data, as for spread syntax and deep equality. */
export function checkFieldNames(value: object): void {
  for (const name of Object.getOwnPropertySymbols(value)) {
    if (name === originField || !Object.prototype.propertyIsEnumerable.call(value, name)) continue;
    throw new Refusal('an object with a symbol as the name of a field', 'remove the field, or name it with a string');
  }
}

function refuse(value: unknown): Refusal {
  const type = typeof value === 'number' ? String(value) : describeType(value);
  return new Refusal(`${type}, which JSON cannot represent`, findRemedy(value));
}

function findRemedy(value: unknown): string {
  if (typeof value === 'function' || typeof value === 'symbol') return 'leave it out';
  if (typeof value !== 'object' || value === null) return 'convert it to a string, or use codecs.v8';
  if (ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value)) {
    return 'use codecs.bytes, or codecs.v8 for bytes within a value';
  }
  if (types.isMap(value) || types.isSet(value) || types.isRegExp(value)) return 'use codecs.v8';
  if (value instanceof Blob) return 'store its bytes() with codecs.bytes';
  if ('then' in value) return 'await the promise, or use Promise.all() for an array of promises';
  if (Symbol.asyncIterator in value || Symbol.iterator in value) return 'collect the items of an iterator in an array';
  return 'copy its data into a plain object, or give it a toJSON() method';
}
