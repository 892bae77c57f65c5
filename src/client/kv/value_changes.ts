import { inspect, isDeepStrictEqual } from 'node:util';
import { isPlainObject } from '../core/arguments.js';

/*
 * Finds what the callback of update() has changed in the output of a schema, and makes the same changes to
 * the stored form. The other parts keep their stored form, so the schema neither strips nor transforms them.
 */

type Fields = Readonly<Record<string, unknown>>;

export type ValueChange =
  | { readonly kind: 'kept'; readonly stored: unknown }
  | { readonly kind: 'replaced' }
  /** `changed` has the fields that were added or changed, and null for those that were removed. */
  | { readonly kind: 'object'; readonly stored: Fields; readonly changed: ReadonlyMap<string, ValueChange | null> }
  | { readonly kind: 'array'; readonly items: readonly ValueChange[] };

/** The position of each object in its array, before the callback could move or modify it. */
export type Positions = ReadonlyMap<unknown, number>;

/** A deeper value may be cyclic, so it counts as a whole. */
const depthMax = 32;
/** A changed item is compared with this many old ones, so that the time is linear in the length of an array. */
const candidatesMax = 64;

const replaced: ValueChange = { kind: 'replaced' };

export function recordPositions(value: unknown): Positions {
  const positions = new Map<unknown, number>();
  // The iteration of a set includes what is added meanwhile, and visits a cycle once.
  const containers = new Set([value]);
  for (const container of containers) {
    const isArray = Array.isArray(container);
    if (!isArray && !isPlainObject(container)) continue;
    for (const [at, item] of Object.values<unknown>(container).entries()) {
      if (typeof item !== 'object' || item === null) continue;
      if (isArray) positions.set(item, at);
      containers.add(item);
    }
  }
  return positions;
}

/** `old` is what a read of `stored` returns, and `next` is what the callback has made of it. */
export function findChange(stored: unknown, old: unknown, next: unknown, positions: Positions, depth = 0): ValueChange {
  if (isDeepStrictEqual(old, next)) return { kind: 'kept', stored };
  if (depth === depthMax) return replaced;
  if (isPlainObject(stored) && isPlainObject(old) && isPlainObject(next)) {
    const changed = new Map<string, ValueChange | null>();
    for (const name of Object.keys(old)) if (!Object.hasOwn(next, name)) changed.set(name, null);
    for (const [name, value] of Object.entries(next)) {
      const change = Object.hasOwn(old, name)
        ? findChange(readOwn(stored, name), old[name], value, positions, depth + 1)
        : replaced;
      if (change.kind !== 'kept') changed.set(name, change);
    }
    return { kind: 'object', stored, changed };
  }
  // A schema that sorts or filters an array leaves no way to tell which stored item an item came from.
  if (Array.isArray(stored) && Array.isArray(old) && Array.isArray(next) && isInStoredOrder(stored, old)) {
    const items = matchItems(old, next, positions).map((from, at) =>
      from === undefined ? replaced : findChange(stored[from], old[from], next[at], positions, depth + 1),
    );
    return { kind: 'array', items };
  }
  return replaced;
}

/** Returns the stored form with the changed parts of `source`. A field that `source` lacks stays as stored. */
export function applyChange(change: ValueChange, source: unknown): unknown {
  switch (change.kind) {
    case 'kept':
      return change.stored;
    case 'replaced':
      return source;
    case 'array':
      if (!Array.isArray(source) || source.length !== change.items.length) return source;
      return change.items.map((item, at) => applyChange(item, source[at]));
    case 'object': {
      if (!isPlainObject(source)) return source;
      const fields = new Map(Object.entries(change.stored));
      for (const [name, field] of change.changed) {
        if (field === null) fields.delete(name);
        else if (Object.hasOwn(source, name)) fields.set(name, applyChange(field, source[name]));
      }
      return Object.fromEntries(fields);
    }
  }
}

function readOwn(fields: Fields, name: string): unknown {
  return Object.hasOwn(fields, name) ? fields[name] : undefined;
}

/** Whether the schema has left each item in its place, as far as the fields that it does not change show. */
function isInStoredOrder(stored: readonly unknown[], old: readonly unknown[]): boolean {
  if (stored.length !== old.length) return false;
  return old.every((item, at) => {
    const own = countEqualFields(stored[at], item);
    if (!isPlainObject(item) || own === Object.keys(item).length) return true;
    const first = Math.max(0, at - candidatesMax / 2);
    return stored.slice(first, first + candidatesMax).every((other) => countEqualFields(other, item) <= own);
  });
}

/** Returns for each new item the position of the old item that it was made from, if there is one. */
function matchItems(old: readonly unknown[], next: readonly unknown[], positions: Positions): (number | undefined)[] {
  const sources = next.map((item) => {
    const from = positions.get(item);
    // An object can also come from another array, or have been modified in place.
    return from !== undefined && from < old.length && isDeepStrictEqual(old[from], item) ? from : undefined;
  });
  const used = new Set(sources);
  const byText = new Map<string, number[]>();
  for (const [from, item] of old.entries()) {
    const text = toText(item);
    const equal = byText.get(text) ?? [];
    byText.set(text, equal);
    if (!used.has(from)) equal.push(from);
  }
  for (const equal of byText.values()) equal.reverse();
  for (const [at, item] of next.entries()) {
    const equal = sources[at] === undefined ? byText.get(toText(item)) : undefined;
    if (equal === undefined || equal.length === 0 || !isDeepStrictEqual(old[equal.at(-1) ?? 0], item)) continue;
    used.add((sources[at] = equal.pop()));
  }
  matchChangedItems(old, next, sources);
  return sources;
}

/** A changed item comes from the most similar old one that has half of its fields, or else from its own position. */
function matchChangedItems(old: readonly unknown[], next: readonly unknown[], sources: (number | undefined)[]): void {
  const used = new Set(sources);
  const unused = [...old.keys()].filter((from) => !used.has(from));
  const changed = [...next.keys()].filter((at) => sources[at] === undefined);
  const pairs = changed.flatMap((at, rank) => {
    const item = next[at];
    const first = Math.max(0, rank - candidatesMax / 2);
    const countMin = isPlainObject(item) ? Math.max(1, Object.keys(item).length / 2) : Infinity;
    const similar = unused
      .slice(first, first + candidatesMax)
      .map((from) => ({ at, from, count: countEqualFields(old[from], item) }))
      .filter(({ count }) => count >= countMin);
    return old.length === next.length ? [...similar, { at, from: at, count: 0 }] : similar;
  });
  pairs.sort((one, other) => other.count - one.count || Math.abs(one.at - one.from) - Math.abs(other.at - other.from));
  for (const { at, from } of pairs) {
    if (sources[at] !== undefined || used.has(from)) continue;
    sources[at] = from;
    used.add(from);
  }
}

function countEqualFields(one: unknown, other: unknown): number {
  if (!isPlainObject(one) || !isPlainObject(other)) return 0;
  return Object.keys(other).filter((name) => isDeepStrictEqual(one[name], other[name])).length;
}

/** Equal items have the same text, so that an item can be found without comparing it with all others. */
function toText(item: unknown): string {
  return inspect(item, { depth: 4, sorted: true, breakLength: Infinity });
}
