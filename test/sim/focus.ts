import { type AgePlan, withoutInstruments, young } from './ageing/age_plan.js';
import { planProfile, type ProfileName, profileNames } from './lifecycle/profiles.js';
import { type FaultName, type Plan, type PlanChange, planOf } from './plan.js';

/**
 * Narrows a run to one subject. Only the named optional clients run, and the named faults are frequent, so a
 * short run reaches branches that would take dozens of ordinary seeds.
 */
interface Focus {
  readonly plan: Partial<Plan>;
  /** The probability of each fault per step. The other faults do not occur. */
  readonly rates: Partial<Plan['rates']>;
  /** Changes the seed's own plan for ageing. Without it, the cluster is young. */
  readonly age?: Partial<AgePlan>;
}

const partitions = { degradeNetwork: 0.1, isolate: 0.05, cutOneWay: 0.05, cutPair: 0.03, heal: 0.06 };
const failovers = { kill: 0.03, transferLeader: 0.1 };
const reshaping = { split: 0.1, merge: 0.15, moveReplica: 0.05 };

const focuses = {
  /** No faults, and no store to which placement could move a replica. It suits the scripted scenarios. */
  calm: { plan: { stores: 3 }, rates: {} },
  network: { plan: { stores: 3, clients: 3, concurrency: 3 }, rates: { ...partitions, ...failovers, pause: 0.04 } },
  disks: {
    plan: { clients: 3, concurrency: 3, syncMs: 8 },
    rates: { powerCut: 0.06, outage: 0.03, slowSync: 0.1, failSync: 0.02, flipBit: 0.05, transferLeader: 0.05 },
  },
  shards: {
    plan: { stores: 4, shards: 3 },
    rates: { ...partitions, ...failovers, ...reshaping, cancelMerge: 0.4, moveReplica: 0.15, powerCut: 0.03 },
  },
  stores: {
    plan: { stores: 5, shards: 4 },
    rates: { isolate: 0.08, heal: 0.02, kill: 0.04, copyAddress: 0.1, moveReplica: 0.3, loseDisk: 0.02, drain: 0.02 },
  },
  copies: {
    plan: { stores: 3, placements: 3, shards: 2 },
    rates: { restoreCopy: 0.2, startClone: 0.1, cutPair: 0.02, heal: 0.1, powerCut: 0.03, kill: 0.03, outage: 0.005 },
  },
  watches: { plan: { watchers: 3, shards: 2 }, rates: { ...partitions, ...failovers, ...reshaping } },
  transactions: {
    plan: { transactors: 4, stores: 3, shards: 4, isOrdered: false },
    rates: { ...failovers, ...reshaping, degradeNetwork: 0.05, pause: 0.02 },
  },
  history: { plan: { retainMs: 86_400_000, stores: 3, shards: 3 }, rates: { ...failovers, ...reshaping } },
  expiry: {
    plan: { expiring: 3, stores: 4, shards: 2 },
    rates: { ...failovers, moveReplica: 0.1, stepClock: 0.1 },
  },
  clocks: {
    plan: { expiring: 3, transactors: 2, stores: 3, shards: 2, clockFault: 'smallSteps' },
    rates: { transferLeader: 0.3, stepClock: 0.3 },
  },
  staleness: {
    plan: { boundedReaders: 4, clients: 1, stores: 4, shards: 3, clockDrift: 0.02, clockFault: 'minority' },
    rates: {
      ...failovers,
      ...reshaping,
      isolate: 0.04,
      cutPair: 0.03,
      heal: 0.05,
      degradeNetwork: 0.02,
      pause: 0.03,
      sleep: 0.03,
      stepClock: 0.1,
    },
  },
  /** The limits, counters and further workloads of the seed, among few other clients. */
  age: { plan: { clients: 1, concurrency: 1 }, rates: { ...failovers, ...reshaping, powerCut: 0.02 }, age: {} },
  /** Stores miss merges and drops, and get replicas again when they return. */
  absences: {
    plan: { stores: 4, shards: 4, placements: 1, clients: 1, concurrency: 1, isOrdered: false },
    rates: { split: 0.03, merge: 0.2, moveReplica: 0.3, killPlacementLeader: 0.02 },
    age: {
      absenceRate: 0.2,
      limits: { mergedShardsMax: 1, droppedBatchesRememberedMax: 1 },
      dropsKeyspaces: true,
      hasShortLivedClients: false,
      hasQueues: false,
      hasLeases: false,
      usesGateway: false,
    },
  },
  /** Producers and consumers whose wall clocks are wrong. */
  queues: {
    plan: { clients: 1, concurrency: 1, stores: 3, clockDrift: 0 },
    rates: failovers,
    age: { ...young, hasQueues: true },
  },
  locks: { plan: { lockers: 4, stores: 3, shards: 1, clockDrift: 0 }, rates: { heal: 0.02 } },
  /** These two lose acknowledged writes on purpose, so they have their own runs and checks (recovery/). */
  loss: { plan: {}, rates: {} },
  restore: { plan: {}, rates: {} },
} satisfies Record<string, Focus>;

export type FocusName = keyof typeof focuses | ProfileName;
export const focusNames = [...Object.keys(focuses), ...profileNames] as FocusName[];

const noOptionalClients = {
  watchers: 0,
  transactors: 0,
  expiring: 0,
  lockers: 0,
  redisFrontends: 0,
  retainMs: 0,
  boundedReaders: 0,
};

export interface FocusedChange extends PlanChange {
  readonly focus?: FocusName;
}

export function focusedPlanOf(seed: number, change: FocusedChange): Plan {
  const plan = planOf(seed, change);
  if (change.focus === undefined) return plan;
  const focused = isProfile(change.focus)
    ? { ...applyFocus(plan, focuses.calm, seed), ...planProfile(change.focus, seed) }
    : applyFocus(plan, focuses[change.focus], seed);
  const { stores = focused.stores, shards = focused.shards, steps = focused.steps, without } = change;
  const age = without === undefined ? focused.age : withoutInstruments(focused.age, without.split(','));
  return { ...focused, stores, shards, steps, age };
}

function isProfile(name: FocusName): name is ProfileName {
  return !(name in focuses);
}

function applyFocus(plan: Plan, focus: Focus, seed: number): Plan {
  const rates = { ...plan.rates };
  for (const fault of Object.keys(rates) as FaultName[]) rates[fault] = focus.rates[fault] ?? 0;
  const clockFault = rates.stepClock === 0 ? 'none' : plan.clockFault;
  // In some young clusters, clients fetch routes on demand and evict them all the time.
  const limits = seed % 5 === 1 && seed > 1 ? { listedShardsMax: 1, cachedRoutesMax: 1 } : {};
  const age = focus.age === undefined ? { ...young, limits } : { ...plan.age, ...focus.age };
  return { ...plan, ...noOptionalClients, clockFault, ...focus.plan, rates, age };
}
