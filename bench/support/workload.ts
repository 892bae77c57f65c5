import { Report } from './report.js';
import { parseArgs } from 'node:util';

/** Runs a workload with the given command-line arguments. @throws UsageError */
export type Workload = (args: readonly string[]) => Promise<void>;

/** Defines a workload. It adds the option `--json FILE` for the report; an empty name writes no file. */
export function workload<const S extends OptionSpecs>(
  name: string,
  specs: S,
  measure: (options: OptionsOf<S>, report: Report) => Promise<void> | void,
): Workload {
  return async (args) => {
    const options = readWorkloadOptions(name, specs, args);
    const report = new Report(name, options);
    await measure(options, report);
    report.finish(options.json);
  };
}

/** Parses the options of a workload, including `--json`. @throws UsageError if an argument is invalid */
export function readWorkloadOptions<const S extends OptionSpecs>(
  name: string,
  specs: S,
  args: readonly string[],
): OptionsOf<S> & { readonly json: string } {
  const json = { kind: 'text', about: 'output file for the report', default: `bench-results/${name}.json` } as const;
  return readOptions(args, { ...specs, json }) as OptionsOf<S> & { readonly json: string };
}

/** An error in how a benchmark was invoked. It is printed without a stack trace. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** An option of a workload. Every option takes a value and has a default. */
type OptionSpec =
  | {
      readonly kind: 'integer' | 'number';
      readonly about: string;
      readonly default: number;
      readonly min: number;
      readonly max: number;
    }
  | { readonly kind: 'integers'; readonly about: string; readonly default: string; readonly max: number }
  | { readonly kind: 'text'; readonly about: string; readonly default: string; readonly among?: readonly string[] };

export type OptionSpecs = Readonly<Record<string, OptionSpec>>;

type ValueOf<S extends OptionSpec> = S['kind'] extends 'integer' | 'number'
  ? number
  : S['kind'] extends 'integers'
    ? readonly number[]
    : string;

export type OptionsOf<S extends OptionSpecs> = { readonly [K in keyof S]: ValueOf<S[K]> };

/** Parses `--name value` for each option in `specs`. @throws UsageError if an argument is invalid */
export function readOptions<const S extends OptionSpecs>(args: readonly string[], specs: S): OptionsOf<S> {
  const given = parse(args, specs);
  const values: Record<string, number | string | readonly number[]> = {};
  for (const [name, spec] of Object.entries<OptionSpec>(specs)) values[name] = parseValue(name, spec, given[name]);
  return values as OptionsOf<S>;
}

/**
 * Parses a comma-separated selection from `names`, and returns it in the order of `names`.
 * @throws UsageError if it contains another name
 */
export function parseSelection<Name extends string>(option: string, text: string, names: readonly Name[]): Name[] {
  const given = text.split(',').filter((name) => name !== '');
  const unknown = given.find((name) => !names.some((known) => known === name));
  if (unknown === undefined) return names.filter((name) => given.includes(name));
  throw new UsageError(`--${option} takes a list of ${names.join(', ')}, not ${JSON.stringify(unknown)}`);
}

function parse(args: readonly string[], specs: OptionSpecs): Readonly<Record<string, string | undefined>> {
  const options = Object.fromEntries(Object.keys(specs).map((name) => [name, { type: 'string' as const }]));
  try {
    return parseArgs({ args: [...args], options, strict: true, allowPositionals: false }).values;
  } catch (error) {
    const usage = error instanceof TypeError && 'code' in error && String(error.code).startsWith('ERR_PARSE_ARGS');
    if (!usage) throw error;
    throw new UsageError(`${error.message}\n\noptions:\n${describeOptions(specs)}`);
  }
}

function parseValue(name: string, spec: OptionSpec, text: string | undefined): number | string | readonly number[] {
  switch (spec.kind) {
    case 'text': {
      const value = text ?? spec.default;
      if (spec.among !== undefined && !spec.among.includes(value)) {
        throw new UsageError(`--${name} must be one of ${spec.among.join(', ')}, not ${JSON.stringify(value)}`);
      }
      return value;
    }
    case 'integers': {
      const parts = (text ?? spec.default).split(',').filter((part) => part !== '');
      return parts.map((part) => parseNumber(name, part, { ...spec, min: 1 }, true));
    }
    case 'integer':
    case 'number':
      return text === undefined ? spec.default : parseNumber(name, text, spec, spec.kind === 'integer');
  }
}

function parseNumber(name: string, text: string, range: { min: number; max: number }, whole: boolean): number {
  const value = text.trim() === '' ? NaN : Number(text);
  const fits = value >= range.min && value <= range.max && (!whole || Number.isInteger(value));
  if (fits) return value;
  const kind = whole ? 'a whole number' : 'a number';
  throw new UsageError(`--${name} must be ${kind} from ${range.min} to ${range.max}, not ${JSON.stringify(text)}`);
}

/** Returns the usage text, with one line per option. */
function describeOptions(specs: OptionSpecs): string {
  return Object.entries(specs)
    .map(
      ([name, spec]) =>
        `  --${name.padEnd(14)} ${spec.about} (default: ${spec.default === '' ? 'none' : spec.default})`,
    )
    .join('\n');
}
