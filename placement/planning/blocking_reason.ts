import { snakeCase } from '../../src/base/config_schema.js';
import type { MoveLimits } from './planning_settings.js';

/** What holds a decision back, and needs no more to be said. */
const plainTexts = {
  noLeader: 'no leader that can be reached',
  noShard: 'no shard there may move, because of labels, health or a recent move',
  noSuccessor: 'no other voter has caught up on a store that may lead',
  votes: 'a majority of the other voters must catch up first',
  switchedOff: 'balance is switched off',
  windowClosed: 'no balance window is open',
  creating: 'a keyspace is being created',
  merging: 'its stores complete the merge, or take it back, once the target has a majority',
  unhealthy: 'not all of its replicas are voters that follow closely',
  hot: 'it has so much load that the other store would then have more than this one',
  unsettled: 'not all stores have reported to this placement leader yet',
  noIds: 'no ids are available yet',
} as const;

/**
 * What holds a decision back, as data. Checkers and schedulers return it, and `skerry shard why` prints it.
 * So the explanation is the very reason of the decision.
 */
export type BlockingReason =
  | { readonly kind: keyof typeof plainTexts }
  /** No store may take the replica. */
  | { readonly kind: 'noCandidate'; readonly rejected: readonly Rejection[] }
  /** Enough changes are in flight. storeId 0: in the whole cluster. */
  | { readonly kind: 'limit'; readonly limit: keyof MoveLimits; readonly storeId: number; readonly max: number }
  /** Another change of the shard comes first. */
  | { readonly kind: 'order'; readonly first: string }
  /** No store offers the labels asked for. */
  | { readonly kind: 'label'; readonly label: string; readonly wanted: string }
  /** The difference is too small to be worth a move. Scores are per unit of weight. */
  | { readonly kind: 'tolerance'; readonly larger: number; readonly smaller: number; readonly tolerance: number }
  /** No neighbour can take the shard in. */
  | { readonly kind: 'noNeighbour'; readonly rejected: readonly NeighbourRejection[] }
  | { readonly kind: 'resting'; readonly untilMs: number }
  | { readonly kind: 'operatorRunning'; readonly operatorId: number };

/** Why a store cannot take a replica of a shard. */
const rejectionTexts = {
  holdsReplica: 'already holds a replica',
  sharesHost: 'shares its host with another replica',
  labels: 'lacks a label that the policy asks for',
  draining: 'is being drained',
  maintenance: 'is in maintenance',
  unreachable: 'cannot be reached',
  diskFull: 'has a full disk',
  diskFilling: 'has a disk that is nearly full',
  fewerZones: 'would bring replicas together in one zone',
  leaderPlace: 'would take the last voter from where the leader should be',
} as const;
export type RejectionKind = keyof typeof rejectionTexts;

export interface Rejection {
  readonly storeId: number;
  readonly kind: RejectionKind;
}

/** Why a neighbour cannot take a shard in. */
const neighbourTexts = {
  unsound:
    'is not at rest: its replicas must be voters that follow closely, as its policy wants them, and its size known',
  busy: 'is being changed',
  resting: 'was changed recently',
  tooLarge: 'would be too large together with it',
  replicas: 'has another number of replicas',
  noRoom: 'is on a store that takes no replicas',
  misplaced: 'is not as well placed by the policy',
} as const;
export type NeighbourRejectionKind = keyof typeof neighbourTexts;

export interface NeighbourRejection {
  readonly shardId: number;
  readonly kind: NeighbourRejectionKind;
}

/** Stores that a text names. The others are counted. */
const namedStoresMax = 8;

/** Describes an obstacle for people. nowMs: to say how long a rest still lasts. */
export function describeBlockingReason(obstacle: BlockingReason, nowMs: number): string {
  switch (obstacle.kind) {
    case 'noCandidate':
      if (obstacle.rejected.length === 0) return 'there is no other store';
      return `no store may take it: ${describeRejections(obstacle.rejected)}`;
    case 'limit': {
      const where = obstacle.storeId === 0 ? '' : ` at store ${obstacle.storeId}`;
      return `limits.${snakeCase(obstacle.limit)} (${obstacle.max}) is reached${where}`;
    }
    case 'order':
      return `${obstacle.first} comes first`;
    case 'label':
      return `${obstacle.label} wants ${obstacle.wanted}, and no store offers it`;
    case 'tolerance':
      return `even enough: ${shown(obstacle.larger)} and ${shown(obstacle.smaller)} differ by no more than ${shown(obstacle.tolerance)}`;
    case 'noNeighbour':
      return describeNeighbours(obstacle.rejected);
    case 'resting':
      return `it was changed recently and rests for another ${Math.ceil((obstacle.untilMs - nowMs) / 1_000)} s`;
    case 'operatorRunning':
      return `operator ${obstacle.operatorId} is running on it`;
    default:
      return plainTexts[obstacle.kind];
  }
}

function describeNeighbours(rejected: readonly NeighbourRejection[]): string {
  if (rejected.length === 0) return 'it has no neighbour';
  return rejected.map((r) => `shard ${r.shardId} ${neighbourTexts[r.kind]}`).join(', ');
}

/** Describes the first few stores one by one. */
export function describeRejections(rejected: readonly Rejection[]): string {
  const named = rejected.slice(0, namedStoresMax).map((r) => `store ${r.storeId} ${rejectionTexts[r.kind]}`);
  const rest = rejected.length - named.length;
  return `${named.join(', ')}${rest > 0 ? `, and ${rest} more` : ''}`;
}

function shown(value: number): string {
  return Number.isInteger(value) ? String(value) : value.toFixed(1);
}
