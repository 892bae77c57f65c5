import { formatDuration } from '../../src/base/duration_text.js';
import { formatSize } from '../../src/base/format_size.js';
import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import type { ClockReport, LinkReport } from '../../src/gen/skerry/v1/placement.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { describeSlowMark, type SlowMark } from '../state/slow_marks.js';
import { countKeptBytes } from '../view/store_space.js';
import { describeFullDisk } from './disk_health.js';

/** Finds the stores that do not report. They come first, because they cause issues of other stores. */
export function findSilentStoreIssues({ view }: LeaderWork): HealthWarning[] {
  const { state } = view;
  const found: HealthWarning[] = [];
  for (const { storeId, address, state: phase } of view.isWarmedUp() ? state.stores.withoutTombstones() : []) {
    const add = (text: string, command: string): void =>
      void found.push({ problem: `store ${storeId} ${text}`, command });
    // A disconnected store is not an issue if it holds no replicas and is being drained or is down.
    const isEmptyAndLeaving = state.shards.idsOn(storeId).size === 0 && (phase === 'draining' || view.isDown(storeId));
    if (!isEmptyAndLeaving && !view.isReachable(storeId)) {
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

export function findStoreIssues(work: LeaderWork): HealthWarning[] {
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
    if (report.certificateExpiresAtMs !== 0)
      found.push(describeExpiry(`store ${storeId}`, report.certificateExpiresAtMs));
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

export function findSlowStoreWarnings({ view }: LeaderWork): HealthWarning[] {
  const marks = view.slowStores.list().filter(({ storeId }) => !isSlowLeader(view, storeId));
  return marks.map((mark) => {
    if (!view.slowStores.isOnProbation(mark.storeId)) return describeSlowStore(mark);
    return {
      problem: `store ${mark.storeId} was slow (${mark.cause}), and stays marked until it has been stable for a while`,
      command: `skerry events --store ${mark.storeId}`,
    };
  });
}

export function findCapacityWarnings(view: LeaderWork['view']): HealthWarning[] {
  return view.state.stores.withoutTombstones().flatMap(({ storeId }) => {
    const report = view.report(storeId);
    if (report === undefined || view.isDown(storeId)) return [];
    const { usedBytes, capacityBytes } = report;
    if (capacityBytes === 0 || countKeptBytes(report) <= capacityBytes) return [];
    const use = `store ${storeId} uses ${formatSize(usedBytes)}, more than its capacity of ${formatSize(capacityBytes)}`;
    return { problem: `${use}: add a store, or raise capacity_bytes`, command: 'skerry store list' };
  });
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

export function describeExpiry(server: string, expiresAtMs: number): HealthWarning {
  const at = new Date(expiresAtMs).toISOString();
  return { problem: `the certificate of ${server} expires at ${at}: renew it`, command: 'skerry cert --hosts HOSTS' };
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

/** Suggests a command that shows the repair of this shard. Other shards may be blocked or moving too. */
export function suggestRepairCommand({ planner: { table } }: LeaderWork, shardId: number | undefined): string {
  if (shardId === undefined) return 'skerry shard list';
  return table.onShard(shardId) === undefined ? `skerry shard why ${shardId}` : 'skerry operator list';
}
