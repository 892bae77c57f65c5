import { isPlainObject } from '../../core/arguments.js';
import { hasToJson, isPlainArray } from './json_data.js';
import { depthMax, isObject, isSameValue } from './same_value.js';

/** Compares and combines the input and the output of a schema, for ValueCodec. */

/** Whether a read has returned the output, apart from omitted undefined fields and dates that became text. */
export function isReadBack(output: unknown, read: unknown): boolean {
  if (output === read || isSameValue(output, read)) return true;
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
  if (input === undefined || isSameValue(input, output)) return output;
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

/** Replaces each instance of an application's class by its public fields, from which a schema may rebuild it. */
export function toPublicFields(value: unknown, depth = 0): unknown {
  if (depth === depthMax) return value;
  if (isPlainArray(value)) return value.map((item) => toPublicFields(item, depth + 1));
  if (!isObject(value) || hasToJson(value) || Object.prototype.toString.call(value) !== '[object Object]') return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, toPublicFields(item, depth + 1)]));
}
