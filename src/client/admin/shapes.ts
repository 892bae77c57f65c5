import { internalOptionNames } from '../core/arguments.js';
import { findNearMiss } from './near_miss.js';

/**
 * Checks untyped values: the arguments of AdminClient, and policy files. A shape returns a value in its
 * canonical form, or throws a ShapeError. The client package has no dependencies, so it cannot use zod.
 *
 * A file is read strictly. Programs may also pass what converts unambiguously, such as '7' for an id or a
 * Set for a list.
 */
export type Shape<T> = (value: unknown, at: Position) => T;

export interface Position {
  readonly path: readonly (string | number)[];
  readonly isFile: boolean;
}

interface ShapeProblem {
  readonly path: Position['path'];
  /** The name of the argument or field at fault. */
  readonly field: string;
  readonly reason: string;
  readonly text: string;
}

/** More problems than these would hide the first one. */
const problemsMax = 20;

export class ShapeError extends Error {
  override readonly name = 'ShapeError';
  readonly problems: readonly ShapeProblem[];

  constructor(problems: readonly ShapeProblem[]) {
    super(problems.map(({ path, text }) => `${path.join('.')}: ${text}`).join('; '));
    this.problems = problems;
  }
}

export function rejectValue({ path }: Position, text: string, reason = 'WRONG_TYPE', name?: string): never {
  const field = name ?? path.findLast((step) => typeof step === 'string') ?? '';
  throw new ShapeError([{ path, field, reason, text }]);
}

/** The message omits the value, which may be a key or a secret. */
export function rejectType(value: unknown, at: Position, expected: string, reason?: string): never {
  const problem =
    value === undefined ? 'is required: set it to' : value === null ? 'has no value: set it to' : 'must be';
  rejectValue(at, `${problem} ${expected}`, reason);
}

export function descend(at: Position, step: string | number): Position {
  return { ...at, path: [...at.path, step] };
}

/** Like map(), but continues after a problem, so that one error reports several. */
export function checkEach<Item, T>(items: readonly Item[], check: (item: Item, index: number) => T): T[] {
  const results: T[] = [];
  const problems: ShapeProblem[] = [];
  for (const [index, item] of items.entries()) {
    try {
      results.push(check(item, index));
    } catch (error) {
      if (!(error instanceof ShapeError)) throw error;
      if (problems.push(...error.problems) >= problemsMax) break;
    }
  }
  if (problems.length > 0) throw new ShapeError(problems);
  return results;
}

/** A Map, a Date or a promise is no record, although it would pass for an empty one. */
export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return /^\[object (Object|Module)\]$/.test(Object.prototype.toString.call(value));
}

export function isList(value: unknown): value is Iterable<unknown> {
  return typeof value === 'object' && value !== null && Symbol.iterator in value && !(value instanceof Uint8Array);
}

export function integer(min = 0, max: number = Number.MAX_SAFE_INTEGER): Shape<number> {
  const expected = `a whole number from ${min}${max === Number.MAX_SAFE_INTEGER ? '' : ` to ${max}`}`;
  return (value, at) => {
    const isDigits = typeof value === 'string' && /^\s*\d+\s*$/.test(value);
    if (isDigits && at.isFile) rejectValue(at, 'must be a number, but is quoted text: remove the quotes');
    const number = isDigits || typeof value === 'bigint' ? Number(value) : value;
    if (typeof number !== 'number') rejectType(value, at, expected);
    return Number.isInteger(number) && number >= min && number <= max
      ? number
      : rejectType(value, at, expected, 'OUT_OF_RANGE');
  };
}

export const uint32: Shape<number> = integer(0, 2 ** 32 - 1);

export const text: Shape<string> = (value, at) => {
  if (typeof value === 'string') return value;
  if (typeof value !== 'number' && typeof value !== 'bigint') rejectType(value, at, 'text');
  return at.isFile ? rejectValue(at, 'must be text: put a number in quotes') : String(value);
};

const trueValues: readonly unknown[] = [true, 1, '1', 'true', 'yes'];

/** Absent means false. 'false' is rejected, because it is truthy. */
export const flag: Shape<boolean> = (value, at) => {
  const isSet = Boolean(value);
  return !isSet || trueValues.includes(value) ? isSet : rejectType(value, at, 'true or false');
};

/** In a program, null also counts as absent. */
export function optional<T>(shape: Shape<T>): Shape<T | undefined> {
  return (value, at) => (value === undefined || (value === null && !at.isFile) ? undefined : shape(value, at));
}

export function withDefault<T>(shape: Shape<T>, fallback: unknown): Shape<T> {
  return (value, at) => optional(shape)(value, at) ?? shape(fallback, at);
}

export function listOf<T>(item: Shape<T>): Shape<T[]> {
  return (value, at) => {
    if (!isList(value)) rejectType(value, at, 'a list');
    return checkEach([...value], (one, index) => item(one, descend(at, index)));
  };
}

export function oneOrMore<T>(item: Shape<T>): Shape<T[]> {
  return (value, at) => (isList(value) ? listOf(item)(value, at) : [item(value, at)]);
}

export type Fields = Readonly<Record<string, Shape<unknown>>>;
export type Checked<F extends Fields> = { -readonly [Name in keyof F]: ReturnType<F[Name]> };

export interface RecordOptions {
  /** Further names that a program may use, each with its field. Those of absent fields do not apply. */
  readonly aliases?: Readonly<Record<string, string>>;
  /** The fields that a file cannot have. */
  readonly programOnly?: readonly string[];
  /** Names that belong elsewhere, each with the remedy. */
  readonly misplaced?: Readonly<Record<string, string>>;
}

/** An object with named fields. */
export function record<F extends Fields>(fields: F, options: RecordOptions = {}): Shape<Checked<F>> {
  const own = Object.keys(fields).map((name) => [name, name] as const);
  const inFile = new Map(own.filter(([name]) => options.programOnly?.includes(name) !== true));
  const inProgram = new Map([...own, ...Object.entries(options.aliases ?? {}).filter(([, field]) => field in fields)]);
  return (value, at) => {
    const names = at.isFile ? inFile : inProgram;
    if (!isRecord(value)) rejectType(value, at, `an object such as { ${[...inFile.keys()].slice(0, 3).join(', ')} }`);
    const result: Record<string, unknown> = {};
    const givenAs = new Map<string, string>();
    // The known names follow, to supply the defaults and to find inherited properties.
    const given = Object.keys(value).filter((name) => value[name] !== undefined);
    checkEach([...new Set([...given, ...Object.keys(fields)])], (name, index) => {
      const field = index < given.length ? names.get(name) : name;
      if (field === undefined) return rejectUnknown(name, at, [...names.keys()], [...inFile.keys()], options);
      const earlier = givenAs.get(field);
      if (earlier !== undefined && index >= given.length) return;
      givenAs.set(field, name);
      const checked = fields[field]?.(value[name], descend(at, name));
      // An empty list is a default that the caller has spread into the object.
      if (earlier !== undefined && !['[]', JSON.stringify(checked)].includes(JSON.stringify(result[field])))
        rejectValue(at, `${earlier} and ${name} are the same option: omit one`, 'CONFLICTING_OPTIONS', name);
      result[field] = checked;
    });
    return result as Checked<F>;
  };
}

function rejectUnknown(
  name: string,
  at: Position,
  candidates: readonly string[],
  known: readonly string[],
  { misplaced = {} }: RecordOptions,
): never {
  const similar = findNearMiss(name, candidates);
  let remedy = `known: ${known.filter((one) => !internalOptionNames.has(one)).join(', ')}`;
  if (Object.hasOwn(misplaced, name)) remedy = misplaced[name] ?? '';
  else if (similar !== undefined) remedy = `did you mean ${similar}?`;
  else if (findNearMiss(name, ['dryRun', 'plan']) !== undefined) remedy = 'a dry run cannot be requested here';
  return rejectValue(at, `unknown option ${name}; ${remedy}`, 'UNKNOWN_OPTION', name);
}
