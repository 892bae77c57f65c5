import { assert } from '../../../base/assert.js';
import { Fifo } from '../../../base/fifo.js';
import type { HostContext } from '../host_context.js';
import type { Replica } from '../replica/replica.js';
import { type ApplyState, nextApplyStates } from './apply_state.js';

/** The states that all of their groups leave together, for the queue. */
type WaitingState = 'deferred' | 'blocked' | 'throttled';

/** The only code that changes a group's ApplyState. It keeps the queued groups in order of their arrival. */
export class ApplyQueue {
  readonly #host: Pick<HostContext, 'runtime' | 'wake'>;
  readonly #queued = new Fifo<Replica>();
  /** The groups that have entered each state since its last release(). Some may have left it again. */
  readonly #entered: Record<WaitingState, Replica[]> = { deferred: [], blocked: [], throttled: [] };

  constructor(host: Pick<HostContext, 'runtime' | 'wake'>) {
    this.#host = host;
  }

  /** The group that has been queued for the longest time. */
  peek(): Replica | undefined {
    return this.#queued.first;
  }

  move(peer: Replica, to: ApplyState): void {
    const from = peer.applyState;
    assert(nextApplyStates[from].includes(to), 'a group changes its apply state along a valid transition');
    peer.applyState = to;
    if (from === 'queued') this.#dequeue(peer);
    else if (waitsForValues(from)) peer.readWait.stop(this.#host.runtime.nowMs());
    if (waitsForValues(to)) peer.readWait.start(this.#host.runtime.nowMs());
    if (to === 'queued') this.#queued.push(peer);
    else if (to === 'deferred' || to === 'blocked' || to === 'throttled') this.#entered[to].push(peer);
  }

  /** Queues all groups that are in this state. */
  release(state: WaitingState): void {
    const peers = this.#entered[state];
    if (peers.length === 0) return;
    this.#entered[state] = [];
    for (const peer of peers) if (peer.applyState === state) this.move(peer, 'queued');
    if (this.peek() !== undefined) this.#host.wake();
  }

  #dequeue(peer: Replica): void {
    assert(this.peek() === peer, 'groups leave the queue in order');
    this.#queued.shift();
  }
}

function waitsForValues(state: ApplyState): boolean {
  return state === 'reading' || state === 'throttled';
}
