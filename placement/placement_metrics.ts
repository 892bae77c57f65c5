import type { Registry } from '@prometheus-io/client';
import type { BackupReport } from '../src/model/backup_report.js';
import type { RequestCounts } from '../src/gen/skerry/v1/activity.js';
import type { KeyspaceLimitsStatus } from '../src/gen/skerry/v1/admin.js';
import { type AddMetric, type LabelledValues, type Meter, createMeter } from '../src/net/transport/port/metrics.js';
import { MirrorRole } from '../src/gen/skerry/v1/mirror.js';
import type { PlacementMember } from './group/placement_member.js';
import type { LeaderWork } from './leader/leader_work.js';
import { PacedRegistry } from './paced_registry.js';
import { archiveReports, backupReports } from './reports/backup_reports.js';
import { isFrozen, listMirrors, type NamedMirror } from './reports/mirror_reports.js';

/** Creates the member's metrics. Their values are computed at scrape time. */
export function placementRegistry(member: PlacementMember): Registry {
  const registry = new PacedRegistry(member.paced, () => member.leading?.monitor.refresh());
  const { counter, gauge } = createMeter(registry, 'skerry_placement');
  gauge('is_leader', '1 while this member leads.', () => (member.leading === null ? 0 : 1));
  gauge('term', 'Raft term of the placement group.', () => member.term);
  gauge('applied_index', 'Index of the last applied entry.', () => member.appliedIndex);
  gauge('cluster_version', 'The active cluster version.', () => member.state.clusterVersion.active);
  gauge('stores', 'Registered stores, tombstones included.', () => member.state.stores.size);
  gauge('keyspaces', 'Keyspaces.', () => member.state.keyspaces.size);
  gauge('shards', 'Shards.', () => member.state.shards.size);
  gauge('watchers', 'Open WatchRoutes streams.', () => member.feed.size);
  gauge('waiting_requests', 'Requests that wait for a condition.', () => member.waiters.size);
  gauge('proposals_in_flight', 'Proposals that wait for their commit.', () => member.proposer.pending);
  const leaderGauge = (name: string, help: string, value: (work: LeaderWork) => number): void =>
    gauge(name, `${help}; 0 unless this member leads.`, () => (member.leading === null ? 0 : value(member.leading)));
  leaderGauge('store_sessions', 'Open store sessions', ({ sessions }) => sessions.size);
  leaderGauge('operators_running', 'Operators in flight', ({ planner }) => planner.table.size);
  leaderGauge('shards_blocked', 'Shards whose repair is blocked', ({ planner }) => planner.blocked.size);
  leaderGauge('health_known', '1 once the stores have reported and all shards are counted', ({ view }) =>
    Number(view.isHealthKnown()),
  );
  // A new leader has no store reports yet, so it cannot tell which shards are unhealthy.
  leaderGauge('shards_without_leader', 'Shards that have no reachable leader', (work) =>
    work.view.wasHealthKnown() ? work.view.census.unhealthy.withoutLeader : 0,
  );
  leaderGauge('shards_under_replicated', 'Shards with fewer healthy voters than required', (work) =>
    work.view.wasHealthKnown() ? work.view.census.unhealthy.underReplicated : 0,
  );
  leaderGauge('quarantined_replicas', 'Corrupt or contradicted replicas that are waiting to be replaced', ({ view }) =>
    [...view.state.stores.all()].reduce((sum, { storeId }) => sum + (view.report(storeId)?.quarantinedCount ?? 0), 0),
  );
  leaderGauge('scrub_running', 'Shards whose replicas are being compared', ({ scrubber }) => scrubber.checksRunning);
  leaderGauge(
    'inconsistent_shards',
    'Shards whose replicas differed when they were last compared',
    ({ scrubber }) => scrubber.inconsistent.size,
  );
  const backups = (): BackupReport[] => [...backupReports(member.state.metadata)].map(({ report }) => report);
  gauge('backups_failed', 'Backup destinations whose most recent backup failed.', () => {
    return backups().filter(({ problem }) => problem !== null).length;
  });
  gauge(
    'backup_timestamp_seconds',
    'Unix time at which the last successful backup finished, by destination.',
    () =>
      [...backupReports(member.state.metadata)].flatMap(({ destination, report: { succeededAtMs } }) =>
        succeededAtMs === 0 ? [] : [[{ destination }, succeededAtMs / 1000] as const],
      ),
    ['destination'],
  );
  const age = (destination: string, timeMs: number): LabelledValues =>
    timeMs === 0 ? [] : [[{ destination }, Math.max(0, member.options.runtime.wallMs() - timeMs) / 1000]];
  gauge(
    'backup_age_seconds',
    'Time since the last successful backup finished, by destination.',
    () =>
      [...backupReports(member.state.metadata)].flatMap(({ destination, report }) =>
        age(destination, report.succeededAtMs),
      ),
    ['destination'],
  );
  gauge(
    'archive_lag_seconds',
    'Time since the latest point that a continuous backup can restore, by destination.',
    () =>
      [...archiveReports(member.state.metadata)].flatMap(({ destination, report }) =>
        age(destination, report.archivedToMs),
      ),
    ['destination'],
  );
  // Both counters restart at zero in each leadership term, like the counters of a restarted process.
  counter(
    'commands_dropped_total',
    'Commands dropped since this member became leader, because a store had no session or its queue was full.',
    () => member.leading?.sessions.dropped ?? 0,
  );
  counter(
    'shards_compared_total',
    'Shard consistency checks since this member became leader, by outcome.',
    () => Object.entries(member.leading?.scrubber.counts ?? {}).map(([outcome, count]) => [{ outcome }, count]),
    ['outcome'],
  );
  storeMetrics(createMeter(registry, 'skerry_placement'), member);
  keyspaceMetrics(createMeter(registry, 'skerry_placement'), member);
  limitMetrics(createMeter(registry, 'skerry_placement'), member);
  mirrorMetrics(createMeter(registry, 'skerry_placement'), member);
  return registry;
}

function storeMetrics({ gauge }: Meter, member: PlacementMember): void {
  gauge(
    'store_replicas',
    'Replicas by store and role. A leader also counts as a voter.',
    () => replicasByStore(member),
    ['store', 'role'],
  );
  gauge(
    'store_slow',
    '1 for each store that is marked as slow, by cause. Only the leader has these series.',
    () =>
      (member.leading?.view.slowStores.list() ?? []).map(({ storeId, cause }) => [
        { store: String(storeId), cause },
        1,
      ]),
    ['store', 'cause'],
  );
  gauge(
    'store_failed_links',
    'Running stores that cannot connect to a running store, by that store. Only the leader has these series.',
    () =>
      [...(member.leading?.view.links.broken ?? [])].map(([storeId, { length }]) => [
        { store: String(storeId) },
        length,
      ]),
    ['store'],
  );
}

/** Only the leader has these series. Its counters start at zero in each leadership term. */
function keyspaceMetrics({ counter, gauge }: Meter, member: PlacementMember): void {
  const add = (to: AddMetric, name: string, help: string, read: (work: LeaderWork, id: number) => number): void => {
    const values = (): LabelledValues => {
      const work = member.leading;
      if (work === null) return [];
      return [...member.state.keyspaces.all()].map((one) => [{ keyspace: one.name }, read(work, one.keyspaceId)]);
    };
    to(`keyspace_${name}`, help, values, ['keyspace']);
  };
  const size = (field: 'bytes' | 'keys', help: string): void =>
    add(gauge, field, help, ({ view }, id) => view.census.keyspace(id)[field]);
  size('bytes', 'Approximate size of a keyspace, counted once regardless of the replica count.');
  size('keys', 'Approximate number of keys in a keyspace.');
  add(gauge, 'shards', 'Shards of a keyspace.', ({ view }, id) => view.state.shards.countShards(id));
  const total = (name: string, field: keyof RequestCounts, help: string): void =>
    add(counter, `${name}_total`, help, ({ monitor }, id) => monitor.activity.keyspaceTotals.get(id)?.[field] ?? 0);
  total('reads', 'reads', 'Reads and scans of a keyspace.');
  total('writes', 'writes', 'Writes to a keyspace.');
  total('read_bytes', 'readBytes', 'Bytes read from a keyspace.');
  total('written_bytes', 'writtenBytes', 'Bytes written to a keyspace.');
  total('lock_waits', 'lockWaits', 'Requests to a keyspace that waited for a transaction.');
  total('conflicts', 'conflicts', 'Conflicts in a keyspace.');
}

/** Only the leader knows each keyspace's usage. A series is exported only for a limit that is set. */
function limitMetrics({ gauge }: Meter, member: PlacementMember): void {
  type Field = keyof KeyspaceLimitsStatus;
  const limitGauge = (name: string, help: string, limit: Field, field: Field): void => {
    const values = (): LabelledValues =>
      (member.leading?.allowances.limitedStatuses() ?? [])
        .filter((status) => status[limit] > 0)
        .map((status) => [{ keyspace: status.name }, status[field]]);
    gauge(name, help, values, ['keyspace']);
  };
  limitGauge('keyspace_quota_bytes', 'Storage quota of a keyspace.', 'storageBytes', 'storageBytes');
  limitGauge('keyspace_quota_used_bytes', 'Bytes that count towards the quota.', 'storageBytes', 'usedBytes');
  const rate = 'requestsPerSecond';
  limitGauge('keyspace_rate_limit', 'Requests per second that a keyspace may make.', rate, rate);
  limitGauge('keyspace_rate_used', 'Requests per second that count towards the limit.', rate, 'admittedPerSecond');
}

function replicasByStore({ state, leaders, leading }: PlacementMember): LabelledValues {
  return [...state.stores.all()].flatMap(({ storeId }): LabelledValues => {
    const learners = state.shards.countLearners(storeId);
    const store = String(storeId);
    return [
      [{ store, role: 'learner' }, learners],
      [{ store, role: 'voter' }, state.shards.idsOn(storeId).size - learners],
      [{ store, role: 'leader' }, leading?.view.countShownLeaders(storeId) ?? leaders.countOn(storeId)],
    ];
  });
}

/** The lag is computed at scrape time, so it keeps growing if a mirror stops reporting. */
function mirrorMetrics({ gauge }: Meter, member: PlacementMember): void {
  const define = (name: string, help: string, valueOf: (mirror: NamedMirror) => number | null): void =>
    gauge(
      name,
      help,
      () =>
        listMirrors(member.state, member.leading?.view ?? null, member.options.runtime.wallMs()).flatMap((mirror) => {
          const value = valueOf(mirror);
          return value === null ? [] : [[{ keyspace: mirror.keyspace }, value] as const];
        }),
      ['keyspace'],
    );
  define(
    'mirror_lag_seconds',
    'Time since the latest point up to which a standby keyspace is complete, by keyspace.',
    ({ lagMs }) => (lagMs === undefined ? null : lagMs / 1000),
  );
  define(
    'mirror_incomplete',
    '1 while a standby keyspace is being copied and cannot be read or promoted, by keyspace.',
    ({ role }) => (role === MirrorRole.COPYING ? 1 : role === MirrorRole.STANDBY ? 0 : null),
  );
  define(
    'keyspace_frozen',
    '1 while a keyspace rejects writes because a switchover or a promotion has not finished, by keyspace.',
    (mirror) => (isFrozen(mirror) ? 1 : null),
  );
}
