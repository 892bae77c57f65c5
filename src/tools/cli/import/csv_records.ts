import { CsvError, parse } from 'csv-parse';
import { plural } from '../../../base/plural.js';
import { countLineBreaks } from '../../../base/config/text_encoding.js';
import { formatString } from '../../../model/text_form/literals.js';
import { csvCellsMax, csvHeadCharactersMax, importLineBytesMax } from '../limits.js';
import { type CsvHeader, findHeader, respell } from './csv_header.js';
import type { ImportReport } from './import_report.js';
import { lookAhead } from './input_text.js';
import { lineError, type SourceRecord } from './source_record.js';

/** Reads the rows of a CSV file. Cells are strings, unless the user says that a column has numbers. */

export interface CsvOptions {
  readonly requiredColumns: readonly string[];
  readonly optionalColumns: readonly string[];
  readonly numbers: readonly string[];
  readonly delimiter: string | undefined;
  readonly trim: boolean;
}

interface CsvRow {
  readonly line: number;
  readonly cells: readonly string[];
}

export async function* readCsvRecords(
  input: AsyncIterable<string>,
  options: CsvOptions,
  report: ImportReport,
): AsyncGenerator<SourceRecord> {
  const { head, all } = await lookAhead(input, (chunks) => chunks.join('').length >= csvHeadCharactersMax);
  const header = findHeader(head.join(''), options.requiredColumns, options.optionalColumns, options.delimiter);
  const { names } = header;
  for (const line of header.titleLines) report.note('title', line);
  const lastPositions = new Map(names.map((name, at) => [name, at]));
  const repeated = names.find((name, at) => name !== '' && lastPositions.get(name) !== at);
  if (repeated !== undefined)
    throw lineError(header.line, `two columns are named ${formatString(repeated)}: rename one`);
  const columns = names.findLastIndex((name) => name !== '') + 1;
  const [firstName = ''] = names;
  for await (const row of readRows(all, header, options.trim || header.isPadded)) {
    const { line, cells } = row;
    if (line === header.line || cells.every((cell) => cell.trim() === '')) continue;
    const beginsLikeHeader = cells[0]?.trim().toLowerCase() === firstName.toLowerCase();
    if (beginsLikeHeader && respell(cells, names).join('\n') === names.join('\n')) {
      report.note('header', line);
      continue;
    }
    if (cells.length < columns || cells.slice(columns).some((cell) => cell !== '')) {
      const remedy = cells.length < columns ? 'complete or remove the line' : 'quote cells that contain the delimiter';
      throw lineError(line, `the row has ${plural(cells.length, 'cell')}, but the header has ${columns}: ${remedy}`);
    }
    if (names.some((name, at) => name === '' && (cells[at] ?? '') !== '')) report.ignoreField('(no name)');
    yield toRecord(row, names, options.numbers);
  }
}

/** Yields the header and the rows below it. An error comes after all rows that precede it. */
async function* readRows(input: AsyncIterable<string>, header: CsvHeader, trim: boolean): AsyncGenerator<CsvRow> {
  const rows: CsvRow[] = [];
  let { line, offset } = header;
  const parser = parse({
    delimiter: header.delimiter,
    record_delimiter: ['\r\n', '\n', '\r'],
    max_record_size: importLineBytesMax,
    // Empty cells do not count towards that size, so the delimiters behind this many cells are read as text.
    ignore_last_delimiters: csvCellsMax + 1,
    relax_column_count: true,
    // This allows a quote within a cell, as in 5" disk.
    relax_quotes: true,
    trim,
    raw: true,
    on_record: (parsed: unknown) => {
      const { record: cells, raw } = parsed as { record: string[]; raw: string };
      if (cells.length > csvCellsMax) throw lineError(line, `the row has more than ${csvCellsMax} cells`);
      // If a quote is not closed, the relaxed parser joins rows and returns the cell with its opening quote.
      if (cells.some((cell) => cell.startsWith('"') && !raw.includes(`"${cell.replaceAll('"', '""')}`))) {
        throw lineError(line, quoteProblem);
      }
      rows.push({ line, cells });
      // The parser's own count is wrong after a CRLF within a cell.
      line += 1 + countLineBreaks(cells.join(' '));
      return null;
    },
  });
  // The callbacks below receive the same errors.
  parser.on('error', () => undefined);
  const drain = function* (error: unknown): Generator<CsvRow> {
    yield* rows.splice(0);
    if (error instanceof CsvError) throw lineError(line, describeCsvError(error));
    if (error instanceof Error) throw error;
  };
  for await (const chunk of input) {
    const text = chunk.slice(offset);
    offset = Math.max(0, offset - chunk.length);
    yield* drain(await new Promise((resolve) => parser.write(text, resolve)));
  }
  yield* drain(await new Promise((resolve) => parser.end(resolve)));
}

const quoteProblem = 'a quoted cell is not closed properly: end it with ", and write a quote within it as ""';

function describeCsvError({ code, message }: CsvError): string {
  if (code.includes('QUOTE')) return quoteProblem;
  return code === 'CSV_MAX_RECORD_SIZE'
    ? `the row exceeds ${importLineBytesMax} bytes, or a quote is not closed`
    : message;
}

function toRecord({ line, cells }: CsvRow, names: readonly string[], numbers: readonly string[]): SourceRecord {
  const fields = new Map<string, unknown>();
  const numberTexts = new Map<string, string>();
  for (const [at, name] of names.entries()) {
    const cell = cells[at] ?? '';
    if (!numbers.includes(name)) {
      if (name !== '') fields.set(name, cell);
      continue;
    }
    const text = cell.trim() === '' ? 'null' : cell.trim();
    if (!/^(null|-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?)$/.test(text)) {
      const remedy = 'write numbers like -1234.5, or omit the column from --numbers';
      throw lineError(line, `${formatString(cell)} in the column ${name} is not a number: ${remedy}`);
    }
    fields.set(name, JSON.parse(text));
    numberTexts.set(name, text);
  }
  const toJson = (field?: string): string =>
    field === undefined
      ? `{${[...fields.keys()].map((name) => `${JSON.stringify(name)}:${toJson(name)}`).join(',')}}`
      : (numberTexts.get(field) ?? JSON.stringify(fields.get(field)));
  return { line, format: 'csv', fields, toJson };
}
