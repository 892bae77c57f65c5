import { snakeCase } from '../../src/base/config/config_schema.js';
import type { MoveLimits } from './planning_settings.js';
import { shortenList } from '../list_text.js';

/** The blocking reasons that have no parameters. */
const plainTexts = {
  noShard: 'the fuller stores have no shard that the emptier ones could take',
  overshoot: 'the move would reverse the difference between the two stores',
  repairing: 'repairs, drains and the moves of policies go first',
  outranked: 'emptier stores are filled first',
  leaderRank: 'the policy prefers other stores as leaders',
  noSuccessor: 'no other voter is caught up and on a store that accepts leaders',
  votes: 'a majority of the other voters must catch up first',
  switchedOff: 'balancing is switched off',
  windowClosed: 'no balance window is open',
  creating: 'a keyspace is being created',
  merging: 'its stores will complete or roll back the merge once the target shard has a quorum',
  unhealthy: 'not all of its replicas are up to date and in their final roles',
  hot: 'moving it would leave the target store with more load than the source',
  notOverloaded: 'no leader transfer would help, and the load is too low to be worth a copy or a split',
  noRelief: 'no transfer, move or split of a busy shard would even out the load',
  briefOverload: 'a copy or a split waits until the overload has lasted for some seconds',
  unevenRange: 'the move would make the replicas of a range less even',
  noExchange: 'the move would unbalance the two stores, and no replica of a similar size may move back',
  receiving: 'the store with the fewest leaders is busy receiving replicas',
  indivisible: 'the last attempt found no key that divides its load, as with one hot key or ascending keys',
  unsettled: 'not all stores have reported to this placement leader yet',
  contradiction: 'it may have the only copy of acknowledged writes, so an administrator must remove it',
  onlyCopy: 'it is the only copy, so restore a backup, or see skerry store salvage',
  splitLimit: 'as many splits at boundaries are running as may run at once',
  indispensable: 'removing any of them would break a rule',
  noIds: 'no ids are available yet',
} as const;

/**
 * Why a decision cannot be carried out, as structured data. Checkers and schedulers return it, and `skerry
 * shard why` prints it, so the explanation always matches the actual decision.
 */
export type BlockingReason =
  | { readonly kind: keyof typeof plainTexts }
  | ({ readonly kind: 'noLeader' } & LostMajority)
  /** A cluster setting pauses this kind of change. */
  | { readonly kind: 'paused'; readonly activity: 'balancing' | 'splits' | 'merges' | 'policyMoves' }
  /** No store can accept the replica. */
  | { readonly kind: 'noCandidate'; readonly rejected: readonly Rejection[] }
  /** The state of one store holds the change back. */
  | { readonly kind: 'store'; readonly storeId: number; readonly cause: StoreCause }
  /** A concurrency limit is reached. A storeId of 0 means a cluster-wide limit. */
  | { readonly kind: 'limit'; readonly limit: keyof MoveLimits; readonly storeId: number; readonly max: number }
  /** Another change of the shard must happen first. */
  | { readonly kind: 'order'; readonly first: string }
  /** No store has the required labels. */
  | { readonly kind: 'label'; readonly label: string; readonly wanted: string }
  /** The difference is too small to be worth a move. Scores are per unit of weight. */
  | { readonly kind: 'tolerance'; readonly larger: number; readonly smaller: number; readonly tolerance: number }
  /** The shard cannot be merged into either neighbour. */
  | { readonly kind: 'noNeighbour'; readonly rejected: readonly NeighbourRejection[] }
  /** The shard is in its cooldown. The names of all kinds are part of the output of `skerry shard why`. */
  | { readonly kind: 'resting'; readonly untilMs: number }
  | { readonly kind: 'operatorRunning'; readonly operatorId: number };

/** Empty if a shard without a leader has a majority. */
interface LostMajority {
  /** The stores of the voters that cannot vote now, but can return. */
  readonly missingStoreIds?: readonly number[];
  /** Set instead if the voters on the stores that remain in the cluster are too few. */
  readonly removedStoreIds?: readonly number[];
}

/** Why a store cannot accept a replica of a shard. */
export const rejectionTexts = {
  holdsReplica: 'already holds a replica',
  growing: 'must wait until the growing cluster has three copies of the shard',
  sharesHost: 'shares its host with another replica',
  sharesMachine: 'shares its machine with another replica',
  labels: 'lacks a label that the policy requires',
  draining: 'is being drained',
  maintenance: 'is in maintenance',
  unreachable: 'cannot be reached',
  diskFull: 'has a full disk',
  diskFilling: 'has a disk that is nearly full',
  noRoom: 'would exceed its capacity',
  pinned: 'cannot replace a learner that an override requests',
  fewerZones: 'would concentrate replicas in one zone',
  unsplit: 'must wait until the shard is split at a boundary of its rules',
  leaderPlace: 'would leave no voter on a store that the policy allows to lead',
  successorPlace: 'would leave no voter on a store that should take over from the leader',
} as const;
export type RejectionKind = keyof typeof rejectionTexts;

const storeTexts = {
  ...rejectionTexts,
  slow: 'is marked as slow',
  stalled: 'has a disk that does not sync',
  flapping: 'has disconnected repeatedly',
  returning: 'has just returned, and gets leaders once it has caught up',
  wrongClock: 'has a wrong clock',
  lagging: 'has a replica that is not up to date',
} as const;
export type StoreCause = keyof typeof storeTexts;

export interface Rejection {
  readonly storeId: number;
  readonly kind: RejectionKind;
}

/** Why a shard cannot be merged into a neighbour. */
const neighbourTexts = {
  unsound:
    'is not ready to merge: its replicas must be up to date and in their final roles, and its size must be known',
  busy: 'is being changed',
  resting: 'was changed recently',
  tooLarge: 'would be too large after the merge',
  hot: 'would get load that is better kept apart',
  separated: 'is beyond a boundary of a range or an override',
  replicas: 'has a different number of replicas',
  noRoom: 'is on a store that accepts no replicas',
  misplaced: 'satisfies the placement policy less well',
} as const;
export type NeighbourRejectionKind = keyof typeof neighbourTexts;

export interface NeighbourRejection {
  readonly shardId: number;
  readonly kind: NeighbourRejectionKind;
}

/** Maximum stores named in a message. The others are only counted. */
const namedStoresMax = 8;

/** Returns a human-readable description. `nowMs` is used to compute the remaining cooldown. */
export function describeBlockingReason(blocker: BlockingReason, nowMs: number): string {
  switch (blocker.kind) {
    case 'noLeader':
      return `the shard has no reachable leader${describeLostMajority(blocker)}`;
    case 'paused': {
      const command = `skerry cluster settings reset pause.${snakeCase(blocker.activity)}`;
      return `an administrator has paused this (to resume: \`${command}\`)`;
    }
    case 'noCandidate':
      if (blocker.rejected.length === 0) return 'there is no other store';
      return `no store can accept the replica: ${describeRejections(blocker.rejected)}`;
    case 'store':
      return `store ${blocker.storeId} ${storeTexts[blocker.cause]}`;
    case 'limit': {
      const where = blocker.storeId === 0 ? '' : ` at store ${blocker.storeId}`;
      return `limits.${snakeCase(blocker.limit)} (${blocker.max}) is reached${where}`;
    }
    case 'order':
      return `${blocker.first} must be added first`;
    case 'label':
      return `${blocker.label} requires ${blocker.wanted}, which the stores do not provide`;
    case 'tolerance':
      return (
        `within tolerance: ${formatScore(blocker.larger)} and ${formatScore(blocker.smaller)} ` +
        `differ by no more than ${formatScore(blocker.tolerance)}`
      );
    case 'noNeighbour':
      return describeNeighbours(blocker.rejected);
    case 'resting':
      return `it was changed recently and is in cooldown for another ${Math.ceil((blocker.untilMs - nowMs) / 1_000)} s`;
    case 'operatorRunning':
      return `operator ${blocker.operatorId} is running on it`;
    default:
      return plainTexts[blocker.kind];
  }
}

function describeLostMajority({ missingStoreIds, removedStoreIds }: LostMajority): string {
  const storeIds = removedStoreIds ?? missingStoreIds;
  if (storeIds === undefined) return '';
  const [stores, have] =
    storeIds.length === 1 ? [`store ${storeIds[0]}`, 'has'] : [`stores ${storeIds.join(', ')}`, 'have'];
  const lost = ', and has lost its majority, because';
  if (removedStoreIds !== undefined) {
    const remedy = 'see `skerry recover status` and `skerry recover plan`, and restore a backup if no replica is left';
    return `${lost} ${stores} ${have} been removed: ${remedy}`;
  }
  const voters = storeIds.length === 1 ? `the voter on ${stores} is` : `the voters on ${stores} are`;
  const remedy = 'start the stopped stores, or see `skerry recover plan` if they are lost';
  return `${lost} ${voters} unreachable or ${have} lost data: ${remedy}`;
}

function describeNeighbours(rejected: readonly NeighbourRejection[]): string {
  if (rejected.length === 0) return 'it has no neighbour';
  return rejected.map((r) => `shard ${r.shardId} ${neighbourTexts[r.kind]}`).join(', ');
}

/** Describes the first few stores individually, and counts the rest. */
export function describeRejections(rejected: readonly Rejection[]): string {
  return shortenList(
    rejected.map((r) => `store ${r.storeId} ${rejectionTexts[r.kind]}`),
    namedStoresMax,
  );
}

function formatScore(value: number): string {
  return Number.isInteger(value) ? String(value) : value.toFixed(1);
}
