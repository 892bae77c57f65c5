import { createHash } from 'node:crypto';
import type { DisasterResult } from './disaster_run.js';

/** Converts a result to the simulator's Outcome. Checked writes count as answered, and steps as faults. */
export function toOutcome(seed: number, { failure, plans, checkedWrites, cluster }: DisasterResult) {
  const unused = {
    open: 0,
    refused: 0,
    merged: 0,
    rolledBack: 0,
    served: 0,
    withoutMajority: 0,
    blockedByParent: 0,
    compared: 0,
    transactions: 0,
    placementRecoveries: 0,
  };
  const faults = plans.flatMap(({ shards }) => shards).length;
  return {
    seed,
    failure: failure === null ? null : ({ kind: 'crash', problem: failure } as const),
    hash: createHash('sha256').update(cluster.trace.join('\n')).digest('hex'),
    counts: {
      ...unused,
      answered: checkedWrites,
      faults,
      shards: cluster.listServing().length,
      virtualMs: cluster.clock.nowMs,
    },
    faults: new Map<never, number>(),
    codes: new Map<string, number>(),
    marks: new Set<string>(),
    scenarioMarks: new Set<string>(),
    trace: cluster.trace,
  };
}
