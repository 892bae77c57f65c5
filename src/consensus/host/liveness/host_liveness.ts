import { majoritySize } from '../../../raft/quorum/majority.js';
import type { HeartbeatBatch } from '../../../net/wire/heartbeat_codec.js';
import type { HostContext } from '../host_context.js';
import type { Replica } from '../replica/replica.js';

/** How many election timeouts a suspect host's leaders are ignored for. It allows for a few split votes. */
const suspicionElections = 6;

/**
 * The failure detector for hosts. A host is alive while it is connected and has sent a host heartbeat within
 * the minimum election timeout. Hibernating followers rely on this instead of their leaders' heartbeats, and
 * hibernating leaders instead of their followers' responses (INV-64).
 *
 * A host is lost when it sends no host heartbeat for an election timeout, disconnects, or reconnects with a
 * new incarnation. It is alive again when it reconnects or resumes sending host heartbeats.
 *
 * Time is measured in ticks, so that after an event loop stall this host first processes the queued host
 * heartbeats.
 *
 * Host heartbeats also report whether the sender's disk is full or stalled. Leaderships are not transferred
 * to such hosts. A host whose disk is still stalled after it has had an election timeout to transfer its
 * leaderships becomes suspect: messages from its leaders are ignored so that other replicas get elected. The
 * suspicion expires after a while, because a slow leader is better than none.
 */
export class HostLiveness {
  /**
   * Hosts whose disks are stalled, or halfway there. Such a host could not sync its vote before a leadership
   * transfer times out, and the others learn of it before it starts to give away its own leaderships.
   */
  readonly stalled = new Set<number>();
  /** Hosts whose disks are too full for client writes. */
  readonly diskFull = new Set<number>();
  readonly #host: HostContext;
  readonly #lost: (hostId: number) => void;
  readonly #onRecovered: (hostId: number) => void;
  /** The connected hosts, with the tick of the last host heartbeat from each. */
  readonly #lastHeartbeatTick = new Map<number, number>();
  /** Connected hosts that have stopped sending host heartbeats. */
  readonly #silent = new Set<number>();
  readonly #incarnations = new Map<number, number>();
  /** When each disconnected host was last connected. */
  readonly #lostAtMs = new Map<number, number>();
  /** The tick at which each suspect host became suspect. */
  readonly #suspectTick = new Map<number, number>();

  /** `lost` is called once per failure, and `onRecovered` when a host first connects or recovers. */
  constructor(host: HostContext, lost: (hostId: number) => void, onRecovered: (hostId: number) => void) {
    this.#host = host;
    this.#lost = lost;
    this.#onRecovered = onRecovered;
  }

  peerUp(hostId: number, incarnation: number): void {
    const replaced = this.#lastHeartbeatTick.has(hostId) && this.#incarnations.get(hostId) !== incarnation;
    this.#incarnations.set(hostId, incarnation);
    this.#lastHeartbeatTick.set(hostId, this.#host.tick);
    this.#silent.delete(hostId);
    // The host restarted, so none of its replicas is still a leader.
    if (replaced) this.#lost(hostId);
    this.#onRecovered(hostId);
  }

  peerDown(hostId: number): void {
    for (const hosts of [this.stalled, this.diskFull, this.#suspectTick, this.#silent]) hosts.delete(hostId);
    if (!this.#lastHeartbeatTick.delete(hostId)) return;
    this.#lostAtMs.set(hostId, this.#host.runtime.nowMs());
    this.#lost(hostId);
  }

  get connected(): IterableIterator<number> {
    return this.#lastHeartbeatTick.keys();
  }

  /** Returns true while the host is connected, and for `graceMs` afterwards. */
  wasUpWithin(hostId: number, graceMs: number): boolean {
    if (this.#lastHeartbeatTick.has(hostId)) return true;
    const lostAtMs = this.#lostAtMs.get(hostId);
    return lostAtMs !== undefined && this.#host.runtime.nowMs() - lostAtMs < graceMs;
  }

  /** Records a host heartbeat. Returns true if it makes its sender suspect. */
  recordHeartbeat(hostId: number, { syncAgeMs, diskFull }: Pick<HeartbeatBatch, 'syncAgeMs' | 'diskFull'>): boolean {
    const { tick, logger, options } = this.#host;
    if (this.#lastHeartbeatTick.has(hostId)) this.#lastHeartbeatTick.set(hostId, tick);
    if (this.#silent.delete(hostId)) {
      logger.info({ hostId }, 'a connected host resumed sending heartbeats');
      this.#onRecovered(hostId);
    }
    if (diskFull) this.diskFull.add(hostId);
    else this.diskFull.delete(hostId);
    if (syncAgeMs < options.diskStallMs / 2) {
      this.stalled.delete(hostId);
      this.#suspectTick.delete(hostId);
      return false;
    }
    this.stalled.add(hostId);
    const suspectMs = options.diskStallMs + options.electionTicks * options.tickMs;
    if (syncAgeMs < suspectMs || this.#suspectTick.has(hostId)) return false;
    this.#suspectTick.set(hostId, tick);
    logger.warn({ hostId, syncAgeMs }, 'another host has a stalled disk; its leaders are ignored');
    return true;
  }

  /** See Group.needsFullDisk(). */
  needsFullDisk(peer: Pick<Replica, 'confState' | 'findHost'>): boolean {
    const isOwnFull = this.#host.diskSpaceLevel !== 'enough';
    if (this.diskFull.size === 0 && !isOwnFull) return false;
    const isOwn = (hostId: number): boolean => hostId === this.#host.hostId;
    const isFull = (hostId: number): boolean => (isOwn(hostId) ? isOwnFull : this.diskFull.has(hostId));
    const hasSpace = (hostId: number): boolean => !isFull(hostId) && (isOwn(hostId) || this.isAlive(hostId));
    return [peer.confState.voters, peer.confState.votersOutgoing].some((voters) => {
      const hostIds = voters.map((replicaId) => peer.findHost(replicaId));
      return hostIds.some(isFull) && hostIds.filter(hasSpace).length < majoritySize(voters.length);
    });
  }

  isAlive(hostId: number): boolean {
    return this.#lastHeartbeatTick.has(hostId) && !this.#silent.has(hostId);
  }

  /** Returns true if that host's leaders should be ignored. Always false while the local disk is stalled too. */
  isSuspect(hostId: number): boolean {
    if (this.#suspectTick.size === 0 || this.#host.diskStalled) return false;
    const since = this.#suspectTick.get(hostId);
    return since !== undefined && this.#host.tick - since < suspicionElections * this.#host.options.electionTicks;
  }

  tick(): void {
    const { tick, options } = this.#host;
    for (const [hostId, lastHeartbeatTick] of this.#lastHeartbeatTick) {
      if (tick - lastHeartbeatTick < options.electionTicks || this.#silent.has(hostId)) continue;
      this.#silent.add(hostId);
      this.#host.logger.warn({ hostId }, 'a connected host stopped sending heartbeats');
      this.#lost(hostId);
    }
  }
}
