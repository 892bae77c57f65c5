import type { PlacementRules } from '../../../../placement/planning/rules/placement_rules.js';
import type { StoreRecord } from '../../../../placement/state/state_records.js';
import type { LabelRule, LearnerRule } from '../../../../src/gen/skerry/v1/admin.js';

/* The meaning of a policy, by trying every possibility. It shares no code with the planner. */

export interface Holders {
  readonly voters: readonly StoreRecord[];
  readonly learners: readonly StoreRecord[];
}

export function readLabel(store: StoreRecord, key: string): string {
  return store.labels.find((label) => label.key === key)?.value ?? (key === 'host' ? String(store.storeId) : '');
}

export function matchesAll(store: StoreRecord, on: readonly LabelRule[]): boolean {
  return on.every(({ key, values, excluded }) =>
    excluded === undefined ? values.includes(readLabel(store, key)) : !excluded.values.includes(readLabel(store, key)),
  );
}

export function isPreferredLeader(rules: PlacementRules, store: StoreRecord): boolean {
  return (
    matchesAll(store, rules.leaderOn) && rules.neverLead?.selectors.some(({ on }) => matchesAll(store, on)) !== true
  );
}

export function isAllowedVoter({ votersOn, locations, voters }: PlacementRules, store: StoreRecord): boolean {
  const places = expand(locations?.rules);
  return matchesAll(store, votersOn) && (places.length < voters || places.some((on) => matchesAll(store, on)));
}

function expand(counts: readonly LearnerRule[] = []): LabelRule[][] {
  return counts.flatMap(({ count, on }) => Array<LabelRule[]>(count).fill(on));
}

function canFill([on, ...rest]: readonly LabelRule[][], stores: readonly StoreRecord[]): boolean {
  return (
    on === undefined || stores.some((store, at) => matchesAll(store, on) && canFill(rest, stores.toSpliced(at, 1)))
  );
}

export function listBrokenRules(rules: PlacementRules, { voters, learners }: Holders): string[] {
  const count = (stores: readonly StoreRecord[], key: string): number =>
    new Set(stores.map((store) => readLabel(store, key))).size;
  // A sole voter does not promote a second one before it has a third.
  const waiting = voters.length === 1 && rules.voters > 2 ? 1 : 0;
  const met = {
    voters: voters.length === rules.voters,
    hosts: count([...voters, ...learners], 'host') === voters.length + learners.length,
    on: voters.every((store) => isAllowedVoter(rules, store)),
    locations: canFill(
      expand(rules.locations?.rules),
      voters.filter((store) => isAllowedVoter(rules, store)),
    ),
    leader: voters.some((store) => isPreferredLeader(rules, store)),
    spread: count(voters, rules.spread) >= rules.spreadOver,
    learners: canFill(expand(rules.learners), learners),
    'no further learner': learners.length <= expand(rules.learners).length + waiting,
  };
  return Object.entries(met).flatMap(([name, isMet]) => (isMet ? [] : name));
}

/** Tries all layouts that take their voters and their learners from these candidates. */
export function tryAllLayouts(rules: PlacementRules, candidates: Holders): Holders | null {
  for (const voters of combine(candidates.voters, rules.voters)) {
    if (listBrokenRules(rules, { voters, learners: [] }).some((name) => name !== 'learners')) continue;
    const others = candidates.learners.filter((store) => !voters.includes(store));
    for (const learners of combine(others, expand(rules.learners).length)) {
      if (listBrokenRules(rules, { voters, learners }).length === 0) return { voters, learners };
    }
  }
  return null;
}

function combine<T>(items: readonly T[], size: number): T[][] {
  return size === 0
    ? [[]]
    : items.flatMap((item, at) => combine(items.slice(at + 1), size - 1).map((rest) => [item, ...rest]));
}
