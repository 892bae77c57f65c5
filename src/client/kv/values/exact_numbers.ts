import { isDeepStrictEqual } from 'node:util';
import { isPlainObject } from '../../core/arguments.js';
import type { Origins } from './origins.js';
import { Refusal } from './refusal.js';
import { depthMax, isInSameOrder, isObject } from './same_value.js';

/*
 * Keeps the text of the numbers that JavaScript would write differently, when update() rewrites a JSON value.
 * Some are rounded, such as a 64-bit id. Others are only spelled differently, such as 1.0, which Python reads as
 * another type than 1.
 *
 * The callback works with doubles. A number of its result gets the text of the stored number in the same place,
 * if both are the same double. A place moves with its object (origins.ts). Elsewhere, the number is a copy of the
 * one rounded number that has this double. If it could as well be another number, the update is refused.
 *
 * Limitation: exchanging two numbers that have the same double changes nothing that can be observed.
 */

/** A double holds every decimal with this many digits, so a program may well produce such a number by itself. */
const ordinaryDigitsMax = 15;

/** A field of an object or an item of an array. */
interface Place {
  readonly holder: unknown;
  readonly name: string | number;
}

/** A parsed JSON value with the text of each number. */
class ParsedJson {
  /** Holds the value, so that it has a place too. */
  readonly root: { readonly '': unknown };
  readonly texts = new Map<unknown, Map<string, string>>();

  constructor(json: string) {
    const { texts } = this;
    function record(this: object, name: string, value: unknown, context?: { readonly source: string }): unknown {
      if (typeof value !== 'number') return value;
      if (context === undefined) throw new Error('this runtime hides the source text in JSON.parse(): upgrade it');
      texts.getOrInsertComputed(this, () => new Map()).set(name, context.source);
      return value;
    }
    this.root = JSON.parse(`{"":${json}}`, record) as { '': unknown };
  }

  findText({ holder, name }: Place): string | undefined {
    return this.texts.get(holder)?.get(String(name));
  }
}

export class ExactNumbers {
  readonly #stored: ParsedJson;
  /** The doubles of the rounded numbers, each with the text of a copy, or null if that is ambiguous. */
  readonly #rounded = new Map<number, string | null>();
  /** The texts of the other numbers, by field name and double, for the items that the callback has copied. */
  readonly #spellings = new Map<string, string>();

  /** Returns null, after one scan, if JavaScript writes all numbers as they are stored. */
  static find(stored: Buffer, at = 0): ExactNumbers | null {
    return hasUnusualNumber(stored, at) ? new ExactNumbers(stored.toString('utf8', at)) : null;
  }

  private constructor(json: string) {
    this.#stored = new ParsedJson(json);
    const fields = [...this.#stored.texts.values()].flatMap((texts) => [...texts]);
    for (const [number, group] of Map.groupBy(fields, ([, text]) => Number(text))) {
      const texts = [...new Set(group.map(([, text]) => text))];
      const rounded = texts.find(isRounded);
      if (rounded !== undefined) this.#rounded.set(number, texts.length === 1 && !isOrdinary(number) ? rounded : null);
      else {
        for (const [name, text] of group) {
          const key = toSpellingKey(name, number);
          if (this.#spellings.getOrInsert(key, text) !== text) this.#spellings.set(key, String(number));
        }
      }
    }
  }

  /** The stored value, with doubles. */
  get value(): unknown {
    return this.#stored.root[''];
  }

  get hasRounded(): boolean {
    return this.#rounded.size > 0;
  }

  /** Whether a part of `value` has a number whose text can only be told from its place. */
  hasAmbiguous(part: unknown): boolean {
    if (typeof part === 'number') return this.#rounded.get(part) === null;
    return this.hasRounded && isObject(part) && Object.values(part).some((one) => this.hasAmbiguous(one));
  }

  /**
   * Returns `json`, the encoding of the callback's `result`, with the stored texts of its numbers.
   * @throws Refusal
   */
  restore(json: string, result: unknown, origins: Origins): string {
    const next = new ParsedJson(json);
    const write = (place: Place, given: unknown, from: Place): string => {
      const value = read(place);
      if (typeof value === 'number') {
        if (isRawJson(given) && Number(given.rawJSON) === value) return given.rawJSON;
        // A toJSON() method may have returned raw text.
        const text = next.findText(place) ?? String(value);
        return text === String(value) ? this.#findText(value, place.name, from) : text;
      }
      if (!isObject(value)) return JSON.stringify(value);
      const holder = origins.findStored(given) ?? read(from);
      const writePart = (name: string | number, source: unknown, storedName: string | number): string => {
        try {
          return write({ holder: value, name }, read({ holder: source, name }), { holder, name: storedName });
        } catch (error) {
          throw Refusal.within(error, name);
        }
      };
      if (!Array.isArray(value)) {
        const fields = Object.keys(value).map((name) => `${JSON.stringify(name)}:${writePart(name, given, name)}`);
        return `{${fields.join(',')}}`;
      }
      const items = Array.isArray(given) && isInSameOrder(given, value) ? given : undefined;
      const positions = this.#alignItems(Array.isArray(holder) ? holder : [], value);
      return `[${positions.map((position, at) => writePart(at, items, position)).join(',')}]`;
    };
    return write({ holder: next.root, name: '' }, result, { holder: this.#stored.root, name: '' });
  }

  #findText(number: number, name: string | number, from: Place): string {
    const own = this.#stored.findText(from);
    if (own !== undefined && Number(own) === number) return own;
    const copied = this.#rounded.get(number);
    if (copied !== null) return copied ?? this.#spellings.get(toSpellingKey(String(name), number)) ?? String(number);
    throw new Refusal(
      'a number that could stand for several, because the stored value has more digits than a double holds',
      'leave it in its object, or write it with JSON.rawJSON()',
    );
  }

  /**
   * Returns the stored position of each item, or -1. Items that look the same are told apart by their order, which
   * requires that none of them was added or removed, and that the array was not reordered.
   */
  #alignItems(stored: readonly unknown[], next: readonly unknown[]): number[] {
    const [old, now] = [groupItems(stored), groupItems(next)];
    const isComplete = (look: string): boolean => old.positions.get(look)?.length === now.positions.get(look)?.length;
    const isInOrder = isDeepStrictEqual(old.looks.filter(isComplete), now.looks.filter(isComplete));
    const aligned = next.map(() => -1);
    for (const [look, positions] of now.positions) {
      const from = old.positions.get(look) ?? [];
      const isUniform = new Set(from.map((at) => this.#listTexts({ holder: stored, name: at }))).size === 1;
      if (!isUniform && !(isInOrder && isComplete(look))) continue;
      // A further item that looks like a stored one may be a copy of something else.
      for (const [rank, at] of positions.entries()) aligned[at] = from[rank] ?? -1;
    }
    return aligned;
  }

  #listTexts(place: Place): string {
    const holder = read(place);
    if (!isObject(holder)) return this.#stored.findText(place) ?? '';
    return Object.keys(holder)
      .map((name) => this.#listTexts({ holder, name }))
      .join();
  }
}

const [quote, backslash, minus, plus, point, zero, nine, smallE, capitalE] = [
  0x22, 0x5c, 0x2d, 0x2b, 0x2e, 0x30, 0x39, 0x65, 0x45,
];

/** Whether JavaScript would write a number of the JSON text differently. A regular expression takes twice as long. */
function hasUnusualNumber(json: Buffer, start: number): boolean {
  let at = start;
  while (at < json.length) {
    const first = json[at++] ?? 0;
    if (first === quote) {
      while (at < json.length && json[at] !== quote) at += json[at] === backslash ? 2 : 1;
      at++;
    } else if (first === minus || isDigit(first)) {
      const from = at - 1;
      let hasPoint = false;
      let hasExponent = false;
      for (; at < json.length; at++) {
        const byte = json[at] ?? 0;
        if (byte === point) hasPoint = true;
        else if (byte === smallE || byte === capitalE) hasExponent = true;
        else if (!isDigit(byte) && byte !== minus && byte !== plus) break;
      }
      // These forms may differ: long ones, 1e3, 1.0, -0 and 0.0000001.
      const isBelowOne = json[first === minus ? from + 1 : from] === zero && at - from > 1;
      if (at - from <= ordinaryDigitsMax && !hasExponent && !isBelowOne && !(hasPoint && json[at - 1] === zero))
        continue;
      const text = json.toString('latin1', from, at);
      if (String(Number(text)) !== text) return true;
    }
  }
  return false;
}

function isDigit(byte: number): boolean {
  return byte >= zero && byte <= nine;
}

function isRawJson(value: unknown): value is { readonly rawJSON: string } {
  return (JSON as JSON & { isRawJSON(value: unknown): boolean }).isRawJSON(value);
}

/** Replaces each result of JSON.rawJSON() by what a read returns, which is what a schema expects. */
export function parseRawParts(value: unknown, depth = 0): unknown {
  if (isRawJson(value)) return JSON.parse(value.rawJSON);
  if (depth === depthMax || !(Array.isArray(value) || isPlainObject(value))) return value;
  const parts = Object.entries<unknown>(value);
  const parsed = parts.map(([name, part]): [string, unknown] => [name, parseRawParts(part, depth + 1)]);
  if (parsed.every(([, part], at) => Object.is(part, parts[at]?.[1]))) return value;
  return Array.isArray(value) ? Object.assign([], Object.fromEntries(parsed)) : Object.fromEntries(parsed);
}

function groupItems(items: readonly unknown[]): { looks: string[]; positions: Map<string, number[]> } {
  const looks = items.map((item) => JSON.stringify(item));
  return { looks, positions: Map.groupBy(looks.keys(), (at) => looks[at] ?? '') };
}

function read({ holder, name }: Place): unknown {
  return isObject(holder) && Object.hasOwn(holder, name) ? holder[name] : undefined;
}

/** All items of arrays count as one field. */
function toSpellingKey(name: string, number: number): string {
  return `${number} ${/^\d+$/.test(name) ? '' : name}`;
}

/** A large integer also counts if it would get an exponent, which an integer type does not accept. */
function isRounded(text: string): boolean {
  const written = String(Number(text));
  return toDigits(text) !== toDigits(written) || (/^-?\d+$/.test(text) && written.includes('e'));
}

function isOrdinary(number: number): boolean {
  return Math.abs(number) <= Number.MAX_SAFE_INTEGER && toDigits(String(number)).length <= ordinaryDigitsMax;
}

function toDigits(text: string): string {
  return /[1-9](?:\d*[1-9])?/.exec(text.replace(/[eE].*|\./g, ''))?.[0] ?? '';
}
