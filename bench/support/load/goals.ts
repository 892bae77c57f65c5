import { formatTable, type Report, showSpread } from '../report.js';
import { countFailedCalls, rate } from './rounds.js';

/** A lower bound for the ratio of the rates of two cases that were measured in the same rounds. */
export interface Goal {
  readonly of: string;
  /** The name of the other case, or the option that is needed to measure it. */
  readonly to: string | { readonly needs: string };
  readonly atLeast: number;
}

/** Formats a table of goals. A goal is met if the median ratio reaches it and no call of its case failed. */
export function formatGoals(report: Report, goals: readonly Goal[]): string {
  const rows = goals.map(({ of, to, atLeast }) => {
    const failed = countFailedCalls(report, of);
    if (typeof to !== 'string') return [of, '', '', String(atLeast), String(failed), `not measured: needs ${to.needs}`];
    const ratio = report.ratio(of, to, rate);
    const isMet = ratio.median >= atLeast && failed === 0;
    return [of, to, showSpread(ratio, 2), String(atLeast), String(failed), isMet ? 'met' : 'MISSED'];
  });
  return formatTable([['rate of', 'relative to', 'ratio', 'goal', 'failed calls', 'result'], ...rows]);
}
