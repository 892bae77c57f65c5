import { assert } from '../../src/base/assert.js';
import type { Operation, Verdict } from './history.js';
import { operationsByKey } from './history.js';
import { statesPerKeyMax } from './limits.js';
import { checkKey } from './wgl.js';
import { checkZones, zonesApply } from './zones.js';

/*
 * The entry point of the linearizability checker for key-value histories.
 *
 *   history.ts         defines and records histories
 *   check_history.ts   runs every applicable checker on every key
 *   wgl.ts             the general search, which supports all operations but may be inconclusive
 *   register_steps.ts  models operations by their precondition and their effect
 *   open_writes.ts     handles writes with an unknown outcome
 *   zones.ts           a fast, exact check for histories of gets and sets of distinct values
 *   limits.ts          limits of the search and of its reports
 */

export interface HistoryCheck {
  /** The first violation, else the first "unknown", else ok. */
  readonly verdict: Verdict;
  readonly keys: number;
  readonly operations: number;
  /** Keys that the zone check decided. */
  readonly keysByZones: number;
  /** Configurations that the search visited, over all keys. */
  readonly states: number;
}

/** Checks all keys deterministically. Throws AssertionError if the checkers contradict each other. */
export function checkHistory(history: readonly Operation[], statesMax = statesPerKeyMax): HistoryCheck {
  const byKey = operationsByKey(history);
  let verdict: Verdict = { kind: 'ok' };
  let [keysByZones, states] = [0, 0];
  for (const [key, operations] of byKey) {
    const search = checkKey(key, operations, statesMax);
    states += search.states;
    let judged = search.verdict;
    if (zonesApply(operations)) {
      keysByZones++;
      const zones = checkZones(key, operations);
      assert(
        judged.kind === 'unknown' || judged.kind === zones.kind,
        () => `key ${key}: the search says ${search.verdict.kind}, the zones say ${zones.kind}`,
      );
      // The zone check is exact, so its verdict stands even if the search was inconclusive.
      judged = zones;
    }
    if (rank[judged.kind] > rank[verdict.kind]) verdict = judged;
  }
  return { verdict, keys: byKey.size, operations: history.length, keysByZones, states };
}

const rank: Readonly<Record<Verdict['kind'], number>> = { ok: 0, unknown: 1, violation: 2 };
