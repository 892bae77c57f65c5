import { type ConfChange, ConfChangeType } from '../../../raft/confchange/conf_change.js';
import { type ConfState, emptyBuffer, type Message, MsgType } from '../../../raft/message.js';
import type { RawNode } from '../../../raft/raw_node.js';
import type { DropReason } from '../host.js';
import type { HostContext } from '../host_context.js';
import { promotionRoundsMax } from '../limits.js';

/** Returns the learners that a change would promote in a group with one voter. */
export function listFirstPromotions({ voters, votersOutgoing, learners }: ConfState, change: ConfChange): number[] {
  if (voters.length !== 1 || votersOutgoing.length > 0) return [];
  return change.changes
    .filter(({ type, replicaId }) => type === ConfChangeType.AddNode && learners.includes(replicaId))
    .map(({ replicaId }) => replicaId);
}

/** Makes a learner's acknowledgement say how much it has applied. */
export function reportApplied(host: HostContext, response: Message, appliedIndex: number): void {
  if (response.type !== MsgType.MsgAppResp || response.reject) return;
  // For a while after a stall of its disk, a host refuses to lead. It then claims as little as it can.
  response.rejectHint = host.diskStalled ? 1 : appliedIndex;
}

interface Round {
  /** The entry that each learner must sync, and the one that it must have applied. */
  readonly syncIndex: number;
  readonly applyIndex: number;
  readonly startedMs: number;
  readonly deadlineTick: number;
  readonly waitsFor: Set<number>;
}

/**
 * Holds back the change that promotes the learners of a sole voter, until they prove to be current and responsive.
 * The voter has committed alone so far, and afterwards every write waits for them. A match index proves too little:
 * its replica may have stopped since, or may still have to apply seconds of the log before it can lead.
 *
 * The proof takes rounds (thesis §4.2.1), during which writes go on. A round ends when every learner has synced a new
 * entry and has applied all that was committed before it. The change is released after a round that took at most a
 * tick, or that was no shorter than the one before, because then only the round trip remains. It is dropped if a round
 * takes an election timeout.
 *
 * A learner sends its applied index in the field `rejectHint`, which Raft does not use in an acknowledgement.
 */
export class PromotionGate {
  readonly #host: HostContext;
  readonly #core: RawNode;
  readonly #learnerIds: readonly number[];
  readonly #confState: ConfState;
  readonly #term: number;
  /** Called once, with null if the change may be proposed. */
  readonly finish: (failure: DropReason | null) => void;
  #round: Round;
  #roundsLeft = promotionRoundsMax;
  #lastRoundMs = Infinity;

  constructor(host: HostContext, core: RawNode, learnerIds: readonly number[], finish: PromotionGate['finish']) {
    this.#host = host;
    this.#core = core;
    this.#learnerIds = learnerIds;
    this.#confState = core.confState;
    this.#term = core.term;
    this.finish = finish;
    this.#round = this.#startRound();
  }

  onMessage({ type, term, from, reject, index, rejectHint: applied }: Message): void {
    const { syncIndex, applyIndex, startedMs, waitsFor } = this.#round;
    if (type !== MsgType.MsgAppResp || reject || term !== this.#term) return;
    if (index < syncIndex || applied < applyIndex) return;
    if (!waitsFor.delete(from) || waitsFor.size > 0) return;
    const roundMs = this.#host.runtime.nowMs() - startedMs;
    const failure = this.#findFailure();
    if (failure !== null || roundMs <= this.#host.options.tickMs || roundMs >= this.#lastRoundMs) this.finish(failure);
    else if (this.#roundsLeft === 0) this.finish('behind');
    else {
      this.#lastRoundMs = roundMs;
      this.#round = this.#startRound();
    }
  }

  tick(): void {
    const failure = this.#findFailure() ?? (this.#host.tick >= this.#round.deadlineTick ? 'behind' : null);
    if (failure !== null) this.finish(failure);
    // Only an append makes a learner report its applied index again.
    else this.#core.propose(emptyBuffer);
  }

  #findFailure(): DropReason | null {
    if (this.#core.role !== 'leader' || this.#core.term !== this.#term) return 'notLeader';
    return this.#core.confState === this.#confState ? null : 'confChangePending';
  }

  #startRound(): Round {
    const { runtime, tick, options } = this.#host;
    this.#roundsLeft--;
    this.#core.propose(emptyBuffer);
    return {
      syncIndex: this.#core.lastIndex,
      applyIndex: this.#core.commit,
      startedMs: runtime.nowMs(),
      deadlineTick: tick + options.electionTicks,
      waitsFor: new Set(this.#learnerIds),
    };
  }
}
