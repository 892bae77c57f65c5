import type { OperationOptions } from '../../core/arguments.js';
import type { Key, KeyPart } from '../../kv/key_codec.js';
import type { SchemaWithInput } from '../../kv/value_codec.js';

/** A value that can be indexed. A date is indexed as its ISO string. */
export type IndexValue = KeyPart | Date;

/**
 * The fields of T whose type is `Allowed`, or is not known. With an indexed access instead of `keyof`, TypeScript could
 * not relate the copies of this type in skerry and skerry-client.
 */
export type FieldsOfType<T, Allowed> = string &
  keyof { [Field in keyof T as unknown extends T[Field] ? Field : T[Field] extends Allowed ? Field : never]: unknown };

export interface IndexDefinition<Field extends string = string> {
  /** The top-level fields by which the index is sorted. A document that lacks one is left out. */
  readonly on: readonly Field[];
  readonly unique?: boolean | undefined;
}

export type IndexDefinitions<T> = Readonly<
  Record<string, IndexDefinition<FieldsOfType<T, IndexValue | null | undefined>>>
>;

export type FieldValue<T, Field, Allowed> = Field extends keyof T
  ? unknown extends T[Field]
    ? Allowed
    : T[Field] & Allowed
  : never;

/** The values of an index's fields, as a tuple. */
export type IndexValues<T, On extends readonly string[]> = {
  readonly [At in keyof On]: FieldValue<T, On[At], IndexValue>;
};

/** Selects documents by the leading values of an index, and by the bounds [start, end). */
export interface IndexRange<Values extends readonly unknown[] = readonly IndexValue[]> {
  readonly prefix?: Partial<Values> | undefined;
  readonly start?: Partial<Values> | undefined;
  readonly end?: Partial<Values> | undefined;
  /** See KeyRange. */
  readonly fullScan?: boolean | undefined;
}

export interface IndexProgress {
  readonly index: string;
  /** The documents that have been processed, including those before an interruption of the build. */
  readonly documents: number;
}

/** `timeoutMs` applies to each of three attempts of a batch, and `deadline` and `signal` to the call. */
export interface BuildOptions extends OperationOptions {
  /** Called after each batch. */
  readonly onProgress?: ((progress: IndexProgress) => void) | undefined;
}

export interface CollectionOptions<T, KeyField, Indexes, In = never> extends BuildOptions {
  readonly schema?: SchemaWithInput<T, In> | undefined;
  /** The field that identifies a document. */
  readonly key: KeyField;
  /** New indexes are added to the stored ones. Omitting an index does not drop it. */
  readonly indexes?: Indexes | undefined;
  /** If false, new indexes are maintained, but cannot be read until build() has finished. Default: true. */
  readonly build?: boolean | undefined;
}

export interface IndexStatus {
  readonly name: string;
  readonly on: readonly string[];
  readonly unique: boolean;
  readonly state: 'building' | 'ready';
}

export interface VerifyOptions extends BuildOptions {
  /** If false, the differences are only counted. Default: true. */
  readonly repair?: boolean | undefined;
}

/** A document that an index cannot contain until you change it. */
export interface IndexViolation {
  readonly index: string;
  readonly key: Key;
  /** The document that has the same unique value, or null if the value cannot be indexed or the schema changes it. */
  readonly duplicateOf: Key | null;
}

export interface VerifyResult {
  /** The index entries that were absent, or would have expired before their document. */
  readonly missing: number;
  /** The index entries without a matching document. */
  readonly stale: number;
  /** The first 100 documents that could not be repaired. */
  readonly violations: readonly IndexViolation[];
}
