import { plural } from '../../src/base/plural.js';
import type {
  PolicyUpdate,
  RangePolicy,
  RemoveKeyspaceRangeRequest,
  SetKeyspacePolicyRequest,
  SetKeyspaceRangeRequest,
} from '../../src/gen/skerry/v1/admin.js';
import { policyEditVersion } from '../../src/model/cluster_version.js';
import { nameRange } from '../../src/model/range_policy.js';
import { listedIssuesMax } from '../limits.js';
import type { PlacementRules } from '../planning/rules/placement_rules.js';
import { planPolicy } from '../planning/rules/policy_plan.js';
import { resolvePolicy } from '../planning/rules/resolved_policy.js';
import type { ClusterState } from '../state/cluster_state.js';
import { type HexSpan, toHexSpan, toKeySpan } from '../state/hex_spans.js';
import { listRanges } from '../state/policy_export.js';
import type { KeyspaceRecord, RangeRecord, RangeSet } from '../state/state_records.js';
import { rejectArgument, rejectPrecondition } from '../typed_failure.js';
import { type ChangeContext, hasRequestId } from './changes.js';
import { readRanges } from './encoded_ranges.js';
import { comparePolicies, computeRevision, describeDifferences, type PolicyDifference } from './policy_diff.js';
import { checkPolicy, checkPolicyFits, checkRangeRules, findNewContradiction } from './rule_checks.js';
import { findWildcardHint } from './policy_status.js';
import { checkKeys, checkRanges } from './range_checks.js';
import { catchUp, type LeaderContext, timeoutError, type UnaryContext } from './unary.js';
import { requireClusterVersion } from './version_check.js';
import { ChangeQueues } from './change_queues.js';

/**
 * Changes the policy of a keyspace. Each change reads the policy, checks the new one in slices, and proposes
 * all of it. That is atomic, because a leader runs the changes of a keyspace one at a time, and proposes only
 * during the leadership in which it has read the policy.
 */

/** Of each kind of difference, an event lists this many, so that it fits into eventTextMax. */
const eventDifferencesMax = 2;

type EditRequest = Pick<SetKeyspacePolicyRequest, 'keyspace' | 'plan' | 'expectedRevision'>;

/** Returns the parts of the policy to replace. */
type Edit = (keyspace: KeyspaceRecord) => {
  readonly rules?: PlacementRules;
  readonly ranges: Iterable<RangePolicy> | undefined;
  /** The only keys whose rules can change. Previewing all shards would make a series of edits quadratic. */
  readonly span?: HexSpan;
};

interface EditResult {
  readonly changes: string[];
  readonly update: PolicyUpdate;
}

export function setPolicy(ctx: ChangeContext<EditResult>, request: SetKeyspacePolicyRequest): Promise<EditResult> {
  return enqueueEdit(ctx, request, () => {
    const rules = checkPolicy(request.policy);
    checkPolicyFits(ctx.member, rules);
    return { rules, ranges: request.ranges && readRanges(request.ranges) };
  });
}

export function setRange(ctx: ChangeContext<EditResult>, request: SetKeyspaceRangeRequest): Promise<EditResult> {
  return enqueueEdit(ctx, request, (keyspace) => {
    const { position, span } = findRange(keyspace, request.range);
    return { ranges: spliceRanges(keyspace, position, request.range), span };
  });
}

export function removeRange(ctx: ChangeContext<EditResult>, request: RemoveKeyspaceRangeRequest): Promise<EditResult> {
  return enqueueEdit(ctx, request, (keyspace) => {
    const { position, span } = findRange(keyspace, request.range);
    if (position !== -1) return { ranges: spliceRanges(keyspace, position), span };
    const name = nameRange(toKeySpan(span));
    const remedy = `see skerry keyspace policy get ${keyspace.name}`;
    return rejectPrecondition('RANGE_NOT_FOUND', `the policy of keyspace ${keyspace.name} has no ${name}: ${remedy}`);
  });
}

/** The leader may be of an earlier release, and would ignore the revision in a request that is forwarded. */
export async function checkRevisionVersion({ expectedRevision }: EditRequest, ctx: UnaryContext): Promise<void> {
  if (expectedRevision === undefined || ctx.member.state.clusterVersion.active >= policyEditVersion) return;
  await catchUp(ctx);
  requireClusterVersion(ctx.member.state, policyEditVersion, 'an expected revision');
}

/** The position is -1 if no range has exactly these keys. */
function findRange({ ranges }: KeyspaceRecord, range: RangePolicy | undefined): { position: number; span: HexSpan } {
  if (range === undefined) rejectArgument('range', 'RANGE_INVALID', 'a range is required');
  const span = checkKeys(range, 'the range');
  const { start, end } = toHexSpan(span);
  return {
    position: ranges?.list.findIndex((one) => one.start === start && one.end === end) ?? -1,
    span: { start, end },
  };
}

function* spliceRanges(keyspace: KeyspaceRecord, omitted: number, added?: RangePolicy): Generator<RangePolicy> {
  let position = 0;
  for (const range of listRanges(keyspace)) if (position++ !== omitted) yield range;
  if (added !== undefined) yield added;
}

const editQueues = new ChangeQueues('placement.policy_edits');

function enqueueEdit(ctx: ChangeContext<EditResult>, request: EditRequest, edit: Edit): Promise<EditResult> {
  const apply = (): Promise<EditResult> => applyEdit(ctx, request, edit);
  return request.plan ? apply() : editQueues.run(ctx, request.keyspace, apply);
}

async function applyEdit(ctx: ChangeContext<EditResult>, request: EditRequest, edit: Edit): Promise<EditResult> {
  const { member, work } = ctx;
  const { paced } = member;
  const keyspace = member.state.keyspaces.findNamed(request.keyspace);
  const { keyspaceId, name, partitioning } = keyspace;
  const revision = await paced.run(computeRevision(keyspace));
  if ((request.expectedRevision ?? revision) !== revision) {
    const problem = `the policy of keyspace ${name} has changed, and now has revision ${revision}`;
    rejectPrecondition('POLICY_CHANGED', `${problem}: read it again, and repeat your change`);
  }
  const old = resolvePolicy(keyspace);
  const { rules = old.base, ranges: requested, span } = edit(keyspace);
  const ranges = requested ? await paced.run(checkRanges(requested, partitioning)) : keyspace.ranges;
  const resolved = await paced.run(checkRangeRules(member, name, rules, ranges));
  const replaced = requested !== undefined && member.state.usesOverrides ? { ranges: ranges ?? null } : {};
  const command = { kind: 'setKeyspaceRules', keyspaceId, rules, ...replaced } as const;
  if (request.plan) member.catalogSpace.check(command);
  const contradiction = await paced.run(findNewContradiction(name, resolved, old));
  // Clients before 0.6.0 could set such rules, so they only get a warning. They send no request id.
  if (contradiction !== null && !request.plan && hasRequestId(ctx)) rejectPrecondition('RULES_CONFLICT', contradiction);
  const found = await paced.run(comparePolicies(old, resolved));
  const differences = describeDifferences(found);
  const changes = [
    ...(contradiction === null ? [] : [(request.plan ? 'the policy would be rejected, because ' : '') + contradiction]),
    ...(await paced.run(planPolicy(work.planner.context(), keyspace, resolved, span))),
    ...describeKept(member.state, keyspace, requested === undefined ? 'kept' : ranges),
    ...listWildcards(found),
  ];
  if (request.plan) return { changes, update: { revision, differences } };
  const update = { revision: await paced.run(computeRevision({ ...keyspace, rules, ranges })), differences };
  if (member.leading !== work) throw timeoutError(ctx);
  await ctx.commit(command, { changes, update });
  recordEdit(ctx, keyspace, found);
  return { changes, update };
}

/** Events end up in debug bundles, so this one names a range by its first shard instead of its keys. */
function recordEdit(
  { member, work, caller }: LeaderContext,
  { keyspaceId, name }: KeyspaceRecord,
  found: readonly PolicyDifference[],
): void {
  const nameByShard = (range: RangeRecord): string => {
    const shard = member.state.shards.at(keyspaceId, toKeySpan(range).startKey);
    return shard === undefined ? 'a range' : `a range at shard ${shard.shardId}`;
  };
  const text = describeDifferences(found, nameByShard, eventDifferencesMax).join('; ') || 'no rule changed';
  work.events.add('keyspace', `the policy of keyspace ${name} was set: ${text}`, { user: caller.author.user });
}

function listWildcards(found: readonly PolicyDifference[]): string[] {
  return found
    .flatMap(({ kind, range }) => (kind === 'added' ? (findWildcardHint(range) ?? []) : []))
    .slice(0, listedIssuesMax);
}

/** Says what happens to the rules that the request does not mention. */
function describeKept(state: ClusterState, keyspace: KeyspaceRecord, ranges: RangeSet | 'kept' | undefined): string[] {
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
