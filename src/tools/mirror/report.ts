import { SkerryError } from '../../client/index.js';
import { type MirrorReport, mirrorReportPrefix, readMirrorReport } from '../../model/mirror_report.js';
import { type MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import type { BackupCluster } from '../backup/backup_cluster.js';

/** Reports the progress of a standby to its cluster, for the metrics and health checks. */

interface ReportOptions {
  readonly cluster: Pick<BackupCluster, 'meta'>;
  /** The name of the standby keyspace. */
  readonly name: string;
  readonly log: (text: string) => void;
}

/** The standby's cluster cannot see the frozen source, so the promotion and the mirror report it. */
export const switchoverProblem =
  'a switchover has not finished, and the source may reject writes: repeat `skerry mirror promote`';

export function toReport(keyspaceId: number, record: MirrorRecord, problem: string | null = null): MirrorReport {
  return { keyspaceId, completeAtMs: record.role === MirrorRole.STANDBY ? record.completeAtMs : null, problem };
}

/** Stores a report, or with null removes it. Only monitoring needs it, so a failure is just logged. */
export async function saveReport(
  { cluster: { meta }, name, log }: ReportOptions,
  report: MirrorReport | null,
): Promise<void> {
  const key = mirrorReportPrefix + name;
  try {
    await (report === null ? meta.delete(key) : meta.set(key, JSON.stringify(report)));
  } catch (error) {
    if (!(error instanceof SkerryError)) throw error;
    log(`could not update the metrics of keyspace ${name} in its cluster: ${error.message}`);
  }
}

/** Returns the problem in the last report on the standby, or null. @throws SkerryError */
export async function readProblem({ cluster, name }: ReportOptions, keyspaceId: number): Promise<string | null> {
  const entry = await cluster.meta.get(mirrorReportPrefix + name);
  const report = entry === null ? null : readMirrorReport(entry.value);
  return report?.keyspaceId === keyspaceId ? report.problem : null;
}
