import { createHash } from 'node:crypto';
import { types } from 'node:util';
import type { Schema } from '../../kv/value_codec.js';

/*
 * Identifies how a schema reads some fields, so that programs can tell whether they agree on an index. Standard Schema
 * has no such identity, so this hashes the definition of the schema and the source text of its functions. Different
 * fingerprints for the same reading only cost work. It cannot see the variables that a function uses.
 */

/** The fingerprint of a schema that reads the fields as they are stored. */
export const plainFingerprint = '';

const fingerprintChars = 16;
/** A getter can create the parts of a recursive schema without end. */
const describedDepthMax = 100;
const describedObjectsMax = 10_000;
const changingZodTypes: ReadonlySet<unknown> = new Set('catch default lazy pipe prefault success transform'.split(' '));
/** The types, effects and checks of Zod 3 that can change a value. */
const changingZod3Parts: ReadonlySet<unknown> = new Set(
  'ZodCatch ZodDefault ZodLazy preprocess toLowerCase toUpperCase transform trim'.split(' '),
);
/** The properties that hold a default, or a part of a schema, behind a getter or a function. */
const evaluatedNames: ReadonlySet<string> = new Set(['catchValue', 'defaultValue', 'getter', 'shape']);
/** The text of a value that would give each start of a program another fingerprint. */
const varying = 'varying';
/** The years 2023 to 2099, in seconds. */
const [nowSecondsMin, nowSecondsMax] = [1.7e9, 4.1e9];
/** A multiple of these is a constant: a time of day in any time zone, or a round number. */
const roundUnits = [15 * 60, 1e6, 2 ** 20];

type Fields = Readonly<Record<string, unknown>>;

/** Standard Schema cannot name a field. Zod has the fields in `shape`, and Valibot in `entries`. */
export function findFieldSchema(schema: Schema<unknown> | null, field: string): Schema<unknown> | null {
  const found: unknown = Reflect.get(Object(findShape(schema)) as object, field);
  return '~standard' in (Object(found) as object) ? (found as Schema<unknown>) : null;
}

function findShape(schema: Schema<unknown> | null): unknown {
  const { shape, entries } = Object(schema) as Fields;
  return shape ?? entries;
}

export function findFingerprint(schema: Schema<unknown> | null, fields: readonly string[]): string {
  const shape = findShape(schema);
  const outer = describe(schema, shape);
  const isByField = shape !== undefined && !outer.canChange;
  const { text, canChange } = describe(isByField ? fields.map((field) => findFieldSchema(schema, field)) : schema);
  if (!canChange) return plainFingerprint;
  return createHash('sha256').update(text).digest('base64url').slice(0, fingerprintChars);
}

/** Describes everything that `root` refers to, except `omitted`. */
function describe(root: unknown, omitted?: unknown): { readonly text: string; readonly canChange: boolean } {
  const open = new Set<unknown>([omitted]);
  const texts = new Map<unknown, string>();
  let canChange = false;
  const visit = (value: unknown): string => {
    if (looksLikeNow(value)) return varying;
    if (types.isDate(value)) return `date ${value.getTime()}`;
    if (Object(value) !== value || value instanceof RegExp) return `${typeof value} ${String(value)}`;
    if (open.has(value)) return 'cycle';
    const known = texts.get(value);
    if (known !== undefined) return known;
    if (open.size > describedDepthMax || texts.size > describedObjectsMax) {
      canChange = true;
      return 'too large';
    }
    open.add(value);
    const node = value as Fields;
    const zod = (node['_zod'] as { def?: Fields } | undefined)?.def;
    canChange ||= zod === undefined ? canOtherChange(node) : canZodChange(zod);
    const parts =
      typeof value === 'function' && zod === undefined
        ? describeFunction(node)
        : describeProperties(zod ?? ((node['_def'] ?? node) as Fields), visit);
    open.delete(value);
    const text = createHash('sha256').update(JSON.stringify(parts)).digest('base64url');
    texts.set(value, text);
    return text;
  };
  return { text: visit(root), canChange };
}

function canZodChange({ type, coerce, check, format }: Fields): boolean {
  return changingZodTypes.has(type) || coerce === true || check === 'overwrite' || format === 'url';
}

/** Any schema of an unknown library may change a value. */
function canOtherChange(node: Fields): boolean {
  const { typeName, coerce, effect, checks } = Object(node['_def']) as Fields;
  if (typeof typeName === 'string') {
    const steps = [effect, checks].flat().map((one) => Object(one) as Fields);
    const parts = [typeName, ...steps.map(({ type, kind }) => type ?? kind)];
    return coerce === true || parts.some((part) => changingZod3Parts.has(part));
  }
  if (!('~run' in node)) return '~standard' in node;
  return (
    node['kind'] === 'transformation' || node['type'] === 'lazy' || 'fallback' in node || node['default'] !== undefined
  );
}

/** A schema of ArkType is a function. Its `expression` describes all but its transforms, which are `morphs`. */
function describeFunction(node: Fields): string[] {
  const { expression, references } = node;
  if (typeof expression !== 'string') return [Function.prototype.toString.call(node)];
  return [expression, ...[references].flat().flatMap((one) => (Object(one) as { morphs?: [] }).morphs ?? [])].map(
    String,
  );
}

function describeProperties(node: Fields, visit: (value: unknown) => string): string[] {
  return Object.entries(Object.getOwnPropertyDescriptors(node)).flatMap(([name, property]) => {
    if (!evaluatedNames.has(name) || '~standard' in (Object(property.value) as object)) {
      return property.enumerable === true && 'value' in property ? `${name} ${visit(property.value)}` : [];
    }
    const text = visit(evaluate(node, name));
    if (name === 'shape') return `${name} ${text}`;
    // A lazy part of Valibot can depend on the input, so its source text counts too.
    if (name === 'getter') return `${name} ${text} ${visit(node[name])}`;
    // Zod hides whether a default is a constant.
    return `${name} ${text === visit(evaluate(node, name)) ? text : varying}`;
  });
}

/** A function may need an input or the context of a request, and is then described by its error. */
function evaluate(node: Fields, name: string): unknown {
  try {
    const value = node[name];
    return typeof value === 'function' ? (value as () => unknown)() : value;
  } catch (error) {
    return error instanceof Error ? error.name : null;
  }
}

/** Whether a value may be the present time, in seconds or a smaller unit. */
function looksLikeNow(value: unknown): boolean {
  let time = NaN;
  if (typeof value === 'string') time = /\d:\d\d/.test(value) ? Date.parse(value) : parseFloat(value);
  else if (typeof value === 'number' || typeof value === 'bigint' || types.isDate(value)) time = Number(value);
  while (time > nowSecondsMax && time < Infinity) time /= 1000;
  return time > nowSecondsMin && time < nowSecondsMax && roundUnits.every((unit) => time % unit !== 0);
}
