import {
  type ArchiveReport,
  archiveReportPrefix,
  type BackupReport,
  backupReportPrefix,
  marksIncompleteRestore,
  readArchiveReport,
  readBackupReport,
  restoreMarkerPrefix,
} from '../../src/model/backup_report.js';
import type { MetadataTable } from '../state/metadata_table.js';

/** Lists the reports that backup runs have written to the metadata table, by destination. */
export function* backupReports(
  metadata: MetadataTable,
): Generator<{ readonly destination: string; readonly report: BackupReport }, void, undefined> {
  for (const { key, value } of metadata.list(backupReportPrefix, '')) {
    const report = readBackupReport(value);
    if (report !== null) yield { destination: key.slice(backupReportPrefix.length), report };
  }
}

/** Lists the progress that continuous backups have written to the metadata table, by destination. */
export function* archiveReports(
  metadata: MetadataTable,
): Generator<{ readonly destination: string; readonly report: ArchiveReport }, void, undefined> {
  for (const { key, value } of metadata.list(archiveReportPrefix, '')) {
    const report = readArchiveReport(value);
    if (report !== null) yield { destination: key.slice(archiveReportPrefix.length), report };
  }
}

/** Returns whether a restore is filling the keyspace, or was interrupted while it did. */
export function isBeingRestored(
  metadata: MetadataTable,
  { name, keyspaceId }: { name: string; keyspaceId: number },
): boolean {
  const marker = metadata.get(restoreMarkerPrefix + name);
  return marker !== undefined && marksIncompleteRestore(marker.value, keyspaceId);
}

/** Lists the names of the incomplete restores, whether or not their keyspaces exist. */
export function* listReservedNames(metadata: MetadataTable): Generator<string, void, undefined> {
  for (const { key, value } of metadata.list(restoreMarkerPrefix, '')) {
    if (marksIncompleteRestore(value, 0)) yield key.slice(restoreMarkerPrefix.length);
  }
}
