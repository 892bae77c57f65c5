import { type ClusterVersion, keylessHistoryVersion } from '../../src/model/cluster_version.js';
import { serverIsBusy } from '../../src/model/wire_errors.js';
import { overridesMax } from '../limits.js';
import { rejectPrecondition, TypedFailure } from '../typed_failure.js';
import type { PlacementCommand } from './commands.js';
import { subtractSpan, toHexSpan } from './hex_spans.js';
import type { KeyspaceTable } from './keyspace_table.js';
import type { OperatorRecord, OperatorRecords } from './operator_records.js';
import type { OverrideTable } from './override_table.js';
import type { ShardRecords } from './record_table.js';
import type { ShardTable } from './shard_table.js';
import type { StateChanges } from './state_changes.js';
import type { DesiredReplicas, KeyspaceSpan, OverrideSpan, ShardTarget } from './state_records.js';

/** The retry delay when too many operators are recorded. Operators finish within minutes. */
const operatorsBusyRetryMs = 10_000;

/** The parts of ClusterState that these commands use. */
interface OverrideState {
  readonly keyspaces: KeyspaceTable;
  readonly shards: ShardTable;
  readonly overrides: OverrideTable;
  readonly targets: ShardRecords<ShardTarget>;
  readonly operators: OperatorRecords;
  readonly clusterVersion: ClusterVersion;
  readonly usesOverrides: boolean;
  wasRemoved(storeId: number): boolean;
}

/** Applies the commands that change overrides, and records the operators that set and restore them. */
export class OverrideCommands {
  readonly #state: OverrideState;
  readonly #changes: () => StateChanges;
  readonly #nextOverrideId: () => number;

  constructor(state: OverrideState, changes: () => StateChanges, nextOverrideId: () => number) {
    this.#state = state;
    this.#changes = changes;
    this.#nextOverrideId = nextOverrideId;
  }

  /** Converts all shard targets to overrides, if the cluster version has overrides. */
  convertTargets(): void {
    if (!this.#state.usesOverrides) return;
    // Members that loaded their rows at different times must assign the same ids.
    for (const target of [...this.#state.targets.all()].sort((a, b) => a.shardId - b.shardId)) {
      this.#state.targets.delete(target.shardId);
      this.#changes().targets.add(target.shardId);
      this.#putTarget(target.shardId, target);
    }
  }

  /** From rangePolicyVersion, only commands and operators from before its activation still have targets. */
  #putTarget(shardId: number, { voters, learnerStoreIds }: DesiredReplicas): void {
    const shard = this.#state.shards.get(shardId);
    if (shard === undefined) return;
    if (!this.#state.usesOverrides) {
      if (voters === 0) this.#state.targets.delete(shardId);
      else this.#state.targets.put({ shardId, voters, learnerStoreIds });
      this.#changes().targets.add(shardId);
      return;
    }
    const span = { keyspaceId: shard.keyspaceId, ...toHexSpan(shard) };
    // A target has a number of voters even if only a learner was requested.
    const isUsual = voters === this.#state.keyspaces.get(shard.keyspaceId)?.replicaCount;
    const learners = learnerStoreIds.filter((storeId) => !this.#state.wasRemoved(storeId)).sort((a, b) => a - b);
    this.putOverrides(span, [{ ...span, voters: isUsual ? 0 : voters, learnerStoreIds: [...new Set(learners)] }]);
  }

  putOverrides(span: KeyspaceSpan, parts: readonly OverrideSpan[]): void {
    const changed = this.#state.overrides.replace(span, parts, this.#nextOverrideId);
    for (const overrideId of changed) this.#changes().overrides.add(overrideId);
    if (changed.length > 0) this.#changes().ruleSpans.push(span);
  }

  removeOverrides(span: KeyspaceSpan): number {
    const count = this.#state.overrides.overlapping(span.keyspaceId, span).length;
    this.putOverrides(span, []);
    // An operator that fails later must not restore the removed overrides.
    for (const record of this.#state.operators.running()) {
      const before = record.overridesBefore;
      if (before?.keyspaceId !== span.keyspaceId) continue;
      const parts = before.parts.flatMap((part) => subtractSpan(part, span));
      this.#state.operators.update({ ...record, overridesBefore: { ...before, parts } });
      this.#changes().operators.add(record.operatorId);
    }
    return count;
  }

  /** A store that was removed can never have a learner again. */
  forgetLearnersOn(storeId: number): void {
    const affected = [...this.#state.overrides.all()].filter(({ learnerStoreIds }) =>
      learnerStoreIds.includes(storeId),
    );
    for (const { keyspaceId, start, end } of affected.sort((a, b) => a.overrideId - b.overrideId)) {
      const span = { keyspaceId, start, end };
      this.putOverrides(span, this.#state.overrides.preview({ ...span, removeLearnerOn: storeId }));
    }
  }

  startOperator({ operator, target, override }: Extract<PlacementCommand, { kind: 'startOperator' }>): number {
    const { operatorId, shardId } = operator;
    this.#state.shards.find(shardId);
    if (this.#state.operators.isFull) throw new TypedFailure(serverIsBusy('placement.operators', operatorsBusyRetryMs));
    if (override !== undefined) {
      const { keyspaceId, start, end } = override;
      const parts = this.#state.overrides.within(override);
      if (this.#state.overrides.size >= overridesMax && parts.length === 0) {
        const remedy = 'use ranges in the policy, and remove overrides with skerry keyspace overrides remove';
        rejectPrecondition('TOO_MANY_OVERRIDES', `a cluster can have at most ${overridesMax} overrides: ${remedy}`);
      }
      const isNew = this.#state.operators.update({ ...operator, overridesBefore: { keyspaceId, start, end, parts } });
      if (isNew) this.putOverrides(override, this.#state.overrides.preview(override));
    } else {
      const before = this.#state.targets.get(shardId) ?? this.#findOverrideOf(shardId);
      const targetBefore = { voters: before?.voters ?? 0, learnerStoreIds: before?.learnerStoreIds ?? [] };
      const isNew = this.#state.operators.update(target === null ? operator : { ...operator, targetBefore });
      if (isNew && target !== null) this.#putTarget(shardId, target);
    }
    this.#changes().operators.add(operatorId);
    return operatorId;
  }

  /** Erases the keys of the operators that finished below keylessHistoryVersion. */
  eraseHistoryKeys(): void {
    for (const { operatorId } of this.#state.operators.ended()) {
      this.#state.operators.eraseKeys(operatorId);
      this.#changes().operators.add(operatorId);
    }
  }

  #findOverrideOf(shardId: number): DesiredReplicas | undefined {
    const shard = this.#state.shards.find(shardId);
    return this.#state.overrides.overlapping(shard.keyspaceId, toHexSpan(shard))[0];
  }

  /** Returns whether the record was accepted. A record that arrives after the operator's end is ignored. */
  recordOperator(record: OperatorRecord): boolean {
    const { operatorId, shardId } = record;
    const running = this.#state.operators.isRunning(operatorId) ? this.#state.operators.get(operatorId) : undefined;
    const { targetBefore, overridesBefore } = running ?? {};
    if (record.endedAtWallMs === 0) {
      const undo = { ...(targetBefore && { targetBefore }), ...(overridesBefore && { overridesBefore }) };
      const taken = this.#state.operators.update({ ...record, ...undo });
      if (taken) this.#changes().operators.add(operatorId);
      return taken;
    }
    const dropped = this.#state.operators.end(record);
    if (dropped === false) return false;
    if (this.#state.clusterVersion.active >= keylessHistoryVersion) this.#state.operators.eraseKeys(operatorId);
    for (const id of [operatorId, ...dropped]) this.#changes().operators.add(id);
    if (record.state === 'success') return true;
    if (targetBefore !== undefined) this.#putTarget(shardId, targetBefore);
    if (overridesBefore !== undefined && this.#state.keyspaces.get(overridesBefore.keyspaceId) !== undefined)
      this.putOverrides(overridesBefore, overridesBefore.parts);
    return true;
  }
}
