import { memberIds } from '../../../raft/confchange/conf_state.js';
import { MsgType, type ConfState, type Message } from '../../../raft/message.js';
import { majoritySize } from '../../../raft/quorum/majority.js';
import { HeartbeatFlag } from '../../../net/wire/heartbeat_codec.js';
import type { Replica } from '../replica/replica.js';
import type { PeerParts } from '../replica/peer_parts.js';

/**
 * Decides whether one replica hibernates, that is, stops ticking (docs/internals/design.md, "Many groups";
 * INV-64).
 *
 * A group enters hibernation in three steps:
 *
 * 1. The leader has been unused for hibernateAfterTicks and all reachable members have caught up, so it
 *    requests hibernation in its heartbeats.
 * 2. Each follower that has applied everything hibernates and confirms this in its response.
 * 3. The leader hibernates once all other members have confirmed.
 *
 * A leader wakes on a request, on a message, when too few hosts remain, or when a member's host recovers. It
 * immediately sends a heartbeat, which wakes the followers. A follower wakes on a request, on a message from
 * another member, or when its leader's host fails. It sends a heartbeat response, which wakes the leader.
 *
 * A hibernating follower assumes that its leader is alive as long as the leader's host is (host_liveness.ts).
 * Safety does not depend on this: a hibernating leader has no lease, so its reads and its proposals need a
 * majority. A term check confirms a read without waking any replica.
 *
 * The protocol tolerates lost messages. An awake leader sends a heartbeat every interval, and any heartbeat
 * that does not request hibernation wakes a follower that hibernated by mistake. A follower that is awake by
 * mistake starts a PreVote, which fails but wakes the leader.
 *
 * Members on failed hosts count as hibernating, so that a host failure does not keep all of its groups awake.
 * However, a majority of the voters, including the leader, must be on live hosts. Otherwise the leader wakes
 * to run CheckQuorum. When a host recovers, hibernating leaders with a member there are woken gradually
 * (early_campaigns.ts) and stay awake until that member has caught up.
 */
export class Hibernation {
  isHibernating = false;
  readonly #peer: Replica;
  readonly #parts: PeerParts;
  /** The latest heartbeat since the last turn, if it requests hibernation. */
  #hibernateRequest: Message | null = null;
  /** On a leader, the members that have confirmed its hibernation request, or null if none has. */
  #hibernatingFollowers: number[] | null = null;

  constructor(peer: Replica, parts: PeerParts) {
    this.#peer = peer;
    this.#parts = parts;
  }

  /**
   * Handles a heartbeat or a heartbeat response. The replica wakes unless it has the hibernate flag.
   * Returns false if the core does not need to see the message.
   */
  onHeartbeat(message: Message, flag: HeartbeatFlag): boolean {
    const hasHibernateFlag = flag === HeartbeatFlag.hibernate;
    const { core } = this.#peer;
    if (message.type === MsgType.MsgHeartbeatResp) {
      // A hibernating leader already has this confirmation.
      if (hasHibernateFlag && this.isHibernating) return false;
      if (message.term === core.term) this.#onResponse(message.from, hasHibernateFlag);
    } else {
      this.#hibernateRequest = hasHibernateFlag ? message : null;
    }
    if (!hasHibernateFlag) this.wake(message.from !== core.leaderId);
    return true;
  }

  /** True if this replica is awake and no hibernation request or confirmation is pending. */
  get isAwake(): boolean {
    return !this.isHibernating && this.#hibernateRequest === null && this.#hibernatingFollowers === null;
  }

  /** True if a heartbeat requested hibernation. The next turn handles the request. */
  get isHibernationRequested(): boolean {
    return this.#hibernateRequest !== null;
  }

  #onResponse(from: number, isHibernating: boolean): void {
    if (!isHibernating && this.#hibernatingFollowers === null) return;
    const hibernatingFollowers = (this.#hibernatingFollowers ?? []).filter((id) => id !== from);
    if (isHibernating) hibernatingFollowers.push(from);
    this.#hibernatingFollowers = hibernatingFollowers.length === 0 ? null : hibernatingFollowers;
  }

  /** Wakes this replica and cancels any hibernation in progress, because the group is in use. */
  interrupt(notifyLeader: boolean): void {
    this.wake(notifyLeader);
    this.#hibernateRequest = null;
    this.#hibernatingFollowers = null;
  }

  /** Wakes this replica if it is hibernating. With `notifyLeader`, a follower also wakes its leader. */
  wake(notifyLeader: boolean): void {
    const peer = this.#peer;
    const parts = this.#parts;
    if (!this.isHibernating || peer.stopped) return;
    this.isHibernating = false;
    this.#hibernateRequest = null;
    this.#hibernatingFollowers = null;
    parts.host.counters.wakes++;
    parts.awake.add(peer);
    peer.core.wake(notifyLeader);
    parts.turn.markDirty(peer);
  }

  /**
   * Called before a membership change. Followers hibernate before their leader does. One that is removed gets no
   * later heartbeat, so if its append were lost, it would never wake.
   */
  wakeFollowers(): void {
    if (!this.isHibernating && this.#isUnused()) this.#peer.core.sendHeartbeats();
  }

  #hibernate(): void {
    this.isHibernating = true;
    this.#hibernateRequest = null;
    this.#hibernatingFollowers = null;
    this.#peer.trim();
    this.#parts.host.counters.hibernations++;
    this.#parts.awake.delete(this.#peer);
  }

  /** Called on every tick of a leader. An unused leader hibernates once all other members do. */
  tickLeader(): void {
    if (this.#isUnused() && this.#areFollowersHibernating() && this.#mayLeaderHibernate()) this.#hibernate();
  }

  /** Called during the turn. A follower hibernates if its leader requested it and it has no work left. */
  hibernateIfRequested(): void {
    const hibernateRequest = this.#hibernateRequest;
    const peer = this.#peer;
    if (hibernateRequest === null) return;
    this.#hibernateRequest = null;
    const { role, leaderId, term, lastIndex } = peer.core;
    const isCurrent =
      role === 'follower' &&
      leaderId === hibernateRequest.from &&
      term === hibernateRequest.term &&
      lastIndex === hibernateRequest.commit;
    // A follower's decision does not depend on the other members, so none is treated as disconnected.
    if (!isCurrent || !peer.isIdle(() => false)) this.wake(true);
    else if (!this.isHibernating) this.#hibernate();
  }

  /** Returns the hibernate flag for an outgoing heartbeat or heartbeat response. */
  heartbeatFlagFor(message: Message): HeartbeatFlag {
    const hibernates =
      message.type === MsgType.MsgHeartbeatResp ? this.isHibernating : this.#isUnused() && this.#mayLeaderHibernate();
    return hibernates ? HeartbeatFlag.hibernate : HeartbeatFlag.none;
  }

  /** Returns true if the failed host had the leader, or if this leader hibernates without a live quorum. */
  isAffectedBy(lostHostId: number): boolean {
    const { leaderId } = this.#peer.core;
    if (!this.#peer.isLeader()) return leaderId !== 0 && this.#peer.findHost(leaderId) === lostHostId;
    return this.isHibernating && !this.#isQuorumAlive();
  }

  /** Returns true for a hibernating leader with a member on that host. */
  isHibernatingLeaderWithMemberOn(hostId: number): boolean {
    if (!this.isHibernating || !this.#peer.isLeader()) return false;
    return memberIds(this.#peer.confState).some((id) => this.#peer.findHost(id) === hostId);
  }

  #isUnused(): boolean {
    const { tick, options } = this.#parts.host;
    return options.hibernateAfterTicks > 0 && tick - this.#peer.usedTick >= options.hibernateAfterTicks;
  }

  /** Returns true if every other member has confirmed hibernation or is on a failed host. */
  #areFollowersHibernating(): boolean {
    const hibernatingFollowers = this.#hibernatingFollowers;
    const peer = this.#peer;
    return memberIds(peer.confState).every(
      (id) => id === peer.replicaId || hibernatingFollowers?.includes(id) === true || this.isDisconnected(id),
    );
  }

  /** Returns true if the leader is idle and a quorum is on live hosts (INV-64). */
  #mayLeaderHibernate(): boolean {
    return this.#peer.isIdle((id) => this.isDisconnected(id)) && this.#isQuorumAlive();
  }

  /** Returns true if a majority of the voters is on live hosts. */
  #isQuorumAlive(): boolean {
    const { voters, votersOutgoing } = this.#peer.confState;
    return this.#isMajorityAlive(voters) && this.#isMajorityAlive(votersOutgoing);
  }

  #isMajorityAlive(voters: ConfState['voters']): boolean {
    let liveCount = 0;
    for (const id of voters) if (!this.isDisconnected(id)) liveCount++;
    return voters.length === 0 || liveCount >= majoritySize(voters.length);
  }

  /**
   * Returns true for a replica on a failed host. A replica with an unknown host never counts as disconnected,
   * because its recovery could not be detected.
   */
  isDisconnected(id: number): boolean {
    const hostId = this.#peer.findHost(id);
    return id !== this.#peer.replicaId && hostId !== 0 && !this.#parts.liveness.isAlive(hostId);
  }
}
