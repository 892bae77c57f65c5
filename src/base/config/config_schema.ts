import { closest, distance } from 'fastest-levenshtein';
import { z } from 'zod';
import { parseMilliseconds } from '../duration_text.js';
import { parseSize } from '../size_text.js';

/**
 * Server configuration. A schema is a zod object with camelCase names and at most one level of sections:
 *
 *   z.object({ dataDir: z.string(), raft: z.object({ tickMs: z.number().default(100) }).prefault({}) })
 *
 * Each key has three spellings: `raft.tick_ms` in the YAML file (`tick_ms` in the section `raft`),
 * `PREFIX_RAFT_TICK_MS` in the environment, and the flag `--raft-tick-ms`. Flags override the environment,
 * which overrides the file, which overrides the defaults. In flags and variables, lists are written as `a,b`
 * and maps as `k=v,k2=v2`. An unknown key is rejected, and the error suggests the closest known one.
 */
export type ConfigObject = z.ZodObject;

type ConfigKind = 'string' | 'number' | 'boolean' | 'list' | 'map';

interface ConfigKey {
  /** Property names in the schema, outermost first. */
  readonly path: readonly string[];
  /** As in the file: `raft.tick_ms`. */
  readonly name: string;
  /** As in the environment, without the prefix: `RAFT_TICK_MS`. */
  readonly environment: string;
  /** Without the dashes: `raft-tick-ms`. */
  readonly flag: string;
  readonly kind: ConfigKind;
  readonly description: string;
}

/** An invalid configuration. The message has one line per problem. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
  readonly problems: readonly string[];

  constructor(problems: readonly string[]) {
    super(problems.join('\n'));
    this.problems = problems;
  }
}

/** The values from one source by key name (`raft.tick_ms`), and how error messages refer to the source. */
export interface ConfigSource {
  readonly values: ReadonlyMap<string, unknown>;
  describe(key: string): string;
}

interface JsonSchema {
  readonly type?: string;
  readonly description?: string;
  readonly properties?: Readonly<Record<string, JsonSchema>>;
  readonly anyOf?: readonly JsonSchema[];
}

/** Every key of a schema, in the schema's order. */
export function configKeys(schema: ConfigObject): ConfigKey[] {
  const json = z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' }) as JsonSchema;
  return listKeys(json, []);
}

function listKeys(schema: JsonSchema, path: readonly string[]): ConfigKey[] {
  const keys: ConfigKey[] = [];
  for (const [property, child] of Object.entries(schema.properties ?? {})) {
    const childPath = [...path, property];
    if (child.properties !== undefined) {
      keys.push(...listKeys(child, childPath));
      continue;
    }
    const words = childPath.map(snakeCase);
    keys.push({
      path: childPath,
      name: words.join('.'),
      environment: words.join('_').toUpperCase(),
      flag: words.join('-').replaceAll('_', '-'),
      kind: classifySetting(child),
      description: child.description ?? '',
    });
  }
  return keys;
}

function classifySetting(schema: JsonSchema): ConfigKind {
  const types = [schema.type, ...(schema.anyOf ?? []).map((s) => s.type)];
  if (types.includes('array')) return 'list';
  if (types.includes('object')) return 'map';
  if (types.includes('boolean')) return 'boolean';
  if (types.includes('number') || types.includes('integer')) return 'number';
  return 'string';
}

/** Converts a name to its spelling in configuration files. */
export function snakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (c) => `_${c.toLowerCase()}`);
}

/** Parses a flag or variable. Invalid text is returned unchanged, for the schema to reject. */
export function parseConfigString(kind: ConfigKind, text: string): unknown {
  switch (kind) {
    case 'string':
      return text;
    case 'number':
      return text.trim() === '' || Number.isNaN(Number(text)) ? text : Number(text);
    case 'boolean':
      return text === 'true' ? true : text === 'false' ? false : text;
    case 'list':
      return splitList(text);
    case 'map':
      return Object.fromEntries(
        splitList(text).map((pair) => {
          const at = pair.indexOf('=');
          return at === -1 ? [pair, ''] : [pair.slice(0, at), pair.slice(at + 1)];
        }),
      );
  }
}

const units = [
  { names: /_ms(_|$)/, parse: parseMilliseconds, expected: 'a number of milliseconds, or a time such as 5s or 10m' },
  { names: /(^|[._])bytes(_|$)/, parse: parseSize, expected: 'a number of bytes, or a size such as 16MiB or 1GB' },
];

/** Converts a time such as 10m or a size such as 16MiB, if the setting's name says that it is one. */
export function applyUnit(name: string, value: unknown): unknown {
  if (typeof value !== 'string' || !/[a-z]$/i.test(value)) return value;
  return units.find(({ names }) => names.test(name))?.parse(value) ?? value;
}

/** Splits a comma-separated list, and drops the spaces around items and the empty items. */
export function splitList(text: string): string[] {
  return text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
}

/** Returns the values of a parsed file by key name. @throws ConfigError on unknown keys and malformed sections */
export function fileValues(keys: readonly ConfigKey[], content: unknown, fileName: string): Map<string, unknown> {
  const values = new Map<string, unknown>();
  if (content === null || content === undefined) return values;
  const known = new Set(keys.map((key) => key.name));
  const sections = new Set(keys.filter((key) => key.path.length > 1).map((key) => sectionName(key.name)));
  const problems: string[] = [];
  const visit = (node: unknown, prefix: string): void => {
    if (typeof node !== 'object' || node === null || Array.isArray(node)) {
      problems.push(`${fileName}: ${prefix === '' ? 'the file' : prefix} must be a mapping of keys to values`);
      return;
    }
    for (const [property, value] of Object.entries(node)) {
      const name = prefix === '' ? property : `${prefix}.${property}`;
      if (known.has(name)) values.set(name, value);
      else if (prefix === '' && sections.has(name)) visit(value, name);
      else problems.push(`${fileName}: ${unknownKey(name, [...known])}`);
    }
  };
  visit(content, '');
  if (problems.length > 0) throw new ConfigError(problems);
  return values;
}

function sectionName(name: string): string {
  return name.slice(0, name.indexOf('.'));
}

/**
 * Returns the values of the variables with the prefix. @throws ConfigError on unknown ones, except for
 * Kubernetes service links
 */
export function environmentValues(
  keys: readonly ConfigKey[],
  prefix: string,
  environment: Readonly<Record<string, string | undefined>>,
  ignored: readonly string[] = [],
): Map<string, unknown> {
  const byVariable = new Map(keys.map((key) => [prefix + key.environment, key]));
  const values = new Map<string, unknown>();
  const problems: string[] = [];
  for (const [variable, text] of Object.entries(environment)) {
    if (!variable.startsWith(prefix) || text === undefined || ignored.includes(variable)) continue;
    if (isServiceLink(variable, text)) continue;
    const key = byVariable.get(variable);
    if (key === undefined) problems.push(`environment: ${unknownKey(variable, [...byVariable.keys()])}`);
    else values.set(key.name, parseConfigString(key.kind, text));
  }
  if (problems.length > 0) throw new ConfigError(problems);
  return values;
}

/**
 * Kubernetes sets variables in every container for the Services of its namespace. For a Service named
 * skerry-store it sets SKERRY_STORE_PORT to `tcp://10.0.0.1:4100`, for instance. Such a variable is not
 * configuration, and no key is spelled like one.
 */
export function isServiceLink(variable: string, text: string): boolean {
  return (
    /_SERVICE_HOST$|_SERVICE_PORT(_[A-Z0-9_]+)?$|_PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?$/.test(variable) ||
    (variable.endsWith('_PORT') && /^(tcp|udp|sctp):\/\//.test(text))
  );
}

function unknownKey(name: string, known: readonly string[]): string {
  const spelled = new Map(known.map((key) => [key.toLowerCase(), key]));
  const guess = closest(name.toLowerCase(), [...spelled.keys()]);
  const isNear = distance(name.toLowerCase(), guess) <= Math.max(2, Math.ceil(name.length / 3));
  return `unknown key ${name}${isNear ? `; did you mean ${spelled.get(guess)}?` : ''}`;
}

/** Merges the sources. Earlier ones take precedence. @throws ConfigError naming each bad key and its source */
export function resolveConfig<S extends ConfigObject>(schema: S, sources: readonly ConfigSource[]): z.output<S> {
  const keys = configKeys(schema);
  const input: Record<string, unknown> = {};
  const origin = new Map<string, string>();
  for (const key of keys) {
    const source = sources.find((s) => s.values.has(key.name));
    if (source === undefined) continue;
    origin.set(key.name, source.describe(key.name));
    let section = input;
    for (const part of key.path.slice(0, -1)) section = (section[part] ??= {}) as Record<string, unknown>;
    section[key.path.at(-1) ?? ''] = applyUnit(key.name, source.values.get(key.name));
  }
  const parsed = schema.safeParse(input, { reportInput: true });
  if (parsed.success) return parsed.data;
  throw new ConfigError(
    parsed.error.issues.map((issue) => {
      const name = issue.path.map((part) => (typeof part === 'string' ? snakeCase(part) : String(part))).join('.');
      const from = [...origin].find(([key]) => name === key || name.startsWith(`${key}.`))?.[1];
      const missing = from === undefined && issue.code === 'invalid_type' && issue.input === undefined;
      if (missing) return `${name}: is required; ${spellings(keys, name)}`;
      return `${name}: ${describeSchemaIssue(issue)}${from === undefined ? '' : ` (from ${from})`}`;
    }),
  );
}

/** Readable descriptions of zod's type names. */
const kinds: Readonly<Record<string, string>> = {
  number: 'a number without a unit',
  int: 'a whole number',
  boolean: 'true or false',
  string: 'text',
  array: 'a list',
  record: 'a mapping of names to values',
  object: 'a section with keys of its own',
};

/** The issue must come from a parse with `reportInput`. The value is never quoted, because it may be secret. */
export function describeSchemaIssue(issue: z.core.$ZodIssue): string {
  const kind = issue.code === 'invalid_type' ? kinds[issue.expected] : undefined;
  if (issue.code !== 'invalid_type' || kind === undefined) return issue.message;
  const { expected, input } = issue;
  if (input === undefined) return `is required: set it to ${kind}`;
  if (input === null) return `has no value: set it to ${kind}, or remove the key`;
  const isNumber = expected === 'number' || expected === 'int';
  if (typeof input === 'string' && (isNumber || expected === 'boolean')) {
    const isQuoted = typeof parseConfigString(isNumber ? 'number' : 'boolean', input) !== 'string';
    if (isQuoted) return `must be ${isNumber ? 'a number' : kind}, but is quoted text: remove the quotes`;
    if (isNumber && /^\d+([\s,._']\d+)+$/.test(input))
      return 'must be a number without separators, such as 1000 or 0.5';
    const unit = units.find(({ names }) => names.test(snakeCase(issue.path.join('.'))));
    if (isNumber && unit !== undefined) return `must be ${unit.expected}`;
  }
  if (expected === 'string' && (typeof input === 'number' || typeof input === 'boolean')) {
    return `must be text, but YAML reads it as a ${typeof input}: put it in quotes`;
  }
  return expected === 'array' && typeof input === 'string' ? `must be ${kind}, such as [a, b]` : `must be ${kind}`;
}

function spellings(keys: readonly ConfigKey[], name: string): string {
  const key = keys.find((k) => k.name === name);
  return key === undefined ? 'set it in the file' : `pass --${key.flag} or set it in the file`;
}
