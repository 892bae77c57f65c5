import { types } from 'node:util';
import { KeyCodec, type KeyPart, toParts } from '../../kv/key_codec.js';
import { hasToJson } from '../../kv/values/json_data.js';

/* Converts the values of indexed fields to the parts of keys, which sort as the values do. */

const isoDate = /^([+-]\d\d)?\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/;
const yearMax = 999_999;

export function readField(document: unknown, field: string): unknown {
  return hasField(document, field) ? (document as Record<string, unknown>)[field] : undefined;
}

export function hasField(document: unknown, field: string): boolean {
  return typeof document === 'object' && document !== null && Object.hasOwn(document, field);
}

/**
 * JSON stores a date as its ISO string, so both give the same part. That string has a sign for a year before 0 or
 * after 9999. The characters '/' and ':' sort just before and after the digits with which other dates begin.
 * The key codec rejects what is not a part.
 */
export function toKeyPart(value: unknown): KeyPart {
  const part = (types.isDate(value) ? value.toJSON() : value) as KeyPart;
  if (typeof part !== 'string' || !(part.startsWith('+') || part.startsWith('-')) || !isoDate.test(part)) return part;
  if (part.startsWith('+')) return `:${part.slice(1)}`;
  return `/${String(yearMax - Number(part.slice(1, 7))).padStart(6, '0')}${part.slice(7)}`;
}

/** Whether a value is an object other than a date or bytes, which only its stored form can represent in an index. */
export function isInstance(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !types.isDate(value) && !types.isUint8Array(value);
}

/** Returns the class of an object that is stored as a text with another order, such as a Temporal.Instant. */
export function findUnsortableClass(value: unknown, stored: unknown): string | null {
  if (!isInstance(value) || !hasToJson(value) || typeof stored !== 'string' || value instanceof URL) return null;
  const name = String(Reflect.get(value, Symbol.toStringTag) ?? (value.constructor as { name: string }).name);
  // Only an instant or a zoned time has text after its fraction, whose length varies.
  const isSorted = name.startsWith('Temporal.') ? /^\d[\d:.T-]*$/.test(stored) : isoDate.test(stored);
  return isSorted || value.toJSON() !== stored ? null : name;
}

/** A second part marks a date. @throws SkerryError INVALID_ARGUMENT */
export function encodeDefault(value: unknown): string {
  return KeyCodec.whole.encode(types.isDate(value) ? [value.toJSON(), true] : [value as KeyPart]).toString('base64');
}

export function decodeDefault(encoded: string): KeyPart | Date {
  const [value = '', isDate] = toParts(KeyCodec.whole.decode(Buffer.from(encoded, 'base64')));
  return isDate === true ? new Date(value as string) : value;
}
