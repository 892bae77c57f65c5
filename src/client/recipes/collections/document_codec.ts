import { isDeepStrictEqual, types } from 'node:util';
import { nullOn, SkerryError } from '../../errors.js';
import { codecs } from '../../kv/codecs.js';
import { type EncodedValue, type Schema, ValueCodec } from '../../kv/value_codec.js';
import { type DeclaredIndexes, describeIndex } from './definition.js';
import { decodeDefault, encodeDefault, hasField, isInstance, readField, toKeyPart } from './index_values.js';

/** A default that is this close to the present is taken for the time of the read, in any time zone. */
const presentMsMax = 2 * 24 * 3_600_000;

interface DocumentRules {
  readonly name: string;
  readonly keyField: string;
  readonly declared: DeclaredIndexes;
  readonly nowMs: number;
}

/**
 * Makes reads agree with the indexes, which follow the stored values. A document that lacks an indexed field gets the
 * stored default, and one whose indexed value the schema would change is refused.
 */
export class DocumentCodec extends ValueCodec {
  /** The same schema and codec without these rules. */
  readonly plain: ValueCodec;
  /** The constant defaults that the schema gives the fields of the declared indexes. */
  readonly schemaDefaults = new Map<string, string>();
  /** The defaults in the definition that was read last. */
  storedDefaults: ReadonlyMap<string, string> = new Map();
  readonly #rules: DocumentRules;
  /** For each field that the schema could change, one of the declared indexes that have it. */
  readonly #checked = new Map<string, string>();
  /** The fields with any default, including one that varies. */
  readonly #optional = new Set<string>();

  constructor(plain: ValueCodec, rules: DocumentRules) {
    super(plain.codec, plain.schema);
    this.plain = plain;
    this.#rules = rules;
    if (plain.schema === null) return;
    for (const [name, { on }] of rules.declared) for (const field of on) this.#checked.set(field, name);
    for (const field of this.#checked.keys()) {
      const [value, again] = [0, 1].map(() => parseField(plain.schema, field, undefined));
      if (value === undefined || value === null) continue;
      this.#optional.add(field);
      if (!isDeepStrictEqual(value, again) || isPresentTime(value, rules.nowMs)) continue;
      try {
        this.schemaDefaults.set(field, encodeDefault(value));
      } catch (error) {
        nullOn('INVALID_ARGUMENT')(error);
      }
    }
  }

  override encode(value: unknown): EncodedValue {
    return this.plain.encode(value);
  }

  /** @throws SkerryError FAILED_PRECONDITION if the schema changes an indexed value */
  override parse({ decoded, tag }: Parameters<ValueCodec['parse']>[0]): unknown {
    const read = super.parse({ decoded, tag });
    const [changed] = this.listChanges(decoded, read);
    if (changed !== undefined) throw this.#refuse(changed[0], readField(decoded, this.#rules.keyField));
    for (const [field, encoded] of this.storedDefaults) {
      if (readField(decoded, field) !== undefined || typeof read !== 'object' || read === null) continue;
      if (this.schema !== null && !hasField(read, field) && findFieldSchema(this.schema, field) === null) continue;
      const value = decodeDefault(encoded);
      const isText = types.isDate(value) && tag === codecs.json.tag && !types.isDate(readField(read, field));
      Reflect.set(read, field, isText ? value.toJSON() : value);
    }
    return read;
  }

  /** Returns the indexed fields that the schema has read as another value, with that value. */
  listChanges(stored: unknown, read: unknown): [field: string, value: unknown][] {
    const changes: [string, unknown][] = [];
    for (const field of this.#checked.keys()) {
      const [before, after] = [readField(stored, field), readField(read, field)];
      if (before === after || !hasField(read, field)) continue;
      if (before === undefined && (this.#optional.has(field) || this.storedDefaults.has(field))) continue;
      const isSame = isInstance(after) ? (before ?? null) !== null : isSamePart(before ?? null, after ?? null);
      if (!isSame) changes.push([field, after]);
    }
    return changes;
  }

  #refuse(field: string, id: unknown): SkerryError {
    const index = this.#checked.get(field) ?? '';
    const message =
      `the schema changes the stored value of ${JSON.stringify(field)} in a document (details.key) when it reads, ` +
      `so ${describeIndex(this.#rules.name, index)} would not find it: use a schema that accepts its own output for ` +
      'that field, and write older documents again with set(), through a collection that does not declare the index';
    return new SkerryError('FAILED_PRECONDITION', message, {
      details: { reason: 'SCHEMA_CHANGES_INDEXED_VALUE', index, key: [id] },
    });
  }
}

function isSamePart(one: unknown, other: unknown): boolean {
  if (types.isUint8Array(one) && types.isUint8Array(other)) return Buffer.compare(one, other) === 0;
  return toKeyPart(one) === toKeyPart(other);
}

function isPresentTime(value: unknown, nowMs: number): boolean {
  const time = typeof value === 'string' && Number.isNaN(Number(value)) ? Date.parse(value) : Number(value);
  return [time, time * 1000].some((ms) => Math.abs(ms - nowMs) < presentMsMax);
}

/** Standard Schema cannot name a field. Zod has the fields in `shape`, and Valibot in `entries`. */
function findFieldSchema(schema: Schema<unknown> | null, field: string): Schema<unknown> | null {
  const { shape, entries } = Object(schema) as Readonly<Record<string, unknown>>;
  const found = readField(shape ?? entries, field);
  return '~standard' in (Object(found) as object) ? (found as Schema<unknown>) : null;
}

/** Returns what the schema of a field makes of a value, or undefined if it is unknown or rejects the value. */
export function parseField(schema: Schema<unknown> | null, field: string, value: unknown): unknown {
  try {
    const result = findFieldSchema(schema, field)?.['~standard'].validate(value);
    if (!(result instanceof Promise)) return result?.issues === undefined ? result?.value : undefined;
    // Zod turns an exception into a rejected promise.
    result.catch(() => undefined);
  } catch {
    // A transform may throw for a value that no document has.
  }
  return undefined;
}
