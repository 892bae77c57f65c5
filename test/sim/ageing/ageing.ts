import { holdTtlMsMax } from '../../../src/base/limits.js';
import { Prng } from '../../../src/base/prng.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import type { SimCluster } from '../cluster.js';
import { drawMagnitude } from '../draws.js';
import type { Plan } from '../plan.js';
import type { SimClock } from '../sim_clock.js';
import { audit } from './audit.js';
import { DroppedKeyspaces } from './dropped_keyspaces.js';
import { GatewayTransactions } from './gateway_transactions.js';
import { HealthMonitor } from './health_monitor.js';
import { type Lanes, workKeyspace } from './lanes.js';
import { Leases } from './leases.js';
import { MassExpiry } from './mass_expiry.js';
import { Queues } from './queues.js';
import { ShortLivedClients } from './short_lived_clients.js';

/*
 * A run of a few simulated minutes reaches what a real cluster reaches after millions of events and months of
 * uptime. The seed chooses among these means (age_plan.ts):
 *
 *   small_limits.ts     tiny tables, batches and budgets
 *   old_counters.ts     counters that start just below a power of two
 *   this file           pauses of the whole cluster, and long absences of a store
 *   lanes.ts            the base of the workloads that leave state behind
 *   health_monitor.ts   checks that health names each lasting problem
 *   audit.ts            checks in the end that nothing remains
 *
 * load_hook.ts makes the first two possible without any change to the product.
 */

const pauseMs = { least: 60_000, most: 200 * 86_400_000 };
const pausesMax = 3;
/** Longer than placement waits before it rebuilds the replicas of a store elsewhere. */
const absenceMs = { least: 9_000, most: 18_000 };
const receiverPollMs = 2;
const receiverPollsMax = 1_000;

export class Ageing {
  /** The number of pauses and absences so far. */
  faults = 0;
  readonly #cluster: SimCluster;
  readonly #clock: SimClock;
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #workloads: Lanes[] = [];
  readonly #health: HealthMonitor;
  readonly #shardIds = new Set<number>();
  #pauses = 0;
  #isChoosing = false;
  #isStopped = false;
  #absent: { readonly machine: StoreMachine; readonly untilMs: number } | null = null;

  constructor(cluster: SimCluster, clock: SimClock, plan: Plan) {
    this.#cluster = cluster;
    this.#clock = clock;
    this.#plan = plan;
    this.#health = new HealthMonitor(cluster, clock);
    const { age } = plan;
    const prng = (this.#prng = new Prng(age.seed));
    const add = (isPlanned: boolean, create: (seed: number) => Lanes): void => {
      const seed = prng.nextU32();
      if (isPlanned) this.#workloads.push(create(seed));
    };
    add(age.hasShortLivedClients, (seed) => new ShortLivedClients('visitor', cluster, seed));
    add(age.hasMassExpiry, (seed) => new MassExpiry('bulk-writer', cluster, seed));
    add(age.dropsKeyspaces, (seed) => new DroppedKeyspaces('tenant', cluster, seed));
    add(age.hasQueues, (seed) => new Queues(cluster, seed, plan));
    // Restarts of stores that have followed a wrong clock step the cluster time, which can break any lease.
    add(age.hasLeases && plan.clockFault !== 'smallSteps', (seed) => new Leases('lessee', cluster, seed));
    add(age.usesGateway, (seed) => new GatewayTransactions('caller', cluster, seed));
  }

  get running(): number {
    return this.#workloads.reduce((sum, { running }) => sum + running, 0);
  }

  async start(): Promise<void> {
    const { hasQueues, hasLeases, usesGateway } = this.#plan.age;
    if (hasQueues || hasLeases || usesGateway) {
      await this.#cluster.createKeyspace(workKeyspace, { splitKeys: ['mm'], replicas: 3 });
    }
    for (const workload of this.#workloads) workload.start();
  }

  step(): void {
    const { pauseRate, absenceRate } = this.#plan.age;
    if (this.#prng.chance(pauseRate) && this.#pauses < pausesMax) this.#pauseAll();
    if (this.#prng.chance(absenceRate) && this.#absent === null && !this.#isChoosing) {
      this.#beginAbsence(receiverPollsMax);
    }
    if (this.#absent !== null && this.#clock.livedMs >= this.#absent.untilMs) this.#endAbsence();
  }

  observe(): void {
    if (!this.#plan.age.isAudited) return;
    this.#health.observe();
    for (const { shardId } of this.#cluster.shards()) this.#shardIds.add(shardId);
  }

  stop(): void {
    this.#isStopped = true;
    this.#endAbsence();
    for (const workload of this.#workloads) workload.stop();
  }

  async check(): Promise<void> {
    for (const workload of this.#workloads) await workload.check();
  }

  /** It deletes all data, so it must follow every other check. */
  async audit(observe: () => void): Promise<void> {
    if (!this.#plan.age.isAudited) return;
    for (const one of this.#workloads) if (one instanceof ShortLivedClients) await one.checkOldClient(this.#clock);
    const hasWrongClocks = this.#plan.clockFault !== 'none' || this.#plan.clockDrift > 0;
    await audit(this.#cluster, this.#clock, { shardIds: this.#shardIds, hasWrongClocks, observe });
  }

  /** Stops every process at once. Some machines are suspended, and the clocks of the others keep running. */
  #pauseAll(): void {
    const { least, most } = pauseMs;
    // The readers of the change log rely on their hold.
    const longest = this.#plan.retainMs === 0 ? most : holdTtlMsMax / (pausesMax + 1);
    const ms = drawMagnitude(this.#prng, least, longest);
    const asleep = this.#cluster.machines.filter(
      ({ runtime }) => runtime?.isPaused === false && this.#prng.chance(0.3),
    );
    for (const machine of asleep) machine.sleep();
    this.#cluster.environment.log(`the whole cluster pauses for ${ms} ms`);
    this.#clock.skip(ms);
    for (const machine of asleep) machine.resume();
    this.#pauses++;
    this.faults++;
  }

  /** Prefers a store that waits for the first snapshot of a replica, which lasts only a moment. */
  #beginAbsence(polls: number): void {
    const { stores } = this.#cluster;
    const receiver = stores.find(({ store }) =>
      [...(store?.replicas.machines() ?? [])].some(({ phase }) => phase === 'uninitialized'),
    );
    this.#isChoosing = receiver === undefined && polls > 0 && !this.#isStopped;
    if (this.#isChoosing) this.#clock.addTimer(receiverPollMs, () => this.#beginAbsence(polls - 1));
    if (this.#isChoosing || this.#isStopped) return;
    const machine = receiver ?? stores[this.#prng.int(0, stores.length - 1)];
    // A store that runs on a copy of its disk must be able to learn that, and to return on the latest one.
    if (machine?.state !== 'running' || machine.onRefused !== null) return;
    machine.kill();
    machine.isSwitchedOff = true;
    this.#absent = { machine, untilMs: this.#clock.livedMs + this.#prng.int(absenceMs.least, absenceMs.most) };
    this.faults++;
  }

  #endAbsence(): void {
    if (this.#absent === null) return;
    this.#absent.machine.isSwitchedOff = false;
    this.#absent.machine.boot();
    this.#absent = null;
  }
}
