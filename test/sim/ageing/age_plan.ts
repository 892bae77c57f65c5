import { Prng } from '../../../src/base/prng.js';
import type { Instruments } from './instruments.js';
import { drawStarts } from './old_counters.js';
import { drawLimits } from './small_limits.js';

/** The part of a plan that makes a cluster old. */
export interface AgePlan extends Instruments {
  /** The wall time at the start of the run, if it is not the default. */
  readonly wallOriginMs?: number | undefined;
  /** The probability per step that the whole cluster pauses, and that a store leaves for a long time. */
  readonly pauseRate: number;
  readonly absenceRate: number;
  readonly hasShortLivedClients: boolean;
  readonly hasMassExpiry: boolean;
  readonly dropsKeyspaces: boolean;
  readonly hasQueues: boolean;
  readonly hasLeases: boolean;
  readonly usesGateway: boolean;
  /** Whether health is monitored, and the run ends with the audit. */
  readonly isAudited: boolean;
}

export const young: AgePlan = {
  seed: 1,
  limits: {},
  starts: {},
  pauseRate: 0,
  absenceRate: 0,
  hasShortLivedClients: false,
  hasMassExpiry: false,
  dropsKeyspaces: false,
  hasQueues: false,
  hasLeases: false,
  usesGateway: false,
  isAudited: false,
};

/** The audit recognizes the id of a shard among other numbers only if it is large. */
const largeIds = { placementIds: 7_000_000 };

/** Unix time passes 2^31 seconds ten seconds into such a run. */
const before2038Ms = (2 ** 31 - 10) * 1_000;

export function drawAge(seed: number): AgePlan {
  const prng = new Prng(seed * 1_812_433_253 + 85);
  const hasShortLivedClients = prng.chance(0.3);
  const sessions = hasShortLivedClients && prng.chance(0.7) ? { shardSessionsMax: prng.int(4, 8) } : {};
  return {
    seed: prng.nextU32(),
    wallOriginMs: prng.chance(0.2) ? before2038Ms : undefined,
    pauseRate: prng.chance(0.4) ? 0.006 : 0,
    absenceRate: prng.chance(0.4) ? 0.02 : 0,
    hasShortLivedClients,
    hasMassExpiry: prng.chance(0.2),
    dropsKeyspaces: prng.chance(0.3),
    hasQueues: prng.chance(0.25),
    hasLeases: prng.chance(0.2),
    usesGateway: prng.chance(0.25),
    isAudited: true,
    // Each table has its own random source, so that a new row changes nothing else.
    limits: { ...drawLimits(new Prng(prng.nextU32())), ...sessions },
    starts: { ...largeIds, ...drawStarts(new Prng(prng.nextU32())) },
  };
}

/** Removes limits and starts by name, to find out which of them a failure needs. `all` removes every one. */
export function withoutInstruments(plan: AgePlan, names: readonly string[]): AgePlan {
  const keep = (values: Instruments['limits']): Instruments['limits'] =>
    Object.fromEntries(Object.entries(values).filter(([name]) => !names.includes(name) && !names.includes('all')));
  return { ...plan, limits: keep(plan.limits), starts: { ...largeIds, ...keep(plan.starts) } };
}
