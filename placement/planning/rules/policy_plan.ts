import { formatSize } from '../../../src/base/format_size.js';
import { plural } from '../../../src/base/plural.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { formatBoundary } from '../../../src/model/range_policy.js';
import { listedIssuesMax } from '../../limits.js';
import { computePlanEffect } from '../../operators/operator.js';
import type { Steps } from '../../paced_work.js';
import { toHexSpan } from '../../state/hex_spans.js';
import type { KeyspaceRecord, ShardRecord, StoreRecord } from '../../state/state_records.js';
import { addInFlight, type StoreLoads } from '../../view/store_loads.js';
import { describeBlockingReason } from '../blocking_reason.js';
import { checkWork } from '../checkers/check_result.js';
import { checkShard } from '../checkers/check_shard.js';
import { voterHolders } from '../choose_target.js';
import { findHostShortage } from '../drain_check.js';
import { distinctValues } from '../isolation.js';
import type { PlanningContext } from '../planning_context.js';
import { describeRank, hasLeaderRules, leaderRank } from './leader_rank.js';
import { hasLabels, type PlacementRules } from './placement_rules.js';
import type { ResolvedPolicy } from './resolved_policy.js';
import { countMissingLearners, findSpanPolicy, namePolicy } from './shard_policy.js';

/** A check of a healthy shard costs about as much as this many visits to a shard. */
const workPerCheck = 4;

/**
 * Previews a policy by running the checkers on each shard of the keyspace as if the policy were set. Only the
 * first change of each shard is listed, because later changes depend on its result. The splits and the bytes
 * to copy cover all changes.
 */
export function* planPolicy(
  context: PlanningContext,
  keyspace: KeyspaceRecord,
  policy: ResolvedPolicy,
): Steps<string[]> {
  const { view, loads } = context;
  const { keyspaceId } = keyspace;
  const kinds = new Map<string, number>();
  const blocked = new Map<string, number>();
  const arrivals = new Map<number, number>();
  const costs = new PolicyCosts(context, policy);
  for (const shard of view.state.shards.in(keyspaceId)) {
    const result = view.withPolicy(keyspaceId, policy, () => checkShard(context, shard));
    let adds: readonly number[] = [];
    if (result.kind === 'blocked') {
      count(blocked, `${result.desired.reason}; ${describeBlockingReason(result.blocker, view.nowMs)}`);
    } else if (result.kind === 'plan') {
      count(kinds, result.plan.kind);
      ({ adds } = computePlanEffect(result.plan));
      for (const storeId of adds) count(arrivals, storeId);
      // Count the plan as in flight, so that the choice for the next shard takes it into account.
      addInFlight(loads, view, result.plan);
    }
    yield* costs.add(shard, adds.length);
    yield workPerCheck * checkWork(result, loads.size);
  }
  return [
    ...[...kinds].map(([kind, n]) => `${plural(n, 'shard')}: ${kind}`),
    ...[...arrivals].map(([storeId, n]) => `store ${storeId} gets ${plural(n, 'replica')}`),
    ...costs.describe(),
    ...[...blocked].map(([reason, n]) => `${plural(n, 'shard is', 'shards are')} blocked: ${reason}`),
    ...(yield* findShortages(context, keyspace, policy)),
  ];
}

/** Sums up the splits at boundaries and the bytes to copy. */
class PolicyCosts {
  readonly #context: PlanningContext;
  readonly #policy: ResolvedPolicy;
  readonly #firstSplits: string[] = [];
  #splits = 0;
  #bytes = 0;
  #copies = 0;
  /** Placement knows the size of a shard, but not how a split will divide it. */
  #isUpperBound = false;

  constructor(context: PlanningContext, policy: ResolvedPolicy) {
    this.#context = context;
    this.#policy = policy;
  }

  /** `planned` is the number of replicas that the shard's next change adds. */
  *add(shard: ShardRecord, planned: number): Steps {
    const { view } = this.#context;
    const span = toHexSpan(shard);
    const [first, last] = this.#policy.locate(span);
    let copies = planned;
    for (let at = first; at <= last; at++) {
      const start = at === first ? span.start : this.#policy.segment(at).start;
      const end = at === last ? span.end : this.#policy.segment(at + 1).start;
      const { rules } = findSpanPolicy(view.state, this.#policy, shard.keyspaceId, { start, end });
      const overridden = view.state.targets.get(shard.shardId)?.voters ?? rules.voters;
      copies = Math.max(copies, this.#countCopies(shard, rules, overridden));
      if (at > first && this.#splits++ < listedIssuesMax)
        this.#firstSplits.push(`shard ${shard.shardId} is split at ${formatBoundary(Buffer.from(start, 'hex'))}`);
      yield 1;
    }
    this.#copies += copies;
    this.#bytes += copies * (view.status(shard.shardId)?.approximateBytes ?? 0);
    this.#isUpperBound ||= copies > 0 && last > first;
  }

  describe(): string[] {
    const lines = [...this.#firstSplits];
    if (this.#splits > lines.length) lines.push(plural(this.#splits - lines.length, 'more split'));
    if (this.#bytes > 0 || (this.#copies > 0 && this.#policy.ranges !== undefined))
      lines.push(`${this.#isUpperBound ? 'at most' : 'about'} ${formatSize(this.#bytes)} to copy`);
    return lines;
  }

  /** Counts the new replicas that keys with these rules need, if they are now on the shard's stores. */
  #countCopies(shard: ShardRecord, rules: PlacementRules, voters: number): number {
    const { view } = this.#context;
    const fitting = voterHolders(view, shard, 0).filter((store) => hasLabels(store, rules.votersOn));
    const lacksLeader = hasLeaderRules(rules) && !fitting.some((store) => leaderRank(rules, store) === 0);
    const lackingZones = rules.spreadOver === 0 ? 0 : rules.spreadOver - distinctValues(fitting, rules.spread);
    const learners = shard.replicas.flatMap(({ role, storeId }): StoreRecord | [] =>
      role === ReplicaRole.LEARNER ? (view.state.stores.get(storeId) ?? []) : [],
    );
    return Math.max(voters - fitting.length, lackingZones, Number(lacksLeader)) + countMissingLearners(rules, learners);
  }
}

/** The checkers cannot tell this before the shards have been split. */
function* findShortages(
  { view, loads }: PlanningContext,
  { name }: KeyspaceRecord,
  policy: ResolvedPolicy,
): Steps<string[]> {
  const lines: string[] = [];
  for (const [rules, range] of policy.distinct) {
    if (range === undefined) continue;
    const shortage = findHostShortage(view, loads, rules, 0) ?? findLabelShortage(loads, rules);
    if (shortage !== null) lines.push(`${namePolicy({ range }, name)} ${shortage}`);
    if (lines.length === listedIssuesMax) break;
    yield loads.size;
  }
  return lines;
}

/** Describes a rule for the spread or the leader that the stores for the voters cannot meet. */
function findLabelShortage(loads: StoreLoads, rules: PlacementRules): string | null {
  const stores = [...loads.values()].map(({ store }) => store).filter((store) => hasLabels(store, rules.votersOn));
  const values = distinctValues(stores, rules.spread);
  if (values < rules.spreadOver) {
    const need = `needs voters in ${rules.spreadOver} values of ${rules.spread}`;
    return `${need}, but the stores that may hold them have ${values}`;
  }
  if (rules.leaderOn.length === 0 || stores.some((store) => leaderRank(rules, store) === 0)) return null;
  return `prefers a leader on ${describeRank(rules, 0)}, but no such store may hold its voters`;
}

function count<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
