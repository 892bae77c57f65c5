import { Lineage } from '../../src/gen/skerry/v1/meta.js';
import type { Ancestry } from '../../src/model/ancestry.js';

/** An ancestry whose last run has just begun. A run with a higher id started later. */
export function ancestryOf(...runs: (readonly [runId: number, startSequence: number])[]): Ancestry {
  return Lineage.create({
    logId: 'log',
    runs: runs.map(([runId, startSequence]) => ({ runId, startSequence, startedAtMs: runId })),
    sequence: runs.at(-1)?.[1] ?? 0,
  });
}
