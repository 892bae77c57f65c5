import { markReached } from '../../../base/coverage_marks.js';
import { randomInt } from '../../../base/runtime.js';
import type { HostContext } from '../host_context.js';
import { chooseTransferTarget } from '../host.js';
import { transfersPerTickMax } from '../limits.js';
import type { TurnWriter } from '../turn/turn_writer.js';
import type { AnyPeer } from '../replica/peer.js';
import type { HostLiveness } from './host_liveness.js';

/** An effectively infinite election timeout that still fits in a V8 small integer. */
const neverTicks = 2 ** 30 - 1;

/**
 * Transfers a host's leaderships when its disk is stalled or full, or when writes are blocked by a full Raft
 * log.
 *
 * - The disk is stalled when the oldest unsynced write is at least diskStallMs old. The host then keeps
 *   trying to transfer each leadership to the best voter, and its replicas do not campaign. The stall ends
 *   once the age has stayed below that limit for an election timeout.
 * - The disk is full when it has no space for client writes. Leaderships are then transferred to hosts that
 *   have space.
 *
 * A full host still campaigns, because all disks may be full, or it may be the only one with all entries. The
 * groups that it leads still serve reads and deletes. A transfer blocks these, so its target must be keeping
 * up with replication.
 *
 * A stalled host may be unable to complete a transfer, for example because the target needs entries that only
 * this disk has. Other hosts then see the stall in its host heartbeats and ignore its leaders
 * (host_liveness.ts), which step down for lack of a quorum (thesis §6.2).
 */
export class DiskHealthMonitor {
  readonly #host: HostContext;
  readonly #writer: TurnWriter;
  readonly #peers: ReadonlyMap<number, AnyPeer>;
  readonly #liveness: HostLiveness;
  /** When the oldest pending write started waiting, and the tick in which it was first observed. */
  #pendingSinceMs: number | null = null;
  #pendingSinceTick = 0;
  #lastStalledTick = 0;
  /** The tick of the next transfer attempt, by group. */
  readonly #dueTick = new Map<number, number>();
  /** The leaders still to be checked in this round. A new round starts only when all are done, for fairness. */
  #round: AnyPeer[] = [];

  constructor(host: HostContext, writer: TurnWriter, peers: ReadonlyMap<number, AnyPeer>, liveness: HostLiveness) {
    this.#host = host;
    this.#writer = writer;
    this.#peers = peers;
    this.#liveness = liveness;
  }

  tick(): void {
    const host = this.#host;
    const { diskStallMs, electionTicks } = host.options;
    host.syncAgeMs = this.#ageMs();
    if (host.syncAgeMs >= diskStallMs) {
      this.#lastStalledTick = host.tick;
      if (!host.diskStalled) {
        host.diskStalled = true;
        host.counters.diskStalls++;
        markReached('disk-stalled');
        host.logger.warn({ syncAgeMs: host.syncAgeMs }, 'the disk has stalled; transferring leaderships');
      }
    } else if (host.diskStalled && host.tick - this.#lastStalledTick >= electionTicks) {
      this.#endStall();
    }
    if (host.diskStalled) {
      // Prevent the local replicas from campaigning.
      for (const peer of this.#peers.values()) if (!peer.isLeader()) peer.core.overrideElectionTimeout(neverTicks);
    }
    if (host.diskStalled || host.diskSpaceLevel !== 'enough') this.#transferLeaderships();
    else {
      this.#dueTick.clear();
      this.#round = [];
    }
  }

  /** Returns the oldest write's age, capped by elapsed ticks so an event loop stall is not blamed on the disk. */
  #ageMs(): number {
    const { runtime, tick, options } = this.#host;
    const { pendingSinceMs } = this.#writer;
    if (pendingSinceMs === null) {
      this.#pendingSinceMs = null;
      return 0;
    }
    if (pendingSinceMs !== this.#pendingSinceMs) {
      this.#pendingSinceMs = pendingSinceMs;
      this.#pendingSinceTick = tick;
    }
    return Math.min(runtime.nowMs() - pendingSinceMs, (tick - this.#pendingSinceTick + 1) * options.tickMs);
  }

  #endStall(): void {
    const host = this.#host;
    const { electionTicks } = host.options;
    host.diskStalled = false;
    host.logger.info({ syncAgeMs: host.syncAgeMs }, 'the disk has recovered from its stall');
    for (const peer of this.#peers.values()) {
      if (peer.isLeader()) continue;
      peer.core.overrideElectionTimeout(electionTicks + randomInt(host.runtime, 0, electionTicks - 1));
    }
  }

  #transferLeaderships(): void {
    const { tick, options, counters } = this.#host;
    const isDue = (peer: AnyPeer): boolean => peer.isLeader() && tick >= (this.#dueTick.get(peer.groupId) ?? 0);
    if (this.#round.length === 0) this.#round = [...this.#peers.values()].filter(isDue);
    for (const peer of this.#round.splice(0, transfersPerTickMax)) {
      if (peer.stopped || !peer.isLeader()) continue;
      const successor = this.#bestSuccessor(peer);
      // The core aborts a transfer after an election timeout. If there is no target, the next heartbeats may
      // reveal one.
      this.#dueTick.set(peer.groupId, tick + (successor === null ? 2 * options.heartbeatTicks : options.electionTicks));
      if (successor !== null && peer.transferLeader(successor)) counters.handovers++;
    }
  }

  /** Returns the best voter with a healthy disk. A stalled host falls back to a voter with a full disk. */
  #bestSuccessor(peer: AnyPeer): number | null {
    const liveness = this.#liveness;
    const host = this.#host;
    const status = peer.status();
    const isStalled = (replicaId: number): boolean => liveness.stalled.has(peer.findHost(replicaId));
    const isFull = (replicaId: number): boolean => liveness.diskFull.has(peer.findHost(replicaId));
    const isReplicating = (replicaId: number): boolean =>
      status.progress.some((p) => p.replicaId === replicaId && p.state === 'replicate');
    const isUnhealthy = (id: number): boolean =>
      isStalled(id) || isFull(id) || (!host.diskStalled && !isReplicating(id));
    return (
      chooseTransferTarget(status, isUnhealthy) ?? (host.diskStalled ? chooseTransferTarget(status, isStalled) : null)
    );
  }
}
