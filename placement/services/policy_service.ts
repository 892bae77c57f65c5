import { plural } from '../../src/base/plural.js';
import type { GetKeyspacePolicyResponse, SetKeyspacePolicyRequest } from '../../src/gen/skerry/v1/admin.js';
import type { PlacementMember } from '../group/placement_member.js';
import { plainRules } from '../planning/rules/placement_rules.js';
import { planPolicy } from '../planning/rules/policy_plan.js';
import type { Steps } from '../paced_work.js';
import { listRanges } from '../state/policy_export.js';
import type { KeyspaceRecord, RangeSet } from '../state/state_records.js';
import { checkRanges } from './range_checks.js';
import { checkPolicy, checkPolicyFits, checkRangeRules } from './rule_checks.js';
import type { LeaderContext } from './unary.js';
import { readRanges, writeRanges } from './encoded_ranges.js';

/** Lists the changes that a policy causes, and sets the policy unless this is a dry run. */
export async function setPolicy(
  { member, work, caller }: LeaderContext,
  { keyspace: name, policy, plan, ranges: requested }: SetKeyspacePolicyRequest,
): Promise<{ changes: string[] }> {
  const keyspace = member.state.keyspaces.findNamed(name);
  const { keyspaceId, partitioning } = keyspace;
  const rules = checkPolicy(policy);
  checkPolicyFits(member, rules);
  const ranges = requested ? await member.paced.run(checkRanges(readRanges(requested), partitioning)) : keyspace.ranges;
  const resolved = await member.paced.run(checkRangeRules(member, name, rules, ranges));
  const changes = await member.paced.run(planPolicy(work.planner.context(), keyspace, resolved));
  changes.push(...describeKept(member, keyspace, requested === undefined ? 'kept' : ranges));
  if (plan) return { changes };
  const replaced = requested !== undefined && member.state.usesOverrides ? { ranges: ranges ?? null } : {};
  await member.proposer.propose({ kind: 'setKeyspaceRules', keyspaceId, rules, ...replaced });
  work.events.add('keyspace', `the policy of keyspace ${name} was set`, { user: caller.author.user });
  return { changes };
}

/** Says what happens to the rules that the request does not mention. */
function describeKept(
  { state }: PlacementMember,
  keyspace: KeyspaceRecord,
  ranges: RangeSet | 'kept' | undefined,
): string[] {
  const lines: string[] = [];
  const before = keyspace.ranges?.list.length ?? 0;
  if (before > 0 && ranges === 'kept') lines.push(`${plural(before, 'range is', 'ranges are')} kept`);
  if (before > 0 && ranges === undefined) lines.push(`${plural(before, 'range is', 'ranges are')} removed`);
  const fixed = state.overrides.of(keyspace.keyspaceId).filter(({ voters }) => voters !== 0).length;
  if (fixed > 0) {
    const overrides = plural(fixed, 'override keeps its', 'overrides keep their');
    lines.push(`${overrides} number of voters: see skerry keyspace overrides list ${keyspace.name}`);
  }
  return lines;
}

export function* getPolicy({ state }: PlacementMember, name: string): Steps<Omit<GetKeyspacePolicyResponse, 'error'>> {
  const keyspace = state.keyspaces.findNamed(name);
  const ranges = yield* writeRanges(listRanges(keyspace));
  return { policy: keyspace.rules ?? plainRules(keyspace.replicaCount), ranges };
}
