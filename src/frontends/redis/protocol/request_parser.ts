import {
  argumentBytesMax,
  argumentOverheadBytes,
  argumentsMax,
  inlineBytesMax,
  payloadBytesMax,
  requestBytesMax,
  unauthenticatedArgumentBytesMax,
  unauthenticatedArgumentsMax,
} from '../limits.js';
import { RedisError } from './reply.js';

const star = 0x2a;
const dollar = 0x24;
const minus = 0x2d;
const lineFeed = 0x0a;
const zero = 0x30;
const countDigitsMax = 10;
const none: Buffer = Buffer.alloc(0);

/** A command name followed by its arguments. The buffers are views of the received data. */
export type Request = readonly Buffer[];

/** Estimates the memory that a request uses. */
export function estimateRequestBytes(request: Request): number {
  let bytes = argumentOverheadBytes * request.length;
  for (const { length } of request) bytes += length;
  return bytes;
}

/**
 * An incremental parser for requests, which are arrays of bulk strings or inline commands. The input may
 * arrive in chunks of any size.
 */
export class RequestParser {
  #bytes = none;
  /** Chunks that are not in `bytes` yet, because they are too short for the parser to make progress. */
  #waiting: Buffer[] = [];
  #waitingBytes = 0;
  /** The number of bytes from the current position that the parser needs to make progress. */
  #needed = 1;
  #at = 0;
  /** The request being parsed, and the number of arguments that it still lacks. */
  #open: Buffer[] = [];
  #missing = 0;
  /** The memory of that request, as far as it is known. */
  #openBytes = 0;
  readonly #authorizeLarge: () => void;

  /**
   * `authorizeLarge` is called if a request exceeds the limits for unauthenticated clients, after all earlier
   * requests have been yielded. It must throw unless the client is authenticated.
   */
  constructor(authorizeLarge: () => void) {
    this.#authorizeLarge = authorizeLarge;
  }

  /** The memory of the request that has arrived in part. */
  get heldBytes(): number {
    return (this.#missing > 0 ? this.#openBytes : 0) + this.#bytes.length - this.#at + this.#waitingBytes;
  }

  /**
   * Consumes a chunk and yields the requests that it completes.
   * @throws RedisError at a malformed request, after yielding the earlier ones. The parser is then unusable.
   */
  *read(chunk: Buffer): Generator<Request, void, undefined> {
    this.#waiting.push(chunk);
    this.#waitingBytes += chunk.length;
    if (this.#bytes.length - this.#at + this.#waitingBytes < this.#needed) return;
    const rest = this.#bytes.subarray(this.#at);
    this.#bytes = rest.length === 0 && this.#waiting.length === 1 ? chunk : Buffer.concat([rest, ...this.#waiting]);
    this.#at = 0;
    this.#waiting = [];
    this.#waitingBytes = 0;
    for (let request = this.#next(); request !== null; request = this.#next()) {
      if (request.length > 0) yield request;
    }
  }

  /** Returns null if more input is needed. */
  #next(): Request | null {
    if (this.#missing === 0) {
      const begin = this.#at;
      const end = this.#line();
      if (end === -1) return null;
      if (this.#bytes[begin] !== star) return splitInlineCommand(this.#bytes.toString('latin1', begin, end));
      this.#missing = this.#count(begin + 1, end, argumentsMax, 'invalid multibulk length');
      this.#open = [];
      this.#openBytes = argumentOverheadBytes * this.#missing;
      if (this.#missing <= 0) {
        this.#missing = 0;
        return [];
      }
      if (this.#missing > unauthenticatedArgumentsMax) this.#authorizeLarge();
    }
    while (this.#missing > 0) {
      const argument = this.#argument();
      if (argument === null) return null;
      this.#open.push(argument);
      this.#missing--;
    }
    return this.#open;
  }

  #argument(): Buffer | null {
    const begin = this.#at;
    const lineEnd = this.#line();
    if (lineEnd === -1) return null;
    if (this.#bytes[begin] !== dollar) {
      const found = lineEnd > begin ? this.#bytes.toString('latin1', begin, begin + 1) : ' ';
      throw new RedisError(`ERR Protocol error: expected '$', got '${found}'`);
    }
    const length = this.#count(begin + 1, lineEnd, payloadBytesMax, 'invalid bulk length');
    if (length < 0 || (length > argumentBytesMax && !this.#isAtPayload())) {
      throw new RedisError('ERR Protocol error: invalid bulk length');
    }
    if (length > unauthenticatedArgumentBytesMax) this.#authorizeLarge();
    if (this.#openBytes + length > requestBytesMax) throw new RedisError('ERR Protocol error: request is too large');
    const end = this.#at + length;
    if (end + 2 > this.#bytes.length) {
      this.#at = begin;
      this.#needed = end + 2 - begin;
      return null;
    }
    const argument = this.#bytes.subarray(this.#at, end);
    this.#at = end + 2;
    this.#openBytes += length;
    return argument;
  }

  /** Returns whether the next argument is the payload of RESTORE, which may be larger than a value. */
  #isAtPayload(): boolean {
    return this.#open.length === 3 && /^restore(-asking)?$/i.test(this.#open[0]?.toString('latin1', 0, 16) ?? '');
  }

  /** Consumes a line. Returns its end, excluding the terminator, or -1 if it is incomplete. */
  #line(): number {
    const end = findLineFeed(this.#bytes, this.#at);
    if (end === -1) {
      const length = this.#bytes.length - this.#at;
      if (length > inlineBytesMax) throw new RedisError('ERR Protocol error: too big inline request');
      this.#needed = length + 1;
      return -1;
    }
    const hasReturn = end > this.#at && this.#bytes[end - 1] === 0x0d;
    this.#at = end + 1;
    return hasReturn ? end - 1 : end;
  }

  /** Parses the number between two offsets. This runs for each argument, so it avoids creating a string. */
  #count(from: number, end: number, max: number, problem: string): number {
    const bytes = this.#bytes;
    const isNegative = bytes[from] === minus;
    const first = isNegative ? from + 1 : from;
    let count = first < end && end - first <= countDigitsMax ? 0 : NaN;
    for (let at = first; at < end && count <= max; at++) {
      const digit = (bytes[at] ?? 0) - zero;
      count = digit >= 0 && digit <= 9 ? 10 * count + digit : NaN;
    }
    if (count <= max) return isNegative ? -count : count;
    throw new RedisError(`ERR Protocol error: ${problem}`);
  }
}

/** Most lines hold only a count, and for those a loop is faster than a native call. */
function findLineFeed(bytes: Buffer, from: number): number {
  const end = Math.min(from + countDigitsMax, bytes.length);
  for (let at = from; at < end; at++) if (bytes[at] === lineFeed) return at;
  return bytes.indexOf(lineFeed, end);
}

/** Splits an inline command into words. Quotes preserve spaces, and double quotes allow escape sequences. */
function splitInlineCommand(line: string): Buffer[] {
  const words: Buffer[] = [];
  const word = /\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s"']+))(?=\s|$)/y;
  const end = line.trimEnd().length;
  while (word.lastIndex < end) {
    const match = word.exec(line);
    if (match === null) throw new RedisError('ERR Protocol error: unbalanced quotes in request');
    const [, double, single, plain] = match;
    const text = double === undefined ? (single?.replaceAll("\\'", "'") ?? plain ?? '') : unescapeText(double);
    words.push(Buffer.from(text, 'latin1'));
  }
  return words;
}

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' };

function unescapeText(text: string): string {
  return text.replace(/\\(?:x([0-9a-fA-F]{2})|(.))/g, (_all, hex: string | undefined, character: string | undefined) =>
    hex === undefined ? (escapes[character ?? ''] ?? character ?? '') : String.fromCharCode(parseInt(hex, 16)),
  );
}
