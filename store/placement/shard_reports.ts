import type { Runtime } from '../../src/base/runtime.js';
import type { RangeSize } from '../../src/storage/engine.js';
import { MirrorRole } from '../../src/gen/skerry/v1/mirror.js';
import type {
  HeldReplica,
  ReplicaProgress,
  ShardReport,
  StoreSessionRequest,
} from '../../src/gen/skerry/v1/placement.js';
import type { Group, GroupStatus } from '../../src/consensus/host/host.js';
import { getEpoch } from '../shard/descriptor.js';
import {
  catchingUpShardsMax,
  pendingEntries,
  progressShardsMax,
  quarantinedReportedMax,
  replicaDownMs,
} from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import { initialPosition } from '../../src/model/initial_position.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { clockProblemMs } from '../clock/limits.js';
import { ShardLoads } from './shard_loads.js';
import type { SnapshotStatus } from '../../src/consensus/host/snapshots/snapshot_meter.js';

/** How much a shard's size must change to be reported again. */
const sizeChangeRatio = 0.1;
/**
 * A smaller change is reported only once the size is stable. A small shard that is written all the time thus
 * causes few reports, and one that holds a few keys is not shown as empty.
 */
const sizeChangeMin: ShardSize = { bytes: 16 * 1024, keys: 10 };
const stableSizeChangeMin: ShardSize = { bytes: 0, keys: 0 };

/** A snapshot that makes progress is reported at this interval, in milliseconds. */
const snapshotReportMs = 500;

type MeasuredProgress = ReplicaProgress & { readonly snapshot?: SnapshotStatus | undefined };
type MeasuredReport = Omit<ShardReport, 'progress'> & { readonly progress: MeasuredProgress[] };

type ShardSize = Pick<RangeSize, 'bytes' | 'keys'>;

/**
 * Decides which shards to report to placement. Each shard that this store leads is reported once per session,
 * and then only when its descriptor, term, size, load, mirror role or replica health changes, or while it
 * sends a snapshot. Match indexes are included but never trigger a report.
 */
export class ShardReports {
  readonly #replicas: Replicas;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #dirty = new Set<number>();
  /** What was reported last, by shard. */
  readonly #reported = new Map<number, { readonly print: string; readonly size: ShardSize | undefined }>();
  /** Shards that this session has not mentioned yet. Placement may still list this store as their leader. */
  readonly #unreported = new Set<number>();
  /** The last size of each shard, and the version of the shard's epoch when it was measured. */
  readonly #sizes = new Map<number, { readonly size: ShardSize; readonly version: number }>();
  readonly #loads: ShardLoads;
  /** When each unresponsive replica stopped responding, by shard and replica. */
  readonly #silent = new Map<number, Map<number, number>>();
  #cursor: IterableIterator<ShardStateMachine> | null = null;
  /**
   * Shards that are checked at the short interval. A move waits for the report that a lagging replica has
   * caught up. A silent replica may be healthy, if each report comes just after its activity flag is reset.
   */
  readonly #catchingUp = new Set<number>();

  constructor(replicas: Replicas, runtime: Pick<Runtime, 'nowMs'>) {
    this.#replicas = replicas;
    this.#runtime = runtime;
    this.#loads = new ShardLoads(runtime);
  }

  /** True when there may be something to report. */
  get pending(): boolean {
    return this.#dirty.size > 0;
  }

  changed(shardId: number): void {
    this.#dirty.add(shardId);
  }

  /** Whether this store leads the shard and has not reported that yet. */
  isNewlyLed(shardId: number): boolean {
    return !this.#reported.has(shardId) && this.#replicas.group(shardId)?.isLeader() === true;
  }

  setSize(shardId: number, size: ShardSize): void {
    const previous = this.#sizes.get(shardId)?.size;
    const isStable = previous?.bytes === size.bytes && previous.keys === size.keys;
    this.#storeSize(shardId, size);
    const known = this.#reported.get(shardId)?.size;
    if (known === undefined || changedSignificantly(known, size)) this.#dirty.add(shardId);
    else if (isStable && changedSignificantly(known, size, stableSizeChangeMin)) this.#forceSizeReport(shardId);
  }

  /** Like setSize(), for a shard whose size counts towards a quota. Any change is reported. */
  setQuotaSize(shardId: number, size: ShardSize): void {
    this.#storeSize(shardId, size);
    if (this.#reported.get(shardId)?.size?.bytes !== size.bytes) this.#forceSizeReport(shardId);
  }

  /** Called for a new session, in which every shard that this store leads must be reported again. */
  reset(): void {
    this.#reported.clear();
    for (const { shardId } of this.held()) {
      this.#dirty.add(shardId);
      this.#unreported.add(shardId);
    }
  }

  /** All replicas on disk, for the first frames of a session. */
  held(): HeldReplica[] {
    return [...this.#replicas.machines(), ...this.#replicas.quarantined()].map(heldReplica);
  }

  /** The replicas that lost data, up to the limit per report. The others follow once these are replaced. */
  quarantined(): HeldReplica[] {
    const { quarantines } = this.#replicas;
    const lost = [...this.#replicas.impaired()]
      .filter((one) => !quarantines.isContradicted(one.replicaId))
      .map(heldReplica);
    const early = [...this.#replicas.arrivals.destroyedTooEarly()].map((one) => ({
      ...one,
      epoch: undefined,
      keyspaceId: 0,
    }));
    return [...lost, ...early].slice(0, quarantinedReportedMax);
  }

  /** These are not among quarantined(), because placement replaces those, and so would delete their data. */
  contradicted(): HeldReplica[] {
    const { quarantines } = this.#replicas;
    const kept = [...this.#replicas.quarantined()].filter(({ replicaId }) => quarantines.isContradicted(replicaId));
    return kept.slice(0, quarantinedReportedMax).map(heldReplica);
  }

  /** Checks the progress and load of the next slice of led shards, and marks those that need a report. */
  checkProgress(): void {
    this.#cursor ??= this.#replicas.machines();
    for (let checked = 0; checked < progressShardsMax; checked++) {
      const next = this.#cursor.next();
      if (next.done === true) {
        this.#cursor = null;
        return;
      }
      const { shardId } = next.value;
      const group = this.#replicas.group(shardId);
      if (group?.isLeader() !== true) continue;
      this.#loads.sample(next.value, getEpoch(next.value.shard).version);
      const needsReport =
        this.#loads.hasChanged(shardId) ||
        this.#reported.get(shardId)?.print !== fingerprint(this.#report(next.value, group));
      if (needsReport) this.#dirty.add(shardId);
    }
  }

  /** Checks the progress of the shards with a lagging or silent replica. It is cheap when there are none. */
  checkCatchingUp(): void {
    let left = Math.min(this.#catchingUp.size, catchingUpShardsMax);
    for (const shardId of this.#catchingUp) {
      if (left-- === 0) break;
      this.#catchingUp.delete(shardId);
      const machine = this.#replicas.machine(shardId);
      const group = this.#replicas.group(shardId);
      if (machine === undefined || group?.isLeader() !== true) continue;
      const report = this.#report(machine, group);
      if (this.#reported.get(shardId)?.print !== fingerprint(report)) this.#dirty.add(shardId);
      else if (this.#isUnsettled(shardId, report)) this.#catchingUp.add(shardId);
    }
  }

  /** Whether a replica of the shard lags, or is silent but does not count as down yet. */
  #isUnsettled(shardId: number, { progress }: ShardReport): boolean {
    const silent = this.#silent.get(shardId);
    return progress.some(({ replicaId, pending, down }) => pending || (!down && silent?.has(replicaId) === true));
  }

  /** The changes since the last call, for at most `limit` shards. The rest stays pending. */
  take(limit: number): Pick<StoreSessionRequest, 'shards' | 'noLongerLed'> {
    const delta: ReturnType<ShardReports['take']> = { shards: [], noLongerLed: [] };
    const unsettled: number[] = [];
    for (const shardId of this.#dirty) {
      if (delta.shards.length + delta.noLongerLed.length >= limit) break;
      this.#dirty.delete(shardId);
      const machine = this.#replicas.machine(shardId);
      const group = this.#replicas.group(shardId);
      if (machine?.phase === 'normal' && group?.isLeader() === true) {
        // Placement destroys replicas that are no longer listed, so it must not learn of a configuration that
        // a power failure could undo.
        if (!group.isMembershipCommitted() || mayInheritChange(machine, group)) {
          unsettled.push(shardId);
          continue;
        }
        const report = this.#report(machine, group);
        const print = fingerprint(report);
        const size = this.#currentSize(machine);
        const known = this.#reported.get(shardId);
        const resized = size !== undefined && (known?.size === undefined || changedSignificantly(known.size, size));
        if (known?.print === print && !resized && !this.#loads.hasChanged(shardId)) continue;
        this.#reported.set(shardId, { print, size });
        this.#unreported.delete(shardId);
        if (this.#isUnsettled(shardId, report)) this.#catchingUp.add(shardId);
        else this.#catchingUp.delete(shardId);
        delta.shards.push({ ...report, ...this.#loads.report(shardId) });
      } else {
        // The size will be out of date by the time this store leads the shard again.
        this.#sizes.delete(shardId);
        this.#silent.delete(shardId);
        this.#loads.forget(shardId);
        if (this.#reported.delete(shardId) || this.#unreported.delete(shardId)) delta.noLongerLed.push(shardId);
      }
    }
    for (const shardId of unsettled) this.#dirty.add(shardId);
    return delta;
  }

  /** Whether the time of one of these shards is ahead, which the store's report counts. */
  isAnyAhead(reports: readonly ShardReport[]): boolean {
    return reports.some(({ shard }) => (this.#replicas.machine(shard?.shardId ?? 0)?.aheadMs() ?? 0) > clockProblemMs);
  }

  #storeSize(shardId: number, size: ShardSize): void {
    const machine = this.#replicas.machine(shardId);
    if (machine !== undefined) this.#sizes.set(shardId, { size, version: getEpoch(machine.shard).version });
  }

  #forceSizeReport(shardId: number): void {
    const known = this.#reported.get(shardId);
    if (known !== undefined) this.#reported.set(shardId, { ...known, size: undefined });
    this.#dirty.add(shardId);
  }

  /** Ignores a size from before a split or merge, because placement would split the shard again. */
  #currentSize({ shardId, shard }: ShardStateMachine): ShardSize | undefined {
    const measured = this.#sizes.get(shardId);
    return measured?.version === getEpoch(shard).version ? measured.size : undefined;
  }

  #report(machine: ShardStateMachine, group: Group): MeasuredReport {
    const status = group.status();
    const size = this.#currentSize(machine);
    const { mirror } = machine.state;
    return {
      mirror:
        mirror === null
          ? undefined
          : { role: mirror.record?.role ?? MirrorRole.UNSPECIFIED, peer: mirror.record?.peer },
      shard: machine.shard,
      leaderReplicaId: machine.replicaId,
      term: status.term,
      progress: this.#listProgress(status),
      approximateBytes: size?.bytes ?? 0,
      approximateKeys: size?.keys ?? 0,
      sizeKnown: size !== undefined,
      readsPerS: 0,
      writesPerS: 0,
    };
  }

  #listProgress(status: GroupStatus): MeasuredProgress[] {
    return status.progress.map(({ replicaId, match, next, state, recentActive, snapshot }) => ({
      replicaId,
      down: this.#silenceMs(status.groupId, replicaId, recentActive || replicaId === status.replicaId) >= replicaDownMs,
      pending:
        match === 0 ||
        state === 'snapshot' ||
        status.lastIndex - match > pendingEntries ||
        // A backlog of few entries can still be large. The leader has them all, even if it has not synced them yet.
        (replicaId !== status.replicaId && (state === 'replicate' ? next - 1 : match) < status.commit),
      matchIndex: match,
      ...(snapshot && { snapshot }),
    }));
  }

  /**
   * Returns how long a replica has been silent, in milliseconds. The Raft core resets its activity flags once
   * per election timeout, so only sustained silence is meaningful.
   */
  #silenceMs(shardId: number, replicaId: number, active: boolean): number {
    const silent = this.#silent.get(shardId);
    if (active) {
      silent?.delete(replicaId);
      if (silent?.size === 0) this.#silent.delete(shardId);
      return 0;
    }
    const nowMs = this.#runtime.nowMs();
    const sinceMs = silent?.get(replicaId);
    if (sinceMs !== undefined) return nowMs - sinceMs;
    this.#catchingUp.add(shardId);
    if (silent === undefined) this.#silent.set(shardId, new Map([[replicaId, nowMs]]));
    else silent.set(replicaId, nowMs);
    return 0;
  }
}

function heldReplica({ shardId, replicaId, shard }: ShardStateMachine): HeldReplica {
  return { shardId, replicaId, epoch: getEpoch(shard), keyspaceId: shard.keyspaceId };
}

/** A snapshot that takes less than one interval causes no reports of its own. */
function fingerprintSnapshot({ snapshot }: MeasuredProgress): string {
  if (snapshot === undefined) return '';
  const { activeMs, stalled, delivered, restarts } = snapshot;
  const intervals = Math.floor(activeMs / snapshotReportMs);
  return intervals === 0 && !stalled ? '' : [intervals, stalled, delivered, restarts].join('/');
}

function fingerprint(report: MeasuredReport): string {
  const { shard, term, progress, mirror } = report;
  const role =
    mirror === undefined ? '' : ` ${mirror.role} ${mirror.peer?.clusterId ?? 0}.${mirror.peer?.keyspaceId ?? 0}`;
  const health = progress
    .map((p) => `${p.replicaId}${p.down ? 'd' : ''}${p.pending ? `p${fingerprintSnapshot(p)}` : ''}`)
    .join();
  return `${shard?.epoch?.confVer ?? 0}.${shard?.epoch?.version ?? 0} ${term} ${health}${role}`;
}

/**
 * Whether a new leader may have applied a membership change that only a minority knows to be committed, such as
 * before a restart. The first entry of its own term carries that knowledge to the disks of a majority.
 */
function mayInheritChange({ shard, applied }: ShardStateMachine, group: Group): boolean {
  const mayHaveChanged = getEpoch(shard).confVer > 1 && applied.index > initialPosition.index;
  return mayHaveChanged && applied.term < group.status().term;
}

function changedSignificantly(known: ShardSize, now: ShardSize, changeMin: ShardSize = sizeChangeMin): boolean {
  const moved = (a: number, b: number, least: number): boolean =>
    Math.abs(a - b) > Math.max(least, sizeChangeRatio * Math.max(a, b));
  return moved(known.bytes, now.bytes, changeMin.bytes) || moved(known.keys, now.keys, changeMin.keys);
}
