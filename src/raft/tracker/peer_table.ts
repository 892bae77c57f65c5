import { must } from '../../base/assert.js';
import type { RaftSettings } from '../config.js';
import { memberIds } from '../confchange/conf_state.js';
import type { ConfState } from '../message.js';
import { jointIndex, majorityIndex, majoritySize } from '../quorum/majority.js';
import { Inflights } from './inflights.js';
import { Progress } from './progress.js';

type InflightLimits = Pick<RaftSettings, 'maxInflightMsgs' | 'maxInflightBytes'>;

/** The leader's Progress for each member, sorted by id. It exists only while the replica is leader. */
export class PeerTable {
  readonly #limits: InflightLimits;
  /** How many times each id was removed during this leadership. Null until the first removal. */
  #removals: Map<number, number> | null = null;
  #members: readonly Progress[] = [];
  #incoming: readonly Progress[] = [];
  #outgoing: readonly Progress[] = [];
  /** The arrays are separate because rounds can exceed 31 bits, which would box the match indexes too. */
  readonly #matchScratch: number[] = [];
  readonly #roundScratch: number[] = [];

  /** Creates the table for a new leader. Every member starts inactive and in the probe state at `next`. */
  constructor(limits: InflightLimits, conf: ConfState, next: number) {
    this.#limits = limits;
    const members = memberIds(conf).map((id) => this.#make(id, next, 0, false));
    this.#arrange(conf, members);
  }

  get all(): readonly Progress[] {
    return this.#members;
  }

  isSoleVoter(id: number): boolean {
    return this.#incoming.length === 1 && this.#outgoing.length === 0 && this.#incoming[0]?.id === id;
  }

  find(id: number): Progress | null {
    for (const peer of this.#members) if (peer.id === id) return peer;
    return null;
  }

  /** Switches to a new configuration (INV-12). New members start active and in the probe state at `next`. */
  reconfigure(conf: ConfState, kept: ReadonlySet<number>, next: number, round: number): void {
    for (const peer of this.#members) {
      if (kept.has(peer.id)) continue;
      this.#removals ??= new Map();
      this.#removals.set(peer.id, (this.#removals.get(peer.id) ?? 0) + 1);
    }
    const members = memberIds(conf).map((id) => {
      const known = kept.has(id) ? this.find(id) : null;
      return known ?? this.#make(id, next, round, true);
    });
    this.#arrange(conf, members);
  }

  #make(id: number, next: number, round: number, recentActive: boolean): Progress {
    return new Progress({
      id,
      session: this.#removals?.get(id) ?? 0,
      roundFloor: round,
      next,
      recentActive,
      inflights: new Inflights(this.#limits.maxInflightMsgs, this.#limits.maxInflightBytes),
    });
  }

  #arrange(conf: ConfState, members: readonly Progress[]): void {
    this.#members = members;
    for (const peer of members) peer.learner = conf.learners.includes(peer.id);
    const getProgress = (id: number): Progress => must(this.find(id), 'progress of a voter');
    this.#incoming = conf.voters.map(getProgress);
    this.#outgoing = conf.votersOutgoing.map(getProgress);
  }

  /** Returns the highest index that a quorum has on disk. */
  quorumMatch(): number {
    const incoming = this.#majorityMatch(this.#incoming);
    return this.#outgoing.length === 0 ? incoming : jointIndex(incoming, this.#majorityMatch(this.#outgoing));
  }

  #majorityMatch(half: readonly Progress[]): number {
    const values = this.#matchScratch;
    if (values.length !== half.length) values.length = half.length;
    for (let i = 0; i < half.length; i++) values[i] = half[i]?.match ?? 0;
    return majorityIndex(values);
  }

  /** Returns the latest read round that a quorum has acknowledged. */
  quorumRound(): number {
    const incoming = this.#majorityRound(this.#incoming);
    return this.#outgoing.length === 0 ? incoming : jointIndex(incoming, this.#majorityRound(this.#outgoing));
  }

  #majorityRound(half: readonly Progress[]): number {
    const values = this.#roundScratch;
    if (values.length !== half.length) values.length = half.length;
    for (let i = 0; i < half.length; i++) values[i] = half[i]?.ackedRound ?? 0;
    return majorityIndex(values);
  }

  hasQuorum(counts: (peer: Progress) => boolean): boolean {
    return hasMajority(this.#incoming, counts) && hasMajority(this.#outgoing, counts);
  }

  /** True when a quorum was heard from since the last forgetActivity(). */
  quorumActive(): boolean {
    return this.hasQuorum((peer) => peer.recentActive);
  }

  forgetActivity(selfId: number): void {
    for (const peer of this.#members) if (peer.id !== selfId) peer.recentActive = false;
  }
}

/** An empty half of a joint quorum has its majority. */
function hasMajority(half: readonly Progress[], counts: (peer: Progress) => boolean): boolean {
  return half.length === 0 || half.filter(counts).length >= majoritySize(half.length);
}
