import { plainFingerprint } from './fingerprint.js';
import type { IndexReading, StoredIndex } from './layout.js';

/*
 * The stored definition of a collection, and the changes of its readings.
 *
 * A reading is the way in which some schemas read the fields of an index, for example with a default. Only programs
 * with its fingerprint can compute its entries (entry_keys.ts). The first of them registers it, and builds it like an
 * index. Any other writer leaves a mark for each document that it changes (pending_marks.ts). The programs of the
 * reading replace the marks by entries (catch_up.ts), and consult those that remain (unindexed.ts), as a GIN index
 * of PostgreSQL does with its pending list. They look for marks only while the definition says that some may exist.
 *
 * The plain reading, that of the stored values, is always complete. It is registered only when it needs a mark.
 * Release 0.6.0 keeps the readings in the definition, but writes no marks.
 */

/** Each reading of other programs adds a mutation to every write. The oldest one makes room for a new one. */
const readingsMax = 8;

export interface CollectionDefinition {
  readonly version: number;
  readonly key: string;
  readonly indexes: readonly StoredIndex[];
  /** Indexes and readings share these ids, each of which names a prefix. */
  readonly nextId: number;
  /** The ids of dropped indexes and readings whose keys may still exist. */
  readonly dropped: readonly number[];
  /** A random number that tells a collection from an earlier one that was deleted. Release 0.6.0 stores none. */
  readonly incarnation?: number | undefined;
}

/** Returns `definition` itself if the index has this reading. */
export function withReading(definition: CollectionDefinition, name: string, fingerprint: string): CollectionDefinition {
  const index = definition.indexes.find((one) => one.name === name);
  const old = index?.readings ?? [];
  if (index === undefined || old.some((one) => one.fingerprint === fingerprint)) return definition;
  const state = fingerprint === plainFingerprint ? 'ready' : 'building';
  const readings = [...old, { id: definition.nextId, fingerprint, state } as const];
  const indexes = definition.indexes.map((one) => (one === index ? { ...one, readings } : one));
  const next = { ...definition, indexes, nextId: definition.nextId + 1 };
  const derived = readings.filter((one) => one.fingerprint !== plainFingerprint);
  const [oldest] = derived;
  return oldest !== undefined && derived.length > readingsMax ? replaceReading(next, oldest.id, null) : next;
}

/** Null drops the reading. */
export function replaceReading(
  definition: CollectionDefinition,
  id: number,
  next: IndexReading | null,
): CollectionDefinition {
  const indexes = definition.indexes.map((index) =>
    index.readings === undefined
      ? index
      : { ...index, readings: index.readings.flatMap((one) => (one.id === id ? (next ?? []) : one)) },
  );
  return { ...definition, indexes, dropped: next === null ? [...definition.dropped, id] : definition.dropped };
}
