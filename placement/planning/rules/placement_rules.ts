import { hostLabelKey } from '../../../src/model/store_labels.js';
import type { LabelRule, PlacementPolicy } from '../../../src/gen/skerry/v1/admin.js';
import type { Label } from '../../../src/gen/skerry/v1/meta.js';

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
  return store.labels.find((label) => label.key === key)?.value;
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
  return requested.every((w) => store.labels.some((l) => l.key === w.key && w.values.includes(l.value)));
}

/** Formats label rules, for example as `zone=a|b,disk=ssd`. */
export function labelsText(labels: readonly LabelRule[]): string {
  return labels.map((l) => `${l.key}=${l.values.join('|')}`).join(',');
}

/** Caps a number of distinct label values at the number that the policy requires. */
export function spreadCounted({ spreadOver }: PlacementRules, values: number): number {
  return spreadOver === 0 ? values : Math.min(values, spreadOver);
}
