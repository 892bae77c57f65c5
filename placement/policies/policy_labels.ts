import { hostLabelKey } from '../../src/model/store_labels.js';
import type { LabelRule } from '../../src/gen/skerry/v1/admin.js';
import { labelValuesListedMax } from '../limits.js';
import { leaderPreferences, leaderRank, neverRank } from '../planning/rules/leader_rank.js';
import {
  hasLabels,
  labelsText,
  labelValue,
  type PlacementRules,
  spreadDefault,
  spreadLevels,
} from '../planning/rules/placement_rules.js';
import type { StoreRecord } from '../state/state_records.js';
import { rejectPrecondition } from '../typed_failure.js';
import { compileSlots, mayHold } from '../planning/rules/slots.js';
import { shortenList } from '../list_text.js';

/*
 * Checks a policy against the labels of the stores. A mistake in these rules would otherwise go unnoticed
 * until a zone fails. The other rules report by themselves that no store fits them.
 */

export function checkSpreadLabels(stores: readonly StoreRecord[], rules: PlacementRules): void {
  const isNested = rules.spreadWithin !== undefined;
  for (const key of spreadLevels(rules)) {
    const isImplied = key === hostLabelKey || (key === spreadDefault && !isNested);
    if (isImplied || stores.some((store) => labelValue(store, key) !== undefined)) continue;
    rejectPrecondition('UNKNOWN_LABEL', `no store has the label ${key} to spread over: ${listKeys(stores)}`);
  }
  const levels = spreadLevels(rules);
  const count = (...keys: string[]): number =>
    new Set(stores.map((store) => JSON.stringify(keys.map((key) => labelValue(store, key))))).size;
  for (const [at, inner] of levels.slice(1).entries()) {
    const outer = levels[at] ?? '';
    // The "inner" label groups several values of the outer one, and divides none.
    if (count(inner) === 1 || count(inner) === count(outer) || count(outer, inner) > count(outer)) continue;
    const remedy = `list the labels from the outermost, as in [${inner}, ${outer}]`;
    rejectPrecondition('RULES_CONFLICT', `on the stores, ${outer} is nested in ${inner}: ${remedy}`);
  }
}

/** A single preference is not checked here, because such a policy may wait for its stores. */
export function checkLeaderLabels(stores: readonly StoreRecord[], rules: PlacementRules): void {
  if (rules.leaderFallbacks === undefined && rules.neverLead === undefined) return;
  const preferences = leaderPreferences(rules);
  for (const on of preferences) requireStore(stores, on, 'leader');
  for (const { on } of rules.neverLead?.selectors ?? []) requireStore(stores, on, 'never_lead');
  if (rules.votersOn.length > 0) requireStore(stores, rules.votersOn, 'on');
  const voters = stores.filter((store) => mayHold(compileSlots(rules), 'voter', store));
  if (voters.every((store) => leaderRank(rules, store) === neverRank)) {
    rejectPrecondition('NO_LEADER_PLACE', 'never_lead matches every store that may hold voters: let some of them lead');
  }
  for (const [rank, on] of preferences.entries()) {
    const ranks = voters.filter((store) => hasLabels(store, on)).map((store) => leaderRank(rules, store));
    if (ranks.includes(rank)) continue;
    let cause = 'an earlier preference matches its stores; list the narrower one first';
    if (ranks.length === 0)
      cause = `voters must be ${rules.locations ? 'in their locations' : `on stores with ${labelsText(rules.votersOn)}`}; change one of the rules`;
    else if (ranks.every((found) => found === neverRank))
      cause = 'never_lead matches its stores; change one of the rules';
    rejectPrecondition('RULES_CONFLICT', `the leader preference ${labelsText(on)} can have no effect: ${cause}`);
  }
}

/** Each listed value must exist, because one mistyped value would hide behind the others. */
function requireStore(stores: readonly StoreRecord[], on: readonly LabelRule[], field: string): void {
  const reject = (labels: string, hint: string): never =>
    rejectPrecondition('UNKNOWN_LABEL', `${field} names ${labels}, which no store has: ${hint}`);
  for (const { key, values } of on) {
    const known = new Set(stores.flatMap((store) => labelValue(store, key) ?? []));
    if (known.size === 0) reject(`the label ${key}`, listKeys(stores));
    const unknown = values.find((value) => !known.has(value));
    if (unknown !== undefined) reject(`${key}=${unknown}`, `the values of ${key} are ${list(known)}`);
  }
  if (!stores.some((store) => hasLabels(store, on))) {
    reject(labelsText(on), 'a store must have all labels of one entry; write alternatives as a list');
  }
}

function listKeys(stores: readonly StoreRecord[]): string {
  const keys = new Set(stores.flatMap(({ labels }) => labels.map(({ key }) => key)));
  return keys.size === 0 ? 'they have no labels' : `their labels are ${list(keys)}`;
}

function list(names: ReadonlySet<string>): string {
  return shortenList([...names].sort(), labelValuesListedMax);
}
