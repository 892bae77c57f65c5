import { invalidArgument } from '../errors.js';
import { checkEach, descend, type Fields, isRecord, type Position, record, ShapeError } from './shapes.js';

/** Applies the shapes of a method's parameters to its arguments. */

/** Each unknown field is reported once. Beyond this many, a program has had enough warnings. */
const warningsMax = 100;
const reported = new Set<string>();
const surplusOptions = record({}, { isLenient: true });

/** Returns the arguments in their canonical form. @throws SkerryError INVALID_ARGUMENT */
export function checkArguments(method: string, parameters: Fields, args: readonly unknown[]): unknown[] {
  const at: Position = { path: [], isFile: false, warn: (name) => warnOfField(method, name) };
  const shapes = Object.entries(parameters);
  try {
    const checked = checkEach(shapes, ([name, shape], index) => shape(args[index], descend(at, name)));
    // Callbacks get surplus arguments all the time, but an object is meant as options.
    for (const surplus of args.slice(shapes.length).filter(isRecord)) surplusOptions(surplus, descend(at, 'options'));
    return checked;
  } catch (error) {
    if (!(error instanceof ShapeError)) throw error;
    const { field = '', reason = '' } = error.problems[0] ?? {};
    throw invalidArgument(field, reason, `${method}(): ${error.message}`);
  }
}

/** Makes each of these methods, which must return promises, receive only checked arguments. */
export function checkCalls<Name extends string>(
  prototype: Record<NoInfer<Name>, (...args: never[]) => unknown>,
  signatures: Readonly<Record<Name, Fields>>,
): void {
  for (const name of Object.keys(signatures) as Name[]) {
    const method = prototype[name];
    prototype[name] = async function (this: unknown, ...args: unknown[]) {
      return (await Reflect.apply(method, this, checkArguments(name, signatures[name], args))) as unknown;
    };
    Object.defineProperty(prototype[name], 'name', { value: name });
  }
}

function warnOfField(method: string, name: string): void {
  const message = `AdminClient.${method}() ignores the unknown option ${name}`;
  if (reported.has(message) || reported.size === warningsMax) return;
  reported.add(message);
  process.emitWarning(message, { code: 'SKERRY_UNKNOWN_OPTION' });
}
