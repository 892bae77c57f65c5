import { LogQueue, type LogQueueOptions } from '../leader/log_queue.js';
import { journalBacklogMax, recordsPerCommandMax } from '../limits.js';
import type { OperatorRecord } from '../state/operator_records.js';
import { computePlanEffect, isFinished, type Operator } from './operator.js';
import { type Clocks, toRecord } from './operator_record.js';

/** True for what the next leader must continue: what a person requested or cancelled, or what copies data. */
export function outlivesLeader({ plan, takingBack }: Operator): boolean {
  return plan.source === 'admin' || takingBack !== null || computePlanEffect(plan).adds.length > 0;
}

interface Noted {
  readonly record: OperatorRecord;
  readonly outlivesLeader: boolean;
}

/**
 * Writes operators to the log: each completed step of those that outlive a leader, and every end, for the
 * history. A step that is not recorded does no harm: a new leader skips what is done.
 */
export class OperatorJournal extends LogQueue<Noted> {
  private readonly clocks: () => Clocks;

  constructor(given: Pick<LogQueueOptions<never>, 'propose' | 'failed'>, clocks: () => Clocks) {
    super({
      ...given,
      commandOf: (noted) => ({ kind: 'recordOperators', operators: noted.map(({ record }) => record) }),
      itemsPerCommandMax: recordsPerCommandMax,
      backlogMax: journalBacklogMax,
      // If an operator was recorded as running, its end must be recorded, too.
      mayBeLeftOut: (noted) => !noted.outlivesLeader,
    });
    this.clocks = clocks;
  }

  /** The operator was made, has completed a step, or has ended. */
  note(operator: Operator): void {
    const isNeeded = outlivesLeader(operator);
    if (!isNeeded && !isFinished(operator)) return;
    this.add(operator.operatorId, { record: toRecord(operator, this.clocks()), outlivesLeader: isNeeded });
  }
}
