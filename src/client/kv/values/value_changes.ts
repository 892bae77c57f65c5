import { inspect } from 'node:util';
import { isPlainObject } from '../../core/arguments.js';
import { hasToJson } from './json_data.js';
import type { Origins } from './origins.js';
import {
  candidatesMax,
  countEqualFields,
  depthMax,
  isInSameOrder,
  isObject,
  isSameValue,
  mayHideState,
  showsSameState,
} from './same_value.js';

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

const replaced: ValueChange = { kind: 'replaced' };

/** `old` is what a read of `stored` returns, and `next` is what the callback has made of it. */
export function findChange(stored: unknown, old: unknown, next: unknown, origins: Origins, depth = 0): ValueChange {
  const kept: ValueChange = { kind: 'kept', stored };
  if (!isObject(old) || !isObject(next)) return Object.is(old, next) ? kept : replaced;
  if (isUntouched(old, next, origins, depth)) return kept;
  if (depth < depthMax && isPlainObject(stored) && hasComparableFields(old, next, origins)) {
    const changed = new Map<string, ValueChange | null>();
    for (const name of Object.keys(old)) if (!Object.hasOwn(next, name)) changed.set(name, null);
    for (const [name, value] of Object.entries(next)) {
      const change = Object.hasOwn(old, name)
        ? findChange(readOwn(stored, name), old[name], value, origins, depth + 1)
        : replaced;
      if (change.kind !== 'kept') changed.set(name, change);
    }
    return changed.size === 0 ? kept : { kind: 'object', stored, changed };
  }
  // A schema that sorts or filters an array leaves no way to tell which stored item an item came from.
  if (depth < depthMax && Array.isArray(stored) && Array.isArray(old) && Array.isArray(next)) {
    if (isInSameOrder(stored, old)) {
      const sources = matchItems(old, next, origins);
      const items = sources.map((from, at) =>
        from === undefined ? replaced : findChange(stored[from], old[from], next[at], origins, depth + 1),
      );
      const isKept =
        items.length === old.length && items.every(({ kind }, at) => kind === 'kept' && sources[at] === at);
      return isKept ? kept : { kind: 'array', items };
    }
  }
  // A custom codec stores such an instance by itself, including any change that the instance does not show.
  const isStoredInstance =
    mayHideState(stored) && !hasToJson(stored) && (stored as object).constructor === next.constructor;
  return !isStoredInstance && isUnchanged(old, next, origins) ? kept : replaced;
}

/** Recognizes most of a typical result quickly: the callback's own plain data, unchanged and in its place. */
function isUntouched(old: unknown, next: unknown, origins: Origins, depth: number): boolean {
  if (!isObject(old) || !isObject(next)) return Object.is(old, next);
  if (depth >= depthMax || origins.findTwin(next) !== old) return false;
  if (Array.isArray(old) && Array.isArray(next)) {
    return old.length === next.length && old.every((item, at) => isUntouched(item, next[at], origins, depth + 1));
  }
  if (!isPlainObject(old)) return false;
  for (const name in old) if (!isUntouched(old[name], next[name], origins, depth + 1)) return false;
  for (const name in next) if (!Object.hasOwn(old, name)) return false;
  return true;
}

/** Whether both are plain objects, or `next` is the callback's own instance, changed at most in its public fields. */
function hasComparableFields(old: object, next: object, origins: Origins): boolean {
  if (isPlainObject(old) && isPlainObject(next)) return true;
  return origins.findTwin(next) === old && mayHideState(old) && showsSameState(old, next);
}

/** Without toJSON(), an instance that the callback has created or moved may differ in state that it does not show. */
function isUnchanged(old: unknown, next: unknown, origins: Origins): boolean {
  return isSameValue(old, next, (twin, instance) => origins.findTwin(instance) === twin);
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
      if (!isObject(source) || Array.isArray(source)) return source;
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

/** Returns for each new item the position of the old item that it was made from, if there is one. */
function matchItems(old: readonly unknown[], next: readonly unknown[], origins: Origins): (number | undefined)[] {
  const positions = new Map(
    old
      .entries()
      .filter(([, item]) => isObject(item))
      .map(([at, item]) => [item, at]),
  );
  const sources = Array.from(next, (item) => positions.get(origins.findTwin(item)));
  if (!sources.includes(undefined)) return sources;
  const used = new Set(sources);
  const byText = new Map<string, number[]>();
  for (const [from, item] of old.entries()) {
    if (!used.has(from)) byText.getOrInsert(toText(item), []).push(from);
  }
  for (const equal of byText.values()) equal.reverse();
  for (const [at, item] of next.entries()) {
    const equal = sources[at] === undefined ? byText.get(toText(item)) : undefined;
    if (equal === undefined || equal.length === 0 || !isSameValue(old[equal.at(-1) ?? 0], item)) continue;
    sources[at] = equal.pop();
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

/** Equal items have the same text, so that an item can be found without comparing it with all others. */
function toText(item: unknown): string {
  if (!isObject(item)) return String(item);
  return inspect(item, { depth: 4, sorted: true, breakLength: Infinity });
}
