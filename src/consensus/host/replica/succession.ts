import { leaveJoint } from '../../../raft/confchange/conf_change.js';
import type { ConfState, Message } from '../../../raft/message.js';
import type { HostContext } from '../host_context.js';
import type { Replica } from './replica.js';

interface Successor extends Pick<Replica, 'replicaId' | 'core' | 'confState' | 'stateMachine' | 'stepRemote'> {
  transferLeader(toReplicaId: number): boolean;
}

/** Whether one voter is replacing the only other one, so that the group needs both. */
export function isReplacingSoleVoter({ voters, votersOutgoing, autoLeave }: ConfState): boolean {
  return votersOutgoing.length === 1 && voters.length === 1 && !autoLeave;
}

/**
 * Completes two changes of leader that would otherwise wait for a timeout:
 *
 * - A replica cannot campaign until it has applied its promotion, and its leader accepts no writes during a transfer.
 *   The replica therefore keeps a MsgTimeoutNow that came too early. To Raft, that is a delayed message.
 * - A group whose sole voter is being replaced needs both replicas. It does not wait for the author of the change, who
 *   may have failed: the old voter transfers the leadership, and the new one leaves the joint configuration.
 */
export class Succession {
  readonly #host: HostContext;
  readonly #peer: Successor;
  #early: { readonly message: Message; readonly lastIndex: number; readonly untilTick: number } | null = null;
  #nextTransferTick = 0;

  constructor(host: HostContext, peer: Successor) {
    this.#host = host;
    this.#peer = peer;
  }

  /** Keeps a MsgTimeoutNow that has started no campaign, for half of the time after which its sender gives up. */
  keep(message: Message): void {
    const { tick, options } = this.#host;
    this.#early = { message, lastIndex: this.#peer.core.lastIndex, untilTick: tick + options.electionTicks / 2 };
  }

  /** Called after entries were applied, and on every tick. Returns false if nothing is left to do. */
  advance(): boolean {
    this.#retryCampaign();
    if (!isReplacingSoleVoter(this.#peer.confState)) return this.#early !== null;
    if (this.#peer.core.role === 'leader') this.#replaceSoleVoter();
    return true;
  }

  #retryCampaign(): void {
    if (this.#early === null) return;
    const { message, lastIndex, untilTick } = this.#early;
    const { core } = this.#peer;
    // A new entry shows that the leader has aborted the transfer.
    if (core.term !== message.term || core.lastIndex !== lastIndex || this.#host.tick > untilTick) this.#early = null;
    else this.#peer.stepRemote(message);
  }

  #replaceSoleVoter(): void {
    const { core, confState, replicaId, stateMachine } = this.#peer;
    const { tick, options } = this.#host;
    const [successor = replicaId] = confState.voters;
    if (successor === replicaId) {
      const context = core.checkConfChange(leaveJoint) === null ? stateMachine.leaveContext?.() : undefined;
      if (context !== undefined) core.proposeConfChange({ ...leaveJoint, context });
    } else if (tick >= this.#nextTransferTick && this.#peer.transferLeader(successor)) {
      // The core aborts a transfer after one election timeout. Writes get as long before the next attempt.
      this.#nextTransferTick = tick + 2 * options.electionTicks;
    }
  }
}
