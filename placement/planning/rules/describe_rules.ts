import { plural } from '../../../src/base/plural.js';
import type { LabelRule } from '../../../src/gen/skerry/v1/admin.js';
import { leaderPreferences } from './leader_rank.js';
import { labelsText, type PlacementRules, spreadLevels } from './placement_rules.js';
import { distinctValues } from '../isolation.js';
import { assignLearners, assignSlots, type Criterion, type Layout, requiredZones } from './fit.js';
import { mayHold, type Slot, type Slots } from './slots.js';

/** Summarizes what rules require, as in "3 voters on region=eu, leader on zone=eu-1". */
export function describeRules(rules: PlacementRules, learnerStoreIds: readonly number[] = []): string {
  const on = (labels: readonly LabelRule[]): string => (labels.length === 0 ? '' : ` on ${labelsText(labels)}`);
  const leaders = leaderPreferences(rules).map(labelsText);
  return [
    plural(rules.voters, 'voter') + on(rules.votersOn),
    ...(rules.locations?.rules.map((location) => `${location.count} of them${on(location.on)}`) ?? []),
    ...(rules.spreadOver === 0 ? [] : [`in ${plural(rules.spreadOver, 'value')} of ${rules.spread}`]),
    ...(leaders.length === 0 ? [] : [`leader on ${leaders.join(' or ')}`]),
    ...(rules.neverLead?.selectors.map((never) => `no leader${on(never.on)}`) ?? []),
    ...rules.learners.map((learners) => plural(learners.count, 'learner') + on(learners.on)),
    ...learnerStoreIds.map((storeId) => `a learner on store ${storeId}`),
  ].join(', ');
}

/** Says in what way a shard with this layout falls short of a criterion. */
export function describeViolation(criterion: Criterion, slots: Slots, { voters, learners }: Layout): string {
  const { rules } = slots;
  const locate = ([slot]: readonly Slot[]): string =>
    slot === undefined || slot.on.length === 0 ? '' : ` on a store with ${labelsText(slot.on)}`;
  switch (criterion) {
    case 'sharedHosts':
      return 'two of its replicas share a host';
    case 'misplacedVoters': {
      const storeId = voters.findLast((store) => !mayHold(slots, 'voter', store))?.storeId ?? 0;
      const allowed =
        slots.voters.length > slots.locations.length
          ? [rules.votersOn]
          : [...new Set(slots.locations)].map(({ on }) => on);
      return `store ${storeId} does not have ${allowed.map(labelsText).join(' or ')}`;
    }
    case 'missingLocations':
      return `a voter is missing${locate(assignSlots(slots.locations, voters).unfilled)}`;
    case 'missingLeader':
      if (rules.leaderOn.length === 0) return 'all voters are on stores that should never lead';
      return `no voter is on a store with the leader's labels: ${labelsText(rules.leaderOn)}`;
    case 'missingZones':
      return `its voters are in ${distinctValues(voters, rules.spread)} of ${requiredZones(rules)} values of ${rules.spread}`;
    case 'missingLearners':
      return `a learner is missing${locate(assignLearners(slots, learners).unfilled)}`;
    case 'missingPinned':
      return `it has no learner on store ${slots.pinned.find((id) => learners.every(({ storeId }) => storeId !== id)) ?? 0}`;
    case 'overfilledDisks':
    case 'fillingDisks':
      return 'a store lacks room for its replica';
    case 'sharedZones':
      return `two of its voters share a ${rules.spread}`;
    case 'unevenZones':
    case 'zoneExcess':
      return `losing one ${rules.spread} would lose the quorum`;
    case 'innerPairs':
      return `its voters can be spread better over ${spreadLevels(rules).slice(1).join(' and ')}`;
    case 'missingSuccessors':
      return 'another store is a better successor to its leader';
    case 'machinePairs':
      return 'two of its voters share a machine';
  }
}
