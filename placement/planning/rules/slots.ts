import { getOrInsert } from '../../../src/base/maps.js';
import type { LabelRule, LearnerRule } from '../../../src/gen/skerry/v1/admin.js';
import { leaderRank } from './leader_rank.js';
import { hasLabels, type Labelled, locationPath, type PlacementRules } from './placement_rules.js';
import { identifyFields, identifyRules } from './rule_ids.js';

export type SlotRole = 'voter' | 'learner';

/** A number of replicas that must have one role, and be on stores with some labels. */
export interface Slot {
  readonly role: SlotRole;
  readonly on: readonly LabelRule[];
  readonly count: number;
}

/** A policy in the form that the matcher reads (fit.ts). */
export interface Slots {
  /** Equal for equal rules and overrides. */
  readonly id: string;
  /** Equal for rules that allow voters on the same stores, and spread them over the same labels. */
  readonly votersId: string;
  readonly rules: PlacementRules;
  /** The locations, then the voters that have none, then the learners. */
  readonly all: readonly Slot[];
  /** These three lists repeat each slot as often as its count says. */
  readonly locations: readonly Slot[];
  readonly learners: readonly Slot[];
  /** It is longer than `rules.voters` if an override leaves fewer voters than the locations ask for. */
  readonly voters: readonly Slot[];
  /** The stores on which an override requests a further learner. */
  readonly pinned: readonly number[];
}

const compiled = new WeakMap<PlacementRules, Slots>();

export function compileSlots(rules: PlacementRules, pinned: readonly number[] = []): Slots {
  const slots = getOrInsert(compiled, rules, () => compile(rules));
  return pinned.length === 0 ? slots : { ...slots, pinned, id: `${slots.id} ${pinned.join()}` };
}

function compile(rules: PlacementRules): Slots {
  const { votersOn } = rules;
  const toVoters = ({ count, on }: LearnerRule): Slot => ({ role: 'voter', count, on: [...votersOn, ...on] });
  const repeat = (slots: readonly Slot[]): Slot[] => slots.flatMap((slot) => Array<Slot>(slot.count).fill(slot));
  const located = rules.locations?.rules.map(toVoters) ?? [];
  const rest = rules.voters - repeat(located).length;
  const voters = rest > 0 ? [...located, toVoters({ count: rest, on: [] })] : located;
  const learners = rules.learners.map((rule): Slot => ({ ...rule, role: 'learner' }));
  return {
    id: identifyRules(rules),
    votersId: identifyFields(votersOn, rest > 0 ? undefined : rules.locations, rules.spread, rules.spreadWithin),
    rules,
    all: [...voters, ...learners],
    locations: repeat(located),
    learners: repeat(learners),
    voters: repeat(voters),
    pinned: [],
  };
}

/** Whether the store has the labels of any slot with this role. */
export function mayHold({ all }: Slots, role: SlotRole, store: Labelled): boolean {
  for (const slot of all) if (slot.role === role && hasLabels(store, slot.on)) return true;
  return false;
}

/** Returns a name that is equal for stores that the rules treat alike, apart from hosts and machines. */
export function classifyStore({ rules, all }: Slots, store: Labelled): string {
  const matches = all.map(({ on }) => Number(hasLabels(store, on))).join('');
  return `${matches} ${leaderRank(rules, store)} ${locationPath(rules, store)}`;
}
