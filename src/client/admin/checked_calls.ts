import { invalidArgument } from '../errors.js';
import { checkEach, descend, type Fields, isRecord, type Position, record, rejectType, ShapeError } from './shapes.js';
import { isPlainObject, validateSignal } from '../core/arguments.js';

/** Applies the shapes of a method's parameters to its arguments. */

const surplusOptions = record({});

/** Returns the arguments in their canonical form. @throws SkerryError INVALID_ARGUMENT */
export function checkArguments(method: string, parameters: Fields, args: readonly unknown[]): unknown[] {
  const at: Position = { path: [], isFile: false };
  const shapes = Object.entries(parameters);
  try {
    const checked = checkEach(shapes, ([name, shape], index) => shape(args[index], descend(at, name)));
    // Callbacks get surplus arguments all the time, but an object or a boolean is meant as options.
    if (args.slice(shapes.length).includes(true)) rejectType(true, descend(at, 'options'), 'an object of options');
    for (const surplus of args.slice(shapes.length).filter(isRecord)) surplusOptions(surplus, descend(at, 'options'));
    return checked;
  } catch (error) {
    if (!(error instanceof ShapeError)) throw error;
    const { field = '', reason = '' } = error.problems[0] ?? {};
    throw invalidArgument(field, reason, `${method}(): ${error.message}`);
  }
}

/**
 * Separates the option `signal` from the other arguments. An object with nothing else counts as an omitted
 * argument, so it can take the place of an optional parameter. @throws SkerryError INVALID_ARGUMENT
 */
export function takeSignal(args: readonly unknown[]): { signal: AbortSignal | undefined; others: unknown[] } {
  let signal: AbortSignal | undefined;
  const others = args.map((argument) => {
    if (Object.prototype.toString.call(argument) === '[object AbortSignal]')
      throw invalidArgument('signal', 'WRONG_TYPE', 'pass a signal as an option: { signal }');
    if (!isRecord(argument) || !('signal' in argument)) return argument;
    const { signal: given, ...rest } = argument;
    signal = validateSignal(given ?? undefined) ?? signal;
    if (isPlainObject(argument) && Object.keys(rest).length === 0) return undefined;
    return Object.setPrototypeOf(rest, Object.getPrototypeOf(argument) as object | null) as unknown;
  });
  return { signal, others };
}

/**
 * Makes each of these methods, which must return promises, receive only checked arguments. A call with a signal
 * runs on the client that `withSignal` returns.
 */
export function checkCalls<Name extends string, Client extends Record<Name, (...args: never[]) => unknown>>(
  prototype: Record<NoInfer<Name>, (...args: never[]) => unknown>,
  signatures: Readonly<Record<Name, Fields>>,
  withSignal: (client: Client, signal: AbortSignal | undefined) => Client,
): void {
  for (const name of Object.keys(signatures) as Name[]) {
    const method = prototype[name];
    prototype[name] = async function (this: Client, ...args: unknown[]) {
      const { signal, others } = takeSignal(args);
      const checked = checkArguments(name, signatures[name], others);
      return (await Reflect.apply(method, withSignal(this, signal), checked)) as unknown;
    };
    Object.defineProperty(prototype[name], 'name', { value: name });
  }
}
