import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import type { Machine } from '../../src/testing/machines/machine.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';
import { clockAgreementMs, clockCheckMs, slewRate } from '../../store/clock/limits.js';
import type { SimCluster } from './cluster.js';
import { drawMagnitude } from './draws.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';

const minuteMs = 60_000;
const errorMsMax = 2 * 366 * 24 * 60 * minuteMs;
/** A generous upper bound for the network delay of a clock sample. */
const sampleDelayMs = 200;

/**
 * Injects the planned wall clock faults (ClockFault in plan.ts) and checks that the cluster time stays
 * correct.
 */
export class ClockFaults {
  readonly #cluster: SimCluster;
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #faulty: readonly StoreMachine[];
  /** The accumulated simultaneous clock jumps of each process. */
  readonly #jumped = new WeakMap<object, number>();
  /**
   * For a process whose clock was set back while it was suspended, the time until which it may be behind.
   * The two can cancel out, and then only its next periodic check notices the suspension.
   */
  readonly #mayLagUntilMs = new WeakMap<object, number>();
  /**
   * The processes that were halted with all their clocks, and have not caught up since. Only the samples of a majority
   * tell them the time, and faults can withhold those.
   */
  readonly #halted = new Set<object>();

  constructor(cluster: SimCluster, plan: Plan) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#prng = new Prng(plan.clockSeed + 1);
    // Two of five are a minority only while no store leaves the cluster.
    const keepsStores = plan.rates.drain + plan.rates.loseDisk + plan.rates.flipBit === 0;
    const count = plan.stores >= 5 && keepsStores ? 2 : 1;
    const first = this.#prng.int(0, plan.stores - count);
    this.#faulty = plan.clockFault === 'minority' ? cluster.stores.slice(first, first + count) : [];
  }

  /** Call it before the first store starts. */
  begin(): void {
    for (const machine of this.#faulty) if (this.#prng.chance(0.5)) machine.setClockError(this.#drawError(1));
  }

  step(): boolean {
    const cluster = this.#cluster;
    const prng = this.#prng;
    switch (this.#plan.clockFault) {
      case 'none':
        return false;
      case 'minority': {
        // Sometimes both stores get the same error, so that they confirm each other.
        const errorMs = prng.chance(0.2) ? 0 : this.#drawError(1);
        for (const machine of this.#faulty) if (prng.chance(0.7)) machine.setClockError(errorMs);
        return true;
      }
      case 'allJump': {
        const errorMs = prng.chance(0.3) ? 0 : this.#drawError(2 * minuteMs);
        for (const { runtime, state } of cluster.stores) {
          if (runtime === null || state !== 'running') continue;
          runtime.stepWall(errorMs - (this.#jumped.get(runtime) ?? 0));
          this.#jumped.set(runtime, errorMs);
        }
        cluster.environment.log(`all clocks jump to an error of ${errorMs} ms`);
        return true;
      }
      case 'smallSteps': {
        const { name, runtime, state } = must(cluster.stores[prng.int(0, cluster.stores.length - 1)], 'a store');
        // A starting store would adopt the wrong clock, which is tolerated only for a minority.
        if (state !== 'running') return false;
        const ms = prng.int(-10_000, 10_000);
        runtime?.stepWall(ms);
        if (ms < 0 && runtime?.isPaused === true) this.#mayLagUntilMs.set(runtime, Infinity);
        cluster.environment.log(`the clock of ${name} jumps by ${ms} ms`);
        return true;
      }
    }
  }

  /**
   * Stops a machine together with all its clocks, which are then behind. Returns false if the run would not
   * tolerate that: the wrong clocks must remain a minority, and leases and staleness bounds trust the clocks.
   */
  tryHalt(machine: Machine): boolean {
    const { clockFault, boundedReaders } = this.#plan;
    const { runtime, usesLeases } = machine;
    const stores: readonly Machine[] = this.#cluster.stores;
    const mayBeWrong: readonly Machine[] = clockFault === 'none' ? stores.slice(0, 1) : this.#faulty;
    if (runtime?.isPaused !== false || usesLeases) return false;
    if (stores.includes(machine) && (boundedReaders > 0 || !mayBeWrong.includes(machine))) return false;
    machine.halt();
    this.#mayLagUntilMs.set(runtime, Infinity);
    this.#halted.add(runtime);
    return true;
  }

  get trueTimeMs(): number {
    return this.#cluster.clock.wallOriginMs + this.#cluster.clock.nowMs;
  }

  /** The allowed difference between cluster time and true time, given the drift of the correct clocks so far. */
  get slackMs(): number {
    const { clockDrift, clockFault } = this.#plan;
    const { nowMs, skippedMs } = this.#cluster.clock;
    const rate = 2 * clockDrift + (clockFault === 'smallSteps' ? slewRate : 0);
    return clockAgreementMs + sampleDelayMs + rate * (nowMs - skippedMs);
  }

  /** Once the cluster has healed, a store that was halted must know the time too. */
  observeHealed(): void {
    this.#halted.clear();
    this.observe();
  }

  /** No shard's time is ahead of the true time, and every verified store knows the true time. */
  observe(): void {
    const { trueTimeMs, slackMs } = this;
    for (const { machine, store } of this.#cluster.running()) {
      if (machine.runtime?.isPaused !== false) continue;
      const errorMs = store.clock.nowMs() - trueTimeMs;
      const { nowMs } = this.#cluster.clock;
      if (this.#mayLagUntilMs.get(machine.runtime) === Infinity)
        this.#mayLagUntilMs.set(machine.runtime, nowMs + clockCheckMs);
      if (errorMs >= -clockAgreementMs) this.#halted.delete(machine.runtime);
      const isExcused = this.#halted.has(machine.runtime) || nowMs <= (this.#mayLagUntilMs.get(machine.runtime) ?? -1);
      const mayLag = errorMs < 0 && isExcused;
      if (store.clock.isVerified && Math.abs(errorMs) > slackMs && !mayLag) {
        throw new SafetyError(`the cluster time at ${machine.name} is off by ${Math.round(errorMs)} ms`);
      }
      for (const { shardId, timeUs } of store.replicas.machines()) {
        const leadMs = Math.round(timeUs / 1000 - trueTimeMs);
        if (leadMs > slackMs) throw new SafetyError(`shard ${shardId} is ${leadMs} ms ahead at ${machine.name}`);
      }
    }
  }

  /** Every order of magnitude is equally likely, in both directions. */
  #drawError(minDelayMs: number): number {
    const errorMs = drawMagnitude(this.#prng, minDelayMs, errorMsMax);
    return this.#prng.chance(0.5) ? errorMs : -errorMs;
  }
}
