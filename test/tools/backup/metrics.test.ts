import t from 'tap';
import { placementRegistry } from '../../../placement/placement_metrics.js';
import { archiveReportPrefix, backupReportPrefix } from '../../../src/model/backup_report.js';
import { ScriptedCluster } from '../../placement/support/scripted_cluster.js';

t.test('metrics show the age of the last successful backup and the lag of the archive', async (t) => {
  const { group } = await ScriptedCluster.start(1);
  const member = group.memberOf(group.leader);
  const meta = await group.meta();
  const nowMs = member.options.runtime.wallMs();
  for (const [key, report] of [
    [`${backupReportPrefix}/failing`, { endedAtMs: nowMs, problem: 'full', succeededAtMs: nowMs - 500_000 }],
    [`${backupReportPrefix}/old-release`, { endedAtMs: nowMs - 900_000, problem: null }],
    [`${backupReportPrefix}/never`, { endedAtMs: nowMs, problem: 'full', succeededAtMs: 0 }],
    [`${archiveReportPrefix}s3://bucket`, { archivedToMs: nowMs - 100_000 }],
    [`${archiveReportPrefix}/invalid`, null],
  ] as const) {
    await group.clock.resolve(meta.set(key, JSON.stringify(report)));
  }
  await group.clock.advance(100_000);
  const page = await placementRegistry(member).metrics();
  const samples = [...page.matchAll(/^skerry_placement_(\w+)\{destination="(.*)"\} (.*)$/gm)];
  t.strictSame(
    samples.map(([, name, destination, seconds]) => [name, destination, Math.round(Number(seconds) / 100) * 100]),
    [
      ['backup_timestamp_seconds', '/failing', Math.round(nowMs / 100_000) * 100 - 500],
      ['backup_timestamp_seconds', '/old-release', Math.round(nowMs / 100_000) * 100 - 900],
      ['backup_age_seconds', '/failing', 600],
      ['backup_age_seconds', '/old-release', 1000],
      ['archive_lag_seconds', 's3://bucket', 200],
    ],
  );
});
