import type { PlanningContext } from './planning_context.js';
import type { Blocked, CheckResult } from './checkers/check_result.js';
import { leaderless, selectCheckers } from './checkers/check_shard.js';
import { storeUsage } from './choose_target.js';
import { surveyBalance, VerdictTally, type WantedChange } from './balance_survey.js';
import { candidatesPerRoundMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { BlockingReason } from './blocking_reason.js';
import { explainPolicy } from './explain_policy.js';
import { checkLimitReached } from './move_limits.js';
import { evaluateOperatorStep } from '../operators/operator_step.js';
import { describeStep } from '../operators/step.js';
import { leaderBalancer } from './schedulers/balance_leaders.js';
import { replicaBalancer } from './schedulers/balance_replicas.js';
import { type Balancer, rankStores, type ChangeVerdict } from './schedulers/balancer.js';
import { decideEviction, evictionReason } from './schedulers/evict_leaders.js';
import { decideRelief, needsRelief } from './schedulers/relieve_disks.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { StoreLoad } from '../view/store_loads.js';
import { getOrInsert } from '../../src/base/maps.js';
import { plural } from '../../src/base/plural.js';
import { ShardLayout } from './shard_layout.js';
import { computeFairShares } from './store_peers.js';

/** Maximum obstacles that are listed for one balancer. Each blocked store counts as one. */
export const obstaclesListedMax = 8;

/** The change that one checker or scheduler would make, and what blocks it. */
export interface Decision {
  /** The name of a checker or scheduler, or `operator`, `policy`, `spread` or `leader-order`. */
  readonly by: string;
  /** The desired change, or an empty string if there is none. */
  readonly proposal: string;
  /** The blocking reason, or null if the change is not blocked. */
  readonly blocker: BlockingReason | null;
}

export interface ExplainContext {
  readonly planning: PlanningContext;
  /** Why the schedulers are paused, or null if they are running. */
  readonly balance: BlockingReason | null;
  /** The shards whose repair is blocked, by shard id. */
  readonly blocked: ReadonlyMap<number, Blocked>;
}

/** Explains each checker's and balancing scheduler's decision on a shard, using the planner's own functions. */
export function explainShard(context: ExplainContext, shard: ShardRecord): Decision[] {
  const { view, operators } = context.planning;
  const running = operators.onShard(shard.shardId);
  const decisions: Decision[] = [];
  if (running !== undefined) {
    const { rollback, plan } = running;
    const step = plan.steps[running.currentStep];
    const at = step === undefined || rollback !== null ? null : evaluateOperatorStep(running, step, shard, view);
    const action =
      (step === undefined ? 'finishing' : describeStep(step)) + (at?.state === 'wait' ? `: ${at.reason}` : '');
    const purpose = rollback === null ? `${action}; ${plan.reason}` : `roll back: ${action}; ${rollback.why}`;
    const blocker: BlockingReason = { kind: 'operatorRunning', operatorId: running.operatorId };
    decisions.push({ by: 'operator', proposal: `${plan.kind}: ${purpose}`, blocker });
  }
  decisions.push(...explainPolicy(context.planning, shard).map((decision) => ({ ...decision, blocker: null })));
  if (view.findLiveLeader(shard.shardId) === undefined)
    return [...decisions, toDecision(context, 'leader', leaderless)];
  const layout = new ShardLayout(context.planning, shard);
  for (const [name, check] of selectCheckers(context.planning, shard))
    decisions.push(toDecision(context, name, check(layout)));
  decisions.push(balanceShard(context, replicaBalancer, shard), balanceShard(context, leaderBalancer, shard));
  return decisions;
}

function toDecision(context: ExplainContext, by: string, result: CheckResult): Decision {
  if (result.kind === 'healthy') return { by, proposal: '', blocker: null };
  if (result.kind !== 'plan')
    return { by, proposal: `${result.desired.kind}: ${result.desired.reason}`, blocker: result.blocker };
  const proposal = `${result.plan.kind}: ${result.plan.steps.map(describeStep).join('; ')}; ${result.plan.reason}`;
  return { by, proposal, blocker: checkLimitReached(result.plan, context.planning) };
}

function balanceShard({ planning, balance }: ExplainContext, balancer: Balancer, shard: ShardRecord): Decision {
  const by = balancer.name;
  const tally = new VerdictTally();
  const stores = rankStores(planning, balancer.getScore);
  for (const source of stores.toReversed()) {
    if (!balancer.listShards(planning, source).has(shard.shardId)) continue;
    for (const verdict of balancer.decide(planning, shard, source, stores)) tally.add(shard.shardId, source, verdict);
  }
  const [wanted] = tally.listWanted(balance ?? balancer.findClusterBlocker(planning));
  if (wanted !== undefined) {
    const ends = `from store ${wanted.fromStoreId} to store ${wanted.toStoreId}`;
    return { by, proposal: `${balancer.action} ${ends}, if the scheduler selects this shard`, blocker: wanted.blocker };
  }
  const blocker = balance ?? balancer.findShardBlocker(planning, shard) ?? tally.explainUnwanted();
  return { by, proposal: '', blocker: blocker ?? { kind: balancer === leaderBalancer ? 'noSuccessor' : 'noShard' } };
}

/** Explains a store's eviction or drain, its blocked shards, and what balancing wants from it or for it. */
export function* explainStore(context: ExplainContext, store: StoreRecord): Steps<Decision[]> {
  const { planning } = context;
  const { view, loads } = planning;
  const { storeId } = store;
  const decisions: Decision[] = [];
  const eviction = evictionReason(view, store);
  if (eviction !== null) {
    const led = view.leaders.ledBy(storeId);
    decisions.push({
      by: 'evict-leaders',
      proposal: `${plural(led.size, 'leader')} left to transfer; ${eviction}`,
      blocker: yield* findCommonBlocker(planning, led, 1, (shard) => decideEviction(planning, shard, store, eviction)),
    });
  }
  const held = view.state.shards.idsOn(storeId);
  const waiting = blockedOnStore(context, store);
  if (store.state === 'draining') {
    const proposal = `${plural(held.size, 'replica')} left to move`;
    decisions.push({ by: 'replicas', proposal, blocker: waiting[0]?.blocker ?? null });
  }
  decisions.push(...waiting);
  const load = loads.get(storeId);
  if (store.state !== 'up' || load === undefined) return decisions;
  if (needsRelief(planning, load)) {
    const targets = [...loads.values()].filter((other) => other !== load);
    const decide = (shard: ShardRecord): ChangeVerdict => decideRelief(planning, shard, load, targets);
    const blocker = yield* findCommonBlocker(planning, held, targets.length, decide);
    decisions.push({ by: 'relieve-disks', proposal: 'move replicas off its full disk', blocker });
  }
  const up = planning.peers.listClosest(load, 'replicas').filter((l) => l.store.state === 'up');
  const share = computeFairShares(up).usage * load.weight;
  const score = `replica score ${storeUsage(load).toFixed(1)}, target ${share.toFixed(1)}`;
  const moves = load.incoming + load.outgoing;
  const standing = moves === 0 ? score : `${score}, counting ${plural(moves, 'running move')}`;
  decisions.push(...(yield* balanceStore(context, replicaBalancer, { load, peers: up, standing })));
  const peers = planning.peers.listClosest(load, 'leaders').filter((l) => l.acceptsLeaders);
  const leaders = `${plural(load.leaders, 'leader')}, target ${computeFairShares(peers).leaders.toFixed(1)}`;
  decisions.push(...(yield* balanceStore(context, leaderBalancer, { load, peers, standing: leaders })));
  return decisions;
}

/** Returns null if one of the shards can be changed, and otherwise the most frequent blocker. */
function* findCommonBlocker(
  { view }: PlanningContext,
  shardIds: ReadonlySet<number>,
  workPerShard: number,
  decide: (shard: ShardRecord) => ChangeVerdict,
): Steps<BlockingReason | null> {
  const counts = new Map<string, { readonly blocker: BlockingReason; count: number }>();
  let left = candidatesPerRoundMax;
  for (const shardId of shardIds) {
    const shard = view.state.shards.get(shardId);
    if (shard === undefined) continue;
    const verdict = decide(shard);
    if (verdict.kind === 'plan') return null;
    const { blocker } = verdict;
    getOrInsert(counts, blocker.kind, () => ({ blocker, count: 0 })).count++;
    if (--left === 0) break;
    yield workPerShard;
  }
  return [...counts.values()].sort((a, b) => b.count - a.count)[0]?.blocker ?? null;
}

interface StoreStanding {
  readonly load: StoreLoad;
  /** The stores that share its replicas or leaders. */
  readonly peers: readonly StoreLoad[];
  /** Describes its score and its target. */
  readonly standing: string;
}

/** Returns one decision for each obstacle, or one that says why nothing is wanted. */
function* balanceStore(
  { planning, balance }: ExplainContext,
  balancer: Balancer,
  { load, peers, standing }: StoreStanding,
): Steps<Decision[]> {
  const by = balancer.name;
  const tally = yield* surveyBalance(planning, balancer, load.store.storeId);
  const wanted = tally.listWanted(balance ?? balancer.findClusterBlocker(planning));
  if (wanted.length > 0) {
    return wanted.slice(0, obstaclesListedMax).map((change, at) => ({
      by,
      proposal: `${at === 0 ? `${standing}; ` : ''}${describeChange(balancer, change)}`,
      blocker: change.blocker,
    }));
  }
  const { getScore } = balancer;
  const distance = (other: StoreLoad): number => Math.abs(getScore(other) - getScore(load));
  const others = peers.filter((other) => other !== load && !other.isDown).sort((a, b) => distance(b) - distance(a));
  const gaps = others.map((other) =>
    getScore(other) > getScore(load)
      ? balancer.checkTolerance(planning, other, load)
      : balancer.checkTolerance(planning, load, other),
  );
  const even: BlockingReason | null = gaps.includes(null) ? null : (gaps[0] ?? { kind: 'noCandidate', rejected: [] });
  const blocker = balance ?? even ?? (load.isDown ? unreachable(load) : tally.explainUnwanted());
  return [
    { by, proposal: standing, blocker: blocker ?? { kind: balancer === leaderBalancer ? 'noShard' : 'outranked' } },
  ];
}

function unreachable({ store }: StoreLoad): BlockingReason {
  return { kind: 'store', storeId: store.storeId, cause: 'unreachable' };
}

export function describeChange({ action }: Balancer, { shardId, fromStoreId, toStoreId }: WantedChange): string {
  return `${action} of shard ${shardId} from store ${fromStoreId} to store ${toStoreId}`;
}

/** Returns one decision per kind of blocking reason, with the number of shards and the first of them. */
function blockedOnStore({ planning, blocked }: ExplainContext, { storeId }: StoreRecord): Decision[] {
  const byKind = new Map<string, Blocked & { readonly first: number; count: number }>();
  for (const shardId of planning.view.state.shards.idsOn(storeId)) {
    const found = blocked.get(shardId);
    if (found === undefined) continue;
    const known = byKind.get(found.blocker.kind);
    if (known === undefined) byKind.set(found.blocker.kind, { ...found, first: shardId, count: 1 });
    else known.count++;
  }
  return [...byKind.values()].map(({ first, count, desired, blocker }) => ({
    by: 'checkers',
    proposal: `${plural(count, 'shard is', 'shards are')} blocked, including shard ${first}: ${desired.reason}`,
    blocker,
  }));
}
