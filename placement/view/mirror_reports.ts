import { type MirrorReport, mirrorReportPrefix, readMirrorReport } from '../../src/model/mirror_report.js';
import type { HealthWarning } from '../../src/net/gen/skerry/v1/admin.js';
import { mirrorLagWarningMs } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';

/** Lists the reports that mirrors have written to the metadata table, for the keyspaces that still exist. */
export function mirrorReports({
  metadata,
  keyspaces,
}: ClusterState): { readonly keyspace: string; readonly report: MirrorReport }[] {
  return [...metadata.list(mirrorReportPrefix, '')].flatMap(({ key, value }) => {
    const keyspace = key.slice(mirrorReportPrefix.length);
    const report = readMirrorReport(value);
    return report !== null && keyspaces.get(report.keyspaceId)?.name === keyspace ? [{ keyspace, report }] : [];
  });
}

export function findMirrorWarnings(state: ClusterState, wallMs: number): HealthWarning[] {
  return mirrorReports(state).flatMap(({ keyspace, report }) => {
    const problem = describeProblem(report, wallMs);
    const command = `skerry mirror status --keyspace ${keyspace}`;
    return problem === null ? [] : [{ problem: `standby keyspace ${keyspace} ${problem}`, command }];
  });
}

function describeProblem({ completeAtMs, problem }: MirrorReport, wallMs: number): string | null {
  if (problem !== null) return `does not follow its source: ${problem}`;
  if (completeAtMs === null) return 'cannot be read or promoted until its copy is complete';
  const lagMs = wallMs - completeAtMs;
  return lagMs > mirrorLagWarningMs ? `is ${Math.floor(lagMs / 1000)} s behind its source` : null;
}
