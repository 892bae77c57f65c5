import { types } from 'node:util';
import { checkFieldNames, isPlainArray, isPlainData } from './json_data.js';
import { describeType, Refusal } from './refusal.js';

/*
 * What V8 reads back equal. It writes any other object as a plain one with its public fields, so a URL or a File
 * would become {}, and an error would lose its class and its code.
 */

const errorClasses = ['Error', 'EvalError', 'RangeError', 'ReferenceError', 'SyntaxError', 'TypeError', 'URIError'];
const errorFields = ['stack', 'message', 'cause'];
const otherClasses = ['Date', 'RegExp', 'Map', 'Set', 'ArrayBuffer', 'Boolean', 'Number', 'String', 'BigInt'];

/** @throws Refusal */
export function checkV8Data(value: unknown, seen = new Set<object>()): void {
  if (typeof value === 'function' || typeof value === 'symbol') throw refuse(describeType(value), 'leave it out');
  if (typeof value !== 'object' || value === null || seen.has(value)) return;
  seen.add(value);
  if (isPlainArray(value) || isPlainData(value)) {
    checkFieldNames(value);
    // An array may be sparse, and may have named fields.
    const parts: unknown[] = Object.values(value);
    for (let at = 0; at < parts.length; at++) {
      try {
        checkV8Data(parts[at], seen);
      } catch (error) {
        const name = Object.keys(value)[at] ?? '';
        throw Refusal.within(error, Array.isArray(value) && /^\d+$/.test(name) ? Number(name) : name);
      }
    }
    return;
  }
  checkInstance(value);
  if (Error.isError(value)) checkPart('cause', value.cause, seen);
  // The path has the position of an entry, because its key is data.
  if (types.isMap(value) || types.isSet(value)) [...value].forEach((entry, at) => checkPart(at, entry, seen));
}

function checkPart(name: string | number, part: unknown, seen: Set<object>): void {
  try {
    checkV8Data(part, seen);
  } catch (error) {
    throw Refusal.within(error, name);
  }
}

function checkInstance(value: object): void {
  const remedy = 'copy its data into a plain object or a string';
  const name = findBuiltInClass(value);
  if (ArrayBuffer.isView(value) && (name !== '' || Object.getPrototypeOf(value) === Buffer.prototype)) return;
  const isError = errorClasses.includes(name);
  if (!isError && !otherClasses.includes(name)) throw refuse(describeType(value), remedy);
  const added = Object.keys(value).slice(types.isStringObject(value) ? value.length : 0);
  if (types.isRegExp(value) && value.lastIndex !== 0) added.push('lastIndex');
  const lost = added.find((field) => !isError || !errorFields.includes(field));
  if (lost !== undefined) throw Refusal.within(refuse(`a field of ${describeType(value)}`, remedy), lost);
}

const classNames = new WeakMap<object, string>();

/** Returns the name of the value's class if the engine defines that class, in any realm, and otherwise ''. */
export function findBuiltInClass(value: object): string {
  const prototype = (Object.getPrototypeOf(value) as object | null) ?? Object.prototype;
  return classNames.getOrInsertComputed(prototype, () => {
    const type: unknown = Object.getOwnPropertyDescriptor(prototype, 'constructor')?.value;
    return typeof type === 'function' && /\{\s*\[native code\]\s*\}$/.test(String(type)) ? type.name : '';
  });
}

function refuse(type: string, remedy: string): Refusal {
  return new Refusal(`${type}, which V8 cannot restore`, remedy);
}
