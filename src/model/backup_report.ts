import { parseJson } from './text_form/literals.js';

/**
 * The outcome of the last backup to a destination. It is stored in the metadata table for `cluster health`
 * and metrics.
 */
export interface BackupReport {
  /** Milliseconds since the Unix epoch. */
  readonly endedAtMs: number;
  /** Null if the backup is complete. */
  readonly problem: string | null;
  /** When the last complete backup to this destination ended, or 0 if there is none. */
  readonly succeededAtMs: number;
}

/** The progress of the continuous archive at a destination. */
export interface ArchiveReport {
  /** All archived keyspaces can be restored up to this time, in milliseconds since the Unix epoch. */
  readonly archivedToMs: number;
}

/** The key prefixes of the reports. The destination follows them. */
export const backupReportPrefix = 'skerry/backup/';
export const archiveReportPrefix = 'skerry/archive/';

/**
 * The key prefix of the markers of restores (src/tools/backup/restore_claim.ts). The keyspace's name follows
 * it.
 */
export const restoreMarkerPrefix = 'skerry/restore/';

/**
 * Returns whether a marker belongs to an incomplete restore of the keyspace with this id. The id is 0 if no
 * keyspace has the name, as when a restore has dropped an incomplete one to start over.
 */
export function marksIncompleteRestore(value: Buffer, id: number): boolean {
  const { keyspaceId, isComplete } = parseFields(value);
  return isComplete === false && (id === 0 || keyspaceId === 0 || keyspaceId === id);
}

/** Parses a report. Returns null if the value is not one. */
export function readBackupReport(value: Buffer): BackupReport | null {
  const { endedAtMs, problem, succeededAtMs } = parseFields(value);
  if (!isReportTime(endedAtMs) || (problem !== null && typeof problem !== 'string')) return null;
  if (isReportTime(succeededAtMs)) return { endedAtMs, problem, succeededAtMs };
  if (succeededAtMs !== undefined) return null;
  // A stored report without that field describes only the last attempt.
  return { endedAtMs, problem, succeededAtMs: problem === null ? endedAtMs : 0 };
}

/** Parses a report. Returns null if the value is not one. */
export function readArchiveReport(value: Buffer): ArchiveReport | null {
  const { archivedToMs } = parseFields(value);
  return isReportTime(archivedToMs) ? { archivedToMs } : null;
}

/** The last time that a Date can represent. */
const timeMsMax = 8.64e15;

/** Whether a field is a time that can be formatted, and whose age fits the integers of a response. */
export function isReportTime(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= timeMsMax;
}

/** Any client may write to the metadata table, so a value that is not a JSON object just has no fields. */
export function parseFields(value: Buffer): Readonly<Record<string, unknown>> {
  return { ...(parseJson(value.toString('utf8')) as object | undefined) };
}
