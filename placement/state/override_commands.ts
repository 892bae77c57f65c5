import { serverIsBusy } from '../../src/model/wire_errors.js';
import { overridesMax } from '../limits.js';
import { rejectPrecondition, TypedFailure } from '../typed_failure.js';
import type { PlacementCommand } from './commands.js';
import { subtractSpan } from './hex_spans.js';
import type { OperatorRecord } from './operator_records.js';
import type { StateChanges } from './state_changes.js';
import type { KeyspaceSpan, OverrideSpan } from './state_records.js';
import type { StateEditor, StateTables } from './apply_rules.js';

/** The retry delay when too many operators are recorded. Operators finish within minutes. */
const operatorsBusyRetryMs = 10_000;

/** Applies the commands that change overrides, and records the operators that set and restore them. */
export class OverrideCommands {
  readonly #editor: StateEditor;
  readonly #state: StateTables;
  readonly #changes: () => StateChanges;
  readonly #nextOverrideId: () => number;

  constructor(editor: StateEditor, nextOverrideId: () => number) {
    this.#editor = editor;
    this.#state = editor.state;
    this.#changes = editor.changes;
    this.#nextOverrideId = nextOverrideId;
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
    } else if (target === null) this.#state.operators.update(operator);
    else this.#state.migration.startWithTarget(this.#editor, operator, target);
    this.#changes().operators.add(operatorId);
    return operatorId;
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
    const { migration, operators } = this.#state;
    migration.selectRules(this.#state).eraseOperatorKeys(operators, operatorId);
    for (const id of [operatorId, ...dropped]) this.#changes().operators.add(id);
    if (record.state === 'success') return true;
    if (targetBefore !== undefined) migration.putTarget(this.#editor, shardId, targetBefore);
    if (overridesBefore !== undefined && this.#state.keyspaces.get(overridesBefore.keyspaceId) !== undefined)
      this.putOverrides(overridesBefore, overridesBefore.parts);
    return true;
  }
}
