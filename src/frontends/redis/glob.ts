import { patternBytesMax } from './limits.js';
import { RedisError } from './protocol/reply.js';

/**
 * A Redis glob pattern: `*`, `?`, `[a-z]`, `[^a-z]`, and `\` to escape a character.
 *
 * Matching is bit-parallel: it tracks all positions in the pattern simultaneously, 32 per word, so it never
 * backtracks (Baeza-Yates and Gonnet, "A New Approach to Text Searching", 1992). It takes one step per byte
 * of the name and word of the pattern.
 */
export class Pattern {
  /** For each byte value and word, the positions in the pattern that the byte matches. */
  readonly #matchMasks: Uint32Array;
  /** The positions at which a star matches any bytes. */
  readonly #stars: Uint32Array;
  readonly #words: number;
  /** The accepting position. */
  readonly #end: number;
  /** The positions that are reachable with the input so far. */
  readonly #reached: Uint32Array;

  /** @throws RedisError if the pattern is too long */
  constructor(pattern: Buffer) {
    if (pattern.length > patternBytesMax)
      throw new RedisError(`ERR a pattern can have at most ${patternBytesMax} bytes`);
    const text = pattern.toString('latin1');
    this.#words = (text.length >>> 5) + 1;
    this.#matchMasks = new Uint32Array(256 * this.#words);
    this.#stars = new Uint32Array(this.#words);
    this.#reached = new Uint32Array(this.#words);
    let position = 0;
    for (let at = 0; at < text.length;) {
      if (text[at] === '*') {
        add(this.#stars, 0, position);
        at++;
      } else at = this.#read(text, at, position++);
    }
    this.#end = position;
  }

  matches(name: Buffer): boolean {
    const fits = this.#matchMasks;
    const stars = this.#stars;
    const reached = this.#reached;
    const words = this.#words;
    reached.fill(0);
    reached[0] = 1;
    for (const byte of name) {
      let carry = 0;
      let any = 0;
      for (let word = 0; word < words; word++) {
        const before = reached[word] ?? 0;
        const fitting = before & (fits[byte * words + word] ?? 0);
        const after = (fitting << 1) | carry | (before & (stars[word] ?? 0));
        carry = fitting >>> 31;
        reached[word] = after;
        any |= after;
      }
      if (any === 0) return false;
    }
    return has(reached, this.#end);
  }

  /** Parses a part of the pattern that matches one byte. Returns the offset of the next part. */
  #read(text: string, at: number, position: number): number {
    const first = text[at];
    if (first === '?') {
      for (let byte = 0; byte < 256; byte++) add(this.#matchMasks, byte * this.#words, position);
      return at + 1;
    }
    if (first === '[') {
      const isNegated = text[at + 1] === '^';
      const { bytes, next } = readClass(text, isNegated ? at + 2 : at + 1);
      for (let byte = 0; byte < 256; byte++) {
        if (bytes.has(byte) !== isNegated) add(this.#matchMasks, byte * this.#words, position);
      }
      return next;
    }
    const isEscaped = first === '\\' && at + 1 < text.length;
    add(this.#matchMasks, text.charCodeAt(isEscaped ? at + 1 : at) * this.#words, position);
    return isEscaped ? at + 2 : at + 1;
  }
}

/** Parses a character class. Without a closing bracket it extends to the end of the pattern. */
function readClass(text: string, at: number): { readonly bytes: ReadonlySet<number>; readonly next: number } {
  const bytes = new Set<number>();
  while (at < text.length && text[at] !== ']') {
    if (text[at] === '\\' && at + 1 < text.length) at++;
    const low = text.charCodeAt(at);
    const isRange = text[at + 1] === '-' && at + 2 < text.length && text[at + 2] !== ']';
    const high = isRange ? text.charCodeAt(at + 2) : low;
    for (let byte = Math.min(low, high); byte <= Math.max(low, high); byte++) bytes.add(byte);
    at += isRange ? 3 : 1;
  }
  return { bytes, next: at + 1 };
}

function add(positions: Uint32Array, from: number, position: number): void {
  const word = from + (position >>> 5);
  positions[word] = (positions[word] ?? 0) | (1 << (position & 31));
}

function has(positions: Uint32Array, position: number): boolean {
  return (((positions[position >>> 5] ?? 0) >>> (position & 31)) & 1) === 1;
}
