import { type OperatorRecord, operatorRecordFormat } from '../state/operator_records.js';
import { isFinished, newOperator, type Operator, type OperatorSource, type OperatorState } from './operator.js';
import { isKnownStep, type Step, type StepOf } from './step.js';

/** Simultaneous readings of both clocks. Operators use monotonic time, and their records use wall time. */
export interface Clocks {
  readonly nowMs: number;
  readonly wallMs: number;
}

/** Converts an operator to its log record. JSON has no byte type, so a split key is encoded in hex. */
export function toRecord(operator: Operator, { nowMs, wallMs }: Clocks): OperatorRecord {
  const { operatorId, plan, currentStep, rollback, state, reason, createdAtMs, finishedAtMs } = operator;
  const atWall = (ms: number): number => Math.max(1, Math.round(wallMs - (nowMs - ms)));
  return {
    format: operatorRecordFormat,
    operatorId,
    shardId: plan.shardId,
    kind: plan.kind,
    source: plan.source,
    planReason: plan.reason,
    ...(plan.user !== undefined && { user: plan.user }),
    steps: plan.steps.map((step) =>
      step.kind === 'splitShard' ? { ...step, splitKey: step.splitKey.toString('hex') } : step,
    ),
    currentStep,
    state,
    reason,
    createdAtWallMs: atWall(createdAtMs),
    endedAtWallMs: isFinished(operator) ? atWall(finishedAtMs) : 0,
    ...(rollback === null || isFinished(operator) ? {} : { takingBack: rollback }),
    ...(!operator.lacksWaivers && !isFinished(operator) && { waivers: operator.waivers }),
  };
}

/** Restores an operator from its record. Returns null if this version does not know its format or a step. */
export function fromRecord(record: OperatorRecord, { nowMs, wallMs }: Clocks): Operator | null {
  const steps = record.steps.flatMap((step) => fromStep(step) ?? []);
  if (record.format > operatorRecordFormat || steps.length !== record.steps.length) return null;
  // The wall clocks of two members may differ, so clamp times that lie in the future.
  const since = (atWallMs: number): number => nowMs - Math.max(0, wallMs - atWallMs);
  const { shardId, kind, user } = record;
  const plan = {
    shardId,
    kind,
    source: record.source as OperatorSource,
    steps,
    reason: record.planReason,
    ...(user !== undefined && { user }),
  };
  return {
    ...newOperator(record.operatorId, plan, nowMs),
    createdAtMs: since(record.createdAtWallMs),
    state: record.state as OperatorState,
    currentStep: record.currentStep,
    // An earlier leader may have sent it.
    mayHaveSent: true,
    rollback: record.takingBack ?? null,
    waivers: record.waivers ?? [],
    lacksWaivers: record.waivers === undefined,
    finishedAtMs: record.endedAtWallMs === 0 ? 0 : since(record.endedAtWallMs),
    reason: record.reason,
  };
}

/** Returns null for a kind of step that a later version added. */
function fromStep(step: unknown): Step | null {
  const known = step as Step | (Omit<StepOf<'splitShard'>, 'splitKey'> & { splitKey: string });
  if (!isKnownStep(known)) return null;
  if (known.kind !== 'splitShard') return known;
  const { splitKey } = known;
  return { ...known, splitKey: typeof splitKey === 'string' ? Buffer.from(splitKey, 'hex') : splitKey };
}
