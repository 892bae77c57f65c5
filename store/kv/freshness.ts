import { markReached } from '../../src/base/coverage_marks.js';
import type { Group } from '../../src/consensus/host/host.js';
import { leaseMarginPercent } from '../../src/consensus/host/liveness/lease_clock.js';
import { freshnessRenewalShare } from '../limits.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';

/** A read index request that a leader has confirmed, and whose index the replica has applied. */
interface Proof {
  /** When the request was made, by the monotonic clock and by the uptime. */
  readonly askedMs: number;
  readonly askedUptimeMs: number;
  /** The shard's revision and epoch version once the index was applied. */
  readonly revision: number;
  readonly version: number;
}

/** The share of a bound that remains if this store's clock runs as slow as a lease tolerates. */
const usableShare = 1 - leaseMarginPercent / 100;

/**
 * Decides whether a replica may answer a read with a staleness bound alone (INV-17).
 *
 *     replica   ├─ asks for a read index ── has applied it ─┬─────── answers alone ───────┤
 *               T                                           └ a read renews the proof     T + bound
 *
 * A write that was acknowledged before T was committed before T, so the read index covers it. The age of a
 * proof therefore counts from the request, and a delayed response cannot make it look younger. Only this
 * store's clocks measure that age. The uptime is one of them, because the monotonic clock stops while the
 * machine is suspended.
 *
 * A proof outlives splits, merges and snapshots. A key can leave the shard only through an entry that the
 * replica has not applied, which was committed after T, and a key that joins it brings all of its writes.
 *
 * Only reads renew a proof, so a shard without reads sends no messages and keeps hibernating.
 */
export class Freshness {
  readonly #nowMs: () => number;
  readonly #uptimeMs: () => number;
  readonly #proofs = new WeakMap<ShardStateMachine, Proof>();
  readonly #renewing = new WeakSet<ShardStateMachine>();
  /** The uptime is expensive to read. One reading after a frame has arrived serves all of its reads. */
  #frameUptimeMs: number | null = null;

  constructor(nowMs: () => number, uptimeMs: () => number) {
    this.#nowMs = nowMs;
    this.#uptimeMs = uptimeMs;
  }

  /**
   * Returns undefined if the replica cannot prove that it has every write older than the bound. Otherwise
   * returns the lock horizon (visibility.ts): a transaction that locked a key later was acknowledged after T.
   * It renews a missing or aging proof in the background.
   */
  prove(machine: ShardStateMachine, group: Group, maxStalenessMs: number): number | undefined {
    const nowMs = this.#nowMs();
    const uptimeMs = (this.#frameUptimeMs ??= this.#uptimeMs());
    const proof = this.#proofs.get(machine);
    const ageMs = proof === undefined ? Infinity : Math.max(nowMs - proof.askedMs, uptimeMs - proof.askedUptimeMs);
    if (ageMs >= maxStalenessMs * freshnessRenewalShare) this.#renew(machine, group, nowMs, uptimeMs);
    if (proof === undefined || ageMs >= maxStalenessMs * usableShare) return undefined;
    if (proof.version === getEpoch(machine.shard).version) return proof.revision;
    // A merge brings old locks whose revisions come from another shard's clock.
    markReached('proof-outlives-split-or-merge');
    return Infinity;
  }

  /** Must be called at the end of every frame. */
  endFrame(): void {
    this.#frameUptimeMs = null;
  }

  #renew(machine: ShardStateMachine, group: Group, askedMs: number, askedUptimeMs: number): void {
    if (this.#renewing.has(machine)) return;
    this.#renewing.add(machine);
    group.readIndex((failure) => {
      this.#renewing.delete(machine);
      // The next read tries again, and reports the failure if it needs the leader itself.
      if (failure !== null || machine.phase !== 'normal') return;
      const { version } = getEpoch(machine.shard);
      this.#proofs.set(machine, { askedMs, askedUptimeMs, revision: machine.revision, version });
    });
  }
}
