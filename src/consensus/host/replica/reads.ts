import type { HostContext } from '../host_context.js';
import type { ReadDone, ReadFailure } from '../host.js';
import { readFailedIndex, type ReadState } from '../../../raft/ready.js';
import type { RawNode } from '../../../raft/raw_node.js';

/** A batch of reads that share one read index. */
interface Round {
  readonly context: number;
  readonly callbacks: readonly ReadDone[];
  readonly deadlineTick: number;
}

interface IndexedRound extends Round {
  readonly index: number;
}

interface ReadingPeer {
  readonly core: Pick<RawNode, 'readIndex' | 'leaderId' | 'lastIndex'>;
  readonly appliedIndex: number;
}

type ReadingHost = Pick<HostContext, 'tick' | 'options' | 'counters'>;

/**
 * Batches the linearizable reads of one group that no term check can confirm, such as those of a follower, and
 * tracks them through three stages:
 *
 *     request ─▶ collecting ─▶ in flight (waits for the read index) ─▶ indexed (waits for apply) ─▶ done
 *
 * A read can join a round only before the round starts, so its read index is never older than the request
 * (INV-10). This object is created on the first read and released when the group hibernates.
 */
export class Reads {
  readonly #peer: ReadingPeer;
  readonly #host: ReadingHost;
  readonly #nextContext: () => number;
  #collecting: ReadDone[] = [];
  /** A short list, sorted by deadline. See "Garbage" in ../index.ts for why this is not a Map. */
  readonly #inFlight: Round[] = [];
  #indexed: IndexedRound[] = [];
  /** The number of pending reads. */
  #count = 0;

  /** `nextContext` must return a unique context for each read round. */
  constructor(peer: ReadingPeer, host: ReadingHost, nextContext: () => number) {
    this.#peer = peer;
    this.#host = host;
    this.#nextContext = nextContext;
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  get isFull(): boolean {
    return this.#count >= this.#host.options.limits.groupReads;
  }

  /** True if reads are queued and another round may start. */
  get canStart(): boolean {
    return this.#collecting.length > 0 && this.#inFlight.length < this.#host.options.limits.groupReadRounds;
  }

  add(done: ReadDone): void {
    this.#collecting.push(done);
    this.#count++;
    this.#host.counters.reads++;
  }

  /** Starts one round for the queued reads during the turn. Under a lease, it completes without messages. */
  startRound(): void {
    if (!this.canStart) return;
    const { counters, tick, options } = this.#host;
    const callbacks = this.#collecting;
    this.#collecting = [];
    const context = this.#nextContext();
    this.#inFlight.push({ context, callbacks, deadlineTick: tick + options.readTimeoutTicks });
    if (this.#peer.core.readIndex(context)) {
      counters.readsByLease += callbacks.length;
      return;
    }
    counters.readRounds++;
    counters.readsByRound += callbacks.length;
  }

  /** Handles the core's result for a round. Unless it failed, its reads complete once the index is applied. */
  onReadState({ index, context }: ReadState): void {
    const at = this.#inFlight.findIndex((round) => round.context === context);
    const round = this.#inFlight[at];
    if (round === undefined) return;
    this.#inFlight.splice(at, 1);
    // A leader sends an entry before it commits it, so a follower that lacks it is catching up, which can take long.
    const hasFailed = index === readFailedIndex || index > this.#peer.core.lastIndex;
    if (hasFailed) this.#complete(round.callbacks, this.#failure('notLeader'));
    else if (index <= this.#peer.appliedIndex) this.#complete(round.callbacks, null);
    else this.#indexed.push({ index, ...round });
  }

  /** Adds a read whose index a term check has confirmed. */
  addIndexed(index: number, done: ReadDone): void {
    const { tick, options } = this.#host;
    this.#indexed.push({ index, context: 0, callbacks: [done], deadlineTick: tick + options.readTimeoutTicks });
    this.#count++;
  }

  appliedTo(applied: number): void {
    if (this.#indexed.length > 0) this.#completeIndexed((reads) => reads.index <= applied, null);
  }

  tick(): void {
    if (this.#count === 0) return;
    const { tick } = this.#host;
    const failure = this.#failure('timeout');
    const due = this.#inFlight.filter(({ deadlineTick }) => deadlineTick <= tick).length;
    for (const { callbacks } of this.#inFlight.splice(0, due)) this.#complete(callbacks, failure);
    this.#completeIndexed((reads) => reads.deadlineTick <= tick, failure);
  }

  /** Fails the rounds in flight. Reads that already have an index remain valid under any leader. */
  leadershipLost(): void {
    this.#failInFlight(this.#failure('notLeader'));
  }

  stop(): void {
    const failure = this.#failure('stopped');
    const collecting = this.#collecting;
    this.#collecting = [];
    this.#failInFlight(failure);
    this.#complete(collecting, failure);
    this.#completeIndexed(() => true, failure);
  }

  #failInFlight(failure: ReadFailure): void {
    for (const { callbacks } of this.#inFlight.splice(0)) this.#complete(callbacks, failure);
  }

  #completeIndexed(isDue: (reads: IndexedRound) => boolean, failure: ReadFailure | null): void {
    const before = this.#indexed;
    this.#indexed = [];
    const due: IndexedRound[] = [];
    for (const reads of before) (isDue(reads) ? due : this.#indexed).push(reads);
    for (const { callbacks } of due) this.#complete(callbacks, failure);
  }

  #complete(callbacks: readonly ReadDone[], failure: ReadFailure | null): void {
    this.#count -= callbacks.length;
    for (const done of callbacks) done(failure);
  }

  #failure(reason: ReadFailure['reason']): ReadFailure {
    return { reason, leaderId: this.#peer.core.leaderId };
  }
}
