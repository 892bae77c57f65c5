import {
  type ArchiveReport,
  archiveReportPrefix,
  type BackupReport,
  backupReportPrefix,
  readArchiveReport,
  readBackupReport,
} from '../../src/model/backup_report.js';
import type { MetadataTable } from '../state/tables/metadata_table.js';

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
