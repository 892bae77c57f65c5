import { z } from 'zod';
import { UsageError } from './workload.js';
import { showFigure, showSpread, spreadOf } from './report.js';

/** The fields of a workload's JSON report that a page uses. */
export const result = z.object({
  machine: z.string(),
  commit: z.string(),
  date: z.string(),
  load: z.object({ before: z.number() }),
  command: z.string(),
  groups: z.record(z.string(), z.array(z.record(z.string(), z.number().nullable()))),
});
export type Result = z.infer<typeof result>;

const notRun = 'not run';

/**
 * Fills in a page template. Each `{{...}}` is a placeholder for a measurement. Its fields are separated by
 * semicolons, and `*` in a group name matches any text:
 *
 *     {{machine}} {{commit}} {{date}} {{load}}       where and when the results were measured
 *     {{peer}}                                       the system used for comparison, with its version
 *     {{command; RUN}}                               the command line of a run
 *     {{RUN; GROUP; FIGURE}}                         median and range
 *     {{ratio; RUN; GROUP; OTHER GROUP; FIGURE}}     median of the per-run ratios
 *     {{goal; RUN; GROUP; FIGURE; at least 5}}       median, and whether it meets the goal (or "at most")
 *
 * A missing result is shown as "not run".
 * @throws UsageError if the results come from more than one commit or machine
 */
export function fillPage(template: string, results: ReadonlyMap<string, Result>): string {
  const all = [...results.values()];
  const one = (name: 'machine' | 'commit'): string => {
    const values = [...new Set(all.map((run) => run[name]))];
    if (values.length > 1) {
      throw new UsageError(`the results are of more than one ${name}: ${values.join('; ')}; measure all again`);
    }
    return values[0] ?? notRun;
  };
  const facts: Readonly<Record<string, () => string>> = {
    machine: () => one('machine'),
    commit: () => one('commit'),
    date: () =>
      all
        .map(({ date }) => date.slice(0, 10))
        .sort()
        .at(-1) ?? notRun,
    load: () => (all.length === 0 ? notRun : showSpread(spreadOf(all.map(({ load }) => load.before)), 1)),
    peer: () => {
      const group = all.flatMap(({ groups }) => Object.keys(groups)).find((name) => name.startsWith('etcd'));
      return group?.split(',')[0] ?? 'etcd';
    },
  };
  return template.replace(/\{\{([^}]+)\}\}/g, (_, text: string) => {
    const fields = text.split(';').map((field) => field.trim());
    return facts[fields[0] ?? '']?.() ?? cell(fields, results);
  });
}

function cell(fields: readonly string[], results: ReadonlyMap<string, Result>): string {
  const [kind = '', ...rest] = fields;
  if (kind === 'command') return results.get(rest[0] ?? '')?.command ?? notRun;
  const [run = '', group = '', ...more] = kind === 'ratio' || kind === 'goal' ? rest : fields;
  const valuesOf = (name: string, figure = ''): number[] =>
    runsOf(results.get(run), name).map((figures) => figures[figure] ?? NaN);
  if (kind === 'ratio') {
    const [other = '', figure] = more;
    const others = valuesOf(other, figure);
    return shown(valuesOf(group, figure).map((value, i) => value / (others[i] ?? NaN)));
  }
  const values = valuesOf(group, more[0]);
  return kind === 'goal' ? judged(spreadOf(values).median, values.length, more[1] ?? '') : shown(values);
}

function runsOf(run: Result | undefined, group: string): Result['groups'][string] {
  const [start = '', end = ''] = group.split('*');
  const name = Object.keys(run?.groups ?? {}).find((key) =>
    group.includes('*') ? key.startsWith(start) && key.endsWith(end) : key === group,
  );
  return run?.groups[name ?? ''] ?? [];
}

function shown(values: readonly number[]): string {
  if (values.length === 0 || values.some(Number.isNaN)) return notRun;
  const { min, median, max } = spreadOf(values);
  return values.length === 1 ? showFigure(median) : `${showFigure(median)} (${showFigure(min)} to ${showFigure(max)})`;
}

function judged(value: number, runs: number, goal: string): string {
  const [, bound, number] = /^at (least|most) ([\d.]+)$/.exec(goal) ?? [];
  if (number === undefined) throw new Error(`a goal is "at least" or "at most" a number, not "${goal}"`);
  if (runs === 0 || Number.isNaN(value)) return notRun;
  const met = bound === 'least' ? value >= Number(number) : value <= Number(number);
  return `${showFigure(value)}, ${met ? 'met' : '**missed**'}`;
}
