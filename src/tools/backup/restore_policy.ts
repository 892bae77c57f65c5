import { appendTo } from '../../base/maps.js';
import { plural } from '../../base/plural.js';
import { hasErrorCode } from '../../client/errors.js';
import type { CreateKeyspaceOptions, KeyspacePolicy, PolicyRange } from '../../client/index.js';
import { type LabelRule, PlacementPolicy } from '../../gen/skerry/v1/admin.js';
import { planWarningPrefix } from '../../model/placement_policy.js';
import type { RangeRules } from '../../model/range_policy.js';
import type { SavedKeyspace } from './manifest.js';
import { loadRanges } from './saved_ranges.js';

/**
 * Chooses the policy of a restored keyspace. If the cluster rejects the saved one, the keyspace and each
 * range keep as much of their confinement (`on`, `locations` and `voters`) as it accepts. A missing zone for
 * the leader, or the missing region of one tenant, therefore lets no other data leave its region.
 */

export interface PolicyWishes {
  /** True requires the whole policy, and false restores only the replica count. */
  readonly policies?: boolean | undefined;
  /** Replaces the saved number of replicas. */
  readonly replicas?: number | undefined;
}

type Placement = Pick<CreateKeyspaceOptions, 'policy' | 'overrides' | 'replicas'>;
type Accepts = (placement: Placement) => Promise<boolean>;

interface PolicyChoice {
  readonly placement: Placement;
  /** Says which saved rules are dropped and why, if any are. */
  readonly loss: string | null;
  /** The kept rules that the cluster accepts but cannot meet yet, such as learners in a missing region. */
  readonly warnings: readonly string[];
}

/** A message names this many rules, and counts the rest. */
const namedRulesMax = 10;

/**
 * `check` returns the lines of a dry run, and rejects if the cluster cannot create such a keyspace. The last
 * resort is returned unchecked.
 */
export async function choosePolicy(
  keyspace: SavedKeyspace,
  { policies, replicas }: PolicyWishes,
  check: (placement: Placement) => Promise<readonly string[]>,
): Promise<PolicyChoice> {
  const saved = loadPolicy(keyspace, replicas);
  let warnings: string[] = [];
  let cause = policies === false ? '--no-policies is given' : null;
  const choose = (placement: Placement): PolicyChoice => {
    const dropped = listDropped(saved, placement);
    const more = dropped.length > namedRulesMax ? [`${dropped.length - namedRulesMax} more`] : [];
    const named = [...dropped.slice(0, namedRulesMax), ...more].join('; ');
    return { placement, loss: dropped.length === 0 ? null : `${named} (${cause ?? ''})`, warnings };
  };
  const accepts: Accepts = async (placement) => {
    try {
      const lines = (await check(placement)).filter((line) => line.startsWith(planWarningPrefix));
      // The last placement that is accepted is the chosen one.
      warnings = lines.map((line) => line.slice(planWarningPrefix.length));
      return true;
    } catch (error) {
      if (!hasErrorCode(error, 'FAILED_PRECONDITION', 'INVALID_ARGUMENT')) throw error;
      cause ??= error.message;
      return false;
    }
  };
  // Without rules, a keyspace gets no policy, so that it still gains replicas when its cluster grows.
  const plain = { replicas: replicas ?? keyspace.replicas };
  const hasRules = (placement: Placement): boolean => listDropped(placement, plain).length > 0;
  if (policies === false || !hasRules(saved)) return choose(policies === true ? saved : plain);
  // If a required policy is rejected, the creation reports that.
  if ((await accepts(saved)) || policies === true) return choose(saved);
  const policy = await confine(saved.policy, accepts);
  return choose(hasRules({ policy }) ? { policy } : plain);
}

/** Returns undefined if the cluster does not even have enough stores for the voters. */
async function confine(saved: KeyspacePolicy, accepts: Accepts): Promise<KeyspacePolicy | undefined> {
  const { voters, votersOn, locations, ranges = [] } = saved;
  const groups = new Map<string, PolicyRange[]>();
  for (const { prefix, start, end, ...all } of ranges) {
    const rules = { voters: all.voters, votersOn: all.votersOn, locations: all.locations };
    if (isConfined(rules)) appendTo(groups, JSON.stringify(rules), { prefix, start, end, ...rules });
  }
  for (const rules of [...(locations ? [{ votersOn, locations }] : []), { votersOn }, {}]) {
    const policy = PlacementPolicy.fromPartial({ voters, ...rules });
    if (await accepts({ policy })) return addRanges(policy, [...groups.values()], accepts);
  }
  return undefined;
}

function isConfined({ voters, votersOn, locations }: RangeRules): boolean {
  return (voters ?? votersOn ?? locations) !== undefined;
}

/**
 * Adds the groups of ranges that the cluster accepts, and finds the others by bisection. The ranges of a
 * group have equal rules, so the checks depend on the number of different rules, which placement limits.
 */
async function addRanges(
  base: KeyspacePolicy,
  groups: readonly PolicyRange[][],
  accepts: Accepts,
): Promise<KeyspacePolicy> {
  const added = groups.flat();
  if (added.length === 0) return base;
  const policy = { ...base, ranges: [...(base.ranges ?? []), ...added] };
  if (await accepts({ policy })) return policy;
  if (groups.length === 1) return addRanges(base, [added.map(relax).filter(isConfined)], accepts);
  const half = Math.ceil(groups.length / 2);
  return addRanges(await addRanges(base, groups.slice(0, half), accepts), groups.slice(half), accepts);
}

/** Drops one rule of a range. The rule `on` goes last. */
function relax(range: PolicyRange): PolicyRange {
  const field = (['locations', 'voters'] as const).find((name) => range[name] !== undefined) ?? 'votersOn';
  return { ...range, [field]: undefined };
}

/** Names the rules that `kept` lacks. It counts ranges, whose keys may be secret. */
function listDropped(saved: Placement, kept: Placement): string[] {
  const keptRules = nameRules(kept.policy ?? {});
  const keptCounts = countRangeRules(kept);
  const overrides = (saved.overrides?.length ?? 0) - (kept.overrides?.length ?? 0);
  return [
    ...nameRules(saved.policy ?? {}).filter((rule) => !keptRules.includes(rule)),
    ...[...countRangeRules(saved)].flatMap(([rule, count]) => {
      const lost = count - (keptCounts.get(rule) ?? 0);
      return lost > 0 ? `${rule} for ${plural(lost, 'range')}` : [];
    }),
    ...(overrides > 0 ? [plural(overrides, 'override')] : []),
  ];
}

function countRangeRules({ policy }: Placement): Map<string, number> {
  const counts = new Map<string, number>();
  for (const range of policy?.ranges ?? []) {
    const named = [...(range.voters === undefined ? [] : [plural(range.voters, 'voter')]), ...nameRules(range)];
    for (const rule of named.length > 0 ? named : ['the boundaries']) counts.set(rule, (counts.get(rule) ?? 0) + 1);
  }
  return counts;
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
