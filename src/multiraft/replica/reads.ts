import type { HostContext } from '../host_context.js';
import type { ReadFailure } from '../host.js';
import { readFailedIndex, type ReadState } from '../../raft/ready.js';
import type { RawNode } from '../../raft/raw_node.js';

export type ReadDone = (failure: ReadFailure | null) => void;

/** A batch of reads that share one read index. */
interface Round {
  readonly context: number;
  readonly dones: readonly ReadDone[];
  readonly deadlineTick: number;
}

interface IndexedRound extends Round {
  readonly index: number;
}

interface ReadingPeer {
  readonly core: Pick<RawNode, 'readIndex' | 'leaderId'>;
  readonly appliedIndex: number;
}

type ReadingHost = Pick<HostContext, 'tick' | 'options' | 'counters'>;

/**
 * Batches one group's linearizable reads and tracks them through three stages:
 *
 *     request ─▶ gathering ─▶ asked (waits for the read index) ─▶ indexed (waits for apply) ─▶ done
 *
 * A read can join a round only before the round starts, so its read index is never older than the request
 * (INV-10). This object is created on the first read and released when the group hibernates.
 */
export class Reads {
  readonly #peer: ReadingPeer;
  readonly #host: ReadingHost;
  readonly #nextContext: () => number;
  #gathering: ReadDone[] = [];
  /** A short list, sorted by deadline. See "Garbage" in ../index.ts for why this is not a Map. */
  readonly #asked: Round[] = [];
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
    return this.#gathering.length > 0 && this.#asked.length < this.#host.options.limits.groupReadRounds;
  }

  add(done: ReadDone): void {
    this.#gathering.push(done);
    this.#count++;
    this.#host.counters.reads++;
  }

  /** Starts one round for the queued reads during the turn. Under a lease, it completes without messages. */
  startRound(): void {
    if (!this.canStart) return;
    const { counters, tick, options } = this.#host;
    const dones = this.#gathering;
    this.#gathering = [];
    const context = this.#nextContext();
    this.#asked.push({ context, dones, deadlineTick: tick + options.readTimeoutTicks });
    if (this.#peer.core.readIndex(context)) {
      counters.readsByLease += dones.length;
      return;
    }
    counters.readRounds++;
    counters.readsByRound += dones.length;
  }

  /**
   * Handles the core's result for a round. Unless it failed, its reads complete once the index is applied.
   */
  answered({ index, context }: ReadState): void {
    const at = this.#asked.findIndex((round) => round.context === context);
    const round = this.#asked[at];
    if (round === undefined) return;
    this.#asked.splice(at, 1);
    if (index === readFailedIndex) this.#settle(round.dones, this.#failure('notLeader'));
    else if (index <= this.#peer.appliedIndex) this.#settle(round.dones, null);
    else this.#indexed.push({ ...round, index });
  }

  appliedTo(applied: number): void {
    if (this.#indexed.length > 0) this.#settleIndexed((reads) => reads.index <= applied, null);
  }

  tick(): void {
    if (this.#count === 0) return;
    const { tick } = this.#host;
    const failure = this.#failure('timeout');
    const due = this.#asked.filter(({ deadlineTick }) => deadlineTick <= tick).length;
    for (const { dones } of this.#asked.splice(0, due)) this.#settle(dones, failure);
    this.#settleIndexed((reads) => reads.deadlineTick <= tick, failure);
  }

  /** Fails the rounds in flight. Reads that already have an index remain valid under any leader. */
  leadershipLost(): void {
    this.#failAsked(this.#failure('notLeader'));
  }

  stop(): void {
    const failure = this.#failure('stopped');
    const gathering = this.#gathering;
    this.#gathering = [];
    this.#failAsked(failure);
    this.#settle(gathering, failure);
    this.#settleIndexed(() => true, failure);
  }

  #failAsked(failure: ReadFailure): void {
    for (const { dones } of this.#asked.splice(0)) this.#settle(dones, failure);
  }

  #settleIndexed(isDue: (reads: IndexedRound) => boolean, failure: ReadFailure | null): void {
    const before = this.#indexed;
    this.#indexed = [];
    const due: IndexedRound[] = [];
    for (const reads of before) (isDue(reads) ? due : this.#indexed).push(reads);
    for (const { dones } of due) this.#settle(dones, failure);
  }

  #settle(dones: readonly ReadDone[], failure: ReadFailure | null): void {
    this.#count -= dones.length;
    for (const done of dones) done(failure);
  }

  #failure(reason: ReadFailure['reason']): ReadFailure {
    return { reason, leaderId: this.#peer.core.leaderId };
  }
}
