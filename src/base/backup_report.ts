/**
 * The outcome of the last backup to a destination. It is stored in the metadata table for `cluster health`
 * and metrics.
 */
export interface BackupReport {
  /** Milliseconds since the Unix epoch. */
  readonly endedAtMs: number;
  /** Null if the backup is complete. */
  readonly problem: string | null;
}

/** The key prefix of all reports. The destination follows it. */
export const backupReportPrefix = 'skerry/backup/';

/** Parses a report. Returns null if the value is not one. */
export function readBackupReport(value: Buffer): BackupReport | null {
  let parsed: unknown;
  try {
    parsed = JSON.parse(value.toString('utf8'));
  } catch {
    return null;
  }
  if (typeof parsed !== 'object' || parsed === null || !('endedAtMs' in parsed) || !('problem' in parsed)) return null;
  const { endedAtMs, problem } = parsed;
  if (typeof endedAtMs !== 'number' || (problem !== null && typeof problem !== 'string')) return null;
  return { endedAtMs, problem };
}
