import { appendTo } from '../../src/base/maps.js';
import { type CopyProgress, CopyState } from '../../src/gen/skerry/v1/admin.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import { estimateInstallMs, measureOperator, nothingToCopy, sumCopies, withRate } from '../operators/copy_progress.js';
import { computePlanEffect, isMerge, type Operator } from '../operators/operator.js';
import type { StateChanges } from '../state/state_changes.js';
import type { ClusterView } from '../view/cluster_view.js';
import { CopyTallies, type TallyLog } from './copy_tallies.js';

/** The shortest time over which a rate is measured, in milliseconds. */
const rateMeasureMs = 2_000;
const sampleMs = 1_000;
/** How long a count outlives the last copy of its job, so that a waiting client sees the final total. */
const keepDoneMs = 60_000;

export interface CopyWatchOptions {
  readonly view: ClusterView;
  readonly wallMs: () => number;
  readonly toLog: TallyLog;
  readonly running: () => Iterable<Operator>;
  readonly arePolicyMovesPaused: () => boolean;
}

/** The copies of a job that have not begun. */
interface Queued {
  readonly copies: number;
  readonly bytes: number;
}

/** Operators that copy data, by the name of their job. */
type OperatorGroups = ReadonlyMap<string, readonly Operator[]>;

const balancingJob = 'balancing';
const nameDrain = (storeId: number): string => `drain ${storeId}`;
const namePolicy = (keyspaceId: number): string => `policy ${keyspaceId}`;

/**
 * Adds up the copies of each job: a drain, a policy, or balancing. A total has three parts: the operators that
 * have succeeded (copy_tallies.ts), those that are running, and the copies that have not begun. The last part
 * comes from the running totals of the view, so the cost depends on the number of operators, not of shards.
 */
export class CopyWatch {
  readonly #options: CopyWatchOptions;
  readonly #tallies: CopyTallies;
  #sampledAtMs = -Infinity;

  constructor(options: CopyWatchOptions) {
    this.#options = options;
    this.#tallies = new CopyTallies(options.view, options.wallMs, options.toLog);
  }

  /** Returns undefined unless the store is being drained. */
  ofDrain(storeId: number): CopyProgress | undefined {
    return this.#isDraining(storeId) ? this.#measureDrain(storeId, this.#group()) : undefined;
  }

  ofPolicy(keyspaceId: number): CopyProgress {
    return this.#measurePolicy(keyspaceId, this.#group());
  }

  /** Measures the moves of the schedulers. If their shards have no data, the time follows from their number. */
  ofBalancing(
    queued: Queued,
    { isBlocked }: { isBlocked: boolean },
  ): { progress: CopyProgress; remainingMs: number | null } {
    const running = this.#group().get(balancingJob) ?? [];
    const progress = this.#addUp(balancingJob, running, queued, []);
    if (isBlocked) return { progress: withRate(progress, 0), remainingMs: null };
    const moves = queued.copies + running.length;
    if (moves === 0 || progress.state === CopyState.STALLED) return { progress, remainingMs: null };
    const perSecond = this.#tallies.get(balancingJob)?.moveRate.perSecond(this.#sampledAtMs, rateMeasureMs) ?? 0;
    const countedMs = perSecond > 0 ? Math.ceil((moves * 1_000) / perSecond) : null;
    return {
      progress,
      remainingMs: progress.state === CopyState.DONE ? countedMs : (progress.remainingMs ?? countedMs),
    };
  }

  /** Lists up to `limit` keyspaces whose policy needs copies. */
  listPolicies(limit: number): { keyspace: string; progress: CopyProgress }[] {
    const { state, census } = this.#options.view;
    const groups = this.#group();
    return [...state.keyspaces.all()]
      .filter(({ keyspaceId }) => groups.has(namePolicy(keyspaceId)) || census.keyspace(keyspaceId).missingCopies > 0)
      .slice(0, limit)
      .map(({ keyspaceId, name }) => ({ keyspace: name, progress: this.#measurePolicy(keyspaceId, groups) }));
  }

  operatorFinished(operator: Operator): void {
    const copied = measureOperator(operator, this.#options.view);
    const job = this.#findJob(operator);
    if (copied === undefined || job === null || this.#tallies.hasCounted(operator.operatorId)) return;
    this.#tallies.count(job, operator.operatorId, copied);
    this.#tallies.flush();
  }

  /** A new policy or a new drain starts a new count. */
  stateChanged({ stores, keyspaces, ruleSpans }: StateChanges): void {
    for (const storeId of stores) if (!this.#isDraining(storeId)) this.#tallies.delete(nameDrain(storeId));
    for (const { keyspaceId } of ruleSpans) if (keyspaces.has(keyspaceId)) this.#tallies.delete(namePolicy(keyspaceId));
  }

  tick(): void {
    const { view } = this.#options;
    const { nowMs } = view;
    this.#tallies.flush();
    // The first reports to a new leader would look like a burst of copied bytes.
    if (nowMs - this.#sampledAtMs < sampleMs || !view.wasHealthKnown()) return;
    this.#sampledAtMs = nowMs;
    const groups = this.#group();
    for (const job of groups.keys()) this.#tallies.open(job);
    for (const [job, tally] of this.#tallies.entries()) {
      const running = groups.get(job) ?? [];
      tally.byteRate.record(sumCopies(this.#listBegun(job, running)).copiedBytes, nowMs);
      tally.moveRate.record(tally.moves, nowMs);
      if (running.length > 0 || this.#hasWorkLeft(job)) tally.activeAtMs = nowMs;
      else if (nowMs - tally.activeAtMs > keepDoneMs) this.#tallies.delete(job);
    }
  }

  close(): void {
    this.#tallies.close();
  }

  #isDraining(storeId: number): boolean {
    return this.#options.view.state.stores.get(storeId)?.state === 'draining';
  }

  #hasWorkLeft(job: string): boolean {
    const { census } = this.#options.view;
    const id = Number(job.split(' ')[1]);
    if (job === nameDrain(id)) return this.#isDraining(id);
    return job === namePolicy(id) && (!census.isComplete || census.keyspace(id).missingCopies > 0);
  }

  #findJob({ plan, keyspaceId }: Operator): string | null {
    const { adds, removes } = computePlanEffect(plan);
    if (adds.length === 0) return null;
    const drained = removes.find((storeId) => this.#isDraining(storeId));
    if (drained !== undefined) return nameDrain(drained);
    if (plan.source === 'scheduler') return balancingJob;
    const isRepair =
      removes.some((storeId) => this.#options.view.isDown(storeId)) || /^(replace|renew|drain)-/.test(plan.kind);
    return plan.source === 'checker' && !isMerge(plan) && !isRepair ? namePolicy(keyspaceId) : null;
  }

  #group(): OperatorGroups {
    const groups = new Map<string, Operator[]>();
    for (const operator of this.#options.running()) {
      const job = this.#findJob(operator);
      if (job !== null) appendTo(groups, job, operator);
    }
    return groups;
  }

  #measureDrain(storeId: number, groups: OperatorGroups): CopyProgress {
    const { view } = this.#options;
    const running = groups.get(nameDrain(storeId)) ?? [];
    const held = view.state.shards.idsOn(storeId);
    const counted = running.filter(({ plan }) => held.has(plan.shardId));
    const queued = { copies: held.size, bytes: view.usage.on(storeId).bytes };
    return this.#addUp(nameDrain(storeId), running, queued, counted);
  }

  #measurePolicy(keyspaceId: number, groups: OperatorGroups): CopyProgress {
    const { view, arePolicyMovesPaused } = this.#options;
    const running = groups.get(namePolicy(keyspaceId)) ?? [];
    // The census counts a copy as missing until the shard has its learner.
    const counted = running.filter(({ plan }) => {
      const shard = view.state.shards.get(plan.shardId);
      return shard !== undefined && computePlanEffect(plan).adds.some((id) => replicaOn(shard, id) === undefined);
    });
    const { missingCopies: copies, missingBytes: bytes } = view.census.keyspace(keyspaceId);
    const progress = this.#addUp(namePolicy(keyspaceId), running, { copies, bytes }, counted);
    if (copies > 0 && running.length === 0 && arePolicyMovesPaused())
      return withRate({ ...progress, state: CopyState.PAUSED }, 0);
    const isUncounted = progress.state === CopyState.DONE && !view.census.isComplete;
    return isUncounted ? withRate({ ...progress, state: CopyState.WAITING }, undefined) : progress;
  }

  /** The finished and the running copies. An earlier leader may have counted an operator that was resumed. */
  #listBegun(job: string, running: readonly Operator[]): CopyProgress[] {
    const uncounted = running.filter(({ operatorId }) => !this.#tallies.hasCounted(operatorId));
    const parts = uncounted.flatMap((operator) => measureOperator(operator, this.#options.view) ?? []);
    return [this.#tallies.get(job)?.finished ?? nothingToCopy, ...parts];
  }

  /** `counted` has the running operators whose copies `queued` still includes. */
  #addUp(job: string, running: readonly Operator[], queued: Queued, counted: readonly Operator[]): CopyProgress {
    const { view } = this.#options;
    const tally = this.#tallies.get(job);
    const parts = this.#listBegun(job, running);
    const countedBytes = counted.reduce((sum, { plan }) => sum + (view.status(plan.shardId)?.approximateBytes ?? 0), 0);
    // The other installations overlap with later copies, so only the last one adds to the time.
    let installMs = Math.max(0, ...running.map((operator) => estimateInstallMs(operator, view)));
    if (queued.copies > counted.length) {
      const totalBytes = Math.max(0, queued.bytes - countedBytes);
      parts.push({ ...nothingToCopy, state: CopyState.WAITING, totalBytes });
      installMs = view.installs.estimateMs(totalBytes / (queued.copies - counted.length));
    }
    const sum = { ...sumCopies(parts), sinceUnixMs: view.wasHealthKnown() ? tally?.sinceUnixMs : undefined };
    if (sum.state === CopyState.STALLED) return sum;
    // Unlike the rates of the running snapshots, this one includes the time between copies.
    return withRate(sum, tally?.byteRate.perSecond(this.#sampledAtMs, rateMeasureMs) ?? sum.bytesPerS, installMs);
  }
}
