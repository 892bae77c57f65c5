import type { RequestPhases } from '../gen/skerry/v1/activity.js';

/** The phases that make up the time of a request in a store. activity.proto describes them. */
export const phaseNames = ['queue', 'lockWait', 'commit', 'apply', 'engine'] as const;
export type RequestPhase = (typeof phaseNames)[number];

export const noPhases: RequestPhases = { queueUs: 0, lockWaitUs: 0, commitUs: 0, syncUs: 0, applyUs: 0, engineUs: 0 };

export function sumPhasesUs({ queueUs, lockWaitUs, commitUs, applyUs, engineUs }: RequestPhases): number {
  return queueUs + lockWaitUs + commitUs + applyUs + engineUs;
}

export function findLongestPhase(phases: RequestPhases): RequestPhase {
  return phaseNames.reduce((longest, phase) => (phases[`${phase}Us`] > phases[`${longest}Us`] ? phase : longest));
}

/** Converts the phases to milliseconds, for logs and for display. */
export function phasesInMs(phases: RequestPhases): Record<`${RequestPhase | 'sync' | 'total'}Ms`, number> {
  return {
    totalMs: sumPhasesUs(phases) / 1_000,
    queueMs: phases.queueUs / 1_000,
    lockWaitMs: phases.lockWaitUs / 1_000,
    commitMs: phases.commitUs / 1_000,
    syncMs: phases.syncUs / 1_000,
    applyMs: phases.applyUs / 1_000,
    engineMs: phases.engineUs / 1_000,
  };
}
