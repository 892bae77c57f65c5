import { plural } from '../../src/base/plural.js';
import type { GetClusterStatusResponse, HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { findSingleCopyWarnings } from '../leader/growth.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { listedIssuesMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { PlacementMember } from '../group/placement_member.js';
import { differenceLine } from '../scrub/verdict.js';
import { backupReports } from './backup_reports.js';
import { findDependentMachines, findSharedMachine } from '../view/failure_domains.js';
import { findFrozenIssues, findMirrorWarnings, listMirrors, type NamedMirror } from './mirror_reports.js';
import type { UnhealthyShards } from '../view/shard_census.js';
import { keyspaceToWire, storeToWire } from '../calls/convert.js';
import { findLimitWarnings } from '../services/limits_service.js';
import { findLinkIssues } from './link_issues.js';
import { findMachineWarnings } from './machine_warnings.js';
import { findFailingOperators, findHangingOperators } from './operator_issues.js';
import { describeRepairs, findDrainedWarnings, forecastRepairs, type RepairOutlook } from './repair_outlook.js';
import { findPauseWarnings } from '../services/settings_service.js';
import {
  describeExpiry,
  findCapacityWarnings,
  findSilentStoreIssues,
  findSlowStoreWarnings,
  findStoreIssues,
  suggestRepairCommand,
} from './store_issues.js';
import { findZoneWarnings } from './zone_warnings.js';
import { findLabelWarnings } from '../monitor/label_changes.js';
import { findBlockedIssues, findPolicyWarnings } from './policy_warnings.js';
import { listDrops } from '../state/drop_records.js';
import { shortenList } from '../list_text.js';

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

/** A restore that fails its checks leaves no keyspace that would explain why clients are rejected. */
function findReservationWarnings({ state }: PlacementMember): HealthWarning[] {
  const names = state.restores.listReservedNames();
  return names.slice(0, listedIssuesMax).map((name) => ({
    problem: `a restore has reserved the name ${name}, so its clients are rejected; if it failed, run it again`,
    command: 'skerry backup restore',
  }));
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

/** Finds issues of placement members. Without a leader, they reflect this member's view. */
function findMemberIssues(member: PlacementMember, work: LeaderWork | null): HealthWarning[] {
  const { memberId, transport } = member.options;
  const found: HealthWarning[] = [];
  const start = 'skerry-placement --config placement.yaml';
  if (work === null)
    found.push({ problem: 'no placement leader is known, so store reports are unavailable', command: start });
  if (member.state.clusterId === 0) found.push({ problem: 'the cluster is not bootstrapped', command: start });
  const expiresAtMs = member.options.certificateExpiresAtMs?.() ?? 0;
  if (expiresAtMs !== 0) found.push(describeExpiry(`placement member ${memberId}`, expiresAtMs));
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
