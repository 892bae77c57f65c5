import { assert } from '../../src/base/assert.js';
import { operatorHistoryMax, recordedOperatorsMax } from '../limits.js';
import type { DesiredReplicas, KeyspaceSpan, OverrideSpan } from './state_records.js';

/** The current format of a record. A later format may have steps that this version does not know. */
export const operatorRecordFormat = 1;

/**
 * An operator as recorded in the log for the next leader. See operators/operator_record.ts for the
 * conversion. Times come from the wall clock of the leader that wrote the record. They are used for display,
 * and for cooldowns that outlive a leader.
 */
export interface OperatorRecord {
  readonly format: number;
  readonly operatorId: number;
  readonly shardId: number;
  readonly kind: string;
  readonly source: string;
  /** Why the operator was created. */
  readonly planReason: string;
  /** The administrator who requested the operator. */
  readonly user?: string;
  readonly steps: readonly unknown[];
  readonly currentStep: number;
  readonly state: string;
  /** Why the operator was created or, once it has finished, why it finished. */
  readonly reason: string;
  readonly createdAtWallMs: number;
  /** When the operator finished, or 0 while it is running. */
  readonly endedAtWallMs: number;
  /** The objections that do not end the operator (operators/objections.ts). */
  readonly waivers?: readonly string[];
  /** Set during a rollback, with the operator's final state. */
  readonly takingBack?: { readonly to: 'canceled' | 'timeout'; readonly why: string };
  /** The shard target to restore if the operator fails. Only src/migration sets it. */
  readonly targetBefore?: DesiredReplicas;
  /** The keys whose overrides the operator has changed, and what to restore if it fails. */
  readonly overridesBefore?: (KeyspaceSpan & { readonly parts: readonly OverrideSpan[] }) | undefined;
}

/** The running and the most recently finished operators, both bounded. A finished operator never runs again. */
export class OperatorRecords {
  readonly #runningById = new Map<number, OperatorRecord>();
  readonly #endedById = new Map<number, OperatorRecord>();

  get isFull(): boolean {
    return this.#runningById.size >= recordedOperatorsMax;
  }

  get(operatorId: number): OperatorRecord | undefined {
    return this.#runningById.get(operatorId) ?? this.#endedById.get(operatorId);
  }

  isRunning(operatorId: number): boolean {
    return this.#runningById.has(operatorId);
  }

  /** Returns the running operators in id order, which is their order of creation. */
  running(): OperatorRecord[] {
    return byId(this.#runningById);
  }

  ended(): OperatorRecord[] {
    return byId(this.#endedById);
  }

  /** Records a running operator. Returns false if it has already finished or the table is full. */
  update(record: OperatorRecord): boolean {
    assert(record.endedAtWallMs === 0, 'a finished operator is added to the history');
    if (this.#endedById.has(record.operatorId)) return false;
    if (!this.#runningById.has(record.operatorId) && this.isFull) return false;
    this.#runningById.set(record.operatorId, record);
    return true;
  }

  /** Records an operator's end. Returns the ids evicted from the history, or false if it was already recorded. */
  end(record: OperatorRecord): readonly number[] | false {
    if (this.#endedById.has(record.operatorId)) return false;
    this.#runningById.delete(record.operatorId);
    this.#endedById.set(record.operatorId, record);
    const dropped: number[] = [];
    while (this.#endedById.size > operatorHistoryMax) {
      // Evict the lowest id rather than the first inserted. Rows are loaded in id order, so only this rule
      // makes every member evict the same record.
      const oldest = Math.min(...this.#endedById.keys());
      this.#endedById.delete(oldest);
      dropped.push(oldest);
    }
    return dropped;
  }

  /** Removes the keys from the record of a finished operator. The history can outlive its keyspace by any time. */
  eraseKeys(operatorId: number): void {
    const record = this.#endedById.get(operatorId);
    if (record === undefined) return;
    this.#endedById.set(operatorId, { ...record, steps: record.steps.map(eraseSplitKey), overridesBefore: undefined });
  }

  /** Loads a row. */
  put(record: OperatorRecord): void {
    (record.endedAtWallMs === 0 ? this.#runningById : this.#endedById).set(record.operatorId, record);
  }
}

/** One byte remains, because an empty key would describe the step as a split near the middle. */
function eraseSplitKey(step: unknown): unknown {
  const fields = step as { readonly splitKey?: unknown };
  return fields.splitKey === undefined || fields.splitKey === '' ? step : { ...fields, splitKey: '00' };
}

function byId(records: ReadonlyMap<number, OperatorRecord>): OperatorRecord[] {
  return [...records.values()].sort((a, b) => a.operatorId - b.operatorId);
}
