import { young } from '../ageing/age_plan.js';
import { drawLimits, drawTimeouts } from '../ageing/small_limits.js';
import { createSource, pick } from '../draws.js';
import type { ReplicaEventName } from '../replica_events.js';

/*
 * A profile is a focus on the life cycle of shards. Its runs are short, and have little data, short timeouts
 * and early compaction. An administrator requests splits, merges and moves all the time (shard_requests.ts),
 * and most faults start directly after a step of a replica (triggered_faults.ts). Each seed enables only a
 * few kinds of request, fault and trigger, so that one kind does not hide the effects of another.
 */

const requestNames = ['split', 'merge', 'move', 'cancel', 'transfer', 'addLearner', 'moveApart'] as const;
export type ShardRequestName = (typeof requestNames)[number];

const faultNames = [
  'kill',
  'powerCut',
  'tornSync',
  'outage',
  'pause',
  'slowSync',
  'isolate',
  'cutFromStores',
  'cutFromPlacement',
  'cutInbound',
  'cutPair',
  'killPlacement',
  'stallShard',
  'stallReplica',
] as const;
/** Only a profile that names a rebuild of placement has one, because it needs seconds without an administrator. */
export type TriggeredFaultName = (typeof faultNames)[number] | 'losePlacement' | 'losePlacementInOutage';

const triggerNames: readonly ReplicaEventName[] = [
  'mergeShard',
  'cancelMerge',
  'splitShard',
  'changeReplicas',
  'startedEmpty',
  'prepared',
  'joint',
  'learner',
  'changed',
  'split',
  'retired',
  'firstSnapshot',
  'laterSnapshot',
];

/** A name that occurs twice in a list is twice as likely. */
export interface Profile {
  readonly stores: number;
  readonly placements: number;
  readonly transactors: number;
  readonly delayMs: number;
  readonly requests: readonly ShardRequestName[];
  readonly faults: readonly TriggeredFaultName[];
  readonly triggers: readonly ReplicaEventName[];
  readonly concurrentFaultsMax: number;
  readonly faultMsMax: number;
  /** How one store loses synced data. */
  readonly dataLoss: 'none' | 'disk' | 'rows';
  readonly compactsEarly: boolean;
  readonly hasShortTimeouts: boolean;
  /** The steps are divided into this many rounds, each of which ends with the progress check. */
  readonly rounds: number;
}

/** Each profile fixes some choices, and leaves the others to the seed. */
const profiles = {
  /** The seed makes every choice. */
  swarm: {},
  /** One shard of a merge stalls, while the other goes on to split and merge. */
  merges: {
    stores: 3,
    transactors: 0,
    delayMs: 0.5,
    requests: ['split', 'merge', 'merge', 'cancel'],
    faults: ['stallShard', 'stallShard', 'stallShard', 'outage', 'kill'],
    triggers: ['mergeShard', 'prepared'],
    concurrentFaultsMax: 2,
    faultMsMax: 12_000,
    dataLoss: 'none',
    hasShortTimeouts: true,
    rounds: 1,
  },
  /** One shard of a merge stalls, while the other moves to different stores. */
  separations: {
    stores: 6,
    placements: 1,
    transactors: 0,
    delayMs: 0.5,
    requests: ['split', 'merge', 'merge', 'moveApart', 'moveApart', 'moveApart', 'moveApart'],
    faults: ['stallShard'],
    triggers: ['mergeShard', 'prepared'],
    concurrentFaultsMax: 1,
    faultMsMax: 40_000,
    dataLoss: 'none',
    hasShortTimeouts: true,
    rounds: 1,
  },
  /** Replicas miss splits and merges, and catch up from snapshots. */
  laggards: {
    stores: 3,
    transactors: 0,
    delayMs: 0.5,
    requests: ['split', 'merge', 'merge'],
    faults: ['stallReplica', 'stallReplica', 'stallReplica', 'powerCut', 'slowSync', 'cutFromPlacement'],
    triggers: ['splitShard', 'changed', 'split', 'retired', 'laterSnapshot', 'prepared'],
    faultMsMax: 6_000,
    dataLoss: 'none',
    compactsEarly: true,
    rounds: 3,
  },
  /** Stores lose the unsynced writes of splits, merges and snapshots. */
  restarts: {
    requests: ['split', 'merge', 'merge', 'move'],
    faults: ['powerCut', 'powerCut', 'tornSync', 'tornSync', 'outage', 'kill', 'killPlacement'],
    triggers: ['startedEmpty', 'split', 'retired', 'firstSnapshot', 'laterSnapshot', 'prepared', 'joint'],
    faultMsMax: 1_000,
    compactsEarly: true,
  },
  /** Splits and merges meet learners, joint configurations and moves that were cancelled midway. */
  moves: {
    stores: 5,
    transactors: 0,
    requests: ['split', 'merge', 'merge', 'move', 'move', 'addLearner', 'cancel'],
    triggers: ['changeReplicas', 'startedEmpty', 'learner', 'joint', 'firstSnapshot', 'split'],
    hasShortTimeouts: true,
  },
  /** Placement is rebuilt in the middle of moves, splits and merges, and quarantined replicas restart. */
  rebuilds: {
    stores: 4,
    transactors: 0,
    requests: ['split', 'merge', 'move', 'move'],
    faults: ['losePlacement', 'losePlacementInOutage', 'powerCut', 'powerCut', 'kill', 'stallReplica'],
    triggers: ['joint', 'changed', 'split', 'prepared', 'quarantined'],
    faultMsMax: 6_000,
    dataLoss: 'rows',
    rounds: 3,
  },
} satisfies Record<string, Partial<Profile>>;

const rotation = Object.keys(profiles) as (keyof typeof profiles)[];
/** With `lifecycle`, consecutive seeds take the profiles in turn. */
export const profileNames = ['lifecycle', ...rotation] as const;
export type ProfileName = (typeof profileNames)[number];

const steps = 150;

function drawProfile(seed: number): Profile {
  const one = <T>(name: string, ...choices: T[]): T => pick(createSource(seed, name), choices);
  const some = <T extends string>(kind: string, names: readonly T[], share: number): T[] => [
    one(kind, ...names),
    ...names.filter((name) => createSource(seed, `${kind}/${name}`).chance(share)),
  ];
  return {
    stores: one('stores', 3, 4, 4, 5),
    placements: one('placements', 1, 1, 1, 1, 1, 3),
    transactors: one('transactors', 0, 0, 0, 2),
    delayMs: one('delayMs', 0.5, 0.5, 5, 20),
    requests: ['split', 'merge', ...some('requests', requestNames, 0.5)],
    faults: some('faults', faultNames, 0.25),
    triggers: some('triggers', triggerNames, 0.25),
    concurrentFaultsMax: one('concurrentFaultsMax', 1, 2, 2, 3),
    faultMsMax: one('faultMsMax', 500, 3_000, 3_000, 10_000),
    dataLoss: one('dataLoss', 'none', 'none', 'disk', 'rows'),
    compactsEarly: one('compactsEarly', true, true, false),
    hasShortTimeouts: one('hasShortTimeouts', true, true, false),
    rounds: one('rounds', 1, 2),
  };
}

/** Returns the parts of a plan that a profile determines. */
export function planProfile(focus: ProfileName, seed: number) {
  const name = focus === 'lifecycle' ? (rotation[seed % rotation.length] ?? 'swarm') : focus;
  const profile = { ...drawProfile(seed), ...profiles[name] };
  const { stores, placements, transactors } = profile;
  const prng = createSource(seed, 'limits');
  const limits = {
    // Nothing may depend on the list of merges that a descriptor keeps for older releases.
    ...(name === 'merges' && { mergedShardsMax: 1 }),
    ...(prng.chance(0.25) && drawLimits(prng)),
    ...(profile.hasShortTimeouts && drawTimeouts(createSource(seed, 'timeouts'))),
  };
  // No shard may have the id of the placement group, which a stall of that shard would also affect.
  const age = { ...young, limits, starts: { placementIds: 100 } };
  const littleData = { shards: 3, isOrdered: true, clients: 1, concurrency: 2, keys: 6 };
  // The faults decide when placement is lost. The progress check must know that its members change.
  const placementLosses = name === 'rebuilds' ? 1 : 0;
  return { ...littleData, steps, stores, placements, placementLosses, transactors, profile, age };
}
