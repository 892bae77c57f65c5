import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { packageRoot, packageVersion } from '../../src/base/package_root.js';
import { UsageError } from './workload.js';
import { showFigure, computeSpread } from './report.js';

/** The fields of a workload's JSON report that a page uses. */
export const result = z.object({
  machine: z.string(),
  commit: z.string(),
  date: z.string(),
  command: z.string(),
  groups: z.record(z.string(), z.array(z.record(z.string(), z.number().nullable()))),
});
export type Result = z.infer<typeof result>;

/** Between releases, package.json still has the previous version, which lacks what is being measured. */
export function describeBuild(changelog: string): string {
  return `Skerry ${packageVersion}${/^## Unreleased$/m.test(changelog) ? ' with unreleased changes' : ''}`;
}
export const measuredBuild = describeBuild(readFileSync(join(packageRoot, 'CHANGELOG.md'), 'utf8'));

const notRun = 'not run';
const placeholder = /\{\{([^}]+)\}\}/g;

/**
 * Fills in a page template. Each `{{...}}` is a placeholder for a measurement. Its fields are separated by
 * semicolons, and `*` in a group name matches any text:
 *
 *     {{conditions}}                                 the build and the machine, as the end of a paragraph
 *     {{etcd}}, {{Valkey}}                           that system with its version
 *     {{command; RUN}}                               the command line of a run
 *     {{RUN; GROUP; FIGURE}}                         median and range
 *     {{median; RUN; GROUP; FIGURE}}                 median
 *     {{ratio; RUN; GROUP; OTHER GROUP; FIGURE}}     median and range of the per-run ratios
 *
 * A missing result is shown as "not run".
 * @throws UsageError if the results come from more than one machine, or those of one section from more than
 * one commit
 */
export function fillPage(template: string, results: ReadonlyMap<string, Result>): string {
  for (const section of splitSections(template)) {
    requireCommon(
      'commit',
      listRuns(section).flatMap((name) => results.get(name) ?? []),
    );
  }
  return template.replace(placeholder, (_, text: string) => fillPlaceholder(splitFields(text), results));
}

/**
 * Like fillPage(), but a section without any result keeps its text from `page`, or is left out if `page`
 * lacks it. A kept section names its build and its machine only if they differ from the introduction's.
 * @throws UsageError if a section has only some of its results
 */
export function updatePage(page: string, template: string, results: ReadonlyMap<string, Result>): string {
  const [oldIntroduction = '', ...oldSections] = splitSections(page);
  const [introduction = '', ...sections] = splitSections(template);
  const current = results.size === 0 ? parseConditions(oldIntroduction) : getConditions(results);
  const updateSection = (section: string): string => {
    const names = listRuns(section);
    const missing = names.filter((name) => !results.has(name));
    if (missing.length === 0) return fillPage(section, new Map([...results].filter(([name]) => names.includes(name))));
    const heading = section.slice(0, section.indexOf('\n') + 1);
    if (missing.length < names.length) {
      throw new UsageError(`"${heading.trim()}" needs all of its results; run with --measure ${missing.join()}`);
    }
    const old = oldSections.find((one) => one.startsWith(heading));
    if (old === undefined) return '';
    return heading + restateConditions(old.slice(heading.length), parseConditions(oldIntroduction), current);
  };
  return introduction.replace('{{conditions}}', describeConditions(current)) + sections.map(updateSection).join('');
}

interface Conditions {
  readonly build: string;
  /** Absent in a section that was measured on the machine of the introduction. */
  readonly machine: string | undefined;
}

function getConditions(results: ReadonlyMap<string, Result>): Conditions {
  return { build: measuredBuild, machine: requireCommon('machine', [...results.values()]) };
}

function describeConditions({ build, machine }: Conditions): string {
  return `measured with ${build}${machine === undefined ? '' : ` on ${machine}`}.`;
}

/** The inverse of describeConditions(). @throws UsageError if no paragraph of the text ends with them */
function parseConditions(text: string): Conditions {
  const unwrapped = text.replace(/(?<=.)\n(?=.)/g, ' ');
  const [, build, machine] = /measured with (.+?)(?: on (.+))?\.$/m.exec(unwrapped) ?? [];
  if (build === undefined) throw new UsageError('the page does not name its build; run with --measure all');
  return { build, machine };
}

/** Adapts the body of a kept section to an introduction that changes from `previous` to `current`. */
function restateConditions(body: string, previous: Conditions, current: Conditions): string {
  const note = /^\nThis section was measured (.+\n)+/.exec(body)?.[0] ?? '';
  const { build, machine = previous.machine } = note === '' ? previous : parseConditions(note);
  const text = body.slice(note.length);
  const isSameMachine = machine === current.machine;
  if (isSameMachine && build === current.build) return text;
  return `\nThis section was ${describeConditions({ build, machine: isSameMachine ? undefined : machine })}\n${text}`;
}

function splitSections(text: string): string[] {
  return text.split(/^(?=## )/m);
}

function listRuns(template: string): string[] {
  const names = Array.from(template.matchAll(placeholder), ([, text = '']) => runName(splitFields(text)));
  return [...new Set(names)].filter((name) => !['conditions', 'etcd', 'Valkey'].includes(name));
}

function splitFields(text: string): string[] {
  // The formatter may break a line within a placeholder.
  return text.split(';').map((field) => field.trim().replace(/\s+/g, ' '));
}

function runName([first = '', second = '']: readonly string[]): string {
  return ['command', 'median', 'ratio'].includes(first) ? second : first;
}

function fillPlaceholder(fields: readonly string[], results: ReadonlyMap<string, Result>): string {
  const run = results.get(runName(fields));
  const values = (group?: string, figure?: string): number[] => findFigures(run, group, figure);
  switch (fields[0]) {
    case 'conditions':
      return results.size === 0 ? notRun : describeConditions(getConditions(results));
    case 'etcd':
    case 'Valkey': {
      const groups = [...results.values()].flatMap((one) => Object.keys(one.groups));
      return new RegExp(`${fields[0]} [^\\s,]+`).exec(groups.join('\n'))?.[0] ?? fields[0];
    }
    case 'command':
      return run?.command ?? notRun;
    case 'median': {
      const all = values(fields[2], fields[3]);
      return formatValues(isComplete(all) ? [computeSpread(all).median] : []);
    }
    case 'ratio': {
      const others = values(fields[3], fields[4]);
      return formatValues(values(fields[2], fields[4]).map((value, i) => value / (others[i] ?? NaN)));
    }
    default:
      return formatValues(values(fields[1], fields[2]));
  }
}

function requireCommon(name: 'machine' | 'commit', results: readonly Result[]): string {
  const values = [...new Set(results.map((run) => run[name]))];
  if (values.length <= 1) return values.join();
  throw new UsageError(`the results come from more than one ${name}: ${values.join('; ')}; rerun them`);
}

/** Returns a figure of each run of a group. `*` in the group's name matches any text. */
export function findFigures(run: Result | undefined, group = '', figure = ''): number[] {
  return findRuns(run, group).map((figures) => figures[figure] ?? NaN);
}

function findRuns(run: Result | undefined, group: string): Result['groups'][string] {
  const [start = '', end = ''] = group.split('*');
  const name = Object.keys(run?.groups ?? {}).find((key) =>
    group.includes('*') ? key.startsWith(start) && key.endsWith(end) : key === group,
  );
  return run?.groups[name ?? ''] ?? [];
}

function isComplete(values: readonly number[]): boolean {
  return values.length > 0 && !values.some(Number.isNaN);
}

function formatValues(values: readonly number[]): string {
  if (!isComplete(values)) return notRun;
  const { min, median, max } = computeSpread(values);
  return values.length === 1 ? showFigure(median) : `${showFigure(median)} (${showFigure(min)} to ${showFigure(max)})`;
}
