import { randomInt } from '../../base/runtime.js';
import type { HostContext } from '../host_context.js';
import { chooseTransferTarget } from '../host.js';
import { handoversPerTickMax } from '../limits.js';
import type { TurnWriter } from '../turn/turn_writer.js';
import type { Peer } from '../replica/peer.js';
import type { HostLiveness } from './host_liveness.js';

/** An election timeout that never passes: years of ticks, in a small integer. */
const neverTicks = 2 ** 30 - 1;

/**
 * A host gives its leaderships away when its disk is full or does not sync, or when its log has no room for
 * what waits (docs/design.md, "Many groups"):
 *
 *     stalled   the oldest unsynced write is at least diskStallMs old: each leadership is offered to the best
 *               voter, again and again until it is gone, and nothing here campaigns
 *     over      the age has been below that for an election timeout
 *     full      no room for clients' writes: leaderships are handed likewise to hosts with room
 *
 * A full host still campaigns: when all disks are full it leads as well as another, and it may be the one
 * that has all entries. The groups that it leads serve reads and deletes. A transfer holds these up, so the
 * successor must follow closely.
 *
 * A stalled host may be unable to hand a leadership over, for instance because the successor lacks entries
 * that only this disk has. Then the leadership is taken from it: other hosts read in its beats how long it
 * has not synced, and ignore its leaders (host_liveness.ts). A leader that no quorum answers steps down
 * (thesis §6.2).
 */
export class UnfitDisk {
  private readonly host: HostContext;
  private readonly writer: TurnWriter;
  private readonly peers: ReadonlyMap<number, Peer>;
  private readonly liveness: HostLiveness;
  /** Since when the oldest waiting write waits, and the tick in which that was first seen. */
  private pendingSinceMs: number | null = null;
  private seenTick = 0;
  private lastStalledTick = 0;
  /** By group: the tick from which on its leadership is offered again. */
  private readonly dueTick = new Map<number, number>();
  /** Leaders that wait for their look. A new round begins when each had one: nobody is passed over. */
  private round: Peer[] = [];

  constructor(host: HostContext, writer: TurnWriter, peers: ReadonlyMap<number, Peer>, liveness: HostLiveness) {
    this.host = host;
    this.writer = writer;
    this.peers = peers;
    this.liveness = liveness;
  }

  tick(): void {
    const { host } = this;
    const { diskStallMs, electionTicks } = host.options;
    host.syncAgeMs = this.ageMs();
    if (host.syncAgeMs >= diskStallMs) {
      this.lastStalledTick = host.tick;
      if (!host.diskStalled) {
        host.diskStalled = true;
        host.counters.diskStalls++;
        host.logger.warn({ syncAgeMs: host.syncAgeMs }, 'the disk has stalled; transferring leaderships');
      }
    } else if (host.diskStalled && host.tick - this.lastStalledTick >= electionTicks) {
      this.end();
    }
    if (host.diskStalled) {
      // The replicas here do not campaign for now.
      for (const peer of this.peers.values()) if (!peer.isLeader()) peer.core.overrideElectionTimeout(neverTicks);
    }
    if (host.diskStalled || host.diskSpaceLevel !== 'enough') this.handOver();
    else {
      this.dueTick.clear();
      this.round = [];
    }
  }

  /** A write ages by at most one tick per tick: a stall of the event loop is no fault of the disk. */
  private ageMs(): number {
    const { runtime, tick, options } = this.host;
    const { pendingSinceMs } = this.writer;
    if (pendingSinceMs === null) {
      this.pendingSinceMs = null;
      return 0;
    }
    if (pendingSinceMs !== this.pendingSinceMs) {
      this.pendingSinceMs = pendingSinceMs;
      this.seenTick = tick;
    }
    return Math.min(runtime.nowMs() - pendingSinceMs, (tick - this.seenTick + 1) * options.tickMs);
  }

  private end(): void {
    const { host } = this;
    const { electionTicks } = host.options;
    host.diskStalled = false;
    host.logger.info({ syncAgeMs: host.syncAgeMs }, 'the disk has recovered from its stall');
    for (const peer of this.peers.values()) {
      if (peer.isLeader()) continue;
      peer.core.overrideElectionTimeout(electionTicks + randomInt(host.runtime, 0, electionTicks - 1));
    }
  }

  private handOver(): void {
    const { tick, options, counters } = this.host;
    const isDue = (peer: Peer): boolean => peer.isLeader() && tick >= (this.dueTick.get(peer.groupId) ?? 0);
    if (this.round.length === 0) this.round = [...this.peers.values()].filter(isDue);
    for (const peer of this.round.splice(0, handoversPerTickMax)) {
      if (peer.stopped || !peer.isLeader()) continue;
      const successor = this.bestSuccessor(peer);
      // The core gives a transfer up after an election timeout. Without a successor, the next heartbeats may
      // bring one.
      this.dueTick.set(peer.groupId, tick + (successor === null ? 2 * options.heartbeatTicks : options.electionTicks));
      if (successor !== null && peer.transferLeader(successor)) counters.handovers++;
    }
  }

  /** The best voter whose host has room. For a stalled host without one: the best whose disk syncs. */
  private bestSuccessor(peer: Peer): number | null {
    const { liveness, host } = this;
    const status = peer.status();
    const isBehind = (replicaId: number): boolean => liveness.behind.has(peer.hostOf(replicaId));
    const isFull = (replicaId: number): boolean => liveness.full.has(peer.hostOf(replicaId));
    const follows = (replicaId: number): boolean =>
      status.progress.some((p) => p.replicaId === replicaId && p.state === 'replicate');
    const isUnfit = (id: number): boolean => isBehind(id) || isFull(id) || (!host.diskStalled && !follows(id));
    return chooseTransferTarget(status, isUnfit) ?? (host.diskStalled ? chooseTransferTarget(status, isBehind) : null);
  }
}
