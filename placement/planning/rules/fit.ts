import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type { ShardRecord, StoreRecord } from '../../state/state_records.js';
import { countDistinct, countMachinePairs, countMostFrequent, distinctHosts, listValues } from '../isolation.js';
import { hasLeaderRules, leaderRank } from './leader_rank.js';
import { findMatching } from './matching.js';
import { hasLabels, type PlacementRules } from './placement_rules.js';
import { weighInnerPairs, weighMissingSuccessors } from './refinements.js';
import { mayHold, type Slot, type SlotRole, type Slots } from './slots.js';

/*
 * The matcher. computeFit() assigns the replicas of a layout to the slots of a policy, and counts what is
 * wrong with it. Every decision about the location of a replica compares such counts:
 *
 * - A change for a rule or a drain makes no requirement worse, unless the drain is forced. The one exception
 *   is a missing voter, which may take the learner of a rule.
 * - A change for balance makes no criterion worse.
 * - A change that placement makes for the layout itself improves the first criterion that it affects. The
 *   criteria have a fixed order, so these changes end, and balancing never undoes them.
 *
 * search.ts finds a layout that meets all requirements if no single change leads there.
 */

/** The stores that hold the replicas of one shard. */
export interface Layout {
  readonly voters: readonly StoreRecord[];
  readonly learners: readonly StoreRecord[];
}

/** What a layout lacks. For each criterion, lower is better and 0 is ideal. */
export interface Fit {
  /** Replicas that share their host with another one. */
  readonly sharedHosts: number;
  /** Voters on stores that match no slot. */
  readonly misplacedVoters: number;
  /** New replicas that take their store beyond its capacity. */
  readonly overfilledDisks: number;
  /** Voters that the policy's locations lack. */
  readonly missingLocations: number;
  /** 1 if no voter is on a store of the first leader rank. */
  readonly missingLeader: number;
  /** Values of the spread label that the policy requires and the voters lack. */
  readonly missingZones: number;
  readonly missingLearners: number;
  /** Learners that an override requests and the layout lacks. */
  readonly missingPinned: number;
  /** Equal to `zoneExcess` if the policy requires a spread, which then takes precedence over free space. */
  readonly unevenZones: number;
  /** New replicas that leave their store nearly full. */
  readonly fillingDisks: number;
  /** Voters that share their zone with another one, unless the policy says how many zones suffice. */
  readonly sharedZones: number;
  /** The voters by which the fullest zone exceeds what the shard can lose without losing its quorum. */
  readonly zoneExcess: number;
  /** See refinements.ts for these two. */
  readonly innerPairs: number;
  readonly missingSuccessors: number;
  /** Pairs of voters that run on one machine. */
  readonly machinePairs: number;
}

export type Criterion = keyof Fit;

export const voterRequirements: readonly Criterion[] = [
  'sharedHosts',
  'misplacedVoters',
  'overfilledDisks',
  'missingLocations',
  'missingLeader',
  'missingZones',
];

/** The criteria that are 0 in a layout that meets its rules. */
export const requirements: readonly Criterion[] = [...voterRequirements, 'missingLearners', 'missingPinned'];

/** The requirements and then the preferences, in order of importance. */
const criteria: readonly Criterion[] = [
  ...requirements,
  'unevenZones',
  'fillingDisks',
  'sharedZones',
  'zoneExcess',
  'innerPairs',
  'missingSuccessors',
  'machinePairs',
];

/** The state of a store's disk after it has received a replica. */
export type DiskRoom = 'ample' | 'filling' | 'overfilled';

export interface StoreLookup {
  get(storeId: number): StoreRecord | undefined;
}

/** Returns the layout that the shard has, or will have once it leaves its joint configuration. */
export function readLayout({ stores }: { readonly stores: StoreLookup }, { replicas }: ShardRecord): Layout {
  const voters: StoreRecord[] = [];
  const learners: StoreRecord[] = [];
  for (const { storeId, role } of replicas) {
    const store = role === ReplicaRole.OUTGOING_VOTER ? undefined : stores.get(storeId);
    if (store !== undefined) (role === ReplicaRole.LEARNER ? learners : voters).push(store);
  }
  return { voters, learners };
}

export function extendLayout({ voters, learners }: Layout, role: SlotRole, store: StoreRecord): Layout {
  return role === 'voter' ? { voters: [...voters, store], learners } : { voters, learners: [...learners, store] };
}

/** `copies` has an entry for each replica of the layout that does not exist yet. */
export function computeFit(slots: Slots, { voters, learners }: Layout, copies: readonly DiskRoom[] = []): Fit {
  const { rules, locations, pinned } = slots;
  const all = learners.length === 0 ? voters : [...voters, ...learners];
  const values = listValues(voters, rules.spread);
  const zones = countDistinct(values);
  const zoneExcess = Math.max(0, countMostFrequent(values) - zoneVotersMax(rules));
  const unpinned = pinned.length === 0 ? learners : learners.filter(({ storeId }) => !pinned.includes(storeId));
  return {
    sharedHosts: all.length - distinctHosts(all),
    misplacedVoters: count(voters, (store) => !mayHold(slots, 'voter', store)),
    overfilledDisks: count(copies, (room) => room === 'overfilled'),
    missingLocations: Math.max(0, Math.min(locations.length, rules.voters) - countFilled(locations, voters)),
    missingLeader: Number(hasLeaderRules(rules) && !voters.some((store) => leaderRank(rules, store) === 0)),
    missingZones: Math.max(0, requiredZones(rules) - zones),
    missingLearners: slots.learners.length - countFilled(slots.learners, unpinned),
    missingPinned: pinned.length - (learners.length - unpinned.length),
    unevenZones: rules.spreadOver === 0 ? 0 : zoneExcess,
    fillingDisks: count(copies, (room) => room !== 'ample'),
    sharedZones: rules.spreadOver === 0 ? voters.length - zones : 0,
    zoneExcess,
    innerPairs: weighInnerPairs(rules, voters),
    missingSuccessors: weighMissingSuccessors(rules, voters),
    machinePairs: countMachinePairs(voters),
  };
}

/** Fills as many slots as possible with one store each. Earlier stores take precedence. */
export function assignSlots(
  slots: readonly Slot[],
  stores: readonly StoreRecord[],
): { filled: Slot[]; unfilled: Slot[]; spare: StoreRecord[] } {
  const owners = matchSlots(slots, stores);
  const used = new Set(owners.values());
  return {
    filled: slots.filter((_, at) => owners.has(at)),
    unfilled: slots.filter((_, at) => !owners.has(at)),
    spare: stores.filter((_, at) => !used.has(at)),
  };
}

/** Like assignSlots(). A learner that an override requests fills no slot, and is not spare. */
export function assignLearners(slots: Slots, learners: readonly StoreRecord[]): ReturnType<typeof assignSlots> {
  const unpinned = learners.filter(({ storeId }) => !slots.pinned.includes(storeId));
  return assignSlots(slots.learners, unpinned);
}

function countFilled(slots: readonly Slot[], stores: readonly StoreRecord[]): number {
  return slots.length === 0 ? 0 : matchSlots(slots, stores).size;
}

function matchSlots(slots: readonly Slot[], stores: readonly StoreRecord[]): Map<number, number> {
  const positions = [...slots.keys()];
  return findMatching(stores.map((store) => positions.filter((at) => hasLabels(store, slots[at]?.on ?? []))));
}

function count<Item>(items: readonly Item[], counts: (item: Item) => boolean): number {
  let total = 0;
  for (const item of items) if (counts(item)) total++;
  return total;
}

/** An override can leave fewer voters than the policy requires zones. */
export function requiredZones({ spreadOver, voters }: PlacementRules): number {
  return Math.min(spreadOver, voters);
}

/** The lowest possible `zoneExcess` if the voters can be spread over this many zones. */
export function minZoneExcess(rules: PlacementRules, zones: number): number {
  return Math.max(0, Math.ceil(rules.voters / Math.max(1, zones)) - zoneVotersMax(rules));
}

/** Maximum voters per zone: a minority, or an equal share if the policy requires only a few zones. */
function zoneVotersMax({ voters, spreadOver }: PlacementRules): number {
  const minority = Math.floor((voters - 1) / 2);
  return spreadOver === 0 ? minority : Math.max(minority, Math.ceil(voters / spreadOver));
}

/** Returns the first requirement that is not met, or null. */
export function findViolation(fit: Fit, among = requirements): Criterion | null {
  return among.find((criterion) => fit[criterion] > 0) ?? null;
}

/** Orders the better fit first. */
export function compareFits(a: Fit, b: Fit): number {
  const criterion = criteria.find((one) => a[one] !== b[one]);
  return criterion === undefined ? 0 : a[criterion] - b[criterion];
}

/** Returns the most important criterion that a change affects if it improves it, and otherwise null. */
export function findImprovement(before: Fit, after: Fit): Criterion | null {
  const criterion = criteria.find((one) => before[one] !== after[one]);
  return criterion !== undefined && after[criterion] < before[criterion] ? criterion : null;
}

/** Returns the first criterion that a change makes worse, or null if there is none. */
export function findRegression(before: Fit, after: Fit, among = criteria): Criterion | null {
  return among.find((criterion) => after[criterion] > before[criterion]) ?? null;
}
