import { memberIds } from '../../raft/confchange/conf_state.js';
import { MsgType, type Message } from '../../raft/message.js';
import { BeatSleep, type GroupHeartbeat } from '../../wire/beat_codec.js';
import type { HostContext } from '../host_context.js';
import type { HostLiveness } from '../liveness/host_liveness.js';
import type { Replica } from '../replica/replica.js';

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
 * A host heartbeat coalesces the heartbeats of all groups for one host (docs/design.md, "Many groups"). Every
 * connected host gets one host heartbeat per interval, regardless of the number of groups (INV-61). Ordinary
 * heartbeats wait for the next host heartbeat. Read rounds and heartbeat responses are sent at the end of the
 * turn, in at most one frame per host.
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
      const beat = this.#heartbeatsFor(hostId);
      const { from, to, term, commit, context } = message;
      const sleep = peer.hibernation.sleepFlagFor(message);
      const isResponse = message.type === MsgType.MsgHeartbeatResp;
      const rows = isResponse ? beat.responses : beat.heartbeats;
      rows.push({ groupId: peer.groupId, from, to, term, commit, context, sleep });
      if (isResponse || (context !== 0 && peer.core.hasWaitingReads)) this.#urgent.add(beat);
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
      const beat = this.#heartbeatsFor(hostId);
      beat.heartbeats.push({ groupId, from, to, term, commit: 0, context: 0, sleep: BeatSleep.leaderStopped });
      this.#urgent.add(beat);
    }
    this.#host.wake();
  }

  /** Responds to a heartbeat that took the fast path (Peer.tryHeartbeatFastPath). */
  respond(hostId: number, { groupId, from, to, term, context, sleep }: GroupHeartbeat): void {
    const beat = this.#heartbeatsFor(hostId);
    beat.responses.push({ groupId, from: to, to: from, term, commit: 0, context, sleep });
    this.#urgent.add(beat);
  }

  #heartbeatsFor(hostId: number): HostHeartbeats {
    let beat = this.#byHost.get(hostId);
    if (beat === undefined) {
      beat = { hostId, heartbeats: [], responses: [] };
      this.#byHost.set(hostId, beat);
    }
    return beat;
  }

  /**
   * Once per interval, schedules a host heartbeat to every connected host for the end of the turn (INV-61).
   */
  tick(): void {
    if (this.#host.tick % this.#host.options.heartbeatTicks !== 0) return;
    this.#due = true;
    this.#host.wake();
  }

  /** Sends the host heartbeats that are due in this turn. */
  flush(): void {
    if (this.#due) {
      this.#due = false;
      for (const hostId of this.#liveness.connected) this.#sendBeat(this.#heartbeatsFor(hostId));
      // Drop anything queued for disconnected hosts.
      for (const beat of this.#byHost.values()) takeRows(beat);
    } else {
      for (const beat of this.#urgent) this.#sendBeat(beat);
    }
    if (this.#urgent.size > 0) this.#urgent = new Set();
  }

  #sendBeat(beat: HostHeartbeats): void {
    this.#sequence++;
    this.#host.counters.beatsSent++;
    this.#host.transport.sendBeat(beat.hostId, {
      sequence: this.#sequence,
      syncAgeMs: Math.min(Math.round(this.#host.syncAgeMs), 0xffff_ffff),
      diskFull: this.#host.diskSpaceLevel !== 'enough',
      clock: this.#host.callbacks.clock?.sample(beat.hostId),
      ...takeRows(beat),
    });
  }
}

function takeRows(beat: HostHeartbeats): Pick<HostHeartbeats, 'heartbeats' | 'responses'> {
  const { heartbeats, responses } = beat;
  beat.heartbeats = [];
  beat.responses = [];
  return { heartbeats, responses };
}
