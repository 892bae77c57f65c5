import { createHash } from 'node:crypto';
import { inspect } from 'node:util';
import { must } from '../../src/base/assert.js';
import { observeMarks } from '../../src/base/coverage_marks.js';
import { Prng } from '../../src/base/prng.js';
import { anonymous } from '../../src/model/identity.js';
import { checkHistory } from '../linearizability/check_history.js';
import type { Store } from '../../store/store.js';
import { BoundedReaders } from './bounded_readers.js';
import { ClockFaults } from './clock_faults.js';
import { chooseScenario, findScenarioLimits, runScenario, type ScenarioName } from './scenarios/scenarios.js';
import { describeShard, SimCluster } from './cluster.js';
import { type FocusedChange, focusedPlanOf } from './focus.js';
import { Ageing } from './ageing/ageing.js';
import { applyInstruments } from './ageing/instruments.js';
import { Faults } from './faults.js';
import { diskBytes, diskReserveBytes } from '../../src/testing/machines/machine.js';
import { PlacementLoss } from './placement_loss.js';
import type { FaultName, Plan } from './plan.js';
import { ProfileRun } from './lifecycle/profile_run.js';
import { LifecycleOracle } from './lifecycle_oracle.js';
import { ProgressCheck } from './progress_check.js';
import { observeProofs, ProofOracle } from './proof_oracle.js';
import { observeReplicas, type ReplicaEvent } from './replica_events.js';
import { ExpiringKeys } from './expiring.js';
import { RangeRules } from './range_rules.js';
import { RaftOracle } from './raft_oracle.js';
import { toOutcome } from './recovery/disaster_outcome.js';
import { simulateDisaster } from './recovery/disaster_run.js';
import { SimClock } from './sim_clock.js';
import { checkCover, ShardOracle } from './shard_oracle.js';
import type { FailureKind } from './verdict.js';
import { classifyFailure, LivenessError, SafetyError, UndecidedError } from './verdict.js';
import { VoterOracle } from './voter_oracle.js';
import { Transactors } from './transactors.js';
import { Transfers } from './transfers.js';
import { HistoryReaders } from './history_readers.js';
import { Lockers } from './lockers.js';
import { RedisFrontends } from './redis_frontends.js';
import { Watchers } from './watchers.js';
import { keyspaceOf, Workload } from './workload.js';

/*
 * The deterministic simulator runs a whole cluster in one process, with the real routing client, stores and
 * placement members. Only the clock, network, disk, engine and randomness are simulated. A seed determines
 * everything, so every run can be reproduced exactly.
 *
 *   plan.ts               derives the cluster's shape and the mix of faults from the seed
 *   focus.ts              narrows the clients and faults to one subject on request
 *   lifecycle/            the focuses on splits, merges and moves, with faults after the steps of replicas
 *   recovery/             the focuses on unsafe recovery, after lost stores or a restore of all machines
 *   src/testing/machines  the network, and machines with a disk and a process
 *   faults.ts             injects faults and admin commands: moves, drains, splits, merges, transfers
 *   clock_faults.ts       skews wall clocks and checks that the cluster time stays correct
 *   data_loss_guard.ts    allows a disk failure only if every shard keeps a majority
 *   directory_copies.ts   restores old copies of disks and starts clones, which must be refused
 *   placement_changes.ts  adds and removes placement members, and kills the leader during an operator;
 *                         the members also get the same faults as other machines
 *   placement_loss.ts     loses and recovers placement on request, and checks that ids are unique
 *   range_rules.ts        changes policies, ranges and replicas, and checks the replicas of every key
 *   workload.ts           the key-value clients and their history
 *   watchers.ts           clients that watch for changes
 *   transactors.ts        clients that run cross-shard transactions
 *   transfers.ts          clients that check multi-key reads and counts against transfers
 *   expiring.ts           clients that write expiring entries while clocks jump
 *   history_readers.ts    clients that check snapshots and feeds against the change log
 *   bounded_readers.ts    clients that check the staleness bound of their reads
 *   lockers.ts            clients that compete for a lock
 *   redis_frontends.ts    the stores' Redis frontends
 *   ageing/               small limits, old counters, long pauses, further workloads and the final audit
 *   scenarios/            scripted combinations of faults at the end of a run
 *   raft_oracle.ts, shard_oracle.ts, lifecycle_oracle.ts, proof_oracle.ts
 *                         the invariants that must always hold
 *   marks.ts              the rare branches of the product that a run reports if it reaches them
 *
 * A run begins with a safety phase, in which faults occur. The faults then stop, but some servers stay down,
 * and every shard with a majority must serve (progress_check.ts). After that every machine runs, and within a
 * bounded virtual time:
 *
 * - every shard must have all its voters, and they must have caught up;
 * - placement must have the requested members;
 * - every key must be readable and writable, also when the store that leads most shards has a full disk.
 *
 * Finally, the whole history must be linearizable, and the transactions must be serializable. An operation
 * that failed with any code other than UNDETERMINED must have had no effect. The last value that each watcher
 * received must match the stored value.
 *
 * Missing: no bits flip on the disks of placement members.
 */

export interface Counts {
  readonly answered: number;
  readonly open: number;
  readonly refused: number;
  readonly faults: number;
  readonly shards: number;
  /** The number of shards that were merged into another. */
  readonly merged: number;
  readonly rolledBack: number;
  /** The keys that were served in the progress checks, and those that were exempt. */
  readonly served: number;
  readonly withoutMajority: number;
  readonly blockedByParent: number;
  /** Pairs of replicas found equal at one applied index. */
  readonly compared: number;
  /** The number of committed multi-key transactions. */
  readonly transactions: number;
  readonly placementRecoveries: number;
  readonly virtualMs: number;
}

export interface Outcome {
  readonly seed: number;
  readonly failure: { readonly kind: FailureKind; readonly problem: string } | null;
  /** SHA-256 over every event of the run. */
  readonly hash: string;
  readonly counts: Counts;
  readonly faults: ReadonlyMap<FaultName, number>;
  readonly codes: ReadonlyMap<string, number>;
  /** The coverage marks that the run reached. */
  readonly marks: ReadonlySet<string>;
  /** The marks among them that were reached during the scenario. */
  readonly scenarioMarks: ReadonlySet<string>;
  /** The events, if tracing was requested. */
  readonly trace: readonly string[];
}

export interface SimulationOptions extends FocusedChange {
  /** The scenario at the end of the run. By default the seed chooses it, and a run with a focus has none. */
  readonly scenario?: ScenarioName;
  readonly keepTrace?: boolean;
}

/** Everything that determines a run. */
export interface Run extends Omit<SimulationOptions, 'keepTrace'> {
  readonly seed: number;
}

/** The virtual time that the cluster has to converge after the faults. */
const convergenceMs = 90_000;
/** The number of steps between full comparisons of the replicas' rows. */
const shardCheckSteps = 10;

export async function simulate(seed: number, options: SimulationOptions = {}): Promise<Outcome> {
  if (options.focus === 'loss' || options.focus === 'restore') return simulateWithProofs(options.focus, seed);
  const { age } = focusedPlanOf(seed, options);
  const restoreProduct = applyInstruments({
    ...age,
    limits: { ...age.limits, ...findScenarioLimits(options.scenario) },
  });
  const simulation = new Simulation(seed, options);
  let failure: Outcome['failure'] = null;
  observeMarks((name) => simulation.noteMark(name));
  observeReplicas(simulation);
  observeProofs(simulation.proofs);
  try {
    await simulation.run();
  } catch (error) {
    // A false proof is the cause of whatever else has failed since.
    const cause = simulation.proofs.findViolation() ?? error;
    failure = { kind: classifyFailure(cause), problem: inspect(cause) };
  }
  observeMarks(null);
  observeReplicas(null);
  observeProofs(null);
  restoreProduct();
  return simulation.outcome(failure);
}

/** A disaster forks histories and quarantines replicas, so of all oracles only that of the proofs applies. */
async function simulateWithProofs(kind: 'loss' | 'restore', seed: number): Promise<Outcome> {
  const lifecycle = new LifecycleOracle(new Set());
  const proofs = new ProofOracle(lifecycle);
  observeReplicas({ onEvent: (event) => void lifecycle.observe(event), isStalled: () => false });
  observeProofs(proofs);
  const outcome = toOutcome(seed, await simulateDisaster(kind, seed));
  observeReplicas(null);
  observeProofs(null);
  const violation = proofs.findViolation();
  return violation === null ? outcome : { ...outcome, failure: { kind: 'safety', problem: inspect(violation) } };
}

class Simulation {
  readonly proofs: ProofOracle;
  readonly #seed: number;
  readonly #options: SimulationOptions;
  readonly #clock = new SimClock();
  readonly #prng: Prng;
  readonly #cluster: SimCluster;
  readonly #workload: Workload;
  readonly #watchers: Watchers;
  readonly #transactors: Transactors;
  readonly #transfers: Transfers;
  readonly #expiring: ExpiringKeys;
  readonly #lockers: Lockers;
  readonly #historyReaders: HistoryReaders;
  readonly #boundedReaders: BoundedReaders;
  readonly #redis: RedisFrontends;
  readonly #faults: Faults;
  readonly #ageing: Ageing;
  readonly #clocks: ClockFaults;
  readonly #storeRaft = new RaftOracle();
  /** Each generation of the placement group has its own log. The key is its transport id. */
  readonly #placementRaft = new Map<number, RaftOracle>();
  readonly #placementLoss: PlacementLoss;
  readonly #rangeRules: RangeRules;
  readonly #shards = new ShardOracle();
  readonly #lifecycle: LifecycleOracle;
  readonly #voters = new VoterOracle();
  readonly #progress: ProgressCheck;
  readonly #profileRun: ProfileRun | null;
  readonly #plan: Plan;
  readonly #hash = createHash('sha256');
  readonly #trace: string[] = [];
  readonly #marks = new Set<string>();
  /** Null until the scenario begins. */
  #scenarioMarks: Set<string> | null = null;
  #broken: Error | null = null;

  constructor(seed: number, options: SimulationOptions) {
    this.#seed = seed;
    this.#options = options;
    this.#prng = new Prng(seed);
    const plan = focusedPlanOf(seed, options);
    this.#plan = plan;
    this.#clock.wallOriginMs = plan.age.wallOriginMs ?? this.#clock.wallOriginMs;
    this.#cluster = new SimCluster(this.#clock, plan, this.#prng.nextU32(), {
      log: (event) => this.#note(event),
      unexpected: (error) => (this.#broken ??= error),
    });
    this.#workload = new Workload(this.#cluster.environment, plan, this.#prng.nextU32());
    this.#watchers = new Watchers(this.#cluster.environment, plan, this.#workload.keys());
    this.#transactors = new Transactors(this.#cluster.environment, plan);
    this.#transfers = new Transfers(this.#cluster.environment, plan);
    this.#clocks = new ClockFaults(this.#cluster, plan);
    this.#expiring = new ExpiringKeys(this.#cluster, plan, this.#clocks);
    this.#rangeRules = new RangeRules(this.#cluster, plan, seed, options.focus === undefined);
    this.#lockers = new Lockers(this.#cluster.environment, plan);
    this.#historyReaders = new HistoryReaders(this.#cluster.environment, plan);
    this.#boundedReaders = new BoundedReaders(this.#cluster, plan);
    this.#redis = new RedisFrontends(this.#cluster, plan);
    this.#faults = new Faults(this.#cluster, plan, this.#workload, this.#clocks, new Prng(this.#prng.nextU32()));
    this.#placementLoss = new PlacementLoss(this.#cluster, plan);
    this.#ageing = new Ageing(this.#cluster, this.#clock, plan);
    this.#lifecycle = new LifecycleOracle(this.#cluster.corruptedStoreIds);
    this.proofs = new ProofOracle(this.#lifecycle);
    this.#progress = new ProgressCheck(this.#cluster, plan, this.#workload, this.#lifecycle, seed);
    this.#profileRun =
      plan.profile === undefined ? null : new ProfileRun(this.#cluster, plan.profile, this.#placementLoss, seed);
    this.#note(`plan ${JSON.stringify(plan)}`);
  }

  async run(): Promise<void> {
    const { machines } = this.#cluster;
    for (const [at, machine] of machines.entries())
      machine.usesLeases = at >= machines.length * (1 - this.#plan.leaseShare);
    this.#clocks.begin();
    await this.#cluster.begin(keyspaceOf(this.#plan));
    // The other seeds verify that nothing depends on authentication.
    if (this.#seed % 4 === 3) await this.#cluster.requireAccess();
    await this.#historyReaders.begin();
    await this.#ageing.start();
    await this.#faults.begin();
    this.#historyReaders.start();
    this.#workload.start();
    this.#watchers.start();
    this.#transactors.start();
    this.#transfers.start();
    this.#expiring.start();
    this.#lockers.start();
    this.#rangeRules.start();
    this.#redis.start();
    this.#boundedReaders.start();
    await (this.#profileRun === null ? this.#runSteps() : this.#runProfile(this.#profileRun));
    this.#stopFaultsAndClients();
    if (this.#options.focus !== 'calm') await this.#checkProgress();
    await this.#converge();
    await this.#verify();
    this.#clocks.observeHealed();
    await this.#ageing.audit(() => this.#observe(true));
    const { focus, scenario = focus === undefined ? chooseScenario(this.#seed) : undefined } = this.#options;
    this.#scenarioMarks = new Set();
    if (scenario !== undefined) await runScenario(this.#cluster, scenario, this.#seed, this.#scenarioMarks);
    this.#observe(true);
  }

  onEvent(event: ReplicaEvent): void {
    const { name, storeId, shardId, shard } = event;
    this.#note(`store ${storeId}, shard ${shardId}: ${name}${shard === undefined ? '' : ` ${describeShard(shard)}`}`);
    this.#broken ??= this.#lifecycle.observe(event);
    // Only that scenario asks for a second voter.
    if (shard !== undefined && this.#options.scenario !== 'randomAdminRequests')
      this.#broken ??= this.#voters.observe(shard);
    this.#profileRun?.faults.onEvent(event);
  }

  isStalled(shardId: number, storeId: number): boolean {
    return this.#profileRun?.faults.isStalled(shardId, storeId) === true;
  }

  noteMark(name: string): void {
    this.#marks.add(name);
    this.#scenarioMarks?.add(name);
  }

  outcome(failure: Outcome['failure']): Outcome {
    const { counts, codes } = this.#workload;
    let faults = this.#ageing.faults + (this.#profileRun?.faults.count ?? 0);
    for (const count of this.#faults.counts.values()) faults += count;
    return {
      seed: this.#seed,
      failure,
      hash: this.#hash.digest('hex'),
      counts: {
        ...counts,
        faults,
        shards: this.#cluster.shards().length,
        ...this.#lifecycle.countMerges(),
        ...this.#progress.counts,
        compared: this.#shards.compared,
        transactions: this.#transactors.committed + this.#redis.committed,
        placementRecoveries: this.#cluster.placementRecoveries,
        virtualMs: this.#clock.livedMs,
      },
      faults: this.#faults.counts,
      codes,
      marks: this.#marks,
      scenarioMarks: this.#scenarioMarks ?? new Set(),
      trace: this.#trace,
    };
  }

  async #runSteps(): Promise<void> {
    for (let step = 0; step < this.#plan.steps; step++) {
      this.#faults.step();
      this.#ageing.step();
      this.#placementLoss.step(step);
      await this.#clock.advance(this.#prng.int(5, 150));
      this.#observe(step % shardCheckSteps === 0);
      this.#clocks.observe();
    }
  }

  async #runProfile(run: ProfileRun): Promise<void> {
    const { rounds } = must(this.#plan.profile, 'a profile');
    for (let round = 0; round < rounds; round++) {
      if (round > 0) await this.#checkProgress();
      await run.runRound(this.#plan.steps / rounds, (step) => this.#observe(step % shardCheckSteps === 0));
    }
  }

  async #checkProgress(): Promise<void> {
    // The check presumes a placement group, whose recovery may need every store.
    if (this.#placementLoss.pending() !== null) await this.#awaitOrder(() => this.#placementLoss.pending());
    await this.#progress.run(() => this.#observe(false));
  }

  #observe(withRows: boolean): void {
    this.#broken ??= this.proofs.findViolation();
    if (this.#broken !== null) throw this.#broken;
    this.#faults.copies.observe();
    this.#ageing.observe();
    for (const { machine, store } of this.#cluster.running()) {
      const isOpen = store.access.admit({ identity: anonymous }).error === undefined;
      if (isOpen && this.#cluster.environment.token !== undefined)
        throw new SafetyError(`${machine.name} serves strangers`);
      const { raftLog } = machine;
      if (raftLog === null || machine.runtime?.isPaused === true) continue;
      this.#storeRaft.observe({ name: machine.name, multi: store.multi, raftLog });
      if (withRows) this.#shards.observe(machine.name, store, machine.engine);
    }
    for (const { name, member, raftLog, runtime, transportId } of this.#cluster.placements) {
      if (member === null || raftLog === null || runtime?.isPaused === true) continue;
      const oracle = this.#placementRaft.get(transportId) ?? new RaftOracle();
      this.#placementRaft.set(transportId, oracle);
      oracle.observe({ name, multi: member.multi, raftLog });
    }
    if (withRows) this.#placementLoss.observe();
  }

  #stopFaultsAndClients(): void {
    // The lock workload injects its own faults.
    this.#lockers.stop();
    this.#ageing.stop();
    this.#faults.end();
    this.#workload.stop();
    this.#transactors.stop();
    this.#transfers.stop();
    this.#expiring.stop();
    this.#redis.stop();
    this.#boundedReaders.stop();
    this.#historyReaders.stop();
  }

  async #converge(): Promise<void> {
    await this.#faults.cancelDrains();
    await this.#rangeRules.finish(() => this.#observe(false));
    const clients = [
      this.#workload,
      this.#transactors,
      this.#transfers,
      this.#expiring,
      this.#lockers,
      this.#redis,
      this.#historyReaders,
      this.#boundedReaders,
      this.#ageing,
    ];
    await this.#awaitOrder(() => {
      const lanes = clients.reduce((sum, { running }) => sum + running, 0);
      if (lanes > 0) return `${lanes} lanes of clients run`;
      return this.#faults.copies.pending() ?? this.#placementLoss.pending() ?? this.#cluster.convergenceProblem();
    });
    this.#note('in order');
    await this.#touchAll('the cluster is in order');
    if (this.#profileRun === null) await this.#fillDisk();
  }

  async #awaitOrder(findProblem: () => string | null): Promise<void> {
    const until = this.#clock.nowMs + convergenceMs;
    for (let problem = findProblem(); problem !== null; problem = findProblem()) {
      if (this.#clock.nowMs >= until) {
        throw new LivenessError(`the cluster does not come back into order: ${problem}\n${this.#cluster.describe()}`);
      }
      await this.#clock.advance(100);
      this.#observe(false);
    }
  }

  /** Checks that one full disk blocks no writes, even to the shards that its store led. */
  async #fillDisk(): Promise<void> {
    const leadersOf = (store: Store): number => store.multi.leaderCount;
    const [most] = this.#cluster.running().sort((a, b) => leadersOf(b.store) - leadersOf(a.store));
    const { machine, store } = must(most, 'a running store');
    this.#note(`the disk of ${machine.name} is full, which leads ${leadersOf(store)} shards`);
    machine.disk.totalBytes = machine.disk.usedBytes() + Math.floor(diskReserveBytes * 0.8);
    await this.#clock.until(() => store.kv.diskFull, 'the store sees that its disk is full');
    await this.#touchAll('one disk alone is full');
    machine.disk.totalBytes = diskBytes;
  }

  async #touchAll(although: string): Promise<void> {
    try {
      await this.#clock.resolve(this.#workload.touchAll());
    } catch (error) {
      throw new LivenessError(`a key cannot be used although ${although}`, { cause: error });
    }
  }

  async #verify(): Promise<void> {
    // Let all replicas apply their remaining entries.
    await this.#clock.advance(2_000);
    this.#observe(true);
    checkCover(this.#cluster.shards());
    await this.#ageing.check();
    await this.#transactors.check();
    await this.#expiring.check();
    await this.#lockers.check();
    await this.#redis.check();
    await this.#watchers.check();
    await this.#historyReaders.check();
    const { verdict } = checkHistory(this.#workload.history.history());
    if (verdict.kind === 'violation') throw new SafetyError(`not linearizable: ${verdict.key}: ${verdict.detail}`);
    if (verdict.kind === 'unknown') throw new UndecidedError(`${verdict.key}: ${verdict.reason}`);
    if (this.#broken !== null) throw this.#broken;
  }

  #note(event: string): void {
    const line = `${this.#clock.nowMs.toFixed(3)} ${event}`;
    this.#hash.update(line).update('\n');
    if (this.#options.keepTrace === true) this.#trace.push(line);
  }
}
