import { formatDuration } from '../../src/base/duration_text.js';
import { plural } from '../../src/base/plural.js';
import type { GetClusterStatusResponse, HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { findSingleCopyWarnings } from '../leader/growth.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { listedIssuesMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { PlacementMember } from '../group/placement_member.js';
import { differenceLine } from '../scrub/verdict.js';
import { describeSlowMark, type SlowMark } from '../state/slow_marks.js';
import { backupReports } from '../view/backup_reports.js';
import { findDependentMachines, findSharedMachine } from '../view/failure_domains.js';
import { findFrozenIssues, findMirrorWarnings, listMirrors, type NamedMirror } from '../view/mirror_reports.js';
import type { UnhealthyShards } from '../view/shard_census.js';
import { keyspaceToWire, storeToWire } from './convert.js';
import { describeFullDisk } from './disk_health.js';
import { countKeptBytes } from '../view/store_space.js';
import { findLimitWarnings } from './limits_service.js';
import { findLinkIssues } from './link_issues.js';
import { findMachineWarnings } from './machine_warnings.js';
import { findFailingOperators, findHangingOperators } from './operator_issues.js';
import type { ClockReport, LinkReport } from '../../src/gen/skerry/v1/placement.js';
import {
  describeRepairs,
  findDrainedWarnings,
  forecastRepairs,
  type RepairOutlook,
  shortenList,
} from './repair_outlook.js';
import { findPauseWarnings } from './settings_service.js';
import { findZoneWarnings } from './zone_warnings.js';
import { findLabelWarnings } from '../leader/label_changes.js';
import { findBlockedIssues, findPolicyWarnings } from './policy_warnings.js';
import { formatSize } from '../../src/base/format_size.js';
import { listDrops } from '../state/drop_records.js';

/** The sums over all shards that the status needs. */
interface ShardCounts {
  readonly unhealthy: Readonly<UnhealthyShards>;
  readonly dependents: ReadonlyMap<string, number>;
}

/** The health of the cluster. `isKnown` is false while the leader lacks reports, or is still counting. */
export interface HealthSummary extends UnhealthyShards {
  readonly isKnown: boolean;
  /** The problems. A drain is not a problem in itself, but its blocked shards are. */
  readonly issues: readonly HealthWarning[];
  /** The risks that do not make the cluster unhealthy. */
  readonly warnings: HealthWarning[];
  readonly mirrors: NamedMirror[];
}

/** Builds the cluster's status summary. Without `work`, it uses only the replicated state. */
export function clusterStatus(
  member: PlacementMember,
  work: LeaderWork | null,
  { issues, warnings, mirrors, isKnown, withoutLeader, underReplicated }: HealthSummary,
): Omit<GetClusterStatusResponse, 'error'> {
  const { state } = member;
  const view = work?.view ?? null;
  return {
    clusterId: state.clusterId,
    members: [...member.members()],
    leaderId: member.leaderId(),
    stores: [...state.stores.all()].map((store) => storeToWire(store, state, view)),
    keyspaces: [...state.keyspaces.all(), ...state.keyspaces.reservations()]
      .filter((k) => k.phase !== 'planning')
      .map(keyspaceToWire),
    shards: state.shards.size,
    shardsWithoutLeader: withoutLeader,
    shardsUnderReplicated: underReplicated,
    operatorsRunning: work?.planner.table.size ?? 0,
    findings: issues.map(({ problem }) => problem),
    cures: issues.map(({ command }) => command),
    insecure: member.options.insecure ?? false,
    storesUnheard: !isKnown,
    clusterVersion: state.clusterVersion,
    versionHeld: state.isVersionHeld,
    versionBlockers: [...member.versionBlockers],
    warnings,
    mirrors,
  };
}

/** Examines the cluster with the leader's running totals. */
export function examineCluster(member: PlacementMember, work: LeaderWork): HealthSummary {
  work.monitor.refresh();
  return judgeHealth(member, work, work.view.census);
}

/** A member that does not lead has no totals. It can only count the shards for which it knows no leader. */
export function* examineWithoutLeader(member: PlacementMember): Steps<HealthSummary> {
  const { state, leaders } = member;
  const machines = new Map([...state.stores.all()].map((store) => [store.storeId, findSharedMachine(store)]));
  const unhealthy = { withoutLeader: 0, underReplicated: 0 };
  const dependents = new Map<string, number>();
  for (const shard of state.shards.all()) {
    if ((leaders.get(shard.shardId)?.leaderReplicaId ?? 0) === 0) unhealthy.withoutLeader++;
    for (const name of findDependentMachines(shard, (storeId) => machines.get(storeId) ?? null))
      dependents.set(name, (dependents.get(name) ?? 0) + 1);
    yield 1;
  }
  return judgeHealth(member, null, { unhealthy, dependents });
}

function judgeHealth(
  member: PlacementMember,
  work: LeaderWork | null,
  { unhealthy, dependents }: ShardCounts,
): HealthSummary {
  const { state, options } = member;
  const mirrors = listMirrors(state, work?.view ?? null, options.runtime.wallMs());
  const outlook = work && forecastRepairs(work);
  const warnings = [
    ...findSingleCopyWarnings(state, () => member.groupStatus().confState.voters.length),
    ...findMachineWarnings(state, dependents),
    ...findMirrorWarnings(mirrors),
    ...findReservationWarnings(member),
    ...(work === null || outlook === null
      ? []
      : [
          ...member.upgradeWarnings,
          ...findPauseWarnings(work),
          ...findDrainedWarnings(work.view, outlook),
          ...findSlowStoreWarnings(work),
          ...findLabelWarnings(work.events, state, options.runtime.wallMs()),
          ...findZoneWarnings(work.view),
          ...findPolicyWarnings(work.view, work.planner.blocked),
          ...findCapacityWarnings(work.view),
          ...findLimitWarnings(work),
          ...findOrphanWarnings(work),
          ...findDropWarnings(work),
          ...findFailingOperators(work.planner.table, work.view.nowMs, (id) => state.shards.get(id) !== undefined),
        ]),
  ];
  const issues = findHealthIssues(member, work, { ...unhealthy, outlook }, mirrors);
  return { ...unhealthy, isKnown: work?.view.isHealthKnown() ?? true, issues, warnings, mirrors };
}

/** A slow store makes the cluster unhealthy only while it leads shards. As a follower, it is a warning. */
function isSlowLeader(view: LeaderWork['view'], storeId: number): boolean {
  return !view.slowStores.isOnProbation(storeId) && view.leaders.countOn(storeId) > 0;
}

function describeSlowStore(mark: SlowMark): HealthWarning {
  return {
    problem: `store ${mark.storeId} is marked as slow: it ${describeSlowMark(mark)}`,
    command: `skerry store drain ${mark.storeId}`,
  };
}

function findSlowStoreWarnings({ view }: LeaderWork): HealthWarning[] {
  const marks = view.slowStores.list().filter(({ storeId }) => !isSlowLeader(view, storeId));
  return marks.map((mark) => {
    if (!view.slowStores.isOnProbation(mark.storeId)) return describeSlowStore(mark);
    return {
      problem: `store ${mark.storeId} was slow (${mark.cause}), and stays marked until it has been stable for a while`,
      command: `skerry events --store ${mark.storeId}`,
    };
  });
}

/** A restore that fails its checks leaves no keyspace that would explain why clients are rejected. */
function findReservationWarnings({ state }: PlacementMember): HealthWarning[] {
  const names = state.restores.listReservedNames();
  return names.slice(0, listedIssuesMax).map((name) => ({
    problem: `a restore has reserved the name ${name}, so its clients are rejected; if it failed, run it again`,
    command: 'skerry backup restore',
  }));
}

function findCapacityWarnings(view: LeaderWork['view']): HealthWarning[] {
  return view.state.stores.withoutTombstones().flatMap(({ storeId }) => {
    const report = view.report(storeId);
    if (report === undefined || view.isDown(storeId)) return [];
    const { usedBytes, capacityBytes } = report;
    if (capacityBytes === 0 || countKeptBytes(report) <= capacityBytes) return [];
    const use = `store ${storeId} uses ${formatSize(usedBytes)}, more than its capacity of ${formatSize(capacityBytes)}`;
    return { problem: `${use}: add a store, or raise capacity_bytes`, command: 'skerry store list' };
  });
}

function findOrphanWarnings({ orphans, view }: LeaderWork): HealthWarning[] {
  const { keyspaceIds, storeIds } = orphans.list(view.state);
  if (keyspaceIds.length === 0) return [];
  const problem =
    `orphaned replicas on store ${shortenList(storeIds)} belong to keyspace ${shortenList(keyspaceIds)}, which the recovery ` +
    'of placement did not find: to read their entries, stop placement and recover it again with all stores running';
  return [{ problem, command: 'skerry recover placement plan --config placement.yaml' }];
}

function findHealthIssues(
  member: PlacementMember,
  work: LeaderWork | null,
  counts: UnhealthyShards & { readonly outlook: RepairOutlook | null },
  mirrors: readonly NamedMirror[],
): HealthWarning[] {
  const { state } = member;
  const found: HealthWarning[] = [...findMemberIssues(member, work), ...findMissingStoreIssues(member)];
  if (work !== null) found.push(...findSilentStoreIssues(work), ...findLinkIssues(work.view), ...findStoreIssues(work));
  const add = (problem: string, command: string): void => void found.push({ problem, command });
  for (const keyspace of state.keyspaces.all()) {
    if (keyspace.phase === 'creating') add(`keyspace ${keyspace.name} is still being created`, 'skerry shard list');
    if (state.restores.hides(keyspace)) {
      add(
        `keyspace ${keyspace.name} is being restored; if that was interrupted, run it again`,
        'skerry backup restore',
      );
    }
  }
  found.push(...findFrozenIssues(mirrors));
  for (const { destination, report } of backupReports(state.metadata)) {
    if (report.problem === null) continue;
    const at = new Date(report.endedAtMs).toISOString();
    add(
      `the last backup to ${destination} failed at ${at}: ${report.problem}`,
      `skerry backup create --to ${destination}`,
    );
  }
  if (counts.withoutLeader > 0) {
    add(`${shards(counts.withoutLeader)} no reachable leader`, 'skerry store list');
  }
  if (counts.underReplicated > 0) found.push(describeUnderReplication(counts.underReplicated, work, counts.outlook));
  return work === null ? found : [...found, ...findShardIssues(work)];
}

function describeUnderReplication(
  count: number,
  work: LeaderWork | null,
  outlook: RepairOutlook | null,
): HealthWarning {
  const problem = `${shards(count)} fewer healthy voters than required`;
  if (work === null || outlook === null) return { problem, command: 'skerry store list' };
  const repairs = describeRepairs(work.view, outlook, count);
  if (repairs !== null) return { ...repairs, problem: `${problem}: ${repairs.problem}` };
  return { problem, command: suggestRepairCommand(work, work.view.census.firstUnderReplicated) };
}

/** Suggests a command that shows the repair of this shard. Other shards may be blocked or moving too. */
function suggestRepairCommand({ planner: { table } }: LeaderWork, shardId: number | undefined): string {
  if (shardId === undefined) return 'skerry shard list';
  return table.onShard(shardId) === undefined ? `skerry shard why ${shardId}` : 'skerry operator list';
}

/** Names the first few shards whose replicas differ or whose changes are blocked, and counts the others. */
function findShardIssues({
  view,
  scrubber: { inconsistent },
  planner: { blocked, table },
}: LeaderWork): HealthWarning[] {
  const found: HealthWarning[] = [];
  const add = (problem: string, command: string): void => void found.push({ problem, command });
  for (const verdict of inconsistent.values().take(listedIssuesMax))
    add(differenceLine(verdict), `skerry shard verify ${verdict.shardId}`);
  if (inconsistent.size > listedIssuesMax) {
    const more = plural(inconsistent.size - listedIssuesMax, 'more shard has', 'more shards have');
    add(`${more} replicas that differ`, 'skerry shard verify --all');
  }
  return [...found, ...findBlockedIssues(view, blocked), ...findHangingOperators(table, view.nowMs)];
}

function shards(count: number): string {
  return plural(count, 'shard has', 'shards have');
}

function expiry(server: string, expiresAtMs: number): HealthWarning {
  const at = new Date(expiresAtMs).toISOString();
  return { problem: `the certificate of ${server} expires at ${at}: renew it`, command: 'skerry cert --hosts HOSTS' };
}

/** Finds issues of placement members. Without a leader, they reflect this member's view. */
function findMemberIssues(member: PlacementMember, work: LeaderWork | null): HealthWarning[] {
  const { memberId, transport } = member.options;
  const found: HealthWarning[] = [];
  const start = 'skerry-placement --config placement.yaml';
  if (work === null)
    found.push({ problem: 'no placement leader is known, so store reports are unavailable', command: start });
  if (member.state.clusterId === 0) found.push({ problem: 'the cluster is not bootstrapped', command: start });
  const expiresAtMs = member.options.certificateExpiresAtMs?.() ?? 0;
  if (expiresAtMs !== 0) found.push(expiry(`placement member ${memberId}`, expiresAtMs));
  for (const { memberId: id, address } of member.members()) {
    if (id === memberId || transport.isConnected(id)) continue;
    found.push({
      problem: `placement member ${id} at ${address} does not respond: start it again, or check the network`,
      command: start,
    });
  }
  return found;
}

function findDropWarnings({ view, dropConfirmations }: LeaderWork): HealthWarning[] {
  const blocked = listDrops(view.state).filter(
    ({ keyspace, confirmedAtMs }) => confirmedAtMs === undefined && dropConfirmations.isBlocked(keyspace.keyspaceId),
  );
  return blocked
    .slice(0, listedIssuesMax)
    .map(({ keyspace }) => ({ problem: dropConfirmations.describeWait(keyspace), command: 'skerry store list' }));
}

/** Finds the signs of a placement service that has lost its data and started a new cluster. */
function findMissingStoreIssues({ state, options, foreignStores }: PlacementMember): HealthWarning[] {
  const found: HealthWarning[] = [];
  const foreign = foreignStores.list(state.clusterId, options.runtime.nowMs());
  for (const clusterId of [...new Set(foreign.map((store) => store.clusterId))].slice(0, listedIssuesMax)) {
    const addresses = foreign.filter((store) => store.clusterId === clusterId).map(({ address }) => address);
    const named = addresses.slice(0, listedIssuesMax).join(',');
    const problem =
      `stores of cluster ${clusterId} (${named}) are calling ` + `this placement service of cluster ${state.clusterId}`;
    found.push({
      problem: `${problem}: correct their configuration or, if placement lost its data, stop it and recover it`,
      command: `skerry recover placement plan --config placement.yaml --stores ${named}`,
    });
  }
  if (state.clusterId !== 0 && [...state.stores.all()].every((store) => store.state === 'tombstone')) {
    found.push({ problem: 'the cluster has no stores', command: 'skerry-store --config store.yaml' });
  }
  return found;
}

/** Finds the stores that do not report. They come first, because they cause issues of other stores. */
function findSilentStoreIssues({ view }: LeaderWork): HealthWarning[] {
  const { state } = view;
  const found: HealthWarning[] = [];
  for (const { storeId, address, state: phase } of state.stores.all()) {
    if (phase === 'tombstone') continue;
    const add = (text: string, command: string): void =>
      void found.push({ problem: `store ${storeId} ${text}`, command });
    // A disconnected store is not an issue if it holds no replicas and is being drained or is down.
    const isEmptyAndLeaving = state.shards.idsOn(storeId).size === 0 && (phase === 'draining' || view.isDown(storeId));
    if (!isEmptyAndLeaving && view.isWarmedUp() && !view.isReachable(storeId)) {
      const age = view.heartbeatAgeMs(storeId);
      const since = age < 0 ? 'not reported yet' : `not reported for ${formatDuration(age)}`;
      const down = view.isDown(storeId) ? ', and counts as down' : '';
      if (address === '') {
        // A store loses its address when one with another data directory registers there.
        const remedy = 'if its data is lost, drain it to rebuild its replicas now';
        add(`has ${since}${down}, and another store has its address: ${remedy}`, `skerry store drain ${storeId}`);
      } else if (view.links.isSeenAfter(storeId, view.nowMs - (age < 0 ? view.ageMs : age))) {
        const remedy = 'other stores are connected to it, so check its network to placement';
        add(`at ${address} has ${since}${down}: ${remedy}`, 'skerry placement member list');
      } else {
        add(
          `at ${address} has ${since}${down}: start it again, or check its network`,
          'skerry-store --config store.yaml',
        );
      }
    }
  }
  return found;
}

function findStoreIssues(work: LeaderWork): HealthWarning[] {
  const { view, monitor } = work;
  const { state } = view;
  const found: HealthWarning[] = [];
  const stores = state.stores.withoutTombstones();
  for (const { storeId, state: phase } of stores) {
    const add = (text: string, command: string): void =>
      void found.push({ problem: `store ${storeId} ${text}`, command });
    const report = view.report(storeId);
    if (report === undefined) continue;
    // A store that was lost and replaced never updates its last report, and has nothing left to repair.
    if (view.isDown(storeId) && state.shards.idsOn(storeId).size === 0 && report.contradicted.length === 0) continue;
    // A store in maintenance is normally stopped before its drain rate is known. Report one that keeps
    // running.
    const staysInMaintenance =
      phase === 'maintenance' && (monitor.drains.progress(storeId)?.perSecond ?? null) !== null;
    if (staysInMaintenance && view.isConnected(storeId)) {
      add('is in maintenance, so it gets no leaders or replicas', `skerry store drain ${storeId} --cancel`);
    }
    if (report.diskFull) {
      const { text, command } = describeFullDisk(report);
      add(text, command);
    }
    if (report.diskStalled) add('has a disk that does not sync', `skerry store drain ${storeId}`);
    const mark = view.slowStores.get(storeId);
    if (mark !== undefined && isSlowLeader(view, storeId)) found.push(describeSlowStore(mark));
    const clockErrorS = view.clockErrorS(storeId);
    const isAhead = clockErrorS > 0 ? 'ahead of' : 'behind';
    if (clockErrorS !== 0) add(`has a clock that is ${Math.abs(clockErrorS)} s ${isAhead} the others`, 'timedatectl');
    if (report.clock !== undefined && view.isConnected(storeId)) {
      found.push(...findClockIssues(storeId, report.clock, reachesMajority(report.links, stores.length)));
    }
    if (report.certificateExpiresAtMs !== 0) found.push(expiry(`store ${storeId}`, report.certificateExpiresAtMs));
    const lostCount = report.quarantinedCount - report.contradicted.length;
    if (lostCount > 0)
      add(
        `has ${plural(lostCount, 'replica')} that lost data`,
        suggestRepairCommand(work, report.quarantined[0]?.shardId),
      );
    const { displacedCount = 0 } = report;
    if (displacedCount > 0 && view.isConnected(storeId)) {
      const remedy = 'start the other stores of the shards that have no leader, or recover those shards';
      add(`has ${plural(displacedCount, 'displaced replica')} without rows: ${remedy}`, 'skerry shard list');
    }
    const [first] = report.contradicted;
    if (first !== undefined) {
      const replicas = `${plural(report.contradicted.length, 'replica')} with a contradicting history`;
      const risk = 'which may have the only copy of acknowledged writes';
      add(`has ${replicas}, ${risk}: see docs/store_failures.md`, `skerry shard why ${first.shardId}`);
    }
  }
  return found;
}

function reachesMajority(links: LinkReport | undefined, storeCount: number): boolean {
  return 2 * (links?.disconnectedStoreIds.length ?? 0) < storeCount;
}

function findClockIssues(
  storeId: number,
  { jumpMs, unverified, shardsAhead, leadMsMax }: ClockReport,
  hasMajority: boolean,
): HealthWarning[] {
  const found: HealthWarning[] = [];
  const seconds = (ms: number): number => Math.round(Math.abs(ms) / 1_000);
  if (jumpMs !== 0) {
    const jump = `the wall clock of store ${storeId} jumped ${seconds(jumpMs)} s ${jumpMs > 0 ? 'forward' : 'back'}`;
    const problem = `${jump} and is not trusted: correct it, or accept it if the new time is correct`;
    found.push({ problem, command: 'skerry cluster repair-time --accept-clocks' });
  }
  if (unverified && !hasMajority) {
    const problem = `store ${storeId} rejects writes with an expiry until it is connected to a majority of the stores`;
    found.push({ problem, command: 'skerry store list' });
  } else if (unverified) {
    const problem =
      `store ${storeId} rejects writes with an expiry ` + 'because no majority of the stores agrees on the time';
    found.push({
      problem: `${problem}: correct their clocks, or start the missing stores`,
      command: 'skerry store list',
    });
  }
  if (shardsAhead > 0) {
    const count = plural(shardsAhead, 'shard');
    const problem =
      `store ${storeId} leads ${count} whose time is up ` + `to ${seconds(leadMsMax)} s ahead of the cluster time`;
    found.push({ problem, command: 'skerry cluster repair-time' });
  }
  return found;
}
