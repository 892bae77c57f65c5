import { isPlainObject } from '../../core/arguments.js';
import { originField } from './json_data.js';
import { isInSameOrder, isObject, pairParts } from './same_value.js';

/**
 * Remembers where each object that the callback of update() gets has come from, because the callback can move it
 * or modify it in place.
 */
export class Origins {
  readonly #twins = new Map<unknown, object>();
  readonly #stored = new Map<unknown, object>();
  #hasMarks = false;

  /** `old` goes to the callback, and `before` is a second read of the same value. */
  constructor(old: unknown, before: unknown) {
    this.#addTwin(old, before);
    // The iteration of a map includes what is added meanwhile, and visits a cycle once.
    for (const [given, twin] of this.#twins) {
      if (Array.isArray(given) && Array.isArray(twin)) given.forEach((item, at) => this.#addTwin(item, twin[at]));
      else if (isPlainObject(given)) for (const name in given) this.#addTwin(given[name], Reflect.get(twin, name));
      else if (!ArrayBuffer.isView(given)) {
        for (const [part, other] of pairParts(given as object, twin)) this.#addTwin(part, other);
      }
    }
  }

  #addTwin(given: unknown, twin: unknown): void {
    if (isObject(given) && isObject(twin)) this.#twins.getOrInsert(given, twin);
  }

  /**
   * Finds the part of `stored`, the value without the schema, from which each object was read. `needsMark` selects
   * the stored objects whose copies must be recognized too.
   */
  trace(before: unknown, stored: unknown, needsMark: (stored: object) => boolean): void {
    if (isObject(stored)) this.#stored.set(before, stored);
    for (const [given, twin] of this.#twins) {
      const origin = this.#stored.get(twin);
      if (origin === undefined) continue;
      this.#findStoredParts(twin, origin);
      if (isPlainObject(given) && needsMark(origin) && Reflect.set(given, originField, twin)) this.#hasMarks = true;
    }
  }

  #findStoredParts(twin: object, stored: object): void {
    if (Array.isArray(twin) && !(Array.isArray(stored) && isInSameOrder(stored, twin))) return;
    for (const [part, other] of pairParts(twin, stored)) {
      if (isObject(part) && isObject(other)) this.#stored.set(part, other);
    }
  }

  /** Takes the marks off the callback's result, before a schema sees them. */
  collectMarks(value: unknown): void {
    if (!this.#hasMarks) return;
    const containers = new Set([value]);
    for (const container of containers) {
      if (!Array.isArray(container) && !isPlainObject(container)) continue;
      const twin: unknown = Reflect.get(container, originField);
      if (isObject(twin)) this.#twins.set(container, twin);
      Reflect.deleteProperty(container, originField);
      for (const part of Object.values<unknown>(container)) if (isObject(part)) containers.add(part);
    }
  }

  /** Returns the part of `before` that has the state in which the callback got the object. */
  findTwin(value: unknown): object | undefined {
    return this.#twins.get(value);
  }

  /** Returns the part of `stored` from which the object was read. */
  findStored(value: unknown): object | undefined {
    const twin = this.#twins.get(value);
    return twin && this.#stored.get(twin);
  }
}
