import type { LogRecord, RaftLogStats } from '../../log/raft_log.js';
import type { HostLiveness } from '../liveness/host_liveness.js';
import { isRunning, type HostContext } from '../host_context.js';
import { compactionSliceGroupsMax, shortSpaceGraceMs } from '../limits.js';
import type { AnyPeer } from '../replica/peer.js';
import { isSnapshotCheaper } from '../turn/catch_up.js';

/**
 * Compacts the Raft log by discarding entries whose effects are durable in the engine (INV-22).
 *
 *     record applied indexes ─▶ one engine.sync() for all groups ─▶ compact records in one log write
 *
 * The compaction index never exceeds the index that was applied before the sync started. Two rules set it:
 *
 * - Age bounds the disk space. Only the oldest segment of the shared log can be freed, so whatever a group
 *   keeps there must be copied. All groups therefore discard their entries beyond a common horizon.
 * - The number of a group's entries bounds the memory of the index. A tail stays for lagging followers.
 *
 * Within limits, both retain the entries that a follower lacks, and those after a snapshot in flight. For an absent
 * follower they do so only while its entries cost less than a snapshot.
 */
export class Compactor {
  readonly #host: HostContext;
  readonly #liveness: HostLiveness;
  readonly #peers: ReadonlyMap<number, AnyPeer>;
  readonly #checkTicks: number;
  #running: Promise<void> | null = null;
  #checkedAddress: number;
  #shortOfSpaceAtMs = -Infinity;

  constructor(host: HostContext, liveness: HostLiveness, peers: ReadonlyMap<number, AnyPeer>) {
    this.#host = host;
    this.#liveness = liveness;
    this.#peers = peers;
    this.#checkedAddress = host.log.endAddress;
    this.#checkTicks = Math.max(1, Math.round(host.options.compaction.checkMs / host.options.tickMs));
  }

  tick(): void {
    const { log, tick, options } = this.#host;
    // The log reuses segments that are freed one by one, whereas it must fill new ones with zeros.
    const hasGrown = log.endAddress - this.#checkedAddress >= this.#horizonBytes() / options.compaction.horizonSegments;
    if (this.#running !== null || (tick % this.#checkTicks !== 0 && !hasGrown)) return;
    this.#checkedAddress = log.endAddress;
    this.#running = this.#run()
      .catch((error: unknown) => this.#host.fail(error))
      .finally(() => (this.#running = null));
  }

  /** Resolves once any running compaction has finished. */
  async close(): Promise<void> {
    await this.#running;
  }

  async #run(): Promise<void> {
    if (this.#host.diskSpaceLevel !== 'enough') {
      this.#shortOfSpaceAtMs = this.#host.runtime.nowMs();
      await this.#host.log.trim();
    }
    const candidates = await this.#candidates();
    if (candidates.size === 0 || !isRunning(this.#host)) return;
    await this.#host.engine.sync();
    if (!isRunning(this.#host)) return;
    const records: LogRecord[] = [];
    for (const [peer, index] of candidates) {
      // The group may have received a snapshot or been removed during the sync.
      if (peer.stopped || peer.storage.hasSnapshot || index < peer.log.firstIndex()) continue;
      const term = peer.log.term(index);
      if (typeof term !== 'number') continue;
      records.push({ kind: 'compact', groupId: peer.groupId, index, term });
    }
    if (records.length === 0) return;
    this.#host.counters.compactions += records.length;
    await this.#host.log.write(records);
  }

  /** Returns the groups worth compacting and their indexes. Yields to the event loop periodically. */
  async #candidates(): Promise<ReadonlyMap<AnyPeer, number>> {
    const found = new Map<AnyPeer, number>();
    const nowMs = this.#host.runtime.nowMs();
    const log = this.#host.log.stats();
    let seen = 0;
    for (const peer of [...this.#peers.values()]) {
      if (++seen % compactionSliceGroupsMax === 0) {
        await new Promise<void>((resolve) => this.#host.runtime.nextTurn(resolve));
        if (!isRunning(this.#host)) return new Map();
      }
      if (peer.stopped || peer.storage.hasSnapshot) continue;
      const index = this.#compactIndex(peer, nowMs, log);
      if (index >= peer.log.firstIndex()) found.set(peer, index);
    }
    return found;
  }

  /** Returns the index to compact up to (INV-22). A value below the log's first index means no compaction. */
  #compactIndex(peer: AnyPeer, nowMs: number, log: RaftLogStats): number {
    const options = this.#host.options.compaction;
    // A leader may have applied entries that its log has not synced, or not even accepted (INV-28).
    const applied = Math.min(peer.appliedIndex, peer.core.stableIndex, peer.log.lastIndex());
    if (log.underPressure) return applied;
    const aged = Math.min(applied, peer.log.lastIndexBefore(this.#host.log.endAddress - this.#horizonBytes()));
    const wanted = Math.max(aged, this.#indexBeforeTail(peer, applied, nowMs));
    if (wanted < peer.log.firstIndex()) return 0;
    // Above these sizes, a follower that lags beyond the horizon gets a snapshot.
    const isTooLarge = log.liveBytes >= options.logBytesMax || peer.log.bytes() >= options.groupBytesMax;
    return Math.max(isTooLarge ? aged : 0, Math.min(wanted, this.#neededByFollowers(peer, nowMs)));
  }

  #horizonBytes(): number {
    const { horizonSegments, horizonBytesMin, horizonBytesMax } = this.#host.options.compaction;
    const bytes = this.#host.diskSpaceLevel === 'enough' ? horizonSegments * this.#host.log.segmentBytes : 0;
    return Math.min(horizonBytesMax, Math.max(horizonBytesMin, bytes));
  }

  /** Returns 0 unless the group has many entries or is idle, or the disk is full. */
  #indexBeforeTail(peer: AnyPeer, applied: number, nowMs: number): number {
    const { tailEntries, entriesMin, idleTailEntries, idleMs } = this.#host.options.compaction;
    if (applied !== peer.observedApplied) {
      peer.observedApplied = applied;
      peer.observedAppliedMs = nowMs;
    }
    if (applied - peer.log.firstIndex() + 1 >= tailEntries + entriesMin) return applied - tailEntries;
    const isDue = this.#host.diskSpaceLevel !== 'enough' || nowMs - peer.observedAppliedMs >= idleMs;
    return isDue ? applied - idleTailEntries : 0;
  }

  /** Returns the highest index that can be compacted without discarding entries that a follower needs. */
  #neededByFollowers(peer: AnyPeer, nowMs: number): number {
    const { followerEntriesMax, followerGraceMs } = this.#host.options.compaction;
    const hasSpace = this.#host.diskSpaceLevel === 'enough';
    // The retained entries may have filled the disk, and would do so again.
    const wasShort = nowMs - this.#shortOfSpaceAtMs < followerGraceMs;
    const graceMs = Math.min(followerGraceMs, wasShort ? shortSpaceGraceMs : Infinity);
    const progress = peer.isLeader() ? peer.core.status().progress : undefined;
    let needed = peer.pins.lowest(nowMs, (replicaId, index) => (progress?.get(replicaId)?.match ?? Infinity) >= index);
    const { voters, votersOutgoing, learners } = peer.confState;
    for (const replicaId of [...voters, ...votersOutgoing, ...learners]) {
      const hostId = peer.findHost(replicaId);
      if (replicaId === peer.replicaId || !this.#liveness.wasUpWithin(hostId, graceMs)) continue;
      const { match = 0, state } = progress?.get(replicaId) ?? {};
      // Its pin covers a member that gets a snapshot.
      if (state === 'snapshot') continue;
      // A new leader does not know where an absent member stopped, and any follower may become that leader.
      const isAbsent = !this.#liveness.isAlive(hostId);
      const mayLackAll = progress !== undefined || isAbsent;
      if (match === 0 && (!mayLackAll || !hasSpace)) continue;
      const position = match === 0 ? peer.log.firstIndex() - 1 : match;
      if (isAbsent && isSnapshotCheaper(this.#host, peer, position)) continue;
      if (peer.appliedIndex - position <= followerEntriesMax) needed = Math.min(needed, position);
    }
    return needed;
  }
}
