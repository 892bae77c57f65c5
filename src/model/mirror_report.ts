import { isReportTime, parseFields } from './backup_report.js';

/** The progress of a standby keyspace. `cluster health` and metrics read it from the metadata table. */
export interface MirrorReport {
  /** A report does not apply to a later keyspace with the same name. */
  readonly keyspaceId: number;
  /** The time up to which the standby is complete, or null while it is being copied. */
  readonly completeAtMs: number | null;
  /** Why the mirror makes no progress, or null. */
  readonly problem: string | null;
}

/** The key prefix of the reports. The keyspace's name follows it. */
export const mirrorReportPrefix = 'skerry/mirror/';

/** Parses a report. Returns null if the value is not one. */
export function readMirrorReport(value: Buffer): MirrorReport | null {
  const { keyspaceId, completeAtMs, problem } = parseFields(value);
  if (typeof keyspaceId !== 'number' || (problem !== null && typeof problem !== 'string')) return null;
  return completeAtMs === null || isReportTime(completeAtMs) ? { keyspaceId, completeAtMs, problem } : null;
}
