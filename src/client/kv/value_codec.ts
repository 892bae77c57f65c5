import { types } from 'node:util';
import { errorMessage } from '../../base/thrown.js';
import { isPlainObject } from '../core/arguments.js';
import { hasErrorCode, invalidArgument, SkerryError } from '../errors.js';
import { codecs, type Codec, decodeJson } from './codecs.js';
import { ExactNumbers, parseRawParts } from './values/exact_numbers.js';
import { Origins } from './values/origins.js';
import { Refusal } from './values/refusal.js';
import { isObject, isSameJson, isSameValue } from './values/same_value.js';
import { createSchemaError, type SchemaIssue } from './values/schema_error.js';
import { isReadBack, toPublicFields, undoTransforms } from './values/stored_form.js';
import { applyChange, findChange, type ValueChange } from './values/value_changes.js';

/** A synchronous Standard Schema (standardschema.dev), such as one from Zod, Valibot or ArkType. */
export interface Schema<T> {
  readonly '~standard': {
    readonly version: 1;
    readonly validate: (value: unknown) => SchemaResult<T> | Promise<SchemaResult<T>>;
  };
}

/**
 * A schema from which the compiler infers the input type too. The second alternative accepts any input type,
 * because a caller who names only T leaves `In` at its default.
 */
export type SchemaWithInput<T, In> = Schema<T> & {
  readonly '~standard': { readonly types?: { readonly input: In } | { readonly input: unknown } | undefined };
};

type SchemaResult<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

/** A value in its stored form. */
export interface EncodedValue {
  readonly tag: number;
  readonly value: Buffer;
  /** The number of bytes at the start of `value` that are not part of it. */
  readonly valueAt?: number;
}

/** What a read would return if one form of a value were stored. */
type Trial =
  | { readonly stored: EncodedValue; readonly read: unknown; readonly isExact: boolean }
  | { readonly stored: null; readonly error: unknown; readonly isExact: false };

const builtIn: ReadonlyMap<number, Codec<unknown>> = new Map(Object.values(codecs).map((codec) => [codec.tag, codec]));
/** The codecs whose values and bytes never share memory. */
const copyingCodecs = new Set<Codec<unknown>>([codecs.json, codecs.text, codecs.counter]);

/**
 * Encodes values with one codec, and decodes each value with the codec that its tag identifies. Old entries
 * therefore stay readable after a change of codec. A schema validates values on both reads and writes.
 */
export class ValueCodec {
  readonly #codec: Codec<unknown>;
  readonly #schema: Schema<unknown> | null;

  constructor(codec: Codec<unknown>, schema: Schema<unknown> | null) {
    if (typeof codec === 'string') {
      throw invalidArgument('codec', 'WRONG_TYPE', 'a codec is an object, not a name: pass one such as codecs.json');
    }
    const { tag } = codec;
    if (!Number.isInteger(tag) || tag < 0 || tag > 255 || (tag < 16 && !builtIn.has(tag))) {
      throw invalidArgument('codec', 'OUT_OF_RANGE', 'the tag of a custom codec must be a whole number from 16 to 255');
    }
    this.#codec = codec;
    this.#schema = schema;
  }

  /** Returns a copy that uses the given schema or codec. */
  typed(by: Schema<unknown> | Codec<unknown>): ValueCodec {
    return typeof by !== 'string' && '~standard' in by ? new ValueCodec(this.#codec, by) : new ValueCodec(by, null);
  }

  get schema(): Schema<unknown> | null {
    return this.#schema;
  }

  get codec(): Codec<unknown> {
    return this.#codec;
  }

  hasCodec(tag: number): boolean {
    return tag === this.#codec.tag || builtIn.has(tag);
  }

  get withoutSchema(): ValueCodec {
    return new ValueCodec(this.#codec, null);
  }

  /** @throws SkerryError INVALID_ARGUMENT */
  encode(value: unknown): EncodedValue {
    if (value === null || value === undefined) {
      const message = `${String(value)} cannot be stored: to remove an entry, call delete() or return null from update()`;
      throw invalidArgument('value', 'VALUE_MISSING', message);
    }
    if (this.#schema === null) return this.#toStored(value);
    const output = this.#check(value, 'INVALID_ARGUMENT');
    // A read would give the schema the same input again.
    if (this.#codec === codecs.json && isSameJson(value, output)) return this.#toStored(output);
    return this.#findReadableForm(value, output);
  }

  /**
   * Returns the function that encodes the result of an update's callback. `old` is the read of `stored` that
   * the callback is about to get. The function throws SkerryError INVALID_ARGUMENT.
   */
  beginUpdate(stored: EncodedValue | null, old: unknown): (value: unknown) => EncodedValue {
    if (stored === null) return (value) => this.encode(value);
    const numbers = stored.tag === codecs.json.tag ? ExactNumbers.find(stored.value, stored.valueAt) : null;
    if (
      this.#schema === null &&
      numbers === null &&
      stored.tag === this.#codec.tag &&
      stored.tag !== codecs.counter.tag
    ) {
      return (value) => this.encode(value);
    }
    const plain = numbers === null ? this.withoutSchema.decode(stored, true) : numbers.value;
    // The callback may modify `old`, so the stored value is read again.
    const before = this.#schema === null ? plain : this.decode(stored, true);
    const origins = new Origins(old, before);
    if (numbers !== null) origins.trace(before, plain, (part) => numbers.hasAmbiguous(part));
    return (value) => {
      if (stored.tag === codecs.counter.tag && (typeof value === 'bigint' || Number.isSafeInteger(value))) {
        if (value === old) return stored;
        const counter = BigInt(value as bigint | number);
        this.#check(counter, 'INVALID_ARGUMENT');
        return new ValueCodec(codecs.counter, null).encode(counter);
      }
      origins.collectMarks(value);
      const change = this.#schema === null || value === undefined ? null : findChange(plain, before, value, origins);
      const writer = new ValueCodec(
        this.#selectCodec(stored.tag, change?.kind === 'kept' ? plain : value),
        this.#schema,
      );
      const next =
        change === null
          ? writer.encode(value)
          : writer.#encodeChange(change, { before, value: numbers === null ? value : parseRawParts(value) });
      return numbers === null ? next : restoreNumbers(next, numbers, value, origins);
    };
  }

  /**
   * An update keeps a codec that other readers depend on, or that holds more than JSON, if the value still has its
   * type. A custom codec always converts the entry, because it may encrypt it, for example.
   */
  #selectCodec(tag: number, value: unknown): Codec<unknown> {
    if (builtIn.get(this.#codec.tag) !== this.#codec) {
      return tag === codecs.v8.tag && tag !== this.#codec.tag ? withReadBackCheck(this.#codec) : this.#codec;
    }
    if (tag === codecs.text.tag && typeof value === 'string') return codecs.text;
    if (tag === codecs.bytes.tag && types.isUint8Array(value)) return codecs.bytes;
    return tag === codecs.v8.tag ? codecs.v8 : this.#codec;
  }

  #encodeChange(change: ValueChange, { before, value }: { before: unknown; value: unknown }): EncodedValue {
    if (change.kind === 'replaced') return this.encode(value);
    const input = applyChange(change, value);
    let whole: EncodedValue;
    try {
      whole = this.encode(input);
    } catch (error) {
      // The kept parts may not fit any more, as when the callback selects another member of a union.
      if (!hasErrorCode(error, 'INVALID_ARGUMENT') || !this.#isStoredAsItIs(value)) throw error;
      return this.encode(value);
    }
    const output = this.decode(whole, true);
    // A change of a field that only the output has would be lost silently, unless the schema accepts it.
    if (changesOutputField(change, before, output)) this.#check(value, 'INVALID_ARGUMENT');
    const normalized = this.withoutSchema.decode(whole, true);
    const merged = this.#try(output, () => applyChange(change, normalized));
    if (merged.isExact) return merged.stored;
    const original = this.#try(output, () => input);
    return (original.isExact ? original.stored : merged.stored) ?? original.stored ?? whole;
  }

  /** Whether the schema accepts a value, and transforms none of its fields. */
  #isStoredAsItIs(value: unknown): boolean {
    const trial = this.#try(value, () => value);
    if (trial.stored === null || !isPlainObject(value) || !isPlainObject(trial.read)) return trial.isExact;
    return Object.entries(trial.read).every(([name, item]) => !(name in value) || isReadBack(value[name], item));
  }

  /**
   * A read applies the schema again, and should return `output`. This finds a form for which it does, and
   * keeps as much of the output as it can, because indexes and other readers see the stored form.
   */
  #findReadableForm(input: unknown, output: unknown): EncodedValue {
    const whole = this.#try(output, () => output);
    if (whole.isExact) return whole.stored;
    const retyped = whole.stored === null ? this.#try(output, () => undoTransforms(input, output, output)) : whole;
    if (retyped.isExact) return retyped.stored;
    const mixed =
      retyped.stored === null ? retyped : this.#try(output, () => undoTransforms(input, output, retyped.read));
    if (mixed.isExact) return mixed.stored;
    const original = this.#try(output, () => input);
    if (original.isExact) return original.stored;
    const fields = original.stored === null ? this.#try(output, () => toPublicFields(input)) : original;
    if (fields.isExact) return fields.stored;
    // No form is exact if the schema adds the time, for example.
    if (retyped.stored !== null) return retyped.stored;
    if (original.stored !== null) return original.stored;
    const { error: cause } = original;
    if (hasErrorCode(cause, 'INVALID_ARGUMENT')) throw cause;
    const remedy = 'use codecs.v8, or a schema that accepts the decoded form, such as a date as a string';
    throw new SkerryError('INVALID_ARGUMENT', `the value could not be read back (${errorMessage(cause)}): ${remedy}`, {
      cause,
      details: { field: 'value', reason: 'NOT_READABLE' },
    });
  }

  #try(output: unknown, makeForm: () => unknown): Trial {
    try {
      const stored = this.#toStored(makeForm());
      const read = this.decode(stored, true);
      return { stored, read, isExact: isReadBack(output, read) };
    } catch (error) {
      return { stored: null, error, isExact: false };
    }
  }

  #toStored(value: unknown): EncodedValue {
    try {
      const bytes = this.#codec.encode(value);
      // The bytes may be the caller's, or a buffer that the codec reuses.
      const stored = copyingCodecs.has(this.#codec) ? (bytes as Buffer) : copyView(bytes);
      return { tag: this.#codec.tag, value: stored };
    } catch (cause) {
      throw createCodecError(cause);
    }
  }

  /**
   * Decodes a value. `isBorrowed` means that its bytes are part of a larger buffer, which the result must not
   * keep in memory.
   * @throws SkerryError UNREADABLE
   */
  decode({ tag, value, valueAt = 0 }: EncodedValue, isBorrowed = false): unknown {
    const codec = tag === this.#codec.tag ? this.#codec : builtIn.get(tag);
    const details = { tag };
    if (codec === undefined) {
      throw new SkerryError('UNREADABLE', `the value has the unknown codec tag ${tag}: pass the codec that wrote it`, {
        details,
      });
    }
    let decoded: unknown;
    try {
      if (codec === codecs.json) {
        decoded = decodeJson(value, valueAt);
      } else {
        const bytes = valueAt === 0 ? value : value.subarray(valueAt);
        decoded = codec.decode(isBorrowed && !copyingCodecs.has(codec) ? Buffer.from(bytes) : bytes);
      }
    } catch (cause) {
      const message = `the codec cannot read a value with the tag ${tag}: ${String(cause)}`;
      throw new SkerryError('UNREADABLE', message, { cause, details });
    }
    return this.parse({ decoded, tag });
  }

  /** Returns what a read makes of a decoded value. @throws SkerryError UNREADABLE */
  parse(stored: { readonly decoded: unknown; readonly tag: number }): unknown {
    return this.#check(stored.decoded, 'UNREADABLE');
  }

  #check(value: unknown, code: 'INVALID_ARGUMENT' | 'UNREADABLE'): unknown {
    if (this.#schema === null) return value;
    const result = this.#schema['~standard'].validate(value);
    if (result instanceof Promise) {
      result.catch(() => undefined);
      // Writes are applied in call order, and awaiting the schema here would break that guarantee.
      throw invalidArgument('schema', 'ASYNCHRONOUS', 'the schema must validate synchronously');
    }
    if (result.issues === undefined) return result.value;
    throw createSchemaError(code, result.issues);
  }
}

function createCodecError(cause: unknown): SkerryError {
  const message = `the codec cannot encode the value: ${cause instanceof Refusal ? cause.message : String(cause)}`;
  return new SkerryError('INVALID_ARGUMENT', message, { cause, details: { field: 'value', reason: 'CODEC' } });
}

function restoreNumbers(next: EncodedValue, numbers: ExactNumbers, result: unknown, origins: Origins): EncodedValue {
  try {
    if (next.tag === codecs.json.tag) {
      return { tag: next.tag, value: Buffer.from(numbers.restore(next.value.toString(), result, origins)) };
    }
    if (!numbers.hasRounded) return next;
    throw new Refusal('stored as JSON, with numbers that another codec would round', 'update it with codecs.json');
  } catch (cause) {
    throw createCodecError(cause);
  }
}

function withReadBackCheck(codec: Codec<unknown>): Codec<unknown> {
  const encode = (value: unknown): Uint8Array => {
    const bytes = copyView(codec.encode(value));
    if (isSameValue(value, codec.decode(Buffer.from(bytes)))) return bytes;
    throw new Refusal(
      'stored with codecs.v8, and this codec would change it',
      'update it with codecs.v8, or call set()',
    );
  };
  return { tag: codec.tag, encode, decode: (bytes) => codec.decode(bytes) };
}

/** Whether a field that is not stored was changed without any effect on the output. */
function changesOutputField(change: ValueChange, before: unknown, output: unknown): boolean {
  if (change.kind !== 'object' || !isObject(before) || !isObject(output)) return false;
  return [...change.changed].some(
    ([name, field]) =>
      field !== null && name in before && !(name in change.stored) && isReadBack(before[name], output[name]),
  );
}

function copyView({ buffer, byteOffset, byteLength }: ArrayBufferView): Buffer {
  return Buffer.from(new Uint8Array(buffer, byteOffset, byteLength));
}
