import type { LabelRule } from '../../../src/gen/skerry/v1/admin.js';
import { hostLabelKey } from '../../../src/model/store_labels.js';
import { findMatching } from './matching.js';
import { allowsValue, labelsText, type PlacementRules } from './placement_rules.js';
import { compileSlots, type Slot } from './slots.js';

/** Describes rules that no stores could meet together, whatever their labels, or returns null. */
export function findContradiction(rules: PlacementRules): string | null {
  const { all, voters, learners } = compileSlots(rules);
  const impossible = all.find(({ on }) => !isPossible(on));
  if (impossible !== undefined) return `no store can have all of ${labelsText(impossible.on)}`;
  if (!all.some(({ role, on }) => role === 'voter' && isPossible([...on, ...rules.leaderOn])))
    return `the leader must be on a store with ${labelsText(rules.leaderOn)}, where no voter may be`;
  const zones = countPossibleValues(voters, rules.spread);
  if (zones < rules.spreadOver)
    return `the voters must be in ${rules.spreadOver} values of ${rules.spread}, but their labels allow only ${zones}`;
  const replicas = [...voters, ...learners];
  const hosts = countPossibleValues(replicas, hostLabelKey);
  return hosts < replicas.length
    ? `the replicas need ${replicas.length} hosts, but their labels allow only ${hosts}`
    : null;
}

function isPossible(on: readonly LabelRule[]): boolean {
  return on.every(({ key }) => listValues(on, key, 1)?.size !== 0);
}

/** The most distinct values of a label that the replicas of these slots can have. */
function countPossibleValues(slots: readonly Slot[], key: string): number {
  return findMatching<string | number>(slots.map(({ on }, at) => listValues(on, key, slots.length) ?? [at])).size;
}

/** Returns up to `max` values of a label that all rules allow, or undefined if there is no end to them. */
function listValues(on: readonly LabelRule[], key: string, max: number): Set<string> | undefined {
  const named = on.filter((rule) => rule.key === key);
  const [shortest] = named.filter(({ excluded }) => !excluded).sort((a, b) => a.values.length - b.values.length);
  if (shortest === undefined) return undefined;
  const allowed = new Set<string>();
  for (const value of shortest.values) {
    if (named.every((rule) => allowsValue(rule, value)) && allowed.add(value).size === max) break;
  }
  return allowed;
}
