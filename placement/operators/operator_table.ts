import { assert } from '../../src/base/assert.js';
import type { BlockingReason } from '../planning/blocking_reason.js';
import {
  splitMergeRetryMs,
  manualCooldownMs,
  moveCooldownMs,
  operatorHistoryMax,
  transferCooldownMs,
} from '../limits.js';
import { growingCooldownMs, shardSizesDefault } from '../planning/planning_settings.js';
import { computePlanEffect, isFinished, type Operator, lockedShards } from './operator.js';

/** An operator of this kind has no steps. Its record ends the manual placement, for later leaders too. */
export const releaseKind = 'release-shard';

/** The running operators, at most one per shard, and the most recently finished ones. */
export class OperatorTable {
  readonly #byShard = new Map<number, Operator>();
  readonly #byId = new Map<number, Operator>();
  readonly #finished: Operator[] = [];
  /** When the cooldown ends for shards whose replica or leader a scheduler has just moved. */
  readonly #moveCooldowns = new Map<number, number>();
  readonly #transferCooldowns = new Map<number, number>();
  /** Until when the balancers leave the replicas, or the leader, where an administrator has put them. */
  readonly #manualReplicas = new Map<number, number>();
  readonly #manualLeaders = new Map<number, number>();
  /** When the cooldown ends for shards that were split or merged, manually or automatically. */
  readonly #reshapeCooldowns = new Map<number, number>();
  /** When the shorter cooldown ends after which such a shard may be split because it has grown. */
  readonly #growthCooldowns = new Map<number, number>();
  /** When the cooldown ends for shards whose split or merge has failed. */
  readonly #retryCooldowns = new Map<number, number>();
  /** The shards whose last split for load failed: the delay, which doubles with each failure, and its end. */
  readonly #loadSplitRetries = new Map<number, { readonly delayMs: number; readonly untilMs: number }>();
  /** The existing shards that came from a split for load. */
  readonly #splitForLoad = new Set<number>();
  /** The cooldown of a shard after a split or merge. */
  reshapeCooldownMs: number;

  constructor(reshapeCooldownMs = shardSizesDefault.restMs) {
    this.reshapeCooldownMs = reshapeCooldownMs;
  }

  get size(): number {
    return this.#byId.size;
  }

  running(): IterableIterator<Operator> {
    return this.#byId.values();
  }

  onShard(shardId: number): Operator | undefined {
    return this.#byShard.get(shardId);
  }

  byOperatorId(operatorId: number): Operator | undefined {
    return this.#byId.get(operatorId);
  }

  /** Returns the finished operators, oldest first. */
  history(): readonly Operator[] {
    return this.#finished;
  }

  add(operator: Operator): void {
    assert(!lockedShards(operator.plan).some((shardId) => this.#byShard.has(shardId)), 'one operator per shard');
    for (const shardId of lockedShards(operator.plan)) this.#byShard.set(shardId, operator);
    this.#byId.set(operator.operatorId, operator);
    // The new shard of a split can report before the operator ends.
    this.#inheritManualCooldowns(operator);
  }

  finish(operator: Operator, nowMs: number): void {
    assert(isFinished(operator), 'only finished operators leave the table');
    for (const shardId of lockedShards(operator.plan)) this.#byShard.delete(shardId);
    this.#byId.delete(operator.operatorId);
    this.remember(operator, nowMs);
  }

  /** Adds a finished operator to the history, and starts its shard's cooldown at `endedAtMs`. */
  remember(operator: Operator, endedAtMs: number): void {
    this.#finished.push(operator);
    if (this.#finished.length > operatorHistoryMax) this.#finished.shift();
    const loadSplit = operator.plan.steps.find((step) => step.kind === 'splitShard' && step.byLoad);
    if (loadSplit?.kind === 'splitShard') this.#noteLoadSplit(operator, loadSplit.newShardId, endedAtMs);
    else if (operator.plan.source === 'scheduler') this.#startCooldown(operator, endedAtMs);
    if (operator.plan.source === 'admin' && operator.state === 'success')
      this.#startManualCooldown(operator, endedAtMs);
    this.#startReshapeCooldown(operator, endedAtMs);
    this.#inheritManualCooldowns(operator);
  }

  /** Returns why a scheduler may not move the shard now (an operator or a cooldown), or null if it may. */
  moveBlocker(shardId: number, nowMs: number): BlockingReason | null {
    return this.#blocker(shardId, this.#moveCooldowns, nowMs);
  }

  /** Like moveBlocker(), for a move that only improves the balance. */
  balanceBlocker(shardId: number, nowMs: number): BlockingReason | null {
    return this.manualBlocker(shardId, nowMs) ?? this.moveBlocker(shardId, nowMs);
  }

  /** Like balanceBlocker(), but only an administrator's change has a cooldown. */
  manualBlocker(shardId: number, nowMs: number): BlockingReason | null {
    return this.#blocker(shardId, this.#manualReplicas, nowMs);
  }

  /** Returns why a scheduler may not transfer the shard's leadership now, or null if it may. */
  transferBlocker(shardId: number, nowMs: number): BlockingReason | null {
    return this.#blocker(shardId, this.#manualLeaders, nowMs) ?? this.#blocker(shardId, this.#transferCooldowns, nowMs);
  }

  /** Returns why the shard may not be split or merged automatically now, or null if it may. */
  reshapeBlocker(shardId: number, nowMs: number): BlockingReason | null {
    return this.#blocker(shardId, this.#reshapeCooldowns, nowMs);
  }

  /** Returns why the shard may not be split for its size now, or null. Only a failed split or merge has a cooldown. */
  retryBlocker(shardId: number, nowMs: number): BlockingReason | null {
    return this.#blocker(shardId, this.#retryCooldowns, nowMs);
  }

  /** Returns why the shard may not be split at a key that divides its load now, or null if it may. */
  loadSplitBlocker(shardId: number, nowMs: number): BlockingReason | null {
    const untilMs = this.#loadSplitRetries.get(shardId)?.untilMs ?? -Infinity;
    return this.#blocker(shardId, this.#growthCooldowns, nowMs) ?? (untilMs > nowMs ? { kind: 'indivisible' } : null);
  }

  wasSplitForLoad(shardId: number): boolean {
    return this.#splitForLoad.has(shardId);
  }

  shardRemoved(shardId: number): void {
    this.#splitForLoad.delete(shardId);
    this.#loadSplitRetries.delete(shardId);
  }

  #noteLoadSplit({ plan: { shardId }, state }: Operator, newShardId: number, nowMs: number): void {
    if (state === 'success') {
      this.#splitForLoad.add(shardId).add(newShardId);
      this.#loadSplitRetries.delete(shardId);
      return;
    }
    const delayMs = Math.min(
      splitMergeRetryMs,
      2 * (this.#loadSplitRetries.get(shardId)?.delayMs ?? growingCooldownMs),
    );
    this.#loadSplitRetries.set(shardId, { delayMs, untilMs: nowMs + delayMs });
  }

  #blocker(shardId: number, cooldowns: ReadonlyMap<number, number>, nowMs: number): BlockingReason | null {
    const operator = this.#byShard.get(shardId);
    if (operator !== undefined) return { kind: 'operatorRunning', operatorId: operator.operatorId };
    const untilMs = cooldowns.get(shardId) ?? -Infinity;
    return untilMs > nowMs ? { kind: 'resting', untilMs } : null;
  }

  /** Removes expired cooldowns. */
  prune(nowMs: number): void {
    const manual = [this.#manualReplicas, this.#manualLeaders];
    const splits = [this.#growthCooldowns, this.#retryCooldowns];
    for (const cooldowns of [...manual, ...splits, this.#moveCooldowns, this.#transferCooldowns]) {
      // The map is in order of expiry, because all cooldowns of one kind have the same length. An inherited
      // one is the exception, and is removed late.
      for (const [shardId, untilMs] of cooldowns) {
        if (untilMs > nowMs) break;
        cooldowns.delete(shardId);
      }
    }
    // These cooldowns differ in length, but there are few of them.
    for (const [shardId, untilMs] of this.#reshapeCooldowns)
      if (untilMs <= nowMs) this.#reshapeCooldowns.delete(shardId);
  }

  #startCooldown(operator: Operator, nowMs: number): void {
    const { shardId } = operator.plan;
    const moved = computePlanEffect(operator.plan).adds.length > 0;
    const cooldowns = moved ? this.#moveCooldowns : this.#transferCooldowns;
    cooldowns.delete(shardId);
    cooldowns.set(shardId, nowMs + (moved ? moveCooldownMs : transferCooldownMs));
  }

  #startManualCooldown({ plan }: Operator, nowMs: number): void {
    if (plan.kind === releaseKind) {
      this.#manualReplicas.delete(plan.shardId);
      this.#manualLeaders.delete(plan.shardId);
      return;
    }
    const { adds, removes, leaderTo } = computePlanEffect(plan);
    const isTransfer = adds.length + removes.length === 0;
    if (isTransfer && leaderTo === 0) return;
    // Moving the leader's replica would also undo a transfer.
    for (const cooldowns of isTransfer ? [this.#manualReplicas, this.#manualLeaders] : [this.#manualReplicas]) {
      cooldowns.delete(plan.shardId);
      cooldowns.set(plan.shardId, nowMs + manualCooldownMs);
    }
  }

  /** An administrator's decision applies to both halves of a split. A split that failed may yet happen. */
  #inheritManualCooldowns({ plan }: Operator): void {
    for (const step of plan.steps) {
      if (step.kind !== 'splitShard') continue;
      for (const cooldowns of [this.#manualReplicas, this.#manualLeaders]) {
        const untilMs = cooldowns.get(plan.shardId);
        if (untilMs !== undefined) cooldowns.set(step.newShardId, untilMs);
      }
    }
  }

  /** Starts the cooldown of both shards of a split or merge. It is shorter if the operator failed. */
  #startReshapeCooldown({ plan, state }: Operator, nowMs: number): void {
    const untilMs =
      nowMs + (state === 'success' ? this.reshapeCooldownMs : Math.min(splitMergeRetryMs, this.reshapeCooldownMs));
    const shardIds = plan.steps.flatMap((step) => {
      if (step.kind === 'mergeShards') return lockedShards(plan);
      return step.kind === 'splitShard' ? [plan.shardId, step.newShardId] : [];
    });
    for (const shardId of shardIds) {
      // A failure does not shorten the cooldown of an earlier split.
      this.#reshapeCooldowns.set(shardId, Math.max(untilMs, this.#reshapeCooldowns.get(shardId) ?? untilMs));
      this.#growthCooldowns.delete(shardId);
      const growsAtMs = Math.min(untilMs, nowMs + growingCooldownMs);
      this.#growthCooldowns.set(shardId, growsAtMs);
      this.#retryCooldowns.delete(shardId);
      if (state !== 'success') this.#retryCooldowns.set(shardId, growsAtMs);
    }
  }
}
