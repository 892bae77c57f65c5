import type { Runtime } from '../../../base/runtime.js';
import type { LeaseClock } from '../../../raft/config.js';
import type { MultiRaftOptions } from '../options.js';

/**
 * The tolerated clock drift between two hosts, as a percentage of the promise duration. Crystal oscillators
 * differ by about 0.01%. A slewed clock typically differs by 0.05%, and by at most 8%.
 */
export const leaseMarginPercent = 10;

/**
 * The clock for all leader leases of a host (docs/internals/design.md, "Leases"; INV-15). A voter that hears
 * from a leader promises not to vote for a fixed time, and the leader's lease ends before that promise does:
 *
 *     leader   ├─ round stamped, sent ──────────── lease ──────────────────┤← margin →
 *     voter             ├─ heard, stamped ────────────── promise ────────────────────┤ may vote
 *
 * A host promises only what a peer relies on, which the peer says when it connects. Hosts with and without
 * leases can therefore share groups, and a cluster in which none uses them elects without waiting.
 *
 * The promise is one tick shorter than the minimum election timeout, because the tick in which the heartbeat
 * arrives may be nearly over. It therefore never delays an election timer. It runs on the voter's clock,
 * regardless of what the voter does in the meantime. After a restart, any promise of the previous process is
 * assumed to have started with the new process.
 *
 * A leader checks its lease against the clock instead of counting ticks, so the lease also expires during an
 * event loop stall. In addition, a stall longer than the margin invalidates all existing leases.
 *
 * The monotonic clock does not advance while the machine is suspended, so a lease could outlive the voters'
 * promises. The wall clock is correct after resuming, so each turn compares the two clocks before it serves
 * reads. A jump between them in either direction invalidates all existing leases, since a clock adjustment
 * could also hide a suspension. If the time was merely adjusted, this costs one round of heartbeats. Promises
 * use only the monotonic clock, so a suspension can only lengthen them.
 *
 * Limitation: in a paused virtual machine, both clocks may stop. Its leases are then extended by the length
 * of the pause, until its clock is corrected or it hears from another host. Leases are therefore off by default.
 */
export class HostLeaseClock implements LeaseClock {
  readonly promiseMs: number;
  readonly leaseMs: number;
  /** When this host was created. All promises of a previous process started earlier. */
  readonly startedMs: number;
  stampMs: number;
  promisedAtMs: number;
  /** How often an event loop stall or a clock jump has invalidated the leases. */
  stalls = 0;
  readonly #runtime: Runtime;
  readonly #tickGapMaxMs: number;
  /** The largest jump between the two clocks that keeps leases valid. It is a fraction of the margin. */
  readonly #clockStepMaxMs: number;
  #wallAheadMs: number;
  #lastTickMs: number;
  #voidToMs = -Infinity;

  constructor(runtime: Runtime, options: Pick<MultiRaftOptions, 'tickMs' | 'electionTicks' | 'isAlone'>) {
    const { tickMs, electionTicks } = options;
    this.#runtime = runtime;
    this.promiseMs = (electionTicks - 1) * tickMs;
    const marginMs = (this.promiseMs * leaseMarginPercent) / 100;
    this.leaseMs = this.promiseMs - marginMs;
    this.#tickGapMaxMs = tickMs + marginMs;
    this.#clockStepMaxMs = marginMs / 4;
    this.startedMs = this.stampMs = this.#lastTickMs = runtime.nowMs();
    this.promisedAtMs = options.isAlone ? -Infinity : this.startedMs;
    this.#wallAheadMs = runtime.wallMs() - this.startedMs;
  }

  /**
   * Updates the timestamp for the messages sent and received from now on (INV-15). Called before each turn
   * and each incoming batch, because a stale timestamp would make promises shorter than leaders expect.
   */
  stampNow(): void {
    this.stampMs = this.#readClock();
  }

  /** Called after stampNow() for each frame of a host that uses leases. */
  promise(): void {
    this.promisedAtMs = this.stampMs;
  }

  /** Called at the start of each tick. */
  tickBegins(): void {
    this.#lastTickMs = this.stampMs = this.#readClock();
  }

  /** Returns true while the lease from a round sent at `sentMs` is valid (INV-15). */
  covers(sentMs: number): boolean {
    const nowMs = this.#readClock();
    // A round with the same timestamp as the invalidation does not count, as it may predate a suspension.
    return sentMs > this.#voidToMs && nowMs - sentMs < this.leaseMs;
  }

  /** Returns the current time, and invalidates all leases if it detects a stall or a clock jump (INV-15). */
  #readClock(): number {
    const nowMs = this.#runtime.nowMs();
    const wallAheadMs = this.#runtime.wallMs() - nowMs;
    const stepped = Math.abs(wallAheadMs - this.#wallAheadMs) > this.#clockStepMaxMs;
    const stalled = nowMs - this.#lastTickMs > this.#tickGapMaxMs;
    if (stepped) this.#wallAheadMs = wallAheadMs;
    if (stepped || stalled) {
      // A stall remains detectable until the next tick, but is counted only once.
      if (stepped || this.#voidToMs <= this.#lastTickMs) this.stalls++;
      this.#voidToMs = nowMs;
    }
    return nowMs;
  }
}
