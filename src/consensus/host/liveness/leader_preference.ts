import { chooseTransferTarget, type GroupStatus } from '../host.js';
import { isVoteRequest, type Message, MsgType } from '../../../raft/message.js';
import { electionsPerBetterRank, handoverAttemptsMax } from '../limits.js';
import type { PeerParts } from '../replica/peer_parts.js';
import type { Replica } from '../replica/replica.js';

interface RankedReplica extends Pick<Replica, 'replicaId' | 'stateMachine' | 'core' | 'confState' | 'findHost'> {
  status(): GroupStatus;
  transferLeader(toReplicaId: number): boolean;
}

/**
 * Steers the elections of one replica by StateMachineHooks.leaderRank(). Ranks only delay campaigns and never
 * affect a vote (INV-14), so they cannot leave a group without a leader.
 *
 * A replica waits for the better-ranked voters that could win: those on live hosts with a working disk,
 * unless their vote requests have shown that their logs are older than its own.
 *
 * For example, A leads, B is the fallback, and T should never lead. A commits an entry with T alone, and
 * fails. B campaigns first, and T rejects it because B lacks the entry. T now has no voter to wait for and
 * wins. It replicates the entry to B, and transfers the leadership there without waiting for placement.
 */
export class LeaderPreference {
  readonly #peer: RankedReplica;
  readonly #parts: PeerParts;
  /** The tick in which each voter last proved unable to win. Allocated on demand. */
  #unableTicks: Map<number, number> | null = null;
  /** The last term that began with a transfer to this replica. The sender knew of no better successor. */
  #transferredTerm = 0;
  #handoversLeft = 0;
  #handoverTick = 0;

  constructor(peer: RankedReplica, parts: PeerParts) {
    this.#peer = peer;
    this.#parts = parts;
  }

  rankOf(replicaId: number): number {
    return this.#peer.stateMachine.leaderRank?.(replicaId) ?? 0;
  }

  /** How long this replica should hold back a campaign that is due. */
  delayTicks(): number {
    const { replicaId, confState } = this.#peer;
    const own = this.rankOf(replicaId);
    if (own === 0) return 0;
    const ranks = confState.voters.filter((id) => this.#couldWin(id)).map((id) => this.rankOf(id));
    const betterRanks = new Set(ranks.filter((rank) => rank < own)).size;
    return betterRanks * electionsPerBetterRank * this.#parts.host.options.electionTicks;
  }

  onMessage(message: Message): void {
    if (message.type === MsgType.MsgTimeoutNow) this.#transferredTerm = message.term + 1;
    if (!isVoteRequest(message)) return;
    if (this.#peer.core.isUpToDate(message.index, message.logTerm)) this.#unableTicks?.delete(message.from);
    else this.noteUnable(message.from);
  }

  /** Stops waiting for a voter, for as long as it may take to campaign again. */
  noteUnable(replicaId: number): void {
    if (this.rankOf(this.#peer.replicaId) === 0 || !this.#peer.confState.voters.includes(replicaId)) return;
    (this.#unableTicks ??= new Map()).set(replicaId, this.#parts.host.tick);
  }

  /** Called when the group has a new leader. */
  onLeader(): void {
    const { core, replicaId } = this.#peer;
    this.#unableTicks = null;
    const wasElected = core.role === 'leader' && core.term !== this.#transferredTerm;
    this.#handoversLeft = wasElected && this.rankOf(replicaId) === Infinity ? handoverAttemptsMax : 0;
    // Without its state it serves nothing, so it never gives up.
    if (this.#peer.stateMachine.needsSnapshot === true) this.#handoversLeft = Infinity;
    this.#handoverTick = 0;
  }

  /** Called on every tick of a leader. One that should never lead hands over as soon as a voter is ready. */
  tickLeader(): void {
    const { host, liveness } = this.#parts;
    if (this.#handoversLeft === 0 || host.tick < this.#handoverTick) return;
    const peer = this.#peer;
    const status = peer.status();
    // A transfer blocks writes until its target has caught up.
    const isBehind = (id: number): boolean =>
      !status.progress.some((p) => p.replicaId === id && p.state === 'replicate' && p.match >= peer.core.commit);
    const isUnfit = (id: number): boolean =>
      this.rankOf(id) === Infinity || isBehind(id) || !this.#couldWin(id) || liveness.diskFull.has(peer.findHost(id));
    const successor = chooseTransferTarget(status, isUnfit);
    if (successor === null || !peer.transferLeader(successor)) return;
    this.#handoversLeft--;
    // The core aborts a transfer after one election timeout. Writes get as long before the next attempt.
    this.#handoverTick = host.tick + 2 * host.options.electionTicks;
  }

  #couldWin(replicaId: number): boolean {
    const { host, liveness } = this.#parts;
    const hostId = this.#peer.findHost(replicaId);
    const unableForTicks = host.tick - (this.#unableTicks?.get(replicaId) ?? -Infinity);
    return liveness.isAlive(hostId) && !liveness.stalled.has(hostId) && unableForTicks > 2 * host.options.electionTicks;
  }
}
