import { getOrInsert } from '../../src/base/maps.js';
import { RateWindow } from '../../src/base/rate_window.js';
import { type CopyProgress, CopyState } from '../../src/gen/skerry/v1/admin.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import { measureOperator, nothingToCopy, sumCopies, withRate } from '../operators/copy_progress.js';
import { computePlanEffect, isMerge, type Operator } from '../operators/operator.js';
import type { StateChanges } from '../state/state_changes.js';
import type { ClusterView } from '../view/cluster_view.js';

/** The longest and the shortest time over which the rate is measured, in milliseconds. */
const rateWindowMs = 20_000;
const rateMeasureMs = 2_000;
const sampleMs = 1_000;
/** How long the count of a policy outlives its last copy, so that a waiting client sees the final total. */
const keepDoneMs = 60_000;

export interface CopyWatchOptions {
  readonly view: ClusterView;
  readonly wallMs: () => number;
  readonly running: () => Iterable<Operator>;
  readonly arePolicyMovesPaused: () => boolean;
}

/** What one drain or policy has copied under this leader. */
interface Tally {
  readonly sinceUnixMs: number;
  readonly rate: RateWindow;
  /** The sum over the operators that have succeeded. */
  finished: CopyProgress;
  activeAtMs: number;
}

/** Operators that copy data, by the store that they drain or the keyspace whose policy they serve. */
interface OperatorGroups {
  readonly drains: Map<number, Operator[]>;
  readonly policies: Map<number, Operator[]>;
}

/**
 * Adds up the copies of each drain and each policy. A total has three parts: the operators that have
 * succeeded, those that are running, and the copies that have not begun. The last part comes from the running
 * totals of the view, so the cost depends on the number of operators, not of shards.
 */
export class CopyWatch {
  readonly #options: CopyWatchOptions;
  readonly #drains = new Map<number, Tally>();
  readonly #policies = new Map<number, Tally>();
  #sampledAtMs = -Infinity;

  constructor(options: CopyWatchOptions) {
    this.#options = options;
  }

  /** Returns undefined unless the store is being drained. */
  ofDrain(storeId: number): CopyProgress | undefined {
    return this.#isDraining(storeId) ? this.#measureDrain(storeId, this.#group()) : undefined;
  }

  ofPolicy(keyspaceId: number): CopyProgress {
    return this.#measurePolicy(keyspaceId, this.#group());
  }

  /** Lists up to `limit` keyspaces whose policy needs copies. */
  listPolicies(limit: number): { keyspace: string; progress: CopyProgress }[] {
    const { state, census } = this.#options.view;
    const groups = this.#group();
    return [...state.keyspaces.all()]
      .filter(({ keyspaceId }) => groups.policies.has(keyspaceId) || census.keyspace(keyspaceId).missingCopies > 0)
      .slice(0, limit)
      .map(({ keyspaceId, name }) => ({ keyspace: name, progress: this.#measurePolicy(keyspaceId, groups) }));
  }

  operatorFinished(operator: Operator): void {
    const copied = measureOperator(operator, this.#options.view);
    if (copied === undefined) return;
    for (const tally of this.#openTallies(this.#group([operator])))
      tally.finished = sumCopies([tally.finished, { ...copied, restarts: 0 }]);
  }

  /** A new policy or a new drain starts a new count. */
  stateChanged({ stores, keyspaces, ruleSpans }: StateChanges): void {
    for (const storeId of stores) if (!this.#isDraining(storeId)) this.#drains.delete(storeId);
    for (const { keyspaceId } of ruleSpans) if (keyspaces.has(keyspaceId)) this.#policies.delete(keyspaceId);
  }

  tick(): void {
    const { view } = this.#options;
    const { nowMs } = view;
    // The first reports to a new leader would look like a burst of copied bytes.
    if (nowMs - this.#sampledAtMs < sampleMs || !view.wasHealthKnown()) return;
    this.#sampledAtMs = nowMs;
    const groups = this.#group();
    this.#openTallies(groups);
    for (const [storeId, { rate }] of this.#drains) rate.record(this.#measureDrain(storeId, groups).copiedBytes, nowMs);
    for (const [keyspaceId, tally] of this.#policies) {
      const { state, copiedBytes } = this.#measurePolicy(keyspaceId, groups);
      tally.rate.record(copiedBytes, nowMs);
      if (state !== CopyState.DONE) tally.activeAtMs = nowMs;
      else if (nowMs - tally.activeAtMs > keepDoneMs) this.#policies.delete(keyspaceId);
    }
  }

  #isDraining(storeId: number): boolean {
    return this.#options.view.state.stores.get(storeId)?.state === 'draining';
  }

  #group(operators = this.#options.running()): OperatorGroups {
    const { view } = this.#options;
    const groups: OperatorGroups = { drains: new Map(), policies: new Map() };
    for (const operator of operators) {
      const { plan, keyspaceId } = operator;
      const { adds, removes } = computePlanEffect(plan);
      if (adds.length === 0) continue;
      const drained = removes.find((storeId) => this.#isDraining(storeId));
      const isRepair = removes.some((storeId) => view.isDown(storeId)) || /^(replace|renew|drain)-/.test(plan.kind);
      if (drained !== undefined) getOrInsert(groups.drains, drained, () => []).push(operator);
      else if (plan.source === 'checker' && !isMerge(plan) && !isRepair)
        getOrInsert(groups.policies, keyspaceId, () => []).push(operator);
    }
    return groups;
  }

  #openTallies({ drains, policies }: OperatorGroups): Tally[] {
    const create = (): Tally => ({
      sinceUnixMs: Math.round(this.#options.wallMs()),
      rate: new RateWindow(rateWindowMs),
      finished: nothingToCopy,
      activeAtMs: this.#options.view.nowMs,
    });
    return [
      ...Array.from(drains.keys(), (storeId) => getOrInsert(this.#drains, storeId, create)),
      ...Array.from(policies.keys(), (keyspaceId) => getOrInsert(this.#policies, keyspaceId, create)),
    ];
  }

  #measureDrain(storeId: number, groups: OperatorGroups): CopyProgress {
    const { view } = this.#options;
    const running = groups.drains.get(storeId) ?? [];
    const held = view.state.shards.idsOn(storeId);
    const counted = running.filter(({ plan }) => held.has(plan.shardId));
    const queued = { copies: held.size, bytes: view.usage.on(storeId).bytes };
    return this.#addUp(this.#drains.get(storeId), running, queued, counted);
  }

  #measurePolicy(keyspaceId: number, groups: OperatorGroups): CopyProgress {
    const { view, arePolicyMovesPaused } = this.#options;
    const running = groups.policies.get(keyspaceId) ?? [];
    // The census counts a copy as missing until the shard has its learner.
    const counted = running.filter(({ plan }) => {
      const shard = view.state.shards.get(plan.shardId);
      return shard !== undefined && computePlanEffect(plan).adds.some((id) => replicaOn(shard, id) === undefined);
    });
    const { missingCopies: copies, missingBytes: bytes } = view.census.keyspace(keyspaceId);
    const progress = this.#addUp(this.#policies.get(keyspaceId), running, { copies, bytes }, counted);
    if (copies > 0 && running.length === 0 && arePolicyMovesPaused())
      return withRate({ ...progress, state: CopyState.PAUSED }, 0);
    const isUncounted = progress.state === CopyState.DONE && !view.census.isComplete;
    return isUncounted ? withRate({ ...progress, state: CopyState.WAITING }, undefined) : progress;
  }

  /** `counted` has the running operators whose copies `queued` still includes. */
  #addUp(
    tally: Tally | undefined,
    running: readonly Operator[],
    queued: { readonly copies: number; readonly bytes: number },
    counted: readonly Operator[],
  ): CopyProgress {
    const { view } = this.#options;
    const parts = [tally?.finished ?? nothingToCopy, ...running.flatMap((one) => measureOperator(one, view) ?? [])];
    const countedBytes = counted.reduce((sum, { plan }) => sum + (view.status(plan.shardId)?.approximateBytes ?? 0), 0);
    if (queued.copies > counted.length)
      parts.push({ ...nothingToCopy, state: CopyState.WAITING, totalBytes: Math.max(0, queued.bytes - countedBytes) });
    const sum = { ...sumCopies(parts), sinceUnixMs: view.wasHealthKnown() ? tally?.sinceUnixMs : undefined };
    if (sum.state === CopyState.STALLED) return sum;
    // Unlike the rates of the running snapshots, this one includes the time between copies.
    return withRate(sum, tally?.rate.perSecond(this.#sampledAtMs, rateMeasureMs) ?? sum.bytesPerS);
  }
}
