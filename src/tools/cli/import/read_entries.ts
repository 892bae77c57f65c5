import { CommandError, exitCodes } from '../command_errors.js';
import { csvHeadCharactersMax } from '../limits.js';
import { readCsvRecords } from './csv_records.js';
import type { ImportReport } from './import_report.js';
import { decodeInput, lookAhead } from './input_text.js';
import { readJsonRecords } from './json_records.js';
import { type ImportedEntry, type MappingFlags, RecordMapping } from './record_mapping.js';

/**
 * The input side of `skerry kv import`:
 *
 *     bytes -> text (input_text) -> records (json_records, csv_records) -> entries (record_mapping)
 *
 * Every stage streams. No stage guesses: input that has several meanings is an error that names its line, and
 * input that does not become an entry goes into the report.
 */

export interface ImportFlags extends MappingFlags {
  readonly format?: 'json' | 'csv';
  readonly encoding?: string;
  readonly delimiter?: string;
  readonly numbers?: readonly string[];
  readonly trim?: boolean;
}

/** @throws CommandError */
export async function* readEntries(
  input: AsyncIterable<Buffer>,
  flags: ImportFlags,
  report: ImportReport,
  readTimeMs = Date.now,
): AsyncGenerator<ImportedEntry> {
  const mapping = new RecordMapping(flags, report);
  const { head, all } = await lookAhead(decodeInput(input, flags.encoding), (chunks) => {
    const text = chunks.join('');
    return /[^\s[]/.test(text) || text.length >= csvHeadCharactersMax;
  });
  const start = head.join('');
  if (start.trim() === '' && start.length < csvHeadCharactersMax) return;
  const { numbers = [], delimiter, trim = false } = flags;
  const format = flags.format ?? (/^\s*(\{|\[\s*[{\]])/.test(start) ? 'json' : 'csv');
  if (format === 'json' && (numbers.length > 0 || delimiter !== undefined || trim)) {
    throw new CommandError(exitCodes.usage, '--numbers, --delimiter and --trim are for CSV, but the input is JSON');
  }
  const columns = { requiredColumns: [...mapping.requiredFields, ...numbers], optionalColumns: mapping.optionalFields };
  const records =
    format === 'json' ? readJsonRecords(all) : readCsvRecords(all, { ...columns, numbers, delimiter, trim }, report);
  for await (const record of records) {
    const entry = mapping.toEntry(record, readTimeMs());
    if (entry !== null) yield entry;
  }
}
