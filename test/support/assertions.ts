import { inspect, isDeepStrictEqual } from 'node:util';
import type { Test } from 'tap';

/*
 * Strict replacements for t.match(), t.rejects() and t.throws(). Those accept a longer string, a longer array
 * and a value of another type, so a wrong result can pass. Here a pattern matches as follows:
 *
 *     a plain object       an object whose named fields match; `{}` matches only an object without fields
 *     an array             an array of the same length whose elements match
 *     a RegExp             a string, or the message of an error
 *     a class              an instance; String, Number, Boolean and BigInt also match their primitives
 *     any other value      a strictly equal value
 */

type Asserter = Pick<Test, 'pass' | 'fail' | 'currentAssert' | 'waitOn'>;

const show = (value: unknown): string => inspect(value, { depth: 4, breakLength: Infinity, maxStringLength: 2_000 });
const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null;

function isInstance(found: unknown, type: object): boolean {
  if (type === Number) return Number.isFinite(found);
  if (type === Object) return isObject(found);
  return found !== null && found !== undefined && Object(found) instanceof (type as new () => unknown);
}

/** Describes each place where `found` differs from the pattern. */
export function findMismatches(found: unknown, pattern: unknown, path = 'value'): string[] {
  const unless = (matches: boolean): string[] =>
    matches ? [] : [`${path} is ${show(found)}, but should be ${show(pattern)}`];
  if (pattern instanceof RegExp) {
    const text = found instanceof Error ? found.message : found;
    return unless(typeof text === 'string' && text.search(pattern) !== -1);
  }
  if (typeof pattern === 'function')
    return unless(found === pattern || ('prototype' in pattern && isInstance(found, pattern)));
  if (Array.isArray(pattern)) {
    if (!Array.isArray(found) || found.length !== pattern.length) return unless(false);
    return pattern.flatMap((element, i) => findMismatches(found[i], element, `${path}[${i}]`));
  }
  if (!isObject(pattern) || Object.getPrototypeOf(pattern) !== Object.prototype) {
    return unless(isDeepStrictEqual(found, pattern));
  }
  if (!isObject(found)) return unless(false);
  const fields = Object.entries(pattern);
  if (fields.length === 0) return unless(Object.keys(found).length === 0);
  return fields.flatMap(([name, field]) => findMismatches(found[name], field, `${path}.${name}`));
}

function report(t: Asserter, mismatches: readonly string[], message: string, extra: object = {}): boolean {
  return mismatches.length === 0 ? t.pass(message) : t.fail(message, { mismatches, ...extra });
}

export function assertMatch(t: Asserter, found: unknown, pattern: unknown, message = 'should match'): boolean {
  t.currentAssert = assertMatch;
  const mismatches = findMismatches(found, pattern);
  return report(t, mismatches, message, mismatches.length === 0 ? {} : { value: show(found) });
}

/** Returns the error. */
export function assertThrows(t: Asserter, run: () => unknown, pattern: unknown, message = 'should throw'): unknown {
  t.currentAssert = assertThrows;
  let result: unknown;
  try {
    result = run();
  } catch (error) {
    report(t, findMismatches(error, pattern, 'error'), message, { thrown: String(error) });
    return error;
  }
  report(t, [`the function returned ${show(result)}`], message);
  return undefined;
}

/** Resolves to the error. The test does not end before the assertion, even if it is not awaited. */
export function assertRejects(
  t: Asserter,
  call: PromiseLike<unknown> | (() => PromiseLike<unknown>),
  pattern: unknown,
  message = 'should reject',
): Promise<unknown> {
  // The stack no longer shows the caller once the promise has settled.
  const caller = new Error();
  const settle = (mismatches: readonly string[], error?: unknown): unknown => {
    const extra =
      mismatches.length === 0 ? {} : { thrown: String(error), at: null, caller: caller.stack?.split('\n')[2]?.trim() };
    report(t, mismatches, message, extra);
    return error;
  };
  const asserted = (async () => (typeof call === 'function' ? call() : call))().then(
    (result) => settle([`the promise resolved to ${show(result)}`]),
    (error: unknown) => settle(findMismatches(error, pattern, 'error'), error),
  );
  void t.waitOn(asserted);
  return asserted;
}
