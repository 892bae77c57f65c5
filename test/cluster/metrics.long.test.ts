import { readFileSync } from 'node:fs';
import { get } from 'node:http';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { SkerryClient } from '../../src/client/index.js';
import { clusterFor, eventually } from './support.js';

/** The store metrics that administrators depend on. Their names are stable. */
const storeMetrics = [
  ...[
    'proposals_total',
    'entries_proposed_total',
    'entries_committed_total',
    'entries_applied_total',
    'apply_batches_total',
    'turns_total',
  ],
  ...[
    'writes_total',
    'reads_total',
    'follower_reads_total',
    'stale_reads_total',
    'bounded_reads_total',
    'scans_total',
    'forwards_total',
  ],
  ...['read_points_total', 'read_points_by_lease_total', 'read_points_by_round_total', 'read_rounds_total'],
  ...['raftlog_syncs_total', 'raftlog_entries_total', 'raftlog_written_bytes_total'],
  ...['raftlog_sync_seconds', 'raftlog_batch_bytes', 'raftlog_disk_bytes', 'raftlog_live_bytes'],
  ...['transport_frames_sent_total', 'transport_frames_received_total', 'transport_messages_sent_total'],
  ...['transport_sent_bytes_total', 'transport_received_bytes_total', 'transport_messages_dropped_total'],
  ...['beats_sent_total', 'shards_awake', 'shards_hibernating', 'hibernations_total', 'wakes_total'],
  ...['groups', 'leaders', 'elections_started_total', 'snapshots_sent_total', 'snapshots_received_total'],
  ...['event_loop_lag_seconds', 'operations_in_flight', 'operations_in_flight_bytes', 'engine_write_backlog_bytes'],
  ...['busy_rejections_total', 'admission_refusals_total', 'deadlines_expired_total', 'raft_messages_dropped_total'],
  ...['disk_live_bytes', 'disk_dead_bytes', 'disk_pinned_bytes', 'disk_reserved_bytes'],
  ...['disk_total_bytes', 'disk_free_bytes', 'disk_used_bytes', 'write_seconds', 'build_info'],
  ...['engine_compaction_debt_bytes', 'engine_level0_files', 'memory_account_bytes'],
  ...['disk_stalled', 'disk_full', 'placement_session_up', 'quarantined_replicas'],
  ...['read_seconds', 'lock_wait_seconds', 'conflicts_total', 'slow_requests_total', 'request_errors_total'],
];

const placementMetrics = [
  ...['is_leader', 'term', 'applied_index', 'stores', 'shards', 'store_sessions', 'store_replicas'],
  ...['operators_running', 'shards_blocked', 'commands_dropped_total', 'shards_compared_total'],
  ...['shards_without_leader', 'shards_under_replicated', 'keyspace_bytes', 'keyspace_reads_total'],
];

/** Maps the metric families on a metrics page to their types. */
function families(page: string): Map<string, string> {
  return new Map([...page.matchAll(/^# TYPE (\S+) (\S+)$/gm)].map((match) => [match[1] ?? '', match[2] ?? '']));
}

function fetchPage(address: string | undefined): Promise<string> {
  return new Promise((resolve, reject) => {
    get(`http://${address ?? ''}/metrics`, (response) => {
      let text = '';
      response.setEncoding('utf8');
      response.on('data', (chunk: string) => (text += chunk));
      response.on('end', () => resolve(text));
    }).on('error', reject);
  });
}

function sampleOf(page: string, name: string): number {
  const line = page.split('\n').find((l) => l.startsWith(`${name} `) || l.startsWith(`${name}{`));
  return Number(line?.slice(line.lastIndexOf(' ') + 1) ?? NaN);
}

/** Names of metrics in a PromQL expression. `skerry_cluster` is a label that Prometheus adds to a target. */
function namesIn(expression: string): string[] {
  return (expression.match(/\b(?!skerry_cluster\b)(?:skerry|process|nodejs)_[a-z0-9_]+/g) ?? []).map((name) =>
    name.replace(/(?<=_seconds|_bytes)_(bucket|sum|count)$/, ''),
  );
}

t.test('stores and placement members export the required metrics and follow the Prometheus conventions', async (t) => {
  const cluster = await clusterFor(t, {
    stores: 3,
    storeFlags: ['--memory-bytes', '1GiB', '--raft-cache-bytes', '1MiB'],
    placementFlags: ['--store-disconnect-ms', '3000'],
  });
  await cluster.createKeyspace('default', { shards: 6 });
  const client = await SkerryClient.connect({ placement: cluster.placement, timeoutMs: 60_000 });
  for (let i = 0; i < 32; i++) await client.set(`key-${i}`, 'value');
  for (let i = 0; i < 32; i++) await client.get(`key-${i}`);
  await client.compareAndSwap('key-0', 'another value', 'new');
  client.close();
  // The pages are scraped at different times, so during a leader change a shard may have two leaders or none.
  const stores = await eventually('every shard is led once', async () => {
    const pages = await Promise.all(cluster.stores.map((store) => fetchPage(store.ready.metrics)));
    return pages.reduce((total, page) => total + sampleOf(page, 'skerry_leaders'), 0) === 6 ? pages : null;
  });
  const store = stores[0] ?? '';
  const placement = await fetchPage(cluster.placements[0]?.ready.metrics);
  const all = new Map([...families(store), ...families(placement)]);

  for (const name of storeMetrics) t.ok(families(store).has(`skerry_${name}`), `a store has skerry_${name}`);
  for (const name of placementMetrics) {
    t.ok(families(placement).has(`skerry_placement_${name}`), `a placement member has skerry_placement_${name}`);
  }
  const ours = [...all].filter(([name]) => name.startsWith('skerry_'));
  for (const [name, type] of ours) {
    t.equal(name.endsWith('_total'), type === 'counter', `${name} is a ${type}`);
    t.notMatch(name, /_(ms|us|millis|milliseconds|kb|mb|kib|mib|percent)(_|$)/, `${name} is in base units`);
  }
  const limitOf = (account: string): number => sampleOf(store, `skerry_memory_account_max_bytes{account="${account}"}`);
  t.strictSame(['total', 'block_cache', 'log_cache'].map(limitOf), [2 ** 30, 2 ** 27, 2 ** 20]);
  const sum = (name: string): number => stores.reduce((total, page) => total + sampleOf(page, name), 0);
  t.ok(sum('skerry_writes_total') >= 32, 'the writes were counted');
  t.equal(sum('skerry_write_seconds_count'), sum('skerry_writes_total'), 'each with the time that it took');
  t.ok(sum('skerry_reads_total') >= 32, 'and the reads');
  t.ok(sum('skerry_read_seconds_count') >= 32, 'the reads were timed');
  t.ok(sum('skerry_raftlog_syncs_total') > 0 && sum('skerry_entries_applied_total') > 0);
  t.equal(sum('skerry_leaders'), 6);
  t.ok(
    sum('skerry_entries_committed_total') >= sum('skerry_entries_applied_total'),
    'every applied entry was received first',
  );
  for (const page of stores) {
    const syncs = sampleOf(page, 'skerry_raftlog_syncs_total');
    t.equal(sampleOf(page, 'skerry_raftlog_sync_seconds_count'), syncs, 'every sync is in the histogram');
    t.equal(sampleOf(page, 'skerry_raftlog_sync_seconds_bucket{le="+Inf"}'), syncs);
    t.ok(sampleOf(page, 'skerry_raftlog_sync_seconds_sum') > 0);
    t.equal(sampleOf(page, 'skerry_raftlog_batch_bytes_sum'), sampleOf(page, 'skerry_raftlog_written_bytes_total'));
  }
  for (const page of stores) t.notMatch(page, /shard(_id)?="/, 'no metric has a shard label');

  const dashboard = JSON.parse(readFileSync(`${packageRoot}/deploy/grafana/skerry.json`, 'utf8')) as {
    readonly panels: readonly { readonly title: string; readonly targets?: readonly { readonly expr: string }[] }[];
  };
  const shown = dashboard.panels.flatMap((panel) => (panel.targets ?? []).flatMap((target) => namesIn(target.expr)));
  t.ok(shown.length > 30, 'the dashboard shows metrics');
  for (const name of new Set(shown)) t.ok(all.has(name), `the dashboard's ${name} exists`);
  const alerts = readFileSync(`${packageRoot}/deploy/prometheus/alerts.yml`, 'utf8');
  const watched = namesIn(alerts);
  t.ok(watched.length > 5, 'alerts watch metrics');
  for (const name of new Set(watched)) t.ok(all.has(name), `the alerts' ${name} exists`);

  const placementReaches = (name: string, holds: (value: number) => boolean): Promise<true> =>
    eventually(name, async () => {
      const page = await fetchPage(cluster.placements[0]?.ready.metrics);
      return holds(sampleOf(page, `skerry_placement_${name}`)) || null;
    });
  await placementReaches('keyspace_writes_total{keyspace="default"}', (writes) => writes >= 33);
  await placementReaches('keyspace_conflicts_total{keyspace="default"}', (conflicts) => conflicts >= 1);
  await placementReaches('keyspace_keys{keyspace="default"}', (keys) => keys > 0);
  await placementReaches('shards_under_replicated', (shards) => shards === 0);
  await cluster.stores[0]?.kill();
  await placementReaches('shards_under_replicated', (shards) => shards === 6);
  await cluster.stores[1]?.kill();
  await placementReaches('shards_without_leader', (shards) => shards === 6);
});
