import { plural } from '../../base/plural.js';
import { hasErrorCode } from '../../client/errors.js';
import type { CreateKeyspaceOptions, KeyspacePolicy } from '../../client/index.js';
import { type LabelRule, PlacementPolicy } from '../../gen/skerry/v1/admin.js';
import type { RangeRules } from '../../model/range_policy.js';
import type { SavedKeyspace } from './manifest.js';
import { loadRanges } from './saved_ranges.js';

/**
 * Chooses the policy of a restored keyspace. By default, that is the first of these that the cluster accepts,
 * so that a missing zone for the leader, for example, does not let the data leave its region:
 *
 *     1. the saved policy
 *     2. only the rules `on` of the keyspace and its ranges
 *     3. only the rule `on` of the keyspace
 *     4. only the number of replicas
 */

export interface PolicyWishes {
  /** True requires the whole policy, and false restores only the replica count. */
  readonly policies?: boolean | undefined;
  /** Replaces the saved number of replicas. */
  readonly replicas?: number | undefined;
}

type Placement = Pick<CreateKeyspaceOptions, 'policy' | 'overrides' | 'replicas'>;

interface PolicyChoice {
  readonly placement: Placement;
  /** Says which saved rules are dropped and why, if any are. */
  readonly loss: string | null;
}

/** A message names this many rules, and counts the rest. */
const namedRulesMax = 10;

/** `check` rejects if the cluster cannot create such a keyspace. The last resort is returned unchecked. */
export async function choosePolicy(
  keyspace: SavedKeyspace,
  { policies, replicas }: PolicyWishes,
  check: (placement: Placement) => Promise<unknown>,
): Promise<PolicyChoice> {
  const saved = loadPolicy(keyspace, replicas);
  if (policies === true) return { placement: saved, loss: null };
  let cause = policies === false ? '--no-policies is given' : null;
  const choose = (placement: Placement): PolicyChoice => {
    const kept = new Set(listRules(placement));
    const dropped = listRules(saved).filter((rule) => !kept.has(rule));
    const more = dropped.length > namedRulesMax ? [`${dropped.length - namedRulesMax} more`] : [];
    const named = [...dropped.slice(0, namedRulesMax), ...more].join('; ');
    return { placement, loss: dropped.length === 0 ? null : `${named} (${cause ?? ''})` };
  };
  for (const placement of policies === false ? [] : [saved, ...listConfinements(saved.policy)]) {
    // Without rules, a keyspace gets no policy, so that it still gains replicas when its cluster grows.
    if (listRules(placement).length === 0) break;
    try {
      await check(placement);
      return choose(placement);
    } catch (error) {
      if (!hasErrorCode(error, 'FAILED_PRECONDITION', 'INVALID_ARGUMENT')) throw error;
      cause ??= error.message;
    }
  }
  return choose({ replicas: replicas ?? keyspace.replicas });
}

function listConfinements({ voters, votersOn, ranges = [] }: KeyspacePolicy): Placement[] {
  const policy = PlacementPolicy.fromPartial({ voters, votersOn });
  const confined = ranges.flatMap(({ prefix, start, end, votersOn: on }) =>
    on ? { prefix, start, end, votersOn: on } : [],
  );
  return [{ policy: { ...policy, ranges: confined } }, { policy }];
}

/** Names all rules but the keyspace's number of voters. It counts ranges, whose keys may be secret. */
function listRules({ policy, overrides = [] }: Placement): string[] {
  const inRanges = new Map<string, number>();
  for (const range of policy?.ranges ?? []) {
    const named = [...(range.voters === undefined ? [] : [plural(range.voters, 'voter')]), ...nameRules(range)];
    for (const rule of named.length > 0 ? named : ['the boundaries']) inRanges.set(rule, (inRanges.get(rule) ?? 0) + 1);
  }
  return [
    ...nameRules(policy ?? {}),
    ...[...inRanges].map(([rule, count]) => `${rule} for ${plural(count, 'range')}`),
    ...(overrides.length > 0 ? [plural(overrides.length, 'override')] : []),
  ];
}

function nameRules(rules: RangeRules): string[] {
  const { votersOn = [], leaderOn = [], spread = '', spreadOver = 0, spreadWithin } = rules;
  const levels = [spread || 'zone', ...(spreadWithin?.keys ?? [])].join(', ');
  const name = (what: string, on: readonly LabelRule[]): string =>
    on.length === 0 ? what : `${what} on ${labelsText(on)}`;
  return [
    ...(votersOn.length > 0 ? [name('voters', votersOn)] : []),
    ...(rules.locations?.rules.map(({ count, on }) => name(plural(count, 'voter'), on)) ?? []),
    ...(levels === 'zone' ? [] : [`spread over ${levels}`]),
    ...(spreadOver === 0 ? [] : [`a spread of at least ${spreadOver}`]),
    ...(leaderOn.length > 0 ? [name('leader', leaderOn)] : []),
    ...(rules.leaderFallbacks?.selectors.map(({ on }) => name('leader', on)) ?? []),
    ...(rules.neverLead?.selectors.map(({ on }) => name('no leader', on)) ?? []),
    ...(rules.learners?.map(({ count, on }) => name(plural(count, 'learner'), on)) ?? []),
  ];
}

/** A given number of replicas applies to all keys, so it also replaces those of ranges and overrides. */
function loadPolicy(keyspace: SavedKeyspace, voters: number | undefined): Placement & { policy: KeyspacePolicy } {
  const saved = PlacementPolicy.decode(Buffer.from(keyspace.policy, 'base64'));
  const { ranges, overrides } = loadRanges(keyspace);
  if (voters === undefined) return { policy: { ...saved, ranges }, overrides };
  const resized = ranges.map(({ spreadOver, ...range }) => ({
    ...range,
    voters: undefined,
    spreadOver: spreadOver && Math.min(spreadOver, voters),
  }));
  return { policy: { ...saved, voters, spreadOver: Math.min(saved.spreadOver, voters), ranges: resized } };
}

/** The text identifies a rule, so it is never shortened. */
function labelsText(on: readonly LabelRule[]): string {
  return on
    .map(({ key, values, excluded }) =>
      excluded ? `${key}!=${excluded.values.join('|')}` : `${key}=${values.join('|')}`,
    )
    .join(',');
}
