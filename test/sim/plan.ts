import { Prng } from '../../src/base/prng.js';
import { type AgePlan, drawAge, withoutInstruments, young } from './ageing/age_plan.js';
import type { Profile } from './lifecycle/profiles.js';

/**
 * Everything that a seed decides before the run begins: the shape of the cluster, and how often each fault
 * occurs.
 */
export interface Plan {
  readonly stores: number;
  readonly placements: number;
  readonly shards: number;
  /** If true, keys are ordered instead of hashed, so that a deleted range can span several shards. */
  readonly isOrdered: boolean;
  readonly clients: number;
  /** The maximum number of operations that each client has in flight. */
  readonly concurrency: number;
  readonly keys: number;
  /** The number of steps in the safety phase. Steps are about 5 to 150 ms apart. */
  readonly steps: number;
  /** The probability of each fault per step. A rate of 0 disables the fault for this run. */
  readonly rates: Readonly<Record<FaultName, number>>;
  /** Largest deviation of a process's clock from true time. */
  readonly clockDrift: number;
  /** The share of the machines that use read leases. The others confirm each read. */
  readonly leaseShare: number;
  /** The maximum duration of a sync on a healthy disk. */
  readonly syncMs: number;
  /** Seeds the choice and timing of merges. */
  readonly mergeSeed: number;
  /** Seeds the choice and timing of merge cancellations. */
  readonly cancelSeed: number;
  /** Seeds the changes to placement members. */
  readonly placementSeed: number;
  /** How often placement loses its majority and is recovered. It is 0 unless it is requested. */
  readonly placementLosses: number;
  /** Seeds the timing of keyspace creation during the run. */
  readonly keyspaceSeed: number;
  /** Seeds the choice of the address that a new store duplicates. */
  readonly addressSeed: number;
  /** Seeds which servers restart at which addresses. */
  readonly permutationSeed: number;
  /** Seeds which machines are suspended and for how long. */
  readonly sleepSeed: number;
  readonly lossSeed: number;
  /** Seeds which disks are copied, and when the copies start. */
  readonly copySeed: number;
  /** The mean delay of every machine's reads while there are faults. */
  readonly readMs: number;
  /** The number of watching clients. */
  readonly watchers: number;
  readonly watcherSeed: number;
  /** The number of clients that run cross-shard transactions. */
  readonly transactors: number;
  readonly transactorSeed: number;
  /** The number of clients that write expiring entries. */
  readonly expiring: number;
  readonly expiringSeed: number;
  /** Seeds the targets, times and sizes of clock jumps. */
  readonly clockSeed: number;
  readonly clockFault: ClockFault;
  /** The number of clients that compete for a lock. */
  readonly lockers: number;
  readonly lockerSeed: number;
  /** The number of Redis frontends. */
  readonly redisFrontends: number;
  readonly redisSeed: number;
  /** The retention of the keyspace's history. If it is 0, no client uses snapshots or the change log. */
  readonly retainMs: number;
  readonly historySeed: number;
  /** The number of clients that read with a staleness bound. */
  readonly boundedReaders: number;
  readonly boundedSeed: number;
  readonly age: AgePlan;
  /** If it is present, its requests and faults replace those of `rates`. */
  readonly profile?: Profile;
}

/**
 * How wall clocks go wrong in a run:
 *
 * - minority: the clocks of a minority of the stores are off by any amount, from the start and across
 *   restarts.
 * - allJump: the clocks of all running stores jump together by minutes to years. A restart corrects a clock.
 * - smallSteps: any store's clock steps by a few seconds, which the store follows gradually.
 */
export type ClockFault = 'none' | 'minority' | 'allJump' | 'smallSteps';

/** The faults and changes that faults.ts can inject. */
export const faultNames = [
  'degradeNetwork',
  'isolate',
  'cutOneWay',
  'cutPair',
  'heal',
  'powerCut',
  'outage',
  'kill',
  'pause',
  'slowSync',
  'failSync',
  'fullDisk',
  'flipBit',
  'loseDisk',
  'transferLeader',
  'split',
  'moveReplica',
  'drain',
  'killClient',
  'merge',
  'addMember',
  'removeMember',
  'killPlacementLeader',
  'cancelMerge',
  'createKeyspace',
  'copyAddress',
  'sleep',
  'stepClock',
  'losePackets',
  'restoreCopy',
  'startClone',
  'permuteAddresses',
] as const;
export type FaultName = (typeof faultNames)[number];

/** The maximum probability of each fault per step. */
const fullRates: Readonly<Record<FaultName, number>> = {
  degradeNetwork: 0.1,
  isolate: 0.03,
  cutOneWay: 0.02,
  cutPair: 0.02,
  heal: 0.08,
  powerCut: 0.03,
  outage: 0.008,
  kill: 0.03,
  pause: 0.04,
  slowSync: 0.03,
  failSync: 0.01,
  fullDisk: 0.01,
  flipBit: 0.03,
  loseDisk: 0.02,
  transferLeader: 0.06,
  split: 0.03,
  moveReplica: 0.06,
  drain: 0.02,
  killClient: 0.01,
  merge: 0.05,
  addMember: 0.02,
  removeMember: 0.02,
  // Applies only while an operator is running.
  killPlacementLeader: 0.06,
  // Applies only while a merge is in progress, which is usually brief.
  cancelMerge: 0.6,
  // Occurs at most twice per run.
  createKeyspace: 0.02,
  copyAddress: 0.02,
  sleep: 0.05,
  stepClock: 0.05,
  losePackets: 0.02,
  // Only one copy exists at a time, and it starts only if the other faults leave its original running.
  restoreCopy: 0.1,
  startClone: 0.1,
  permuteAddresses: 0.015,
};

/** These faults use separate random sources, so that they do not change the runs in which they are disabled. */
const lateFaults: readonly FaultName[] = [
  'merge',
  'cancelMerge',
  'createKeyspace',
  'copyAddress',
  'sleep',
  'stepClock',
  'losePackets',
  'restoreCopy',
  'startClone',
  'permuteAddresses',
];
export const isLateFault = (name: FaultName): boolean => lateFaults.includes(name) || isPlacementFault(name);
export const isPlacementFault = (name: FaultName): boolean =>
  name === 'addMember' || name === 'removeMember' || name === 'killPlacementLeader';

/** Overrides for the plan that a seed generates. */
export interface PlanChange {
  readonly steps?: number;
  readonly stores?: number;
  readonly shards?: number;
  readonly placementLosses?: number;
  /** The names of small limits and old counters that keep their normal values, separated by commas. */
  readonly without?: string;
}

export function planOf(seed: number, change: PlanChange = {}): Plan {
  const prng = new Prng(seed * 2_654_435_761 + 17);
  const rates = { ...fullRates };
  for (const name of faultNames) {
    if (isLateFault(name)) continue;
    // Each run has its own mix: some faults are disabled, and the others occur at up to their maximum rate.
    const spared = name !== 'heal' && prng.chance(0.45);
    rates[name] = spared ? 0 : fullRates[name] * (0.3 + 0.7 * prng.random());
  }
  const merges = new Prng(seed * 40_503 + 11);
  rates.merge = merges.chance(0.35) ? 0 : fullRates.merge * (0.3 + 0.7 * merges.random());
  const members = new Prng(seed * 69_069 + 5);
  for (const name of faultNames.filter(isPlacementFault)) {
    rates[name] = members.chance(0.6) ? 0 : fullRates[name] * (0.3 + 0.7 * members.random());
  }
  const { placementLosses = 0 } = change;
  // An administrator does not repeat a membership change that was requested from a lost group.
  if (placementLosses > 0) rates.addMember = rates.removeMember = 0;
  const cancels = new Prng(seed * 22_695_477 + 3);
  rates.cancelMerge = cancels.chance(0.3) ? 0 : fullRates.cancelMerge * (0.3 + 0.7 * cancels.random());
  const keyspaces = new Prng(seed * 1_103_515_245 + 7);
  rates.createKeyspace = keyspaces.chance(0.5) ? 0 : fullRates.createKeyspace;
  const addresses = new Prng(seed * 134_775_813 + 13);
  rates.copyAddress = addresses.chance(0.6) ? 0 : fullRates.copyAddress;
  const permutations = new Prng(seed * 1_812_433_253 + 19);
  rates.permuteAddresses = permutations.chance(0.5) ? 0 : fullRates.permuteAddresses;
  const sleeps = new Prng(seed * 214_013 + 7);
  rates.sleep = sleeps.chance(0.5) ? 0 : fullRates.sleep * (0.3 + 0.7 * sleeps.random());
  const losses = new Prng(seed * 1_664_525 + 29);
  rates.losePackets = losses.chance(0.6) ? 0 : fullRates.losePackets;
  const copies = new Prng(seed * 1_140_671_485 + 41);
  rates.restoreCopy = copies.chance(0.4) ? 0 : fullRates.restoreCopy;
  rates.startClone = copies.chance(0.4) ? 0 : fullRates.startClone;
  const watchers = new Prng(seed * 16_807 + 102);
  const transactors = new Prng(seed * 48_271 + 34);
  const expiring = new Prng(seed * 69_621 + 63);
  const clients = expiring.chance(0.6) ? expiring.int(1, 3) : 0;
  const clockFaults = ['none', 'minority', 'minority', 'allJump', 'smallSteps'] as const;
  const clockFault = clockFaults[expiring.int(0, clockFaults.length - 1)] ?? 'none';
  rates.stepClock = clockFault === 'none' ? 0 : fullRates.stepClock;
  const lockers = new Prng(seed * 39_373 + 396);
  const redis = new Prng(seed * 742_938_285 + 1);
  const history = new Prng(seed * 950_706_376 + 12100);
  const bounded = new Prng(seed * 62_089_911 + 57);
  const isOrdered = new Prng(seed * 134_775_813 + 7).chance(0.5);
  return {
    stores: change.stores ?? prng.int(3, 5),
    placements: prng.chance(placementLosses > 0 ? 0.8 : 0.3) ? 3 : 1,
    placementLosses,
    shards: change.shards ?? prng.int(1, 4),
    isOrdered,
    clients: prng.int(2, 3),
    concurrency: prng.int(1, 3),
    keys: prng.int(4, 12),
    steps: change.steps ?? 360,
    rates,
    clockDrift: prng.chance(0.5) ? 0.02 : 0,
    leaseShare: [0.5, 1][(seed % 9) - 4] ?? 0,
    syncMs: prng.chance(0.5) ? 1 : 8,
    mergeSeed: merges.nextU32(),
    cancelSeed: cancels.nextU32(),
    placementSeed: members.nextU32(),
    keyspaceSeed: keyspaces.nextU32(),
    addressSeed: addresses.nextU32(),
    permutationSeed: permutations.nextU32(),
    sleepSeed: sleeps.nextU32(),
    lossSeed: losses.nextU32(),
    copySeed: copies.nextU32(),
    readMs: seed % 6 === 0 ? 3 : 0,
    watchers: watchers.chance(0.6) ? watchers.int(1, 3) : 0,
    watcherSeed: watchers.nextU32(),
    transactors: transactors.chance(0.6) ? transactors.int(2, 4) : 0,
    transactorSeed: transactors.nextU32(),
    expiring: clients,
    expiringSeed: expiring.nextU32(),
    clockSeed: expiring.nextU32(),
    clockFault,
    // If a majority has followed a wrong clock, their restarts step the cluster time, which can break any
    // lock.
    lockers: lockers.chance(0.7) && clockFault !== 'smallSteps' ? lockers.int(2, 4) : 0,
    lockerSeed: lockers.nextU32(),
    // Redis requires an ordered keyspace.
    redisFrontends: isOrdered && redis.chance(0.6) ? redis.int(2, 3) : 0,
    redisSeed: redis.nextU32(),
    retainMs: history.chance(0.5) ? (history.chance(0.5) ? 2_000 : 86_400_000) : 0,
    historySeed: history.nextU32(),
    boundedReaders: bounded.chance(0.4) ? bounded.int(1, 2) : 0,
    boundedSeed: bounded.nextU32(),
    // A recovery keeps the replicas of keyspaces that it does not know, which the audit would find.
    age: placementLosses > 0 ? young : withoutInstruments(drawAge(seed), change.without?.split(',') ?? []),
  };
}
