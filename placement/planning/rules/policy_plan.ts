import { formatSize } from '../../../src/base/format_size.js';
import { plural } from '../../../src/base/plural.js';
import { formatBoundary } from '../../../src/model/range_policy.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { listedIssuesMax } from '../../limits.js';
import { computePlanEffect } from '../../operators/operator.js';
import type { Steps } from '../../paced_work.js';
import { type HexSpan, toHexSpan, toKeySpan } from '../../state/hex_spans.js';
import type { KeyspaceRecord, ShardRecord } from '../../state/state_records.js';
import { addInFlight } from '../../view/store_loads.js';
import { describeBlockingReason } from '../blocking_reason.js';
import { type Blocked, type CheckResult, checkWork } from '../checkers/check_result.js';
import { changesPerShardMax, checkLayout, checkShard, workPerCheck } from '../checkers/check_shard.js';
import type { PlanningContext } from '../planning_context.js';
import type { ResolvedPolicy } from './resolved_policy.js';
import { namePolicy } from './shard_policy.js';
import { previewSteps } from '../../operators/plans.js';
import { ShardLayout } from '../shard_layout.js';
import { compileSlots, type Slots } from './slots.js';
import { getOrInsert } from '../../../src/base/maps.js';
import { boundarySplitKind } from '../checkers/split_checker.js';
import { listSelectors } from '../../../src/model/placement_policy.js';
import { describeUnknownLabel } from './shortage.js';
import { countMissingCopies } from '../../view/missing_copies.js';

/** The changes that a preview follows one by one. For further shards, it estimates the number of copies. */
const previewedChangesMax = 16_384;

/** The changes that can have another cause than a policy. They count unless the present policy makes them too. */
const upkeepKinds = /^(replace-.*|drain-replica|leave-joint|(promote|remove)-learner|split-shard|merge-shards)$/;

/**
 * Previews a policy by running the checkers on the shards of a span until they have no more to do. It starts
 * from the results of the running operators, and lists only the changes that the policy causes.
 */
export function* planPolicy(
  context: PlanningContext,
  keyspace: KeyspaceRecord,
  policy: ResolvedPolicy,
  span: HexSpan = { start: '', end: '' },
): Steps<string[]> {
  const { startKey, endKey } = toKeySpan(span);
  const preview = new PolicyPreview(context, policy);
  for (const shard of context.view.state.shards.in(keyspace.keyspaceId, startKey, endKey))
    yield* preview.add(shard, span);
  return [...preview.describe(), ...(yield* findShortages(context, keyspace.name, policy))];
}

class PolicyPreview {
  readonly #context: PlanningContext;
  readonly #policy: ResolvedPolicy;
  /** The number of shards that need each kind of operator. */
  readonly #kinds = new Map<string, number>();
  readonly #arrivals = new Map<number, number>();
  /** The first description and the number of shards, by the kinds of the change and of its blocker. */
  readonly #blocked = new Map<string, { readonly text: string; shards: number }>();
  readonly #firstSplits: string[] = [];
  #changes = 0;
  #estimatedCopies = 0;
  #splits = 0;
  #bytes = 0;
  #copies = 0;
  /** Placement knows the size of a shard, but not how a split will divide it. */
  #isUpperBound = false;

  constructor(context: PlanningContext, policy: ResolvedPolicy) {
    this.#context = context;
    this.#policy = policy;
  }

  *add(stored: ShardRecord, changed: HexSpan): Steps {
    const { view, operators } = this.#context;
    const { shardId } = stored;
    const running = operators.onShard(shardId)?.plan;
    const shard = running?.shardId === shardId ? previewSteps(stored, running.steps) : stored;
    const span = toHexSpan(shard);
    const [first, last] = this.#policy.locate(span);
    if (last > first) count(this.#kinds, boundarySplitKind);
    let copies = 0;
    // The segment after the changed ones begins with a split too.
    const [from, to] = this.#policy.locate(changed);
    for (let at = Math.max(first, from); at <= Math.min(last, to + 1); at++) {
      const start = at === first ? span.start : this.#policy.segment(at).start;
      const end = at === last ? span.end : this.#policy.segment(at + 1).start;
      if (at > first && this.#splits++ < listedIssuesMax)
        this.#firstSplits.push(`shard ${shardId} is split at ${formatBoundary(Buffer.from(start, 'hex'))}`);
      // A part has no id, and so no size.
      const part = last === first ? shard : { ...shard, ...toKeySpan({ start, end }), shardId: 0 };
      copies = Math.max(copies, yield* this.#follow(part));
    }
    this.#copies += copies;
    this.#bytes += copies * (view.status(shardId)?.approximateBytes ?? 0);
    this.#isUpperBound ||= copies > 0 && last > first;
  }

  describe(): string[] {
    const lines = [
      ...[...this.#kinds].map(([kind, n]) => `${plural(n, 'shard')}: ${kind}`),
      ...[...this.#arrivals].map(([storeId, n]) => `store ${storeId} gets ${plural(n, 'replica')}`),
    ];
    if (this.#estimatedCopies > 0)
      lines.push(`further shards need about ${plural(this.#estimatedCopies, 'new replica')}`);
    lines.push(...this.#firstSplits);
    if (this.#splits > listedIssuesMax) lines.push(plural(this.#splits - listedIssuesMax, 'more split'));
    if (this.#bytes > 0 || (this.#copies > 0 && this.#policy.ranges !== undefined))
      lines.push(`${this.#isUpperBound ? 'at most' : 'about'} ${formatSize(this.#bytes)} to copy`);
    for (const { text, shards } of this.#blocked.values())
      lines.push(`${plural(shards, 'shard is', 'shards are')} blocked: ${text}`);
    return lines;
  }

  /** Returns the number of replicas that the shard's changes copy. */
  *#follow(original: ShardRecord): Steps<number> {
    const context = this.#context;
    const { view, loads } = context;
    const preview = <T>(use: () => T): T => view.withPolicy(original.keyspaceId, this.#policy, use);
    if (this.#changes >= previewedChangesMax) {
      const estimate = preview(() => countMissingCopies(view.state, original, view.policyOf(original)));
      this.#estimatedCopies += estimate;
      yield workPerCheck;
      return estimate;
    }
    let layout = preview(() => new ShardLayout(context, original));
    const kinds = new Set<string>();
    let copies = 0;
    for (let made = 0; made < changesPerShardMax; made++) {
      const { shard, slots } = layout;
      // Only a shard that exists as such has a leader and a size.
      const isStored = shard.replicas === view.state.shards.get(shard.shardId)?.replicas;
      const result = preview(() => (isStored ? checkShard(context, shard) : checkLayout(layout)));
      const change = nameUpkeep(result);
      const isUnrelated =
        change !== null &&
        change === nameUpkeep(isStored ? checkShard(context, shard) : checkLayout(new ShardLayout(context, shard)));
      yield workPerCheck * checkWork(result, loads.size);
      if (result.kind === 'blocked' && !isUnrelated) this.#noteBlocked(result, slots);
      if (result.kind !== 'plan') break;
      this.#changes++;
      const { adds, removes } = computePlanEffect(result.plan);
      if (!isUnrelated) {
        kinds.add(result.plan.kind);
        // The promotion of a learner copies nothing.
        const copied = adds.filter((storeId) => replicaOn(shard, storeId) === undefined || removes.includes(storeId));
        for (const storeId of copied) count(this.#arrivals, storeId);
        copies += copied.length;
      }
      // Count the plan as in flight, so that the next choice takes it into account.
      addInFlight(loads, view, result.plan);
      if (adds.length + removes.length === 0) break;
      layout = new ShardLayout(context, previewSteps(shard, result.plan.steps), slots);
    }
    for (const kind of kinds) count(this.#kinds, kind);
    return copies;
  }

  #noteBlocked({ desired, blocker }: Blocked, { rules }: Slots): void {
    // findShortages() gives that cause once.
    if (blocker.kind !== 'noLeader' && this.#context.findShortage(rules) !== null) return;
    const describe = (): string => `${desired.reason}; ${describeBlockingReason(blocker, this.#context.view.nowMs)}`;
    getOrInsert(this.#blocked, `${desired.kind} ${blocker.kind}`, () => ({ text: describe(), shards: 0 })).shards++;
  }
}

/** Identifies a result for a comparison, or returns null if it can only be due to the policy. */
function nameUpkeep(result: CheckResult): string | null {
  const kind = result.kind === 'plan' ? result.plan.kind : result.kind === 'blocked' ? result.desired.kind : '';
  return upkeepKinds.test(kind) ? `${result.kind} ${kind}` : null;
}

/** Says why the stores cannot meet a policy. Gives each cause once, with the first rules that it concerns. */
export function* findShortages(context: PlanningContext, name: string, policy: ResolvedPolicy): Steps<string[]> {
  const lines = new Map<string, string>();
  const stores = context.view.state.stores.withoutTombstones();
  for (const [rules, range] of policy.distinct) {
    const shortage = context.findShortage(rules);
    if (shortage !== null && !lines.has(shortage)) lines.set(shortage, `${namePolicy({ range }, name)} ${shortage}`);
    if (shortage === null && !lines.has('gaveUp') && context.searchAllStores(compileSlots(rules)) === 'gaveUp') {
      const problem = `placement gave up its search for a layout that meets ${namePolicy({ range }, name)}`;
      lines.set('gaveUp', `${problem}: if shards stay blocked, simplify the rules or keep each host in one zone`);
    }
    // A mistyped exclusion is always met, so nothing else would reveal it.
    const excluded = listSelectors(rules).flatMap((on) =>
      on.flatMap(({ key, excluded }) => (excluded ? { key, ...excluded } : [])),
    );
    const unknown = describeUnknownLabel(stores, excluded);
    if (unknown !== null) lines.set(unknown, `an exclusion has no effect yet: ${unknown}`);
    if (lines.size >= listedIssuesMax) break;
    yield context.loads.size;
  }
  return [...lines.values()];
}

function count<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
