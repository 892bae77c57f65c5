import t from 'tap';
import { placementRegistry } from '../../../placement/placement_metrics.js';
import { archiveReportPrefix, backupReportPrefix } from '../../../src/model/backup_report.js';
import { mirrorReportPrefix } from '../../../src/model/mirror_report.js';
import { ScriptedCluster } from '../../placement/support/scripted_cluster.js';

t.test('the lag of a standby grows without its mirror, and a copy has none', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  const { group } = cluster;
  const member = group.memberOf(group.leader);
  const [admin, meta] = [await group.admin(), await group.meta()];
  const nowMs = member.options.runtime.wallMs();
  for (const [name, report] of [
    ['following', { completeAtMs: nowMs - 100_000 }],
    ['copying', { completeAtMs: null }],
    ['recreated', { completeAtMs: nowMs, keyspaceId: 99 }],
    ['invalid', { completeAtMs: 'never' }],
    ['negative', { completeAtMs: -1e20 }],
    ['distant', { completeAtMs: 1e20 }],
  ] as const) {
    const { keyspaceId } = await group.clock.resolve(admin.createKeyspace(name));
    await group.clock.resolve(
      meta.set(mirrorReportPrefix + name, JSON.stringify({ keyspaceId, problem: null, ...report })),
    );
  }
  for (const timeMs of ['-1e20', '1e20', '1e999']) {
    const times = `"endedAtMs":${timeMs},"succeededAtMs":${timeMs},"archivedToMs":${timeMs}`;
    for (const prefix of [backupReportPrefix, archiveReportPrefix])
      await group.clock.resolve(meta.set(prefix + timeMs, `{${times},"problem":"failed"}`));
  }
  await group.clock.advance(100_000);
  const status = await group.clock.resolve(admin.clusterStatus());
  t.equal(status.mirrors.length, 2, 'reports with impossible times are ignored');
  t.notMatch(JSON.stringify(status), /1e20|1e999/);
  const page = await placementRegistry(member).metrics();
  t.notMatch(page, /destination=/);
  const samples = [...page.matchAll(/^skerry_placement_mirror_(\w+)\{keyspace="(.*)"\} (.*)$/gm)];
  t.strictSame(
    samples.map(([, name, keyspace, value]) => [name, keyspace, Number(Number(value).toPrecision(1))]),
    [
      ['lag_seconds', 'following', 200],
      ['incomplete', 'copying', 1],
      ['incomplete', 'following', 0],
    ],
  );
});
