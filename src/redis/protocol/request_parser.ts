import {
  argumentBytesMax,
  argumentOverheadBytes,
  argumentsMax,
  inlineBytesMax,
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

/** A command with its arguments; the first one is its name. They are views of what arrived. */
export type Request = readonly Buffer[];

/** The memory that a request takes, about. */
export function bytesOf(request: Request): number {
  let bytes = argumentOverheadBytes * request.length;
  for (const { length } of request) bytes += length;
  return bytes;
}

/**
 * Reads requests from a connection: arrays of strings, or lines as a person types them. Bytes come in pieces
 * of any size.
 */
export class RequestParser {
  private bytes = none;
  /** What has arrived and is not part of `bytes` yet: too little to go on with. */
  private waiting: Buffer[] = [];
  private waitingBytes = 0;
  /** Bytes from the present place on without which nothing can be read. */
  private needed = 1;
  private at = 0;
  /** The request that is being read, and how many arguments it lacks. */
  private open: Buffer[] = [];
  private missing = 0;
  /** What the request takes, as far as that is known. */
  private openBytes = 0;
  private readonly judgeLarge: () => void;

  /** judgeLarge: throws unless the client may send more than a stranger. All requests before were given. */
  constructor(judgeLarge: () => void) {
    this.judgeLarge = judgeLarge;
  }

  /**
   * Takes what has arrived, and gives the requests that are whole now, one by one.
   * @throws RedisError after those before it; then nothing more can be read
   */
  *read(chunk: Buffer): Generator<Request, void, undefined> {
    this.waiting.push(chunk);
    this.waitingBytes += chunk.length;
    if (this.bytes.length - this.at + this.waitingBytes < this.needed) return;
    const rest = this.bytes.subarray(this.at);
    this.bytes = rest.length === 0 && this.waiting.length === 1 ? chunk : Buffer.concat([rest, ...this.waiting]);
    this.at = 0;
    this.waiting = [];
    this.waitingBytes = 0;
    for (let request = this.next(); request !== null; request = this.next()) {
      if (request.length > 0) yield request;
    }
  }

  /** Null: more bytes are needed. */
  private next(): Request | null {
    if (this.missing === 0) {
      const begin = this.at;
      const end = this.line();
      if (end === -1) return null;
      if (this.bytes[begin] !== star) return wordsOf(this.bytes.toString('latin1', begin, end));
      this.missing = this.count(begin + 1, end, argumentsMax, 'invalid multibulk length');
      this.open = [];
      this.openBytes = argumentOverheadBytes * this.missing;
      if (this.missing <= 0) {
        this.missing = 0;
        return [];
      }
      if (this.missing > unauthenticatedArgumentsMax) this.judgeLarge();
    }
    while (this.missing > 0) {
      const argument = this.argument();
      if (argument === null) return null;
      this.open.push(argument);
      this.missing--;
    }
    return this.open;
  }

  private argument(): Buffer | null {
    const begin = this.at;
    const lineEnd = this.line();
    if (lineEnd === -1) return null;
    if (this.bytes[begin] !== dollar) {
      const found = lineEnd > begin ? this.bytes.toString('latin1', begin, begin + 1) : ' ';
      throw new RedisError(`ERR Protocol error: expected '$', got '${found}'`);
    }
    const length = this.count(begin + 1, lineEnd, argumentBytesMax, 'invalid bulk length');
    if (length < 0) throw new RedisError('ERR Protocol error: invalid bulk length');
    if (length > unauthenticatedArgumentBytesMax) this.judgeLarge();
    if (this.openBytes + length > requestBytesMax) throw new RedisError('ERR Protocol error: request is too large');
    const end = this.at + length;
    if (end + 2 > this.bytes.length) {
      this.at = begin;
      this.needed = end + 2 - begin;
      return null;
    }
    const argument = this.bytes.subarray(this.at, end);
    this.at = end + 2;
    this.openBytes += length;
    return argument;
  }

  /** Passes a line. Returns where it ends, without what marks its end; -1: that has not arrived. */
  private line(): number {
    const end = this.bytes.indexOf(lineFeed, this.at);
    if (end === -1) {
      const length = this.bytes.length - this.at;
      if (length > inlineBytesMax) throw new RedisError('ERR Protocol error: too big inline request');
      this.needed = length + 1;
      return -1;
    }
    const hasReturn = end > this.at && this.bytes[end - 1] === 0x0d;
    this.at = end + 1;
    return hasReturn ? end - 1 : end;
  }

  /** The number between two places. Each argument has one, so no text is made of it. */
  private count(from: number, end: number, max: number, problem: string): number {
    const { bytes } = this;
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

/** Words of a line that a person typed; quotes keep spaces, and a backslash names a byte in double quotes. */
function wordsOf(line: string): Buffer[] {
  const words: Buffer[] = [];
  const word = /\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s"']+))(?=\s|$)/y;
  const end = line.trimEnd().length;
  while (word.lastIndex < end) {
    const match = word.exec(line);
    if (match === null) throw new RedisError('ERR Protocol error: unbalanced quotes in request');
    const [, double, single, plain] = match;
    const text = double === undefined ? (single?.replaceAll("\\'", "'") ?? plain ?? '') : unescaped(double);
    words.push(Buffer.from(text, 'latin1'));
  }
  return words;
}

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' };

function unescaped(text: string): string {
  return text.replace(/\\(?:x([0-9a-fA-F]{2})|(.))/g, (_all, hex: string | undefined, character: string | undefined) =>
    hex === undefined ? (escapes[character ?? ''] ?? character ?? '') : String.fromCharCode(parseInt(hex, 16)),
  );
}
