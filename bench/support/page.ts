import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { packageRoot, packageVersion } from '../../src/base/package_root.js';
import { UsageError } from './workload.js';
import { showFigure, computeSpread } from './report.js';

/** The fields of a workload's JSON report that a page uses. */
export const result = z.object({
  version: z.string(),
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
 * @throws UsageError if a figure is missing or of another version, or if the results come from more than one
 * machine, or those of one section from more than one commit
 */
export function fillPage(template: string, results: ReadonlyMap<string, Result>): string {
  const missing = listRuns(template).filter((name) => results.get(name)?.version !== packageVersion);
  if (missing.length > 0) {
    throw new UsageError(`results of version ${packageVersion} are missing; run with --measure ${missing.join()}`);
  }
  for (const section of splitSections(template)) {
    requireCommon(
      'commit',
      listRuns(section).flatMap((name) => results.get(name) ?? []),
    );
  }
  return template.replace(placeholder, (_, text: string) => {
    const filled = fillPlaceholder(splitFields(text), results);
    if (filled === undefined) throw new UsageError(`the results have no figure for {{${text}}}`);
    return filled;
  });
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

function fillPlaceholder(fields: readonly string[], results: ReadonlyMap<string, Result>): string | undefined {
  const run = results.get(runName(fields));
  const values = (group?: string, figure?: string): number[] => findFigures(run, group, figure);
  switch (fields[0]) {
    case 'conditions':
      return `measured with ${measuredBuild} on ${requireCommon('machine', [...results.values()])}.`;
    case 'etcd':
    case 'Valkey': {
      const groups = [...results.values()].flatMap((one) => Object.keys(one.groups));
      return new RegExp(`${fields[0]} [^\\s,]+`).exec(groups.join('\n'))?.[0];
    }
    case 'command':
      return run?.command;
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

function formatValues(values: readonly number[]): string | undefined {
  if (!isComplete(values)) return undefined;
  const { min, median, max } = computeSpread(values);
  return values.length === 1 ? showFigure(median) : `${showFigure(median)} (${showFigure(min)} to ${showFigure(max)})`;
}
