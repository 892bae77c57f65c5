import { CommandError, exitCodes } from '../command_errors.js';

/** One JSON object or CSV row of an import. */
export interface SourceRecord {
  /** The line in which the record begins, counted from 1. */
  readonly line: number;
  readonly format: 'json' | 'csv';
  readonly fields: ReadonlyMap<string, unknown>;
  /** Returns one field, or the whole record, as JSON text. Numbers keep all of their digits. */
  toJson(field?: string): string;
}

export function lineError(line: number, problem: string): CommandError {
  return new CommandError(exitCodes.usage, `line ${line}: ${problem}`);
}
