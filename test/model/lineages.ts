import { Lineage } from '../../src/gen/skerry/v1/meta.js';

/** A lineage whose last run has just begun. A run with a higher id started later. */
export function lineageOf(...runs: (readonly [runId: number, startSequence: number])[]): Lineage {
  return Lineage.create({
    logId: 'log',
    runs: runs.map(([runId, startSequence]) => ({ runId, startSequence, startedAtMs: runId })),
    sequence: runs.at(-1)?.[1] ?? 0,
  });
}
