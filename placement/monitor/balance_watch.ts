import type { CopyProgress } from '../../src/gen/skerry/v1/admin.js';
import { computePlanEffect } from '../operators/operator.js';
import type { Steps } from '../paced_work.js';
import { forecastBalance } from '../planning/balance_forecast.js';
import { obstaclesListedMax } from '../planning/balance_survey.js';
import type { BlockingReason } from '../planning/blocking_reason.js';
import type { Decision, ExplainContext } from '../planning/explain.js';
import { allSchedulers } from '../planning/schedulers/all_schedulers.js';
import type { PlanningContext } from '../planning/planning_context.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { CopyWatch } from './copy_watch.js';

/** How long the dashboard reuses the finding that the cluster is balanced, which can take long to prove. */
const reuseMs = 10_000;

export interface BalanceProgress {
  /** True if no replica or leader is moving, and the awaited schedulers want no change, not even a blocked one. */
  readonly isBalanced: boolean;
  /** Estimates of the replicas and leaders that have yet to move, including those that are moving. */
  readonly replicas: number;
  readonly leaders: number;
  readonly copies: CopyProgress;
  /** Null if balancing is blocked, or its rate is not known yet. */
  readonly remainingMs: number | null;
  /** What holds balancing back. It is empty while the schedulers move replicas or leaders. */
  readonly obstacles: readonly Decision[];
}

/** Tells how far the cluster is from balance, as after the addition of a store. */
export class BalanceWatch {
  readonly #view: ClusterView;
  readonly #copies: CopyWatch;
  readonly #explainContext: () => ExplainContext;
  #proof: { readonly progress: BalanceProgress; readonly loads: string; readonly atMs: number } | null = null;

  constructor(view: ClusterView, copies: CopyWatch, explainContext: () => ExplainContext) {
    this.#view = view;
    this.#copies = copies;
    this.#explainContext = explainContext;
  }

  /** Like measure(), but may repeat a recent finding that the cluster is balanced. */
  *glance(): Steps<BalanceProgress> {
    const proof = this.#proof;
    const isRecent = proof !== null && this.#view.nowMs - proof.atMs < reuseMs;
    if (isRecent && proof.loads === summarizeLoads(this.#explainContext().planning)) return proof.progress;
    return yield* this.measure();
  }

  *measure(): Steps<BalanceProgress> {
    const context = this.#explainContext();
    const { planning } = context;
    const loads = summarizeLoads(planning);
    // Scattering takes the replicas of each range from the census.
    const wasCounted = this.#view.census.isComplete;
    const running = countRunning(planning);
    const earlier = findEarlierWork(planning);
    const moves = yield* listWanted(context, 'replicas');
    const transfers = yield* listWanted(context, 'leaders');
    const isWanted = moves.length + transfers.length > 0;
    const forecast = isWanted ? yield* forecastBalance(planning) : { replicas: 0, bytes: 0, leaders: 0 };
    const queued =
      moves.length === 0 ? { copies: 0, bytes: 0 } : { copies: Math.max(1, forecast.replicas), bytes: forecast.bytes };
    const isMoving =
      running.moves + running.transfers > 0 || [...moves, ...transfers].some(({ blocker }) => blocker === null);
    const obstacles = isMoving ? [] : [...earlier, ...running.others, ...moves, ...transfers];
    // The survey may have been paused, and proves nothing if the stores have changed meanwhile.
    const isBalanced =
      !isMoving && obstacles.length === 0 && wasCounted && loads === summarizeLoads(this.#explainContext().planning);
    const { progress, remainingMs } = this.#copies.ofBalancing(queued, { isBlocked: obstacles.length > 0 });
    const result = {
      isBalanced,
      replicas: queued.copies + running.moves,
      // The leaders of a new store follow its replicas, so they are not wanted yet.
      leaders: Math.max(Math.min(1, transfers.length), forecast.leaders) + running.transfers,
      copies: progress,
      remainingMs: isBalanced ? 0 : remainingMs,
      obstacles: obstacles.slice(0, obstaclesListedMax),
    };
    this.#proof = isBalanced ? { progress: result, loads, atMs: this.#view.nowMs } : null;
    return result;
  }
}

/** Asks the schedulers that move replicas, or those that move leaders. */
export function* listWanted(context: ExplainContext, moves: 'replicas' | 'leaders'): Steps<Decision[]> {
  const wanted: Decision[] = [];
  for (const { name, awaited } of allSchedulers) {
    if (awaited?.moves !== moves) continue;
    for (const explanation of yield* awaited.survey(context)) wanted.push({ by: name, ...explanation });
  }
  return wanted;
}

/** Counts the moves and transfers of the schedulers. The first of anybody else stands for all those in `others`. */
function countRunning({ operators }: PlanningContext): { moves: number; transfers: number; others: Decision[] } {
  const counts = { moves: 0, transfers: 0 };
  const others: Decision[] = [];
  for (const { plan, operatorId } of operators.running()) {
    const { adds, removes, leaderTo } = computePlanEffect(plan);
    if (adds.length + removes.length === 0 && leaderTo === 0) continue;
    if (plan.source === 'scheduler') counts[adds.length > 0 ? 'moves' : 'transfers']++;
    else if (others.length === 0) {
      const blocker: BlockingReason = { kind: 'operatorRunning', operatorId };
      others.push({ by: 'operator', proposal: `balance shard ${plan.shardId}`, blocker });
    }
  }
  return { ...counts, others };
}

/** Finds what will change the loads of the stores, so that their present balance means nothing. */
function findEarlierWork({ view, loads }: PlanningContext): Decision[] {
  const wait = (proposal: string, blocker: BlockingReason): Decision => ({ by: 'checkers', proposal, blocker });
  if (!view.wasHealthKnown()) return [wait('count the replicas and leaders', { kind: 'unsettled' })];
  const found = [...loads.values()].flatMap(({ store: { storeId, state }, isDown }) => {
    // Its load already leaves out the replicas that are moving away.
    if (view.state.shards.idsOn(storeId).size === 0 || (state !== 'draining' && !isDown)) return [];
    const cause = isDown ? 'unreachable' : 'draining';
    return wait(`finish balancing while store ${storeId} has replicas`, { kind: 'store', storeId, cause });
  });
  if (view.census.unhealthy.withoutLeader > 0) found.push(wait('elect a leader for every shard', { kind: 'noLeader' }));
  return found;
}

function summarizeLoads({ loads }: PlanningContext): string {
  const read = ['replicas', 'leaders', 'weight', 'incoming', 'transfers', 'acceptsLeaders'] as const;
  return [...loads.values()].map((load) => [load.store.storeId, ...read.map((name) => load[name])].join()).join(' ');
}
