import { BoundedMap } from '../../../base/bounded_map.js';
import type { Message } from '../../../raft/message.js';
import type { HostContext } from '../host_context.js';
import type { AnyPeer } from '../replica/peer.js';

/** Above this, the oldest request is dropped. Its candidate repeats it. */
const earlyVotesMax = 4_096;

interface EarlyVote {
  readonly fromHost: number;
  readonly message: Message;
  readonly tick: number;
}

/**
 * Keeps the latest vote request for each group that has no peer yet. All stores start the new half of a split
 * at about the same time, so its first request often arrives a moment too early. Without it, the new half
 * would serve nothing until the next campaign.
 */
export class EarlyVotes {
  readonly #host: HostContext;
  /** By group, oldest first. */
  readonly #requests = new BoundedMap<number, EarlyVote>(earlyVotesMax);

  constructor(host: HostContext) {
    this.#host = host;
  }

  hold(fromHost: number, groupId: number, message: Message): void {
    this.#requests.set(groupId, { fromHost, message, tick: this.#host.tick });
  }

  deliverTo(peer: AnyPeer): void {
    const request = this.#requests.get(peer.groupId);
    this.#requests.delete(peer.groupId);
    if (request?.message.to === peer.replicaId) peer.deliver(request.fromHost, request.message);
  }

  /** Drops the requests of elections that have timed out. */
  tick(): void {
    for (const [groupId, { tick }] of this.#requests) {
      if (this.#host.tick - tick <= this.#host.options.electionTicks) return;
      this.#requests.delete(groupId);
    }
  }
}
