import { plural } from '../../src/base/plural.js';
import type {
  PolicyUpdate,
  RangePolicy,
  RemoveKeyspaceRangeRequest,
  SetKeyspacePolicyRequest,
  SetKeyspaceRangeRequest,
} from '../../src/gen/skerry/v1/admin.js';
import { nameRange } from '../../src/model/range_policy.js';
import { keyspaceRowBytesMax, listedIssuesMax, recordedResponseBytesMax } from '../limits.js';
import type { PlacementRules } from '../planning/rules/placement_rules.js';
import { planPolicy } from '../planning/rules/policy_plan.js';
import { resolvePolicy } from '../planning/rules/resolved_policy.js';
import type { ClusterState } from '../state/cluster_state.js';
import { type HexSpan, toHexSpan, toKeySpan } from '../state/hex_spans.js';
import { withRules } from '../state/tables/keyspace_table.js';
import { listRanges } from '../state/policy_export.js';
import type { KeyspaceRecord, RangeRecord, RangeSet } from '../state/state_records.js';
import { rejectArgument, rejectPrecondition } from '../typed_failure.js';
import { type ChangeContext, isRejection } from '../calls/changes.js';
import { readRanges } from './encoded_ranges.js';
import { comparePolicies, computeRevision, describeDifferences, type PolicyDifference } from './policy_diff.js';
import { checkPolicy, checkPolicyFits, checkRangeRules, findNewContradiction } from './rule_checks.js';
import { findWildcardHint } from '../reports/policy_status.js';
import { checkKeys, checkRanges } from './range_checks.js';
import { commitTogether, type PreparedChange } from '../calls/shared_commit.js';
import { timeoutError } from '../leader/leader_call.js';
import type { LeaderContext } from '../calls/unary.js';
import { ChangeQueues } from '../calls/change_queues.js';

/**
 * Changes the policy of a keyspace. Each change reads the policy, checks the new one in slices, and proposes
 * all of it. That is atomic, because a leader runs the changes of a keyspace one at a time, and proposes only
 * during the leadership in which it has read the policy. The edits that wait for a commit share the next one,
 * because writing and distributing a whole policy costs more than checking it.
 */

/** A batch takes no further edit after this time, so that its first caller does not wait for long. */
const batchMs = 250;
/** The records of a batch, in base64, fit into a command beside the largest policy. */
const batchEditsMax = keyspaceRowBytesMax / (2 * recordedResponseBytesMax);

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

interface WaitingEdit {
  readonly ctx: ChangeContext<EditResult>;
  readonly request: EditRequest;
  readonly edit: Edit;
  /** Set once a batch has decided the edit. */
  outcome?: { readonly response: EditResult } | { readonly error: unknown };
  /** Set if its batch was rejected, which may have been the fault of another edit. */
  mustRunAlone?: true;
}

interface PreparedEdit extends PreparedChange<EditResult> {
  /** The keyspace after the edit. */
  readonly keyspace: KeyspaceRecord;
  readonly found: readonly PolicyDifference[];
}

const editQueues = new ChangeQueues<WaitingEdit>('placement.policy_edits');

async function enqueueEdit(ctx: ChangeContext<EditResult>, request: EditRequest, edit: Edit): Promise<EditResult> {
  const own: WaitingEdit = { ctx, request, edit };
  if (request.plan) return (await prepareEdit(own, undefined)).response;
  const decide = async (queued: ReadonlySet<WaitingEdit>): Promise<EditResult> => {
    // The edit is the first undecided one, so a batch decides it, or else the next one, in which it is alone.
    while (own.outcome === undefined) await runBatch(own, queued);
    if ('error' in own.outcome) throw own.outcome.error;
    return own.outcome.response;
  };
  return editQueues.run(ctx, request.keyspace, decide, own);
}

/** Checks `first` and the edits behind it, each against the result of the previous one, and commits them. */
async function runBatch(first: WaitingEdit, queued: ReadonlySet<WaitingEdit>): Promise<void> {
  const { member, work } = first.ctx;
  const { runtime } = member.options;
  const isShared = first.mustRunAlone !== true;
  const endMs = runtime.nowMs() + batchMs;
  const prepared: PreparedEdit[] = [];
  // A rejection can be due to an earlier edit of the batch, so it too holds only after the commit.
  const outcomes = new Map<WaitingEdit, NonNullable<WaitingEdit['outcome']>>();
  for (const waiting of queued) {
    if (waiting !== first && (waiting.outcome !== undefined || waiting.ctx.remainingMs() === 0)) continue;
    try {
      const next = await prepareEdit(waiting, prepared.at(-1)?.keyspace);
      member.catalogSpace.check(next.command);
      prepared.push(next);
      outcomes.set(waiting, { response: next.response });
    } catch (error) {
      outcomes.set(waiting, { error });
    }
    if (!isShared || outcomes.size === batchEditsMax || runtime.nowMs() >= endMs) break;
  }
  try {
    if (member.leading !== work) throw timeoutError(first.ctx);
    await commitTogether(prepared);
  } catch (error) {
    for (const waiting of outcomes.keys()) {
      if (outcomes.size > 1 && isRejection(error)) waiting.mustRunAlone = true;
      else waiting.outcome = { error };
    }
    return;
  }
  for (const [waiting, outcome] of outcomes) waiting.outcome = outcome;
  for (const { ctx, keyspace, found } of prepared) recordEdit(ctx, keyspace, found);
}

/** `draft` is the keyspace after the earlier edits of the batch. */
async function prepareEdit(
  { ctx, request, edit }: WaitingEdit,
  draft: KeyspaceRecord | undefined,
): Promise<PreparedEdit> {
  const { member, work } = ctx;
  const { paced } = member;
  const keyspace = draft ?? member.state.keyspaces.findNamed(request.keyspace);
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
  // The command also stands for the earlier edits of its batch, which may have changed the ranges.
  const replaced = (requested ?? draft) !== undefined ? { ranges: ranges ?? null } : {};
  const command = { kind: 'setKeyspaceRules', keyspaceId, rules, ...replaced } as const;
  if (request.plan) member.catalogSpace.check(command);
  const contradiction = await paced.run(findNewContradiction(name, resolved, old));
  if (contradiction !== null && !request.plan) rejectPrecondition('RULES_CONFLICT', contradiction);
  const found = await paced.run(comparePolicies(old, resolved));
  const differences = describeDifferences(found);
  const changes = [
    ...(contradiction === null ? [] : [`the policy would be rejected, because ${contradiction}`]),
    ...(await paced.run(planPolicy(work.planner.context(), keyspace, resolved, span))),
    ...describeKept(member.state, keyspace, requested === undefined ? 'kept' : ranges),
    ...listWildcards(found),
  ];
  const edited = withRules(keyspace, command);
  const update = { revision: request.plan ? revision : await paced.run(computeRevision(edited)), differences };
  return { ctx, command, response: { changes, update }, keyspace: edited, found };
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
