import { CommandError, exitCodes } from '../command_errors.js';
import { importLineBytesMax } from '../limits.js';
import { lineError, type SourceRecord } from './source_record.js';

/**
 * Reads JSON objects from a stream: one per line, indented over several lines, or as the items of an array.
 * This file only finds the boundaries of objects and fields, and JSON.parse() validates them.
 */

export async function* readJsonRecords(input: AsyncIterable<string>): AsyncGenerator<SourceRecord> {
  const splitter = new ObjectSplitter();
  for await (const chunk of input) yield* splitter.push(chunk);
  yield* splitter.end();
}

class ObjectSplitter {
  #line = 1;
  #previous = '';
  #isInArray = false;
  /** The open braces of the current object, or 0 between objects. */
  #depth = 0;
  #isInString = false;
  #isEscaped = false;
  #startLine = 1;
  /** The part of the current object that earlier chunks contained. */
  #pending = '';

  *push(chunk: string): Generator<SourceRecord> {
    let start = 0;
    for (let at = 0; at < chunk.length; at++) {
      const character = chunk.charAt(at);
      if (character === '\r' || (character === '\n' && this.#previous !== '\r')) this.#line++;
      this.#previous = character;
      if (this.#depth === 0) {
        this.#readBetweenObjects(character);
        start = at;
      } else if (this.#endsObject(character)) {
        yield parseRecord(this.#pending + chunk.slice(start, at + 1), this.#startLine);
        this.#pending = '';
      }
    }
    if (this.#depth > 0) this.#pending += chunk.slice(start);
    checkLength(this.#pending, this.#startLine);
  }

  *end(): Generator<SourceRecord> {
    if (this.#depth > 0) yield parseRecord(this.#pending, this.#startLine);
    if (this.#isInArray) throw lineError(this.#line, 'the input ends before the ] of its array');
  }

  #readBetweenObjects(character: string): void {
    if (character === '{') {
      this.#depth = 1;
      this.#startLine = this.#line;
    } else if (character === (this.#isInArray ? ']' : '[')) this.#isInArray = !this.#isInArray;
    // \s includes the byte order marks of concatenated files.
    else if (!/[\s,]/.test(character)) {
      throw lineError(this.#line, 'expected a JSON object, such as {"key": "...", "value": "..."}');
    }
  }

  #endsObject(character: string): boolean {
    if (this.#isEscaped) this.#isEscaped = false;
    else if (character === '"') this.#isInString = !this.#isInString;
    else if (this.#isInString) {
      this.#isEscaped = character === '\\';
      // A string cannot span lines. Ending the object here makes the parser report it.
      return character === '\n' || character === '\r';
    } else if (character === '{') this.#depth++;
    else if (character === '}') return --this.#depth === 0;
    return false;
  }
}

function checkLength(text: string, line: number): void {
  if (text.length <= importLineBytesMax) return;
  const problem = `line ${line} is longer than ${importLineBytesMax} bytes, or its object lacks a closing brace`;
  throw new CommandError(exitCodes.usage, problem);
}

function parseRecord(text: string, line: number): SourceRecord {
  checkLength(text, line);
  let parsed: object;
  try {
    parsed = JSON.parse(text) as object;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw new CommandError(exitCodes.usage, `line ${line} is not JSON: ${error.message}`);
  }
  return {
    line,
    format: 'json',
    fields: new Map(Object.entries(parsed)),
    // JSON.stringify() would write a 64-bit id rounded, and 1e999 as null.
    toJson: (field) => (field === undefined ? removeSpaces(text) : findField(removeSpaces(text), field)),
  };
}

/** Returns the position behind the string that begins at `start` in valid JSON. */
function findStringEnd(json: string, start: number): number {
  // A regular expression for a whole string overflows its stack on the largest values.
  let at = start + 1;
  while (json[at] !== '"') at += json[at] === '\\' ? 2 : 1;
  return at + 1;
}

/**
 * Removes the white space outside the strings of valid JSON. A list of millions of pieces would not fit the
 * heap.
 */
function removeSpaces(json: string): string {
  const bytes = Buffer.from(json);
  const text = bytes.toString('latin1');
  let length = 0;
  for (let at = 0; at < text.length;) {
    const end = text[at] === '"' ? findStringEnd(text, at) : at + 1;
    if (text.charAt(at) <= ' ') at = end;
    while (at < end) bytes[length++] = text.charCodeAt(at++);
  }
  return bytes.toString('utf8', 0, length);
}

/** Returns the text of a field in an object without spaces. Of several fields with one name, the last counts. */
function findField(json: string, field: string): string {
  let found = '';
  for (let at = 1; json[at] === '"'; at++) {
    const nameEnd = findStringEnd(json, at);
    const name: unknown = JSON.parse(json.slice(at, nameEnd));
    at = findValueEnd(json, nameEnd + 1);
    if (name === field) found = json.slice(nameEnd + 1, at);
  }
  return found;
}

function findValueEnd(json: string, start: number): number {
  let depth = 0;
  let at = start;
  for (;;) {
    const character = json[at];
    if (depth === 0 && (character === ',' || character === '}')) return at;
    if (character === '{' || character === '[') depth++;
    else if (character === '}' || character === ']') depth--;
    at = character === '"' ? findStringEnd(json, at) : at + 1;
  }
}
