/**
 * Time in a store.
 *
 *   wall clock ──▶ TrustedClock ──▶ ClusterClock ──▶ stamp on a log entry ──▶ ShardClock
 *                  no jumps         median of all                             replicated; decides expiry
 *                                   stores
 *
 * Each stage keeps one kind of fault away from the data (INV-48). The trusted clock ignores jumps of the wall
 * clock, even on all stores together. The cluster time ignores a minority of stores whose clocks are wrong.
 * The shard's time (store/shard/shard_clock.ts) never goes back, so an expired entry stays expired under
 * every leader. If a wrong time reaches a shard anyway, time_repair.ts sets it back.
 *
 * A starting store whose wall clock is outvoted sets its trusted clock to the cluster time. Otherwise a
 * rolling restart would turn a jump that every store ignored into the time of the majority.
 *
 * A store without peers has nothing to confirm a jump, so it follows its wall clock (wall_follower.ts).
 *
 * Limitation: if a majority restarts together with wrong clocks, the cluster time steps to that time. Two stores
 * use the slower clock, so their time also steps when that store restarts with another one.
 */
import { must } from '../../src/base/assert.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { ClockSample } from '../../src/gen/skerry/v1/raft.js';
import type { ClockExchange } from '../../src/consensus/host/host.js';
import {
  clockAgreementMs,
  clockProblemMs,
  clockQuorumWaitMs,
  echoAgeMsMax,
  sampleRoundTripMsMax,
  slewDistanceMsMax,
  slewRate,
  wrongClocksAssumedMax,
} from './limits.js';
import { TrustedClock } from './trusted_clock.js';

/** The last known clock of another store. Offsets are relative to this store's TrustedClock.elapsedMs(). */
interface PeerClock {
  offsetMs: number;
  receivedAtMs: number;
  sample: ClockSample;
}

/** The smallest cluster in which a majority can outvote a wrong clock. */
const storesForMajority = 3;
/** How fast the offset of a peer may fall. It is above the rate at which that peer slews its clock. */
const offsetDecayRate = 2 * slewRate;

/**
 * The cluster time as this store sees it: the median of the trusted clocks of all stores. Stores exchange
 * samples in their heartbeats. The sample of a store that is down keeps counting, advanced by the local
 * monotonic clock, so the loss of a store does not give a wrong clock more weight.
 */
export class ClusterClock implements ClockExchange {
  readonly trusted: TrustedClock;
  /** The highest revision of this store's replicas, as of the last scan. */
  highestRevision = 0;
  /** True while a step is being prepared, even if the wall clock has returned meanwhile. */
  isStepping = false;
  readonly #otherStoreIds: () => readonly number[] | null;
  readonly #startedMs: number;
  /** By store id. */
  readonly #peers = new Map<number, PeerClock>();
  /** The last sample from each store, to be echoed. */
  readonly #lastReceived = new Map<number, { sentMs: number; generation: number; atMs: number }>();
  /** The cluster time minus elapsedMs(), or null until it has been verified. */
  #offsetMs: number | null = null;
  /** True if the offset was derived from a majority of three or more stores. */
  #isConfirmed = false;
  /** True until the wall clock from which this store started has been compared with the cluster time. */
  #isStarting = true;
  #isAlone = false;
  #highestPeerRevision = 0;
  #markVerified: () => void = () => undefined;
  /** Resolves when the clock is verified for the first time. */
  readonly firstVerified = new Promise<void>((resolve) => (this.#markVerified = resolve));

  /** `otherStoreIds` returns null until placement has listed the stores for the first time. */
  constructor(runtime: Runtime, uptimeMs: () => number, otherStoreIds: () => readonly number[] | null) {
    this.trusted = new TrustedClock(runtime, uptimeMs);
    this.#otherStoreIds = otherStoreIds;
    this.#startedMs = this.trusted.elapsedMs();
  }

  /** False until enough stores have confirmed the time. Until then nowMs() must not decide any expiry. */
  get isVerified(): boolean {
    return this.#offsetMs !== null;
  }

  /** True once the clock has been unverified for longer than a normal start takes. */
  get isOverdue(): boolean {
    return !this.isVerified && this.#hasWaited;
  }

  /** The cluster time in milliseconds since the Unix epoch, or this store's own clock while it is unverified. */
  nowMs(): number {
    return Math.round(this.trusted.elapsedMs() + (this.#offsetMs ?? this.trusted.offsetMs));
  }

  /** How far the wall clock is ahead of the cluster time; negative if it is behind. */
  get wallErrorMs(): number {
    const { offsetMs, deviationMs } = this.trusted;
    return offsetMs + deviationMs - (this.#offsetMs ?? offsetMs);
  }

  /** The step with which a store without peers must follow its wall clock, or 0 if slewing is enough. */
  findDueStepMs(): number {
    if (!this.#isAlone) return 0;
    // Reading the clock notices a new jump.
    this.trusted.elapsedMs();
    const { deviationMs } = this.trusted;
    // A step back leaves the shards ahead, which slewing avoids.
    return deviationMs > clockProblemMs || deviationMs < -slewDistanceMsMax ? Math.round(deviationMs) : 0;
  }

  step(byMs: number): void {
    this.trusted.stepTo(this.trusted.offsetMs + byMs);
    this.update();
  }

  /** The highest revision of any store, according to the samples that this store has received. */
  get highestKnownRevision(): number {
    return Math.max(this.highestRevision, this.#highestPeerRevision);
  }

  sample(toStoreId: number): ClockSample {
    const { trusted, highestRevision } = this;
    const offsetMs = this.#offsetMs;
    const elapsedMs = trusted.elapsedMs();
    const last = this.#lastReceived.get(toStoreId);
    const heldMs = elapsedMs - (last?.atMs ?? -Infinity);
    return {
      timeMs: toWireMs(elapsedMs + trusted.offsetMs),
      generation: trusted.generation,
      clusterTimeMs: this.#isConfirmed && offsetMs !== null ? toWireMs(elapsedMs + offsetMs) : 0,
      highestRevision,
      sentMs: toWireMs(elapsedMs - this.#startedMs),
      echoMs: last !== undefined && heldMs <= echoAgeMsMax ? toWireMs(last.sentMs + heldMs) : 0,
      echoGeneration: last?.generation ?? 0,
    };
  }

  /**
   * A sample is late by at most its round-trip time, and counts only if that is short. Of the samples that
   * count, the highest recent offset is the most accurate one, so the offset rises immediately and falls
   * slowly.
   */
  receive(storeId: number, sample: ClockSample | undefined): void {
    if (sample === undefined) return;
    const peer = this.#peers.get(storeId);
    this.#highestPeerRevision = Math.max(this.#highestPeerRevision, sample.highestRevision);
    const receivedAtMs = this.trusted.elapsedMs();
    this.#lastReceived.set(storeId, { sentMs: sample.sentMs, generation: sample.generation, atMs: receivedAtMs });
    const isEchoed = sample.echoMs > 0 && sample.echoGeneration === this.trusted.generation;
    if (!isEchoed || receivedAtMs - this.#startedMs - sample.echoMs > sampleRoundTripMsMax) return;
    const offsetMs = sample.timeMs - receivedAtMs;
    if (peer?.sample.generation !== sample.generation) {
      this.#peers.set(storeId, { offsetMs, receivedAtMs, sample });
      this.update();
      return;
    }
    const decayMs = offsetDecayRate * (receivedAtMs - peer.receivedAtMs);
    peer.offsetMs = Math.max(offsetMs, peer.offsetMs - decayMs);
    peer.receivedAtMs = receivedAtMs;
    peer.sample = sample;
  }

  /** Call it when the list of stores has changed. */
  storesChanged(removedIds: readonly number[]): void {
    for (const storeId of removedIds) {
      this.#peers.delete(storeId);
      this.#lastReceived.delete(storeId);
    }
    this.update();
  }

  /** Call it every `clockCheckMs`. */
  tick(): void {
    this.trusted.slew();
    this.update();
    // The other stores confirm the jump: the wall clock was wrong and has been corrected.
    const hasJumped = Math.abs(this.trusted.deviationMs) > 2 * clockAgreementMs;
    if (hasJumped && this.#isConfirmed && Math.abs(this.wallErrorMs) <= clockAgreementMs) this.trusted.accept();
  }

  /**
   * Follows the wall clock because an administrator has confirmed that it is correct. Old samples would
   * outvote it.
   */
  acceptWallClock(): void {
    this.trusted.accept();
    this.#isStarting = false;
    this.#peers.clear();
    this.#offsetMs = null;
    this.#isConfirmed = false;
    this.update();
  }

  /** Recomputes the cluster time from the samples. */
  update(): void {
    this.#computeOffset();
    if (this.#isStarting) this.#adoptClusterTime();
    if (this.isVerified) this.#markVerified();
  }

  /** Treats a wrong wall clock at the start like a jump of a running store's clock. */
  #adoptClusterTime(): void {
    const offsetMs = this.#offsetMs;
    if (offsetMs === null || !this.#isConfirmed) return;
    // The first peer to respond may have an outdated time, for example because its machine was paused.
    const stores = 1 + (this.#otherStoreIds()?.length ?? Infinity);
    if (2 * this.#peers.size <= stores && !this.#hasWaited) return;
    this.#isStarting = false;
    if (Math.abs(offsetMs - this.trusted.offsetMs) > clockProblemMs) this.trusted.stepTo(offsetMs);
  }

  #computeOffset(): void {
    const listed = this.#otherStoreIds();
    this.#isAlone = listed?.length === 0 && this.#peers.size === 0;
    const knownClocks = [...this.#peers.values()];
    const silentCount = (listed ?? []).filter((storeId) => !this.#peers.has(storeId)).length;
    const offsets = [this.trusted.offsetMs, ...knownClocks.map((peer) => peer.offsetMs)].sort((a, b) => a - b);
    const voters = offsets.length + silentCount;
    if (voters < storesForMajority) {
      // Without a majority, it is unknown which clock is wrong. Use the slower one, which only delays expiry.
      const hasAllSamples = (listed !== null && silentCount === 0) || this.#hasWaited;
      const adopted = listed === null ? confirmedOffset(knownClocks) : null;
      this.#offsetMs = adopted ?? (hasAllSamples ? must(offsets[0], 'the offset of the local clock') : null);
      this.#isConfirmed = false;
      return;
    }
    const wrongMax = (voters - 1) >> 1;
    const assumed = this.#hasWaited ? Math.min(wrongMax, wrongClocksAssumedMax) : wrongMax;
    const agreed = silentCount === 0 ? offsets[wrongMax] : agreedOffset(offsets, assumed);
    // If there is no majority now, use a time that a majority confirmed earlier to this store or to a peer.
    this.#offsetMs = agreed ?? (this.#isConfirmed ? this.#offsetMs : confirmedOffset(knownClocks));
    this.#isConfirmed = this.#offsetMs !== null;
  }

  get #hasWaited(): boolean {
    return this.trusted.elapsedMs() - this.#startedMs >= clockQuorumWaitMs;
  }
}

/**
 * If at most `wrongMax` of the sorted offsets are wrong, a correct one is at or below `offsets[wrongMax]`,
 * and a correct one is at or above its counterpart at the other end. Returns the lower of the two if they
 * agree.
 */
function agreedOffset(offsets: readonly number[], wrongMax: number): number | null {
  const [one, other] = [offsets[wrongMax], offsets[offsets.length - 1 - wrongMax]];
  if (one === undefined || other === undefined || Math.abs(one - other) > clockAgreementMs) return null;
  return Math.min(one, other);
}

/** The lowest majority-confirmed cluster time that a peer reports, or null if there is none. */
function confirmedOffset(peers: readonly PeerClock[]): number | null {
  const offsets = peers
    .filter(({ sample }) => sample.clusterTimeMs > 0)
    .map(({ offsetMs, sample }) => offsetMs + sample.clusterTimeMs - sample.timeMs);
  return offsets.length === 0 ? null : Math.min(...offsets);
}

/** A wall clock may be set to before 1970, which an unsigned field cannot hold. */
function toWireMs(timeMs: number): number {
  return Math.max(1, Math.round(timeMs));
}

/** A runtime whose wall clock is the cluster time, for code that computes or compares expiry times. */
export function withClusterTime(runtime: Runtime, clock: Pick<ClusterClock, 'nowMs' | 'findDueStepMs'>): Runtime {
  return {
    nowMs: () => runtime.nowMs(),
    // An expiry that is computed just before a step must outlast that step.
    wallMs: () => clock.nowMs() + Math.max(0, clock.findDueStepMs()),
    nextTurn: (fn) => runtime.nextTurn(fn),
    after: (delayMs, fn) => runtime.after(delayMs, fn),
    every: (periodMs, fn) => runtime.every(periodMs, fn),
    random: () => runtime.random(),
  };
}
