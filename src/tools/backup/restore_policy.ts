import type { CreateKeyspaceOptions, KeyspacePolicy } from '../../client/index.js';
import { PlacementPolicy } from '../../gen/skerry/v1/admin.js';
import type { SavedKeyspace } from './manifest.js';
import { loadRanges } from './saved_ranges.js';

export interface PolicyWishes {
  /** False restores only the replica count. Default: true. */
  readonly policies?: boolean | undefined;
  /** Replaces the saved number of replicas. */
  readonly replicas?: number | undefined;
}

type Placement = Pick<CreateKeyspaceOptions, 'policy' | 'overrides' | 'replicas'>;
type SavedPlacement = Placement & { readonly policy: KeyspacePolicy };

/** A restored keyspace gets all of its saved rules or, on request, none. Weaker ones could move data abroad. */
export function choosePlacement(keyspace: SavedKeyspace, { policies = true, replicas }: PolicyWishes): Placement {
  const saved = loadPolicy(keyspace, replicas);
  // Without rules, a keyspace gets no policy, so that it still gains replicas when its cluster grows.
  return policies && hasRules(saved) ? saved : { replicas: replicas ?? keyspace.replicas };
}

function hasRules({ policy, overrides = [] }: SavedPlacement): boolean {
  const { votersOn, locations, spread, spreadOver, spreadWithin, leaderOn, leaderFallbacks, neverLead } = policy;
  const lists = [
    ...[votersOn, locations?.rules, spreadWithin?.keys, leaderOn, leaderFallbacks?.selectors, neverLead?.selectors],
    ...[policy.learners, policy.ranges, overrides],
  ];
  return lists.some((list) => (list?.length ?? 0) > 0) || (spread || 'zone') !== 'zone' || spreadOver > 0;
}

/** A given number of replicas applies to all keys, so it also replaces the overrides. */
function loadPolicy(keyspace: SavedKeyspace, voters: number | undefined): SavedPlacement {
  const { ranges, overrides } = loadRanges(keyspace);
  const policy = { ...PlacementPolicy.decode(Buffer.from(keyspace.policy, 'base64')), ranges };
  return voters === undefined ? { policy, overrides } : { policy: withVoters(policy, voters) };
}

/** Gives all keys the same number of voters, including those of ranges. */
export function withVoters(policy: KeyspacePolicy, voters: number): KeyspacePolicy {
  const ranges = policy.ranges?.map(({ spreadOver, ...range }) => ({
    ...range,
    voters: undefined,
    spreadOver: spreadOver && Math.min(spreadOver, voters),
  }));
  return { ...policy, voters, spreadOver: Math.min(policy.spreadOver, voters), ranges };
}
