import type { BackupList, BackupRow } from '../../src/model/dashboard_responses.js';
import { rowsShownMax } from '../limits.js';
import { archiveReports, backupReports } from '../reports/backup_reports.js';
import type { PageContext } from './page_query.js';

/** Lists what the backup jobs have reported. Placement has no access to the destinations themselves. */
export function buildBackupList({ member }: PageContext): BackupList {
  const { metadata } = member.state;
  const rows = new Map<string, BackupRow>();
  const none = { endedAtMs: 0, succeededAtMs: 0, problem: null, archivedToMs: 0 };
  for (const { destination, report } of [...backupReports(metadata), ...archiveReports(metadata)]) {
    rows.set(destination, { ...(rows.get(destination) ?? none), ...report, destination });
  }
  const failedFirst = [...rows.values()].sort((a, b) => Number(b.problem !== null) - Number(a.problem !== null));
  return {
    nowMs: member.options.runtime.wallMs(),
    backups: failedFirst.slice(0, rowsShownMax),
    backupsLeftOut: Math.max(0, rows.size - rowsShownMax),
  };
}
