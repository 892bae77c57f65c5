import { LogQueue, type LogQueueOptions } from '../leader/log_queue.js';
import { journalBacklogMax, recordsPerCommandMax } from '../limits.js';
import type { OperatorRecord } from '../state/operator_records.js';
import { computePlanEffect, isFinished, type Operator } from './operator.js';
import { type Clocks, toRecord } from './operator_record.js';

/** Whether the next leader must resume the operator: an admin request, a rollback, or a data copy. */
export function outlivesLeader({ plan, rollback }: Operator): boolean {
  return plan.source === 'admin' || rollback !== null || computePlanEffect(plan).adds.length > 0;
}

interface JournalEntry {
  readonly record: OperatorRecord;
  readonly outlivesLeader: boolean;
}

/**
 * Writes operators to the log. It records each completed step of the operators that outlive a leader, and the
 * end of every operator for the history. A missing record of a step is harmless, because a new leader skips
 * completed steps.
 */
export class OperatorJournal extends LogQueue<JournalEntry> {
  readonly #clocks: () => Clocks;

  constructor(provided: Pick<LogQueueOptions<never>, 'propose' | 'failed'>, clocks: () => Clocks) {
    super({
      ...provided,
      toCommand: (entry) => ({ kind: 'recordOperators', operators: entry.map(({ record }) => record) }),
      itemsPerCommandMax: recordsPerCommandMax,
      backlogMax: journalBacklogMax,
      // If an operator was recorded as running, its end must be recorded, too.
      mayBeDropped: (entry) => !entry.outlivesLeader,
    });
    this.#clocks = clocks;
  }

  /** Called when the operator is created, completes a step, or finishes. */
  append(operator: Operator): void {
    const isNeeded = outlivesLeader(operator);
    if (!isNeeded && !isFinished(operator)) return;
    this.add(operator.operatorId, { record: toRecord(operator, this.#clocks()), outlivesLeader: isNeeded });
  }
}
