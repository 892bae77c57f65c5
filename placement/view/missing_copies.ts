import type { ShardPolicy } from '../planning/rules/shard_policy.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { ShardRecord } from '../state/state_records.js';
import { computeFit, readLayout } from '../planning/rules/fit.js';
import { compileSlots } from '../planning/rules/slots.js';

/**
 * Estimates how many more copies of a shard must begin before it meets its policy, for progress and previews.
 * A move that it does not foresee, such as one for a preference, joins the total when it starts.
 */
export function countMissingCopies(state: ClusterState, shard: ShardRecord, policy: ShardPolicy): number {
  const { rules, override, boundary } = policy;
  // The sizes of the parts are not known before the split.
  if (boundary !== undefined) return 0;
  const slots = compileSlots(rules, override?.learnerStoreIds);
  const layout = readLayout(state, shard);
  const fit = computeFit(slots, layout);
  const lacking = rules.voters - layout.voters.length + fit.misplacedVoters;
  const voters = Math.max(lacking, fit.missingLocations, fit.missingZones, fit.missingLeader);
  const placedLearners = slots.learners.length - fit.missingLearners + slots.pinned.length - fit.missingPinned;
  // The other learners are about to become voters, so their copies have begun.
  return Math.max(0, voters - (layout.learners.length - placedLearners)) + fit.missingLearners;
}
