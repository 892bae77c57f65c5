import { checkIsObject, checkOptionNames } from '../../core/arguments.js';
import { invalidArgument } from '../../errors.js';
import type { IndexDefinition, IndexStatus } from './types.js';

/*
 * The stored definition of a collection, and its changes. The entries of an index follow from this and the stored
 * documents alone, so every program computes the same ones, whatever its schema.
 */

export const layoutVersion = 2;
/** Each index adds up to two mutations to every write. */
const indexesMax = 64;
const indexOptionNames: ReadonlySet<string> = new Set(['on', 'unique']);

/** For each field of an index, the encoded value that stands in where a document lacks it, or null. */
export type FieldDefaults = readonly (string | null)[];

/** An index id is never reused, so that the entries of a dropped index cannot affect a later one. */
export interface StoredIndex extends IndexStatus {
  readonly id: number;
  /** The defaults of the lookups. */
  readonly defaults?: FieldDefaults | undefined;
  /** The pass over the documents that is due. Writes use its defaults. A `ready` index serves lookups meanwhile. */
  readonly pass?: { readonly id: number; readonly defaults: FieldDefaults } | undefined;
  /** The index was in use while plain writes could bypass it, so no document may fail the pass. */
  readonly isInherited?: boolean | undefined;
  /** Such a pass has found duplicates. The entries are then those of an index that is not unique. */
  readonly hasDuplicates?: boolean | undefined;
  /** The index is from layout 1, and no schema has normalized its documents yet (normalize.ts). */
  readonly awaitsSchema?: boolean | undefined;
  /** Only in layout 1. Each id names the keys that served one schema. */
  readonly readings?: readonly { readonly id: number }[] | undefined;
}

export interface CollectionDefinition {
  readonly version: number;
  readonly key: string;
  readonly indexes: readonly StoredIndex[];
  /** Indexes and passes share these ids. */
  readonly nextId: number;
  /** The ids of dropped indexes whose keys may still exist. */
  readonly dropped: readonly number[];
  /** A random number that tells a collection from an earlier one that was deleted. Release 0.6.0 stores none. */
  readonly incarnation?: number | undefined;
  /** Whether the stores reject plain writes of the documents. */
  readonly isGuarded?: boolean | undefined;
}

export type DeclaredIndexes = ReadonlyMap<string, Pick<StoredIndex, 'on' | 'unique'>>;

export function describeIndex(collection: string, index: string): string {
  return `the index ${JSON.stringify(index)} of the collection ${JSON.stringify(collection)}`;
}

export function isField(field: unknown): field is string {
  return typeof field === 'string' && field !== '';
}

/** @throws SkerryError INVALID_ARGUMENT */
export function parseIndexes(collection: string, indexes: Readonly<Record<string, IndexDefinition>>): DeclaredIndexes {
  checkIsObject(indexes, "{ byEmail: { on: ['email'] } }");
  const parse = ([name, index]: [string, IndexDefinition]): [string, Pick<StoredIndex, 'on' | 'unique'>] => {
    checkOptionNames(index, indexOptionNames);
    const { on, unique = false }: { on: unknown; unique?: unknown } = index;
    if (!Array.isArray(on) || on.length === 0 || !on.every(isField) || typeof unique !== 'boolean') {
      const form = "{ on: ['field', ...], unique: true or false }";
      throw invalidArgument('indexes', 'WRONG_TYPE', `${describeIndex(collection, name)} must have the form ${form}`);
    }
    if (!on.some((field) => field.includes('.'))) return [name, { on: [...on], unique }];
    // Such an index would silently stay empty, and enforce nothing.
    const remedy = 'copy that value to a top-level field without a dot';
    throw invalidArgument('indexes', 'MALFORMED', `${describeIndex(collection, name)} names a path: ${remedy}`);
  };
  return new Map(Object.entries(indexes).map(parse));
}

export function findWriteDefaults({ on, pass, defaults }: StoredIndex): FieldDefaults {
  return pass?.defaults ?? defaults ?? on.map(() => null);
}

/** Null drops the index. */
export function replaceIndex(old: CollectionDefinition, id: number, next: StoredIndex | null): CollectionDefinition {
  const indexes = old.indexes.flatMap((one) => (one.id === id ? (next ?? []) : one));
  const dropped = next?.id === id ? old.dropped : [...old.dropped, id];
  // The stores lift the guard of a collection without indexes.
  return { ...old, indexes, dropped, isGuarded: indexes.length > 0 && old.isGuarded };
}

/** Restarts the pass of an index. */
function withPass(old: CollectionDefinition, index: StoredIndex, defaults: FieldDefaults): CollectionDefinition {
  return { ...replaceIndex(old, index.id, { ...index, pass: { id: old.nextId, defaults } }), nextId: old.nextId + 1 };
}

/** Gives an index a new id, and thus no entries. */
export function withEmptyIndex(old: CollectionDefinition, index: StoredIndex): CollectionDefinition {
  const id = old.nextId;
  const pass = { id, defaults: findWriteDefaults(index) };
  const empty = { ...index, id, state: 'building', defaults: undefined, pass, readings: undefined } as const;
  return { ...replaceIndex(old, index.id, empty), nextId: id + 1 };
}

/** Starts a pass of every index, because writes may have bypassed them. */
export function withRecheck(old: CollectionDefinition): CollectionDefinition {
  let definition = old;
  for (const index of old.indexes) {
    const isInherited = index.isInherited === true || index.state === 'ready';
    definition = withPass(definition, { ...index, isInherited }, findWriteDefaults(index));
  }
  return definition;
}

/** The entries of layout 1 depend on schemas, so its indexes are built again. */
function migrate(old: CollectionDefinition): CollectionDefinition {
  const dropped = [...old.dropped, ...old.indexes.flatMap(({ readings = [] }) => readings.map(({ id }) => id))];
  let definition: CollectionDefinition = { ...old, version: layoutVersion, dropped };
  for (const index of old.indexes) {
    definition = withEmptyIndex(definition, { ...index, isInherited: index.state === 'ready', awaitsSchema: true });
  }
  return definition;
}

/** Adds the indexes and defaults that a definition lacks. A field keeps its first default, in all of its indexes. */
export function withDeclared(
  old: CollectionDefinition,
  declared: DeclaredIndexes,
  schemaDefaults: ReadonlyMap<string, string>,
): CollectionDefinition {
  let definition = old.version === layoutVersion ? old : migrate(old);
  for (const [name, index] of declared) {
    if (definition.indexes.some((one) => one.name === name)) continue;
    const id = definition.nextId;
    const added = { name, ...index, id, state: 'building', pass: { id, defaults: index.on.map(() => null) } } as const;
    definition = { ...definition, indexes: [...definition.indexes, added], nextId: id + 1 };
  }
  if (definition.indexes.length > indexesMax) {
    throw invalidArgument('indexes', 'TOO_MANY', `a collection has at most ${indexesMax} indexes: drop some`);
  }
  const defaults = new Map([...schemaDefaults, ...listDefaults(definition.indexes, findWriteDefaults)]);
  for (const index of definition.indexes) {
    const wanted = index.on.map((field) => defaults.get(field) ?? null);
    if (wanted.join() !== findWriteDefaults(index).join()) definition = withPass(definition, index, wanted);
  }
  return definition;
}

/** Returns the fields that have a default, with that default. */
export function listDefaults(
  indexes: readonly StoredIndex[],
  select: (index: StoredIndex) => FieldDefaults | undefined,
): [string, string][] {
  return indexes.flatMap((index) =>
    index.on.flatMap((field, at): [string, string][] => {
      const value = select(index)?.[at] ?? null;
      return value === null ? [] : [[field, value]];
    }),
  );
}
