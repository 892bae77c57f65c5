import type { GetKeyspacePolicyResponse } from '../../src/gen/skerry/v1/admin.js';
import type { PlacementMember } from '../group/placement_member.js';
import { plainRules } from '../planning/rules/placement_rules.js';
import type { Steps } from '../paced_work.js';
import { listRanges } from '../state/policy_export.js';
import { computeRevision } from './policy_diff.js';
import { writeRanges } from './encoded_ranges.js';

export function* getPolicy({ state }: PlacementMember, name: string): Steps<Omit<GetKeyspacePolicyResponse, 'error'>> {
  const keyspace = state.keyspaces.findNamed(name);
  const ranges = yield* writeRanges(listRanges(keyspace));
  return {
    policy: keyspace.rules ?? plainRules(keyspace.replicaCount),
    ranges,
    revision: yield* computeRevision(keyspace),
  };
}
