import { isDeepStrictEqual } from 'node:util';
import { authorizeCall } from '../../src/access/call_requirements.js';
import { keyBytesMax } from '../../src/base/limits.js';
import { getOrInsert } from '../../src/base/maps.js';
import { plural } from '../../src/base/plural.js';
import {
  type GetPolicyStatusRequest,
  type GetPolicyStatusResponse,
  type LocateKeyRequest,
  type LocateKeyResponse,
  PolicyState,
  type RangeStatus,
} from '../../src/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { encodeKey, keyAfter } from '../../src/model/encoded_key.js';
import { isPrefixSpan, nameRange } from '../../src/model/range_policy.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { isMerge, type Operator } from '../operators/operator.js';
import type { Steps } from '../paced_work.js';
import { describeBlockingReason } from '../planning/blocking_reason.js';
import { describeRules } from '../planning/rules/describe_rules.js';
import { hasLeaderRules } from '../planning/rules/leader_rank.js';
import { type ResolvedPolicy, resolvePolicy } from '../planning/rules/resolved_policy.js';
import { findSpanPolicy, namePolicy, type ShardPolicy } from '../planning/rules/shard_policy.js';
import { type HexSpan, toHexSpan, toKeySpan } from '../state/hex_spans.js';
import type { KeyspaceRecord, RangeRecord, ShardRecord } from '../state/state_records.js';
import { rejectArgument } from '../typed_failure.js';
import type { ClusterView } from '../view/cluster_view.js';
import { shardStatusToWire, storeToWire } from '../calls/convert.js';
import { readKeyField } from '../calls/key_field.js';
import { computeRevision, summarizeRules } from '../policies/policy_diff.js';
import { describeUnmet } from './policy_warnings.js';
import { timeoutError } from '../leader/leader_call.js';
import type { LeaderContext } from '../calls/unary.js';
import { compileSlots, mayHold } from '../planning/rules/slots.js';

/**
 * Reports whether keys are stored as their policy requires. It examines the shards themselves, because the
 * census lags behind a change of the policy, and would call the new one met.
 */

/** A page stays below the size of a message, even with the longest keys. */
const rangesPerPage = 200;
/** Judging a shard costs about as much as this many visits to one. */
const workPerShard = 4;

type Verdict = Pick<RangeStatus, 'state' | 'detail'>;

const met: Verdict = { state: PolicyState.MET, detail: '' };
const unreported: Verdict = { state: PolicyState.PENDING, detail: 'a new shard has not reported yet' };

/** The totals of some shards, with the worst of their verdicts. */
class Tally {
  verdict = met;
  shards = 0;
  unmet = 0;
  blocked = 0;
  /** Null if the size of any part is unknown. */
  size: { approximateBytes: number; approximateKeys: number } | null = { approximateBytes: 0, approximateKeys: 0 };

  add(verdict: Verdict, size: Tally['size']): void {
    if (verdict.state > this.verdict.state) this.verdict = verdict;
    this.shards++;
    if (verdict.state !== PolicyState.MET) this.unmet++;
    if (verdict.state === PolicyState.BLOCKED) this.blocked++;
    this.size = this.size &&
      size && {
        approximateBytes: this.size.approximateBytes + size.approximateBytes,
        approximateKeys: this.size.approximateKeys + size.approximateKeys,
      };
  }
}

/** The state of each range of a policy. `undefined` stands for the keys outside all ranges. */
export class PolicySurvey {
  readonly total: Tally = new Tally();
  readonly #policy: ResolvedPolicy;
  readonly #byRange = new Map<RangeRecord | undefined, Tally>();

  private constructor(policy: ResolvedPolicy) {
    this.#policy = policy;
  }

  static *take(work: LeaderWork, keyspace: KeyspaceRecord): Steps<PolicySurvey> {
    const { view } = work;
    const survey = new PolicySurvey(resolvePolicy(keyspace));
    let next: string | null = '';
    for (const shard of view.state.shards.in(keyspace.keyspaceId)) {
      const span = toHexSpan(shard);
      if (next !== null && next < span.start) survey.#add({ start: next, end: span.start }, unreported, null);
      survey.#add(span, judgeShard(work, shard), view.status(shard.shardId) ?? null);
      next = span.end === '' ? null : span.end;
      yield workPerShard;
    }
    if (next !== null) survey.#add({ start: next, end: '' }, unreported, null);
    return survey;
  }

  #add(span: HexSpan, verdict: Verdict, size: Tally['size']): void {
    this.total.add(verdict, size);
    const [first, last] = this.#policy.locate(span);
    for (const range of new Set(this.#policy.segments.slice(first, last + 1).map((segment) => segment.range)))
      getOrInsert(this.#byRange, range, () => new Tally()).add(verdict, first === last ? size : null);
  }

  isMet(range: RangeRecord | undefined): boolean {
    return (this.#byRange.get(range)?.unmet ?? 0) === 0;
  }

  describe(range: RangeRecord | undefined, withSize: boolean): RangeStatus {
    const policy = this.#policy;
    const { verdict, shards, unmet, size } = this.#byRange.get(range) ?? new Tally();
    const others = unmet > 1 ? ` (and ${plural(unmet - 1, 'more shard')})` : '';
    return {
      name: range === undefined ? `all ${policy.ranges ? 'other ' : ''}keys` : nameRange(toKeySpan(range)),
      rules: summarizeRules(range === undefined ? policy.base : policy.rulesOf(range)),
      state: verdict.state,
      detail: unmet > 0 ? verdict.detail + others : (findWildcardHint(range) ?? ''),
      shards,
      ...(withSize && size),
    };
  }
}

/** Such a prefix is valid, but is most likely meant as a pattern. */
export function findWildcardHint(range: RangeRecord | undefined): string | null {
  const asterisk = '2a';
  if (range?.start.endsWith(asterisk) !== true || !isPrefixSpan(toKeySpan(range))) return null;
  return `the * in ${nameRange(toKeySpan(range))} is not a wildcard: omit it, unless the keys contain it`;
}

/** A learner meets the rules as soon as it is a member, which is before it has the data. */
function findEmptyLearner(operator: Operator | undefined): string | null {
  const step = operator?.plan.source === 'checker' ? operator.plan.steps[operator.currentStep] : undefined;
  if (step?.kind !== 'addLearner' || operator === undefined || isMerge(operator.plan)) return null;
  return `the learner on store ${step.storeId} has not caught up yet`;
}

function judgeShard({ view, planner: { blocked, paused, table } }: LeaderWork, shard: ShardRecord): Verdict {
  const { shardId } = shard;
  const problem =
    describeUnmet(view, shardId)?.problem ??
    findUnfinishedMove(view, shard) ??
    findEmptyLearner(table.onShard(shardId));
  if (problem === null) return met;
  if (paused.has(shardId))
    return { state: PolicyState.PENDING, detail: `shard ${shardId}: ${problem}; its move is paused` };
  const stuck = blocked.stuck.has(shardId) ? blocked.get(shardId) : undefined;
  if (stuck?.policy === undefined || !haveSameRequirements(stuck.policy, view.policyOf(shard)))
    return { state: PolicyState.PENDING, detail: `shard ${shardId}: ${problem}` };
  if (stuck.shortage !== undefined)
    return { state: PolicyState.BLOCKED, detail: `shard ${shardId} ${stuck.shortage.text}` };
  const cause = describeBlockingReason(stuck.blocker, view.nowMs);
  return { state: PolicyState.BLOCKED, detail: `shard ${shardId}: ${stuck.desired.reason}; ${cause}` };
}

function haveSameRequirements(one: ShardPolicy, other: ShardPolicy): boolean {
  return (
    one.boundary === other.boundary &&
    isDeepStrictEqual(one.rules, other.rules) &&
    isDeepStrictEqual(one.override?.learnerStoreIds, other.override?.learnerStoreIds)
  );
}

/** The voters meet the rules before a move has removed the old replica, whose store still has the keys. */
function findUnfinishedMove(view: ClusterView, shard: ShardRecord): string | null {
  const { rules, override } = view.policyOf(shard);
  for (const { storeId, role } of shard.replicas) {
    const store = view.state.stores.get(storeId);
    if (role === ReplicaRole.VOTER || store === undefined || mayHold(compileSlots(rules), 'voter', store)) continue;
    const mayLearn =
      override?.learnerStoreIds.includes(storeId) === true || mayHold(compileSlots(rules), 'learner', store);
    if (role !== ReplicaRole.LEARNER || !mayLearn) return `store ${storeId} still has a replica`;
  }
  const isLeaderKnown = (view.findLeader(shard.shardId)?.leaderStoreId ?? 0) !== 0;
  return hasLeaderRules(rules) && !isLeaderKnown ? 'its leader is not known' : null;
}

export function* getPolicyStatus(
  { member, work, caller }: LeaderContext,
  { keyspace: name, offset, unmetOnly }: GetPolicyStatusRequest,
): Steps<Omit<GetPolicyStatusResponse, 'error'>> {
  const keyspace = member.state.keyspaces.findNamed(name);
  const survey = yield* PolicySurvey.take(work, keyspace);
  // A tenant with a grant on one prefix must not learn the sizes of the others.
  const withSizes = (['cluster-read', 'keyspaceAdmin'] as const).some(
    (requirement) => authorizeCall(requirement, caller.admission, keyspace.keyspaceId, true) === null,
  );
  const selected = [...(keyspace.ranges?.list ?? []), undefined].filter((range) => !unmetOnly || !survey.isMet(range));
  const { verdict, shards, unmet, blocked } = survey.total;
  return {
    revision: yield* computeRevision(keyspace),
    state: verdict.state,
    shards,
    unmetShards: unmet,
    blockedShards: blocked,
    progress: work.monitor.copies.ofPolicy(keyspace.keyspaceId),
    ranges: selected.slice(offset, offset + rangesPerPage).map((range) => survey.describe(range, withSizes)),
    more: selected.length > offset + rangesPerPage,
  };
}

export async function locateKey(
  ctx: LeaderContext,
  request: LocateKeyRequest,
): Promise<Omit<LocateKeyResponse, 'error'>> {
  const { member, work } = ctx;
  const userKey = Buffer.from(readKeyField('key', request.key, request.keyText));
  if (userKey.length === 0) rejectArgument('key', 'KEY_EMPTY', 'a key must have at least one byte');
  if (userKey.length > keyBytesMax)
    rejectArgument('key', 'KEY_TOO_LARGE', `a key must not exceed ${keyBytesMax} bytes`);
  const { keyspaceId, partitioning, name } = member.state.keyspaces.findNamed(request.keyspace);
  const key = encodeKey(partitioning, userKey);
  // One half of a split may not have reported yet.
  await ctx.until(() => member.state.shards.at(keyspaceId, key) !== undefined);
  const { state } = member;
  const shard = state.shards.at(keyspaceId, key);
  if (shard === undefined || member.leading !== work) throw timeoutError(ctx);
  // Before a split at a boundary, the rules of the key can differ from those of its shard.
  const ofShard = work.view.policyOf(shard);
  const span = toHexSpan({ startKey: key, endKey: keyAfter(key) });
  const policy =
    ofShard.boundary === undefined
      ? ofShard
      : findSpanPolicy(state, work.view.keyspacePolicy(keyspaceId), keyspaceId, span);
  return {
    shard: shardStatusToWire(shard, work.view, work.planner.table.onShard(shard.shardId)),
    stores: shard.replicas.map(({ storeId }) => storeToWire(state.stores.find(storeId), state, work.view)),
    source: namePolicy(policy, name),
    policy: policy.rules,
    rules: describeRules(policy.rules, policy.override?.learnerStoreIds),
    ...judgeShard(work, shard),
  };
}
