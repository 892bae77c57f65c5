import { createHash } from 'node:crypto';
import { getOrInsert } from '../../src/base/maps.js';
import { plural } from '../../src/base/plural.js';
import { PlacementPolicy } from '../../src/gen/skerry/v1/admin.js';
import { nameRange } from '../../src/model/range_policy.js';
import type { Steps } from '../paced_work.js';
import { describeRules } from '../planning/rules/describe_rules.js';
import { type PlacementRules, spreadDefault, spreadLevels } from '../planning/rules/placement_rules.js';
import { type ResolvedPolicy, resolvePolicy } from '../planning/rules/resolved_policy.js';
import { toKeySpan } from '../state/hex_spans.js';
import type { KeyspaceRecord, RangeRecord } from '../state/state_records.js';
import { toRangeId } from '../view/shard_census.js';
import { identifyFields } from '../planning/rules/rule_ids.js';
import { compileSlots } from '../planning/rules/slots.js';

/** Identifies and compares the contents of policies. */

/** Of each kind of difference, a response lists this many, and counts the rest. */
const listedDifferencesMax = 100;
/** Long label rules are cut off here, because a response repeats them for each range. */
const summaryLengthMax = 1000;
const revisionDigits = 16;
const kinds = ['removed', 'changed', 'added'] as const;

export interface PolicyDifference {
  readonly kind: (typeof kinds)[number];
  /** Absent for the rules of the keyspace itself. */
  readonly range: RangeRecord | undefined;
  /** The rules of the range, or of its first key in the policy that lacks it. */
  readonly before: PlacementRules;
  readonly after: PlacementRules;
}

function areEqual(one: PlacementRules, other: PlacementRules): boolean {
  return compileSlots(one).id === compileSlots(other).id;
}

/** Covers only the fields that the range names. */
function digestRange({ ranges }: ResolvedPolicy, range: RangeRecord): string {
  return identifyFields(ranges?.rules[range.rules]);
}

/**
 * A revision is a hash of the content. Unlike a counter, it needs no stored field, and cannot come to mean
 * another policy after a recovery of placement or in a keyspace that was created again.
 */
export function* computeRevision(keyspace: KeyspaceRecord): Steps<string> {
  const policy = resolvePolicy(keyspace);
  const hash = createHash('sha256').update(PlacementPolicy.encode(policy.base).finish());
  for (const range of policy.ranges?.list ?? []) {
    hash.update(`${range.start} ${range.end} ${digestRange(policy, range)}`);
    yield 1;
  }
  return hash.digest('hex').slice(0, revisionDigits);
}

/** A range also counts as changed if it inherits a change. Removals come first, because they can surprise. */
export function* comparePolicies(old: ResolvedPolicy, next: ResolvedPolicy): Steps<PolicyDifference[]> {
  const found: PolicyDifference[] = [];
  const rulesAt = (policy: ResolvedPolicy, range: RangeRecord): PlacementRules =>
    policy.segment(policy.locate(range)[0]).rules;
  if (!areEqual(old.base, next.base))
    found.push({ kind: 'changed', range: undefined, before: old.base, after: next.base });
  const remaining = new Map(old.ranges?.list.map((range) => [toRangeId(range), range]));
  yield remaining.size;
  for (const range of next.ranges?.list ?? []) {
    const earlier = remaining.get(toRangeId(range));
    remaining.delete(toRangeId(range));
    const before = earlier === undefined ? rulesAt(old, range) : old.rulesOf(earlier);
    const after = next.rulesOf(range);
    if (earlier === undefined) found.push({ kind: 'added', range, before, after });
    else if (!areEqual(before, after) || digestRange(old, earlier) !== digestRange(next, range))
      found.push({ kind: 'changed', range, before, after });
    yield 2;
  }
  for (const range of remaining.values()) {
    found.push({ kind: 'removed', range, before: old.rulesOf(range), after: rulesAt(next, range) });
    yield 2;
  }
  return kinds.flatMap((kind) => found.filter((one) => one.kind === kind));
}

const summaries = new WeakMap<PlacementRules, string>();

/** Like describeRules(), but also names the preferred spread, so that a change of it shows. */
export function summarizeRules(rules: PlacementRules): string {
  return getOrInsert(summaries, rules, () => {
    const levels = spreadLevels(rules).join(', then ');
    const text = describeRules(rules) + (levels === spreadDefault ? '' : `, spread by ${levels}`);
    return text.length > summaryLengthMax ? `${text.slice(0, summaryLengthMax)}...` : text;
  });
}

export function describeDifferences(
  differences: readonly PolicyDifference[],
  name = (range: RangeRecord): string => nameRange(toKeySpan(range)),
  listedMax = listedDifferencesMax,
): string[] {
  return kinds.flatMap((kind) => {
    const all = differences.filter((one) => one.kind === kind);
    const lines = all.slice(0, listedMax).map(({ range, before, after }) => {
      const subject = range === undefined ? "the keyspace's rules" : name(range);
      const [from, to] = [summarizeRules(before), summarizeRules(after)];
      return `${kind} ${subject}: ${areEqual(before, after) ? `still ${to}` : `${from} -> ${to}`}`;
    });
    return all.length > listedMax ? [...lines, `${kind} ${plural(all.length - listedMax, 'more range')}`] : lines;
  });
}
