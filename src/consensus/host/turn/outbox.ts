import { memberIds } from '../../../raft/confchange/conf_state.js';
import { saturateUint32 } from '../../../net/wire/measurements.js';
import { MsgType, type Message } from '../../../raft/message.js';
import { HeartbeatFlag, type GroupHeartbeat } from '../../../net/wire/heartbeat_codec.js';
import type { HostContext } from '../host_context.js';
import type { HostLiveness } from '../liveness/host_liveness.js';
import type { Replica } from '../replica/replica.js';

/** How long after its last read or proposal a host sends pulses. An idle one saves their CPU time. */
const pulseTicks = 30;

/** The heartbeats and responses queued for the next host heartbeat to a host. */
interface HostHeartbeats {
  readonly hostId: number;
  heartbeats: GroupHeartbeat[];
  responses: GroupHeartbeat[];
}

/**
 * Sends the messages of all groups: heartbeats in host heartbeats, and everything else in this turn's frame
 * (INV-60).
 *
 * A host heartbeat coalesces the heartbeats of all groups for one host (docs/internals/design.md, "Many
 * groups"). Every connected host gets one host heartbeat per interval, regardless of the number of groups
 * (INV-61). Ordinary heartbeats wait for the next host heartbeat. Read rounds and heartbeat responses are
 * sent at the end of the turn, in at most one frame per host.
 */
export class Outbox {
  readonly #host: HostContext;
  readonly #liveness: HostLiveness;
  /** Entries are never deleted from this map (see "Garbage" in ../index.ts). */
  readonly #byHost = new Map<number, HostHeartbeats>();
  /** The host heartbeats to send in this turn, because they carry a read round, a response or a notice. */
  #urgent = new Set<HostHeartbeats>();
  #sequence = 0;
  #due = false;
  /** The reads and proposals so far, and the tick in which they last grew. */
  #requests = 0;
  #requestTick = -Infinity;
  /** What the latest heartbeats have announced. */
  #pulses = false;

  constructor(host: HostContext, liveness: HostLiveness) {
    this.#host = host;
    this.#liveness = liveness;
  }

  send(peer: Replica, message: Message): void {
    const hostId = peer.findHost(message.to);
    if (hostId === 0 || hostId === this.#host.hostId) {
      this.#host.counters.messagesDropped++;
      return;
    }
    if (message.type === MsgType.MsgHeartbeat || message.type === MsgType.MsgHeartbeatResp) {
      const batch = this.#heartbeatsFor(hostId);
      const { from, to, term, commit, context } = message;
      const flag = peer.hibernation.heartbeatFlagFor(message);
      const isResponse = message.type === MsgType.MsgHeartbeatResp;
      const rows = isResponse ? batch.responses : batch.heartbeats;
      rows.push({ groupId: peer.groupId, from, to, term, commit, context, sleep: flag });
      if (isResponse || (context !== 0 && peer.core.hasWaitingReads)) this.#urgent.add(batch);
      return;
    }
    if (this.#host.transport.sendMessage(hostId, peer.groupId, message)) return;
    this.#host.counters.messagesDropped++;
    // Make the core probe this follower again instead of assuming that the append is in flight.
    if (message.type === MsgType.MsgApp) peer.unreachable(message.to);
  }

  /**
   * Tells a group's members that their leader was stopped. Hibernating members would otherwise assume that it
   * is still running, because its host is alive.
   */
  leaderStopped(peer: Replica): void {
    const { groupId, replicaId: from } = peer;
    const term = peer.term();
    for (const to of memberIds(peer.confState)) {
      const hostId = peer.findHost(to);
      if (hostId === 0 || hostId === this.#host.hostId) continue;
      const batch = this.#heartbeatsFor(hostId);
      batch.heartbeats.push({ groupId, from, to, term, commit: 0, context: 0, sleep: HeartbeatFlag.leaderStopped });
      this.#urgent.add(batch);
    }
    this.#host.wake();
  }

  /** Responds to a heartbeat that took the fast path (Peer.tryHeartbeatFastPath). */
  respond(hostId: number, { groupId, from, to, term, context, sleep: flag }: GroupHeartbeat): void {
    const batch = this.#heartbeatsFor(hostId);
    batch.responses.push({ groupId, from: to, to: from, term, commit: 0, context, sleep: flag });
    this.#urgent.add(batch);
  }

  #heartbeatsFor(hostId: number): HostHeartbeats {
    let batch = this.#byHost.get(hostId);
    if (batch === undefined) {
      batch = { hostId, heartbeats: [], responses: [] };
      this.#byHost.set(hostId, batch);
    }
    return batch;
  }

  /**
   * Once per interval, schedules a host heartbeat to every connected host for the end of the turn (INV-61). While this
   * host has callers, it sends a pulse in the other ticks, so that its peers notice a failure sooner.
   */
  tick(): void {
    const { tick, options, counters, transport } = this.#host;
    const requests = counters.reads + counters.proposals;
    if (requests !== this.#requests) this.#requestTick = tick;
    this.#requests = requests;
    if (tick % options.heartbeatTicks === 0) {
      this.#pulses = tick - this.#requestTick < pulseTicks;
      this.heartbeatAll();
    } else if (this.#pulses) transport.sendPulses();
  }

  heartbeatAll(): void {
    this.#due = true;
    this.#host.wake();
  }

  /** Sends the host heartbeats that are due in this turn. */
  flush(): void {
    if (this.#due) {
      this.#due = false;
      for (const hostId of this.#liveness.connected) this.#sendHeartbeats(this.#heartbeatsFor(hostId));
      // Drop anything queued for disconnected hosts.
      for (const batch of this.#byHost.values()) takeRows(batch);
    } else {
      for (const batch of this.#urgent) this.#sendHeartbeats(batch);
    }
    if (this.#urgent.size > 0) this.#urgent = new Set();
  }

  #sendHeartbeats(batch: HostHeartbeats): void {
    this.#sequence++;
    this.#host.counters.beatsSent++;
    this.#host.transport.sendHeartbeats(batch.hostId, {
      sequence: this.#sequence,
      syncAgeMs: saturateUint32(Math.round(this.#host.syncAgeMs)),
      diskFull: this.#host.diskSpaceLevel !== 'enough',
      clock: this.#host.callbacks.clock?.sample(batch.hostId),
      missingHostIds: this.#liveness.missingHostIds,
      ...takeRows(batch),
      ...(this.#pulses && { pulses: true }),
    });
  }
}

function takeRows(batch: HostHeartbeats): Pick<HostHeartbeats, 'heartbeats' | 'responses'> {
  const { heartbeats, responses } = batch;
  batch.heartbeats = [];
  batch.responses = [];
  return { heartbeats, responses };
}
