import type { LogRecord, RaftLogStats } from '../../log/raft_log.js';
import type { HostLiveness } from '../liveness/host_liveness.js';
import { isRunning, type HostContext } from '../host_context.js';
import { compactionSliceGroupsMax } from '../limits.js';
import type { AnyPeer } from '../replica/peer.js';

/**
 * Compacts the Raft log by discarding entries whose effects are durable in the engine (INV-22).
 *
 *     record applied indexes ─▶ one engine.sync() for all groups ─▶ compact records in one log write
 *
 * The compaction index never exceeds the index that was applied before the sync started. Within limits, it
 * retains entries that followers may need: a tail for slightly lagging followers, the entries that an active
 * follower lacks, and those after a snapshot in flight.
 */
export class Compactor {
  readonly #host: HostContext;
  readonly #liveness: HostLiveness;
  readonly #peers: ReadonlyMap<number, AnyPeer>;
  readonly #checkTicks: number;
  #running: Promise<void> | null = null;

  constructor(host: HostContext, liveness: HostLiveness, peers: ReadonlyMap<number, AnyPeer>) {
    this.#host = host;
    this.#liveness = liveness;
    this.#peers = peers;
    this.#checkTicks = Math.max(1, Math.round(host.options.compaction.checkMs / host.options.tickMs));
  }

  tick(): void {
    if (this.#running !== null || this.#host.tick % this.#checkTicks !== 0) return;
    this.#running = this.#run()
      .catch((error: unknown) => this.#host.fail(error))
      .finally(() => (this.#running = null));
  }

  /** Resolves once any running compaction has finished. */
  async close(): Promise<void> {
    await this.#running;
  }

  async #run(): Promise<void> {
    if (this.#host.diskSpaceLevel !== 'enough') await this.#host.log.trim();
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
    const first = peer.log.firstIndex();
    if (applied !== peer.observedApplied) {
      peer.observedApplied = applied;
      peer.observedAppliedMs = nowMs;
    }
    const kept = applied - first + 1;
    if (kept <= options.idleTailEntries) return 0;
    const bytes = peer.log.bytes();
    const isBig = kept >= options.tailEntries + options.entriesMin || bytes >= options.bytesMin;
    const isLogBig = log.liveBytes >= options.logBytesMax;
    const isNeeded = isBig || isLogBig || this.#host.diskSpaceLevel !== 'enough';
    if (!isNeeded && nowMs - peer.observedAppliedMs < options.idleMs) return 0;
    const bytesPerEntry = Math.max(1, bytes / (peer.log.lastIndex() - first + 1));
    const tailByBytes = Math.floor(options.bytesMin / 2 / bytesPerEntry);
    const tail = isBig ? Math.min(options.tailEntries, tailByBytes) : options.idleTailEntries;
    const index = applied - tail;
    // Above these sizes, nothing is retained for followers. A lagging follower gets a snapshot instead.
    if (isLogBig || bytes >= options.groupBytesMax) return index;
    return Math.min(index, this.#neededByFollowers(peer, nowMs));
  }

  /** Returns the highest index that can be compacted without discarding entries that a follower needs. */
  #neededByFollowers(peer: AnyPeer, nowMs: number): number {
    if (!peer.isLeader()) return peer.pins.lowest(nowMs, () => true);
    const { followerEntriesMax, followerGraceMs } = this.#host.options.compaction;
    const { progress } = peer.core.status();
    let needed = peer.pins.lowest(nowMs, (replicaId, index) => (progress.get(replicaId)?.match ?? Infinity) >= index);
    for (const member of progress.values()) {
      if (member.replicaId === peer.replicaId || member.match === 0) continue;
      if (peer.appliedIndex - member.match > followerEntriesMax) continue;
      if (!this.#liveness.wasUpWithin(peer.findHost(member.replicaId), followerGraceMs)) continue;
      needed = Math.min(needed, member.match);
    }
    return needed;
  }
}
