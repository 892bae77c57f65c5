import { recoveryOutdatedReason, serverIsBusy, type TypedError } from '../../src/model/wire_errors.js';
import type { StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import { recoveriesPerTickMax, commandResendMs } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';
import { toKeySpan } from '../state/hex_spans.js';
import type { RangeRecovery, RecoveryRecord } from '../state/state_records.js';
import { TypedFailure } from '../typed_failure.js';
import { isWhole, listParts, mustWaitFor } from './range_records.js';

export interface RecoveryDriverOptions {
  readonly state: () => ClusterState;
  readonly nowMs: () => number;
  readonly send: (storeId: number, command: StoreCommand) => void;
  readonly newId: () => number;
  /** Proposes a command without waiting for it. */
  readonly save: (command: PlacementCommand) => void;
}

interface Order {
  readonly storeId: number;
  readonly command: NonNullable<StoreCommand['command']>;
}

interface Progress {
  /** The commands of the last attempt, by id. */
  readonly sent: Map<number, Order>;
  readonly discardedIds: Set<number>;
  /** The stores that have no replica of the shard to renew. */
  readonly absentStoreIds: Set<number>;
  sentAtMs: number;
  isOutdated: boolean;
  lastError: string;
}

/**
 * Carries out the recorded steps of recoveries, and resends each command until its result shows. All commands
 * can be repeated, and their inputs are in the replicated state, so a new leader continues the work.
 *
 *   restart:  wait for older replicas ─▶ discard displaced shards ─▶ RestartReplica ─▶ end
 *   renewal:  wait for older replicas ─▶ RenewShard ─▶ discard displaced shards ─▶ end
 *
 * A restart discards first, so that no key is served twice. A renewal discards last, because only its success
 * proves that the shard was not merely behind, unless a forked member has proved the fork. Such a member is
 * deleted after the displaced shards, and before the renewal. A step also ends if it can never succeed, and the
 * next plan then covers its keys.
 *
 * The displaced shards are fenced before any step is recorded (store/replicas/recovery_fences.ts).
 */
export class RecoveryDriver {
  readonly #options: RecoveryDriverOptions;
  readonly #progress = new Map<RecoveryRecord, Progress>();
  /** Where the last tick stopped, so that rejected recoveries do not starve the others. */
  #cursor: IterableIterator<RecoveryRecord> | null = null;
  #isApplying = false;
  #applyCount = 0;

  constructor(options: RecoveryDriverOptions) {
    this.#options = options;
  }

  /** Applies one plan at a time, because each must see the choices of the previous one. */
  async runExclusively<T>(apply: () => Promise<T>): Promise<T> {
    if (this.#isApplying) throw new TypedFailure(serverIsBusy('placement.surveys', commandResendMs));
    this.#isApplying = true;
    this.#applyCount++;
    try {
      return await apply();
    } finally {
      this.#isApplying = false;
    }
  }

  /** Returns a function that tells whether no plan was being applied at any time since this call. */
  watchForPlans(): () => boolean {
    const [wasApplying, count] = [this.#isApplying, this.#applyCount];
    return () => !wasApplying && this.#applyCount === count;
  }

  tick(): void {
    const { recoveries } = this.#options.state();
    for (const record of this.#progress.keys())
      if (recoveries.get(record.shardId) !== record) this.#progress.delete(record);
    const partial = [...recoveries.all()].filter(({ range }) => range !== undefined && !isWhole(range));
    this.#cursor ??= recoveries.all();
    for (let left = recoveriesPerTickMax; left > 0; left--) {
      const next = this.#cursor.next();
      if (next.done === true) {
        this.#cursor = null;
        return;
      }
      const progress = this.#getProgress(next.value);
      const earlier = partial.find((other) => mustWaitFor(next.value, other));
      if (earlier === undefined) this.#advance(next.value, progress);
      else progress.lastError = `the recovery of shard ${earlier.shardId}`;
    }
  }

  commandResult(commandId: number, error: TypedError | undefined): void {
    for (const progress of this.#progress.values()) {
      const order = progress.sent.get(commandId);
      if (order === undefined) continue;
      if (error === undefined) {
        if (order.command.$case === 'discardReplica') progress.discardedIds.add(order.command.value.replicaId);
        return;
      }
      const { detail, message } = error;
      progress.lastError = message;
      progress.isOutdated ||= detail?.$case === 'failedPrecondition' && detail.value.reason === recoveryOutdatedReason;
      if (detail?.$case === 'shardNotFound') progress.absentStoreIds.add(order.storeId);
    }
  }

  /** Returns what the recovery of a shard waits for, or an empty string if that is unknown. */
  getLastError(shardId: number): string {
    const record = this.#options.state().recoveries.get(shardId);
    return record === undefined ? '' : this.#getProgress(record).lastError;
  }

  #getProgress(record: RecoveryRecord): Progress {
    const progress = this.#progress.get(record) ?? {
      sent: new Map(),
      discardedIds: new Set(),
      absentStoreIds: new Set(),
      sentAtMs: -Infinity,
      isOutdated: false,
      lastError: '',
    };
    this.#progress.set(record, progress);
    return progress;
  }

  #advance(record: RecoveryRecord, progress: Progress): void {
    const { state, nowMs, send, newId, save } = this.#options;
    if (nowMs() - progress.sentAtMs < commandResendMs) return;
    progress.sentAtMs = nowMs();
    progress.sent.clear();
    const { shardId, storeId, epoch, range } = record;
    const orders: Order[] =
      range === undefined
        ? [{ storeId, command: state().migration.orderRecovery(record) }]
        : this.#listOrders(record, range, progress);
    if (orders.length === 0) save({ kind: 'endRecovery', shardId, version: epoch.version });
    for (const order of orders) {
      const commandId = newId();
      progress.sent.set(commandId, order);
      send(order.storeId, { commandId, command: order.command });
    }
  }

  /** Returns the next commands of a step, or none if it is over. */
  #listOrders(record: RecoveryRecord, range: RangeRecovery, progress: Progress): Order[] {
    const state = this.#options.state();
    const { shardId, epoch, term } = record;
    const { action, from, keyspaceId, parts } = range;
    const keyspace = state.keyspaces.get(keyspaceId);
    if (keyspace === undefined || progress.isOutdated) return [];
    const remaining = range.discards.filter(
      ({ storeId, replicaId }) => !progress.discardedIds.has(replicaId) && !state.wasRemoved(storeId),
    );
    const discards = remaining.map(({ storeId, ...value }): Order => ({
      storeId,
      command: { $case: 'discardReplica', value },
    }));
    const reported = parts.map((part) => state.shards.at(keyspaceId, toKeySpan(part).startKey));
    if (reported.every((shard) => shard !== undefined && shard.epoch.version >= epoch.version)) return discards;

    // A forked member may be the leader, or all that keeps a displaced shard from its majority.
    const rivals = discards.filter((_, at) => remaining[at]?.shardId !== shardId);
    const nextDiscards = rivals.length > 0 ? rivals : discards;
    if (action.kind === 'renew') {
      if (rivals.length < discards.length) return nextDiscards;
      const { startsTimeline } = action;
      const value = { shardId, version: from.epoch.version, newEpoch: epoch, marks: parts[0]?.marks, startsTimeline };
      // Placement may reject the reports of this shard, and then does not know its leader.
      const recorded = state.shards.get(shardId)?.replicas.map(({ storeId }) => storeId) ?? [];
      return [...new Set([...action.storeIds, ...recorded])]
        .filter((storeId) => !progress.absentStoreIds.has(storeId) && !state.wasRemoved(storeId))
        .map((storeId) => ({ storeId, command: { $case: 'renewShard', value } }));
    }
    if (state.wasRemoved(record.storeId)) return [];
    if (discards.length > 0) return nextDiscards;
    const value = {
      ...from,
      parts: listParts(record, range, keyspace.partitioning),
      term,
      isDisplaced: action.isDisplaced,
      isRemnant: action.isRemnant,
      retainMs: range.retainMs,
    };
    return [{ storeId: record.storeId, command: { $case: 'restartReplica', value } }];
  }
}
