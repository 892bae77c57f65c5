import { replicaOn } from '../../src/model/shard_rules.js';
import type { ShardRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { Operator } from './operator.js';

/** How often a snapshot may start again and still count as advancing. Later attempts must get further. */
const copyRestartsMax = 3;

/** How far the copy of a step has come. */
interface CopyMarks {
  readonly step: number;
  bytes: number;
  bytesMax: number;
  restarts: number;
  /** The fewest log entries by which the learner has been behind its leader. */
  lagMin: number;
}

/** Notices when the copy of an operator advances, because a step times out only when it stalls. */
export class StepProgress {
  readonly #marks = new WeakMap<Operator, CopyMarks>();
  /** For each store, when a copy from or to it last advanced, among the operators that this round has visited. */
  readonly #busyAtMs = new Map<number, number>();
  readonly #view: ClusterView;

  constructor(view: ClusterView) {
    this.#view = view;
  }

  /** Returns whether the learner of the current step has come further since the last call. */
  hasAdvanced(operator: Operator, shard: ShardRecord): boolean {
    const step = operator.plan.steps[operator.currentStep];
    const progress = step?.kind === 'addLearner' ? this.#view.findProgress(shard.shardId, step.replicaId) : undefined;
    if (progress === undefined) return false;
    const marks = this.#findMarks(operator);
    const { bytes = marks.bytes } = progress.snapshot ?? {};
    if (bytes < marks.bytes) marks.restarts++;
    const hasCopied = bytes > (marks.restarts > copyRestartsMax ? marks.bytesMax : marks.bytes);
    marks.bytes = bytes;
    marks.bytesMax = Math.max(marks.bytesMax, bytes);
    const leader = replicaOn(shard, this.#view.findLeader(shard.shardId)?.leaderStoreId ?? 0);
    const lastIndex = this.#view.findProgress(shard.shardId, leader?.replicaId ?? 0)?.matchIndex ?? Infinity;
    const lag = progress.matchIndex > 0 ? lastIndex - progress.matchIndex : Infinity;
    const hasCaughtUp = lag < marks.lagMin;
    marks.lagMin = Math.min(marks.lagMin, lag);
    return hasCopied || hasCaughtUp;
  }

  /** Starts a visit of all operators, in their order of creation. */
  beginRound(): void {
    this.#busyAtMs.clear();
  }

  /**
   * Returns when the operator last advanced. A copy that has yet to begin advances with the earlier copies of its
   * stores, behind which it may be queued. Later ones do not count, or a busy store would hide a stuck copy forever.
   */
  visit(operator: Operator): number {
    const { plan, currentStep, advancedAtMs } = operator;
    const step = plan.steps[currentStep];
    if (step?.kind !== 'addLearner' || !this.#view.isPresent(step.storeId)) return advancedAtMs;
    const storeIds = [step.storeId, this.#view.findLeader(plan.shardId)?.leaderStoreId ?? step.storeId];
    const findBusyAtMs = (storeId: number): number => Math.max(advancedAtMs, this.#busyAtMs.get(storeId) ?? -Infinity);
    if (this.#findMarks(operator).bytes === 0) return Math.max(...storeIds.map(findBusyAtMs));
    for (const storeId of storeIds) this.#busyAtMs.set(storeId, findBusyAtMs(storeId));
    return advancedAtMs;
  }

  #findMarks(operator: Operator): CopyMarks {
    const known = this.#marks.get(operator);
    if (known?.step === operator.currentStep) return known;
    const marks = { step: operator.currentStep, bytes: 0, bytesMax: 0, restarts: 0, lagMin: Infinity };
    this.#marks.set(operator, marks);
    return marks;
  }
}
