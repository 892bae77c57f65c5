import type { OwnLineage, Run } from '../../../gen/skerry/v1/meta.js';
import { ancestryRunsMax } from '../../../model/ancestry.js';

/*
 * A run is isolated until another server has accepted it, and the directory has recorded that.
 *
 * An ancestry has a limited length. A witness that knows none of its runs compares its record with the start
 * of the oldest one. The log of a copy grows in isolation too, so restarts could move that start past the
 * record. Two rules keep it where the last accepted run ended:
 *
 * - When an isolated run is dropped, its successor inherits its start.
 * - Isolated runs report no position beyond that start, so that no witness takes the original for a copy.
 *
 * That needs no anchor. Isolated runs do not displace accepted ones
 * either, which stay as links. A witness that admits a copy after a crash loop thus learns where it forked, and
 * can still recognize the original.
 */

type OwnRuns = Pick<OwnLineage, 'runs' | 'isolated' | 'earlier'>;

function isIsolated({ isolated }: OwnRuns, { runId }: Run): boolean {
  return isolated?.runIds.includes(runId) === true;
}

/** Appends a run, which begins as an isolated one. */
export function appendRun(own: OwnRuns, run: Run): OwnRuns {
  const runs = [...own.runs, run].slice(-ancestryRunsMax);
  const [dropped, oldest] = [own.runs.at(-ancestryRunsMax), runs[0]];
  if (dropped !== undefined && oldest !== undefined && isIsolated(own, dropped))
    runs[0] = { ...oldest, startSequence: Math.min(dropped.startSequence, oldest.startSequence) };
  const runIds = runs.filter((one) => one === run || isIsolated(own, one)).map(({ runId }) => runId);
  const links = [...(own.earlier?.links ?? [])];
  if (dropped !== undefined && !isIsolated(own, dropped)) links.push({ runId: dropped.runId, successor: oldest });
  // The links make up for the isolated runs, so that the number of accepted runs stays the same.
  return { runs, isolated: { runIds }, earlier: { links: links.slice(-runIds.length) } };
}

export function acceptLastRun({ runs, isolated }: OwnRuns): Pick<OwnRuns, 'isolated'> {
  return { isolated: { runIds: isolated?.runIds.filter((runId) => runId !== runs.at(-1)?.runId) ?? [] } };
}

/** Returns the position at which the present isolation began, or Infinity if the last run was accepted. */
export function findIsolationStart(own: OwnRuns): number {
  const isolatedRuns = own.runs.slice(own.runs.findLastIndex((run) => !isIsolated(own, run)) + 1);
  return Math.min(...isolatedRuns.map(({ startSequence }) => startSequence));
}
