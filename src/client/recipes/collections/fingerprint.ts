import { createHash } from 'node:crypto';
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
const zodDefaults: ReadonlySet<string> = new Set(['defaultValue', 'catchValue']);
/** A larger number may be the time, which would give each start of a program another fingerprint. */
const constantNumberMax = 1e9;

type Fields = Readonly<Record<string, unknown>>;

/** Standard Schema cannot name a field. Zod has the fields in `shape`, and Valibot in `entries`. */
export function findFieldSchema(schema: Schema<unknown> | null, field: string): Schema<unknown> | null {
  const found: unknown = Reflect.get(Object(findShape(schema)) as object, field);
  return '~standard' in Object(found) ? (found as Schema<unknown>) : null;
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
    // A schema of ArkType is a function, and describes itself in `expression`.
    const parts =
      typeof value === 'function' && zod === undefined
        ? [String(value), typeof node['expression'] === 'string' ? node['expression'] : '']
        : listProperties(zod ?? ((node['_def'] ?? node) as Fields)).map(([name, item]) => `${name} ${visit(item)}`);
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
  if (!('~run' in node)) return '~standard' in node;
  return (
    node['kind'] === 'transformation' || node['type'] === 'lazy' || 'fallback' in node || node['default'] !== undefined
  );
}

/** Getters are left out, except those behind which Zod keeps a part of its definition. */
function listProperties(node: Fields): [string, unknown][] {
  return Object.entries(Object.getOwnPropertyDescriptors(node)).flatMap(([name, property]): [string, unknown][] => {
    const isSchema = '~standard' in Object(property.value);
    if (zodDefaults.has(name) && !isSchema) return [[name, findConstantDefault(node, name)]];
    if (name === 'shape' && !isSchema) return [[name, evaluate(node[name])]];
    return property.enumerable === true && 'value' in property ? [[name, property.value]] : [];
  });
}

function evaluate(value: unknown): unknown {
  return typeof value === 'function' ? (value as () => unknown)() : value;
}

/** Zod hides whether a default is a constant. Returns null for one that looks random or like the time. */
function findConstantDefault(definition: Fields, name: string): unknown {
  try {
    const [value, again] = [evaluate(definition[name]), evaluate(definition[name])];
    if (value !== again || Object(value) === value) return null;
    const isTime =
      typeof value === 'string' ? /^(\d{4}-\d\d-\d\d|\d{10})/.test(value) : Number(value) > constantNumberMax;
    return isTime ? null : value;
  } catch {
    // The function may need the context of a request, so its result is no constant.
    return null;
  }
}
