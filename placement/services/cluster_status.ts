import { plural } from '../../src/base/plural.js';
import type { GetClusterStatusResponse, HealthWarning } from '../../src/net/gen/skerry/v1/admin.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { listedIssuesMax } from '../limits.js';
import type { PlacementMember } from '../group/placement_member.js';
import { describeBlockingReason } from '../planning/blocking_reason.js';
import { differenceLine } from '../scrub/verdict.js';
import { describeSlowMark } from '../state/slow_marks.js';
import { backupReports, isBeingRestored } from '../view/backup_reports.js';
import { findFrozenIssues, findMirrorWarnings, listMirrors } from '../view/mirror_reports.js';
import { countUnhealthyShards, type UnhealthyShards } from '../view/shard_health.js';
import { keyspaceToWire, storeToWire } from './convert.js';
import { findLimitWarnings } from './limits_service.js';
import { findLinkIssues } from './link_issues.js';
import { findMachineWarnings } from './machine_warnings.js';
import type { ClockReport, LinkReport } from '../../src/net/gen/skerry/v1/placement.js';
import { findPauseWarnings } from './settings_service.js';
import { findZoneWarnings } from './zone_warnings.js';

/** A problem in the cluster. A drain is not a problem in itself, but its blocked shards are. */
export interface HealthIssue {
  readonly text: string;
  /** A command that fixes the problem or shows more details. */
  readonly command: string;
}

/** Builds the cluster's status summary. Without `work`, it uses only the replicated state. */
export function clusterStatus(
  member: PlacementMember,
  work: LeaderWork | null,
): Omit<GetClusterStatusResponse, 'error'> {
  const { state } = member;
  const view = work?.view ?? null;
  const { issues, withoutLeader, underReplicated } = examineCluster(member, work);
  return {
    clusterId: state.clusterId,
    members: [...member.members()],
    leaderId: member.leaderId(),
    stores: [...state.stores.all()].map((store) => storeToWire(store, state, view)),
    keyspaces: [...state.keyspaces.all()].filter((k) => k.phase !== 'planning').map(keyspaceToWire),
    shards: state.shards.size,
    shardsWithoutLeader: withoutLeader,
    shardsUnderReplicated: underReplicated,
    operatorsRunning: work?.planner.table.size ?? 0,
    findings: issues.map(({ text }) => text),
    cures: issues.map(({ command }) => command),
    insecure: member.options.insecure ?? false,
    storesUnheard: work !== null && !work.view.isWarmedUp(),
    clusterVersion: state.clusterVersion,
    versionHeld: state.isVersionHeld,
    versionBlockers: [...member.versionBlockers],
    warnings: findWarnings(member, work),
    mirrors: listMirrors(state, view, member.options.runtime.wallMs()),
  };
}

/** Finds the risks that do not make the cluster unhealthy. */
export function findWarnings({ state, options }: PlacementMember, work: LeaderWork | null): HealthWarning[] {
  return [
    ...findMachineWarnings(state),
    ...findMirrorWarnings(listMirrors(state, work?.view ?? null, options.runtime.wallMs())),
    ...(work === null
      ? []
      : [
          ...findPauseWarnings(work),
          ...findProbationWarnings(work),
          ...findZoneWarnings(work.view),
          ...findLimitWarnings(work),
          ...findOrphanWarnings(work),
        ]),
  ];
}

function findProbationWarnings({ view: { slowStores } }: LeaderWork): HealthWarning[] {
  return slowStores
    .list()
    .filter(({ storeId }) => slowStores.isOnProbation(storeId))
    .map((mark) => ({
      problem: `store ${mark.storeId} was slow (${mark.cause}), and stays marked until it has been stable for a while`,
      command: `skerry events --store ${mark.storeId}`,
    }));
}

function findOrphanWarnings({ orphans, view }: LeaderWork): HealthWarning[] {
  const { keyspaceIds, storeIds } = orphans.list(view.state);
  if (keyspaceIds.length === 0) return [];
  const list = (ids: readonly number[]): string =>
    ids.slice(0, listedIssuesMax).join(', ') + (ids.length > listedIssuesMax ? ', ...' : '');
  const problem =
    `orphaned replicas on store ${list(storeIds)} belong to keyspace ${list(keyspaceIds)}, which the recovery ` +
    'of placement did not find: to read their entries, stop placement and recover it again with all stores running';
  return [{ problem, command: 'skerry recover placement plan --config placement.yaml' }];
}

/** Checks every shard and every store for health issues. */
export function examineCluster(
  member: PlacementMember,
  work: LeaderWork | null,
): UnhealthyShards & { readonly issues: readonly HealthIssue[] } {
  const counts = work === null ? countLeaderless(member) : countUnhealthyShards(work.view);
  const blocked: HealthIssue[] = [];
  for (const shard of member.state.shards.all()) {
    if (work === null) break;
    const found = work.planner.blocked.get(shard.shardId);
    // A throttled repair is not an issue, because it will start eventually.
    if (found === undefined || found.blocker.kind === 'limit') continue;
    const reason = `${found.desired.reason}; ${describeBlockingReason(found.blocker, work.view.nowMs)}`;
    blocked.push({ text: `shard ${shard.shardId}: ${reason}`, command: `skerry shard why ${shard.shardId}` });
  }
  return { ...counts, issues: findHealthIssues(member, work, counts, blocked) };
}

/** A member that does not lead can only count the shards for which it knows no leader. */
function countLeaderless({ state, leaders }: PlacementMember): UnhealthyShards {
  const leaderless = [...state.shards.all()].filter(
    ({ shardId }) => (leaders.get(shardId)?.leaderReplicaId ?? 0) === 0,
  );
  return { withoutLeader: leaderless.length, underReplicated: 0 };
}

function findHealthIssues(
  member: PlacementMember,
  work: LeaderWork | null,
  counts: UnhealthyShards,
  blocked: readonly HealthIssue[],
): HealthIssue[] {
  const { state } = member;
  const found: HealthIssue[] = [
    ...findMemberIssues(member, work),
    ...findMissingStoreIssues(member, work),
    ...findSilentStoreIssues(member, work),
    ...(work === null ? [] : findLinkIssues(work.view).map(({ problem, command }) => ({ text: problem, command }))),
    ...findStoreIssues(member, work),
  ];
  const add = (text: string, command: string): void => void found.push({ text, command });
  for (const keyspace of state.keyspaces.all()) {
    if (keyspace.phase === 'creating') add(`keyspace ${keyspace.name} is still being created`, 'skerry shard list');
    if (isBeingRestored(state.metadata, keyspace)) {
      add(
        `keyspace ${keyspace.name} is being restored; if that was interrupted, run it again`,
        'skerry backup restore',
      );
    }
  }
  found.push(...findFrozenIssues(listMirrors(state, work?.view ?? null, member.options.runtime.wallMs())));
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
  if (counts.underReplicated > 0) {
    add(`${shards(counts.underReplicated)} fewer healthy voters than required`, 'skerry operator list');
  }
  const differences = [...(work?.scrubber.inconsistent.values() ?? [])].map((verdict): HealthIssue => ({
    text: differenceLine(verdict),
    command: `skerry shard verify ${verdict.shardId}`,
  }));
  found.push(...differences.slice(0, listedIssuesMax));
  if (differences.length > listedIssuesMax) {
    const more = plural(differences.length - listedIssuesMax, 'more shard has', 'more shards have');
    add(`${more} replicas that differ`, 'skerry shard verify --all');
  }
  found.push(...blocked.slice(0, listedIssuesMax));
  if (blocked.length > listedIssuesMax) {
    const more = plural(blocked.length - listedIssuesMax, 'more shard is', 'more shards are');
    add(`${more} waiting for repair`, 'skerry operator list');
  }
  return found;
}

function shards(count: number): string {
  return plural(count, 'shard has', 'shards have');
}

function expiry(server: string, expiresAtMs: number): HealthIssue {
  const at = new Date(expiresAtMs).toISOString();
  return { text: `the certificate of ${server} expires at ${at}: renew it`, command: 'skerry cert --hosts HOSTS' };
}

/** Finds issues of placement members. Without a leader, they reflect this member's view. */
function findMemberIssues(member: PlacementMember, work: LeaderWork | null): HealthIssue[] {
  const { memberId, transport } = member.options;
  const found: HealthIssue[] = [];
  const start = 'skerry-placement --config placement.yaml';
  if (work === null)
    found.push({ text: 'no placement leader is known, so store reports are unavailable', command: start });
  if (member.state.clusterId === 0) found.push({ text: 'the cluster is not bootstrapped', command: start });
  const expiresAtMs = member.options.certificateExpiresAtMs?.() ?? 0;
  if (expiresAtMs !== 0) found.push(expiry(`placement member ${memberId}`, expiresAtMs));
  for (const { memberId: id, address } of member.members()) {
    if (id === memberId || transport.isConnected(id)) continue;
    found.push({
      text: `placement member ${id} at ${address} does not respond: start it again, or check the network`,
      command: start,
    });
  }
  return found;
}

/** Finds the signs of a placement service that has lost its data and started a new cluster. */
function findMissingStoreIssues({ state, options }: PlacementMember, work: LeaderWork | null): HealthIssue[] {
  const found: HealthIssue[] = [];
  const foreign = work?.foreignStores.list(options.runtime.nowMs()) ?? [];
  for (const clusterId of [...new Set(foreign.map((store) => store.clusterId))].slice(0, listedIssuesMax)) {
    const addresses = foreign.filter((store) => store.clusterId === clusterId).map(({ address }) => address);
    const named = addresses.slice(0, listedIssuesMax).join(',');
    const problem =
      `stores of cluster ${clusterId} (${named}) are calling ` + `this placement service of cluster ${state.clusterId}`;
    found.push({
      text: `${problem}: correct their configuration or, if placement lost its data, stop it and recover it`,
      command: `skerry recover placement plan --config placement.yaml --stores ${named}`,
    });
  }
  if (state.clusterId !== 0 && [...state.stores.all()].every((store) => store.state === 'tombstone')) {
    found.push({ text: 'the cluster has no stores', command: 'skerry-store --config store.yaml' });
  }
  return found;
}

/** Finds the stores that do not report. They come first, because they cause issues of other stores. */
function findSilentStoreIssues({ state }: PlacementMember, work: LeaderWork | null): HealthIssue[] {
  if (work === null) return [];
  const { view } = work;
  const found: HealthIssue[] = [];
  for (const { storeId, address, state: phase } of state.stores.all()) {
    if (phase === 'tombstone') continue;
    const add = (text: string, command: string): void => void found.push({ text: `store ${storeId} ${text}`, command });
    // A disconnected store is not an issue if it holds no replicas and is being drained or is down.
    const isEmptyAndLeaving = state.shards.idsOn(storeId).size === 0 && (phase === 'draining' || view.isDown(storeId));
    if (!isEmptyAndLeaving && view.isWarmedUp() && !view.isReachable(storeId)) {
      const age = view.heartbeatAgeMs(storeId);
      const since = age < 0 ? 'not reported yet' : `not reported for ${Math.round(age / 1_000)} s`;
      const down = view.isDown(storeId) ? ', and is being replaced' : '';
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

function findStoreIssues({ state }: PlacementMember, work: LeaderWork | null): HealthIssue[] {
  if (work === null) return [];
  const { view } = work;
  const found: HealthIssue[] = [];
  const stores = state.stores.withoutTombstones();
  for (const { storeId, state: phase } of stores) {
    const add = (text: string, command: string): void => void found.push({ text: `store ${storeId} ${text}`, command });
    const report = view.report(storeId);
    if (report === undefined) continue;
    // A store in maintenance is normally stopped before its drain rate is known. Report one that keeps
    // running.
    const staysInMaintenance = phase === 'maintenance' && (work.drains.progress(storeId)?.perSecond ?? null) !== null;
    if (staysInMaintenance && view.isConnected(storeId)) {
      add('is in maintenance, so it gets no leaders or replicas', `skerry store drain ${storeId} --cancel`);
    }
    if (report.diskFull) add('has a full disk: delete data, or add a store', 'skerry kv delete --prefix PREFIX');
    if (report.diskStalled) add('has a disk that does not sync', `skerry store drain ${storeId}`);
    const mark = view.slowStores.isOnProbation(storeId) ? undefined : view.slowStores.get(storeId);
    if (mark !== undefined) add(`is marked as slow: it ${describeSlowMark(mark)}`, `skerry store drain ${storeId}`);
    const clockErrorS = view.clockErrorS(storeId);
    const isAhead = clockErrorS > 0 ? 'ahead of' : 'behind';
    if (clockErrorS !== 0) add(`has a clock that is ${Math.abs(clockErrorS)} s ${isAhead} the others`, 'timedatectl');
    if (report.clock !== undefined && view.isConnected(storeId)) {
      found.push(...findClockIssues(storeId, report.clock, reachesMajority(report.links, stores.length)));
    }
    if (report.certificateExpiresAtMs !== 0) found.push(expiry(`store ${storeId}`, report.certificateExpiresAtMs));
    const lostCount = report.quarantinedCount - report.contradicted.length;
    if (lostCount > 0) add(`has ${plural(lostCount, 'replica')} that lost data`, 'skerry operator list');
    const [first] = report.contradicted;
    if (first !== undefined) {
      const replicas = `${plural(report.contradicted.length, 'replica')} with a contradicting history`;
      const risk = 'which may have the only copy of acknowledged writes';
      add(`has ${replicas}, ${risk}: see docs/stores.md`, `skerry shard why ${first.shardId}`);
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
): HealthIssue[] {
  const found: HealthIssue[] = [];
  const seconds = (ms: number): number => Math.round(Math.abs(ms) / 1_000);
  if (jumpMs !== 0) {
    const jump = `the wall clock of store ${storeId} jumped ${seconds(jumpMs)} s ${jumpMs > 0 ? 'forward' : 'back'}`;
    const text = `${jump} and is not trusted: correct it, or accept it if the new time is correct`;
    found.push({ text, command: 'skerry cluster repair-time --accept-clocks' });
  }
  if (unverified && !hasMajority) {
    const text = `store ${storeId} rejects writes with an expiry until it is connected to a majority of the stores`;
    found.push({ text, command: 'skerry store list' });
  } else if (unverified) {
    const problem =
      `store ${storeId} rejects writes with an expiry ` + 'because no majority of the stores agrees on the time';
    found.push({ text: `${problem}: correct their clocks, or start the missing stores`, command: 'skerry store list' });
  }
  if (shardsAhead > 0) {
    const count = plural(shardsAhead, 'shard');
    const text =
      `store ${storeId} leads ${count} whose time is up ` + `to ${seconds(leadMsMax)} s ahead of the cluster time`;
    found.push({ text, command: 'skerry cluster repair-time' });
  }
  return found;
}
