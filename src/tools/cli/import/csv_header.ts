import { CsvError, parse } from 'csv-parse/sync';
import { formatString } from '../../../model/text_form/literals.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { csvTitleLinesMax } from '../limits.js';
import { lineError } from './source_record.js';

/** Finds the header of a CSV file, and with it the delimiter. */

export interface CsvHeader {
  /** The line of the header, counted from 1, and the offset at which that line begins. */
  readonly line: number;
  readonly offset: number;
  readonly delimiter: string;
  /** The trimmed column names. A column that the user named has the user's spelling. */
  readonly names: readonly string[];
  /** True if the header has a space after each delimiter. The rows are then written in the same way. */
  readonly isPadded: boolean;
  /** The lines above the header that are not blank. */
  readonly titleLines: readonly number[];
}

const namesShownMax = 30;
const delimiters = [',', ';', '\t', '|'];

/**
 * The header is the first line that has all `required` columns. `optional` columns only get their spelling.
 * @throws CommandError if there is none
 */
export function findHeader(
  head: string,
  required: readonly string[],
  optional: readonly string[],
  chosenDelimiter: string | undefined,
): CsvHeader {
  const lines = [...head.matchAll(/([^\r\n]*)(?:\r\n?|\n|$)/g)].slice(0, csvTitleLinesMax + 1);
  const isText = (at: number): boolean => /[^\s,;|"]/.test(lines[at]?.[1] ?? '');
  const rows = lines.flatMap((match, at) =>
    (chosenDelimiter === undefined ? delimiters : [chosenDelimiter]).map((delimiter) => {
      const cells =
        splitRow(match[1] ?? '', delimiter, true) ??
        // A quoted name may contain line breaks. The parser is strict here, because a title may have a stray
        // quote.
        splitRow(head.slice(match.index), delimiter, false) ??
        [];
      const names = respell(cells, [...required, ...optional]);
      const isPadded = cells.length > 1 && cells.slice(1).every((cell) => cell.startsWith(' '));
      return { line: at + 1, offset: match.index, delimiter, names, isPadded };
    }),
  );
  const width = ({ names }: (typeof rows)[number]): number => names.filter((name) => name !== '').length;
  const matches = rows.filter(({ names }) => required.every((name) => names.includes(name)));
  // A title can consist of just the name of the key column.
  const header = matches.find((row) => width(row) > 1) ?? matches[0];
  if (header !== undefined) {
    const above = Array.from({ length: header.line - 1 }, (_, at) => at);
    return { ...header, titleLines: above.filter(isText).map((at) => at + 1) };
  }
  const jsonAt = lines.findIndex(([line]) => /^\s*\{\s*"/.test(line));
  if (jsonAt > 0) {
    throw lineError(lines.findIndex((_, at) => isText(at)) + 1, `remove the text above the JSON in line ${jsonAt + 1}`);
  }
  const widest = rows.reduce((best, row) => (width(row) > width(best) ? row : best));
  const list = (names: readonly string[]): string =>
    names
      .slice(0, namesShownMax)
      .map((name) => formatString(name.slice(0, 40)))
      .join(', ') + (names.length > namesShownMax ? ', …' : '');
  const found = `line ${widest.line} has the columns ${list(widest.names)}`;
  const remedy = 'name the columns with --key and --value, or add a header';
  const problem = `the input is not JSON, and has no CSV header with ${list(required)}; ${found}: ${remedy}`;
  throw new CommandError(exitCodes.usage, problem);
}

/** Trims and unquotes the cells of a header, and matches them to the known names without regard to case. */
export function respell(cells: readonly string[], known: readonly string[]): string[] {
  const names = cells.map((cell) => cell.trim().replace(/^"(.*)"$/, '$1'));
  const isSame = (one: string, other: string): boolean =>
    one.normalize().toLowerCase() === other.normalize().toLowerCase();
  const missing = known.filter((one) => !names.includes(one));
  return names.map((name) => missing.find((one) => isSame(one, name)) ?? name);
}

/** Returns the cells of the first row, or null if the text does not begin with one. */
function splitRow(text: string, delimiter: string, allowsStrayQuotes: boolean): string[] | null {
  const options = { delimiter, record_delimiter: ['\r\n', '\n', '\r'], relax_quotes: allowsStrayQuotes, to: 1 };
  try {
    return parse(text, options)[0] ?? [];
  } catch (error) {
    // A title can contain anything.
    if (error instanceof CsvError) return null;
    throw error;
  }
}
