import { hostLabelKey } from '../../src/model/store_labels.js';
import type { LabelRule, PlacementPolicy, SetKeyspacePolicyRequest } from '../../src/net/gen/skerry/v1/admin.js';
import { labelBytesMax, labelsPerStoreMax, replicaCountMax } from '../limits.js';
import type { PlacementMember } from '../group/placement_member.js';
import { type PlacementRules, plainRules, spreadDefault } from '../planning/rules/placement_rules.js';
import { planPolicy } from '../planning/rules/policy_plan.js';
import { rejectArgument, rejectPrecondition } from '../typed_failure.js';
import type { LeaderContext } from './unary.js';

/** Lists the changes that a policy causes, and sets the policy unless this is a dry run. */
export async function setPolicy(
  { member, work }: LeaderContext,
  { keyspace: name, policy, plan }: SetKeyspacePolicyRequest,
): Promise<{ changes: string[] }> {
  const keyspace = member.state.keyspaces.findNamed(name);
  const rules = checkPolicy(policy);
  checkSpreadLabel(member, rules);
  const changes = planPolicy(work.planner.context(), keyspace.keyspaceId, rules);
  if (!plan) await member.proposer.propose({ kind: 'setKeyspaceRules', keyspaceId: keyspace.keyspaceId, rules });
  return { changes };
}

export function getPolicy(member: PlacementMember, name: string): { policy: PlacementPolicy } {
  const { rules, replicaCount } = member.state.keyspaces.findNamed(name);
  return { policy: rules ?? plainRules(replicaCount) };
}

/** @throws TypedFailure InvalidArgument that names the field */
export function checkPolicy(policy: PlacementPolicy | undefined): PlacementRules {
  if (policy === undefined) return rejectArgument('policy', 'POLICY_MISSING', 'a policy is required');
  const { voters, votersOn, spread, spreadOver, leaderOn, learners } = policy;
  if (voters < 1 || voters > replicaCountMax) {
    rejectArgument('policy.voters', 'VOTERS_OUT_OF_RANGE', `a shard must have 1 to ${replicaCountMax} voters`);
  }
  if (spreadOver > voters) {
    const message = 'spread_over must not exceed the number of voters';
    rejectArgument('policy.spread_over', 'SPREAD_OUT_OF_RANGE', message);
  }
  const learnerCount = learners.reduce((sum, l) => sum + l.count, 0);
  if (learners.some((l) => l.count < 1) || learnerCount > replicaCountMax) {
    const message =
      `a shard can have at most ${replicaCountMax} learners, ` + 'and each learner rule needs a count of at least 1';
    rejectArgument('policy.learners', 'LEARNERS_OUT_OF_RANGE', message);
  }
  for (const rules of [votersOn, leaderOn, ...learners.map((l) => l.on)]) checkLabels(rules);
  return { voters, votersOn, spread: spread === '' ? spreadDefault : spread, spreadOver, leaderOn, learners };
}

/**
 * A mistyped label would silently turn the spreading off. The other rules of a policy report by themselves
 * that no store fits them.
 */
export function checkSpreadLabel({ state }: PlacementMember, { spread }: PlacementRules): void {
  const known = new Set([...state.stores.all()].flatMap(({ labels }) => labels.map(({ key }) => key)));
  if (spread === spreadDefault || spread === hostLabelKey || known.has(spread)) return;
  const labels = known.size === 0 ? 'they have no labels' : `their labels are ${[...known].sort().join(', ')}`;
  rejectPrecondition('UNKNOWN_LABEL', `no store has the label ${spread} to spread over: ${labels}`);
}

function checkLabels(rules: readonly LabelRule[]): void {
  const fits = (text: string): boolean => text !== '' && Buffer.byteLength(text, 'utf8') <= labelBytesMax;
  for (const { key, values } of rules) {
    if (!fits(key) || values.length === 0 || !values.every(fits)) {
      rejectArgument(
        'policy',
        'LABEL_INVALID',
        `a label rule needs a key and at least one value, each of 1 to ${labelBytesMax} bytes`,
      );
    }
  }
  if (rules.length > labelsPerStoreMax)
    rejectArgument('policy', 'TOO_MANY_LABELS', `a rule can have at most ${labelsPerStoreMax} labels`);
}
