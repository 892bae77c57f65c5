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
    toJson: (field) => (field === undefined ? joinTokens(text) : findField(text, field)),
  };
}

/** Yields the strings, punctuation and other literals of valid JSON. */
function* readTokens(json: string): Generator<string> {
  const next = /[{}[\],:"]|[^\s{}[\],:"]+/g;
  for (let match = next.exec(json); match !== null; match = next.exec(json)) {
    if (match[0] === '"') {
      // A regular expression for a whole string overflows its stack on the largest values.
      let end = next.lastIndex;
      while (json[end] !== '"') end += json[end] === '\\' ? 2 : 1;
      next.lastIndex = end + 1;
    }
    yield json.slice(match.index, next.lastIndex);
  }
}

function joinTokens(json: string): string {
  return [...readTokens(json)].join('');
}

/** Returns the text of an object's field. Of several fields with one name, the last one counts. */
function findField(json: string, field: string): string {
  let found = '';
  let depth = 0;
  let member: string[] = [];
  for (const token of readTokens(json)) {
    if (depth === 1 && (token === ',' || token === '}')) {
      if (member[0] !== undefined && JSON.parse(member[0]) === field) found = member.slice(2).join('');
      member = [];
    } else if (depth > 0) member.push(token);
    if (token === '{' || token === '[') depth++;
    else if (token === '}' || token === ']') depth--;
  }
  return found;
}
