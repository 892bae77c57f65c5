import { hostLabelKey } from '../../../src/model/store_labels.js';
import type { LabelRule, PlacementPolicy } from '../../../src/gen/skerry/v1/admin.js';
import type { Label } from '../../../src/gen/skerry/v1/meta.js';
import { getOrInsert } from '../../../src/base/maps.js';
import { abbreviate } from '../../../src/base/abbreviate.js';
import { labelValuesListedMax, quotedTextMax } from '../../limits.js';

/** A validated placement policy for the replicas of a keyspace or of a single shard. */
export type PlacementRules = Readonly<PlacementPolicy>;

export const spreadDefault = 'zone';

/** Returns rules that specify only the number of voters. */
export function plainRules(voters: number): PlacementRules {
  return { voters, votersOn: [], spread: spreadDefault, spreadOver: 0, leaderOn: [], learners: [] };
}

export interface Labelled {
  readonly labels: readonly Label[];
}

export function labelValue(store: Labelled, key: string): string | undefined {
  for (const label of store.labels) if (label.key === key) return label.value;
  return undefined;
}

/** The labels over which voters are spread, outermost first. Hosts always differ and are omitted. */
export function spreadLevels({ spread, spreadWithin }: PlacementRules): string[] {
  return [spread, ...(spreadWithin?.keys.filter((key) => key !== hostLabelKey) ?? [])];
}

/** Names a store's location down to a level, so that equally named zones of two regions are different. */
export function locationPath(rules: PlacementRules, store: Labelled, depth = Infinity): string {
  return spreadLevels(rules)
    .slice(0, depth)
    .map((key) => labelValue(store, key) ?? '')
    .join('\u0000');
}

/** True when the store has all of the labels. */
export function hasLabels(store: Labelled, requested: readonly LabelRule[]): boolean {
  for (const rule of requested) if (!allowsValue(rule, labelValue(store, rule.key))) return false;
  return true;
}

/** A list of up to this many values is searched faster than a Set is found. */
const shortListMax = 8;
const valueSets = new WeakMap<readonly string[], ReadonlySet<string>>();

/** `value` is undefined for a store without the label, which only an exclusion allows. */
export function allowsValue(rule: LabelRule, value: string | undefined): boolean {
  const isExclusion = rule.excluded !== undefined;
  if (value === undefined) return isExclusion;
  const { values } = rule.excluded ?? rule;
  if (values.length <= shortListMax) return values.includes(value) !== isExclusion;
  return getOrInsert(valueSets, values, () => new Set(values)).has(value) !== isExclusion;
}

/** Formats label rules for display, as in `zone=a|b,disk!=hdd`. A long list is shortened. */
export function labelsText(labels: readonly LabelRule[]): string {
  const format = (rule: LabelRule): string => {
    const { values } = rule.excluded ?? rule;
    const rest = values.length > labelValuesListedMax ? `|(${values.length - labelValuesListedMax} more)` : '';
    return `${rule.key}${rule.excluded ? '!=' : '='}${values.slice(0, labelValuesListedMax).join('|')}${rest}`;
  };
  return abbreviate(labels.map(format).join(','), quotedTextMax);
}
