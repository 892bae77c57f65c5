import { Fifo } from '../../../base/fifo.js';
import { type Message, MsgType } from '../../../raft/message.js';
import type { PeerParts } from './peer_parts.js';
import type { Replica } from './replica.js';

/**
 * Delays a follower's acknowledgements of its backlog until it has applied those entries (turn/catch_up.ts). A log is
 * faster than an engine. Otherwise the follower would look current, and could be chosen to lead, with seconds of
 * entries still to apply.
 *
 * The entries are already committed, so no commit of theirs waits. A later commit may need this replica, however. No
 * acknowledgement therefore waits for another group, or for longer than an election timeout.
 */
export class HeldAcks {
  readonly #peer: Replica;
  readonly #parts: Pick<PeerParts, 'host' | 'outbox'>;
  readonly #held = new Fifo<{ readonly ack: Message; readonly untilTick: number }>();

  constructor(peer: Replica, parts: Pick<PeerParts, 'host' | 'outbox'>) {
    this.#peer = peer;
    this.#parts = parts;
  }

  get isEmpty(): boolean {
    return this.#held.length === 0;
  }

  /** Returns false if the message must be sent now. */
  hold(message: Message): boolean {
    const { type, reject, index } = message;
    if (type !== MsgType.MsgAppResp || reject) return false;
    if (index <= this.#peer.appliedIndex || index > this.#peer.core.commit) return false;
    const { tick, options } = this.#parts.host;
    this.#held.push({ ack: message, untilTick: tick + options.electionTicks });
    return true;
  }

  /** Sends the acknowledgements that are due. */
  release(): void {
    const { host, outbox } = this.#parts;
    const { appliedIndex, applyState } = this.#peer;
    for (let first = this.#held.first; first !== undefined; first = this.#held.first) {
      if (first.ack.index > appliedIndex && host.tick < first.untilTick && applyState !== 'blocked') return;
      this.#held.shift();
      outbox.send(this.#peer, first.ack);
      host.wake();
    }
  }
}
