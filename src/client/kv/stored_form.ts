import { isDeepStrictEqual } from 'node:util';
import { isPlainObject } from '../core/arguments.js';

/** Compares and combines the input and the output of a schema, for ValueCodec. */

/** A deeper value may be cyclic, so isSameJson() gives up on it. */
const depthMax = 32;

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

/** Whether a read has returned the output, apart from omitted undefined fields and dates that became text. */
export function isReadBack(output: unknown, read: unknown): boolean {
  if (output === read || isSameJson(output, read) || isDeepStrictEqual(output, read)) return true;
  if (Array.isArray(output) && Array.isArray(read)) {
    return output.length === read.length && output.every((item, at) => isReadBack(item, read[at]));
  }
  if (isPlainObject(output) && isPlainObject(read)) {
    return Object.keys({ ...output, ...read }).every((name) => isReadBack(output[name], read[name]));
  }
  return output instanceof Date && output.toJSON() === read;
}

/**
 * Returns the output, with the input in place of each field whose type the schema has changed, or which is
 * different in `read`. The other fields stay normalized, and stripped fields stay out.
 */
export function undoTransforms(input: unknown, output: unknown, read: unknown): unknown {
  if (input === undefined || isDeepStrictEqual(input, output)) return output;
  const undo = (from: object, name: string | number, item: unknown): unknown =>
    undoTransforms(Reflect.get(from, name), item, Reflect.get(Object(read) as object, name));
  if (Array.isArray(input) && Array.isArray(output) && input.length === output.length) {
    return output.map((item, at) => undo(input, at, item));
  }
  if (isPlainObject(input) && isPlainObject(output)) {
    return Object.fromEntries(Object.entries(output).map(([name, item]) => [name, undo(input, name, item)]));
  }
  const isSameType = Object.getPrototypeOf(Object(input)) === Object.getPrototypeOf(Object(output));
  return isSameType && isReadBack(output, read) ? output : input;
}
