import { TextDecoder } from 'node:util';
import { countLineBreaks, detectEncoding, encodingSampleBytes } from '../../../base/config/text_encoding.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { lineError } from './source_record.js';

/** Decodes the input of an import. Invalid bytes are an error, never a replacement character. */

/** Files that are not text, by their first bytes in hex. */
const binaryFormats: Readonly<Record<string, string>> = {
  '1f8b': 'compressed with gzip: pipe it through gunzip',
  '504b0304': 'a ZIP archive or a workbook: unpack it, or save the sheet as CSV',
  d0cf11e0: 'an Excel workbook: save the sheet as CSV',
};

/** Reads chunks until `isEnough` accepts them. `all` yields every chunk, including those of `head`. */
export async function lookAhead<T>(
  source: AsyncIterable<T>,
  isEnough: (head: readonly T[]) => boolean,
): Promise<{ readonly head: readonly T[]; readonly all: AsyncIterable<T> }> {
  const iterator = source[Symbol.asyncIterator]();
  const head: T[] = [];
  while (!isEnough(head)) {
    const next = await iterator.next();
    if (next.done === true) break;
    head.push(next.value);
  }
  async function* replay(): AsyncGenerator<T> {
    yield* head;
    yield* { [Symbol.asyncIterator]: () => iterator };
  }
  return { head, all: replay() };
}

/** Yields the text without a byte order mark. `label` overrides the detection of the encoding. */
export async function* decodeInput(input: AsyncIterable<Buffer>, label?: string): AsyncGenerator<string> {
  const { head, all } = await lookAhead(input, (chunks) => Buffer.concat(chunks).length >= encodingSampleBytes);
  const encoding = chooseEncoding(Buffer.concat(head), label);
  const strict = new TextDecoder(encoding, { fatal: true });
  // The strict decoder does not say where it fails. This one marks the position.
  const lenient = new TextDecoder(encoding);
  let line = 1;
  let last = '';
  const decode = (chunk?: Buffer): string => {
    const options = { stream: chunk !== undefined };
    const text = lenient.decode(chunk, options);
    // A CRLF can span two chunks.
    const lineAt = (end: number): number => line + countLineBreaks(last + text.slice(0, end)) - countLineBreaks(last);
    try {
      strict.decode(chunk, options);
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      const remedy = 'save the file as UTF-8, or name its encoding, such as --encoding windows-1252';
      throw lineError(lineAt(text.indexOf('\ufffd')), `the text is not valid ${encoding.toUpperCase()}: ${remedy}`);
    }
    line = lineAt(text.length);
    last = text.at(-1) ?? last;
    return text;
  };
  for await (const chunk of all) yield decode(chunk);
  yield decode();
}

function chooseEncoding(head: Buffer, label: string | undefined): string {
  const start = head.toString('hex', 0, encodingSampleBytes);
  const binary = Object.entries(binaryFormats).find(([magic]) => start.startsWith(magic))?.[1];
  if (binary !== undefined) throw new CommandError(exitCodes.usage, `the input is ${binary}`);
  const detected = detectEncoding(head);
  if (detected === 'utf-32') throw new CommandError(exitCodes.usage, 'the input is UTF-32 or binary: save it as UTF-8');
  // A byte order mark is more reliable than a flag.
  return label === undefined || /^(efbbbf|fffe|feff)/.test(start) ? detected : label;
}
