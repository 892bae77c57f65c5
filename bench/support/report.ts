import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { loadavg } from 'node:os';
import { describeMachine } from './process_meters.js';
import { execFileSync } from 'node:child_process';
import { packageRoot, packageVersion } from '../../src/base/package_root.js';

/** The measurements of one run, by name. The last word of a name is its unit. */
export type Figures = Readonly<Record<string, number>>;

/**
 * The report of a workload. It collects the figures of each run in groups of runs with the same conditions,
 * such as "256 shards" or "etcd". It prints them as median (minimum to maximum) and writes all runs as JSON.
 */
export class Report {
  readonly #workload: string;
  readonly #options: object;
  readonly #groups = new Map<string, Figures[]>();
  readonly #notes: string[] = [];
  #summary: string | null = null;
  readonly #loadBefore = loadavg()[0] ?? NaN;

  constructor(workload: string, options: object) {
    this.#workload = workload;
    this.#options = options;
    console.log(`machine: ${describeMachine()}, load average ${this.#loadBefore.toFixed(1)} before`);
  }

  /** Records one run and prints its first figure. */
  add(group: string, figures: Figures): void {
    const runs = this.#groups.get(group) ?? [];
    runs.push(figures);
    this.#groups.set(group, runs);
    const [name = '', value = NaN] = Object.entries(figures)[0] ?? [];
    console.log(`${group}, run ${runs.length}: ${name} ${showFigure(value)}`);
  }

  /** Returns the value of a figure in each run of a group. */
  values(group: string, figure: string): number[] {
    return (this.#groups.get(group) ?? []).map((run) => run[figure] ?? NaN);
  }

  /** Returns the median of a figure over the runs of a group, or NaN if there are no runs. */
  median(group: string, figure: string): number {
    const values = this.values(group, figure);
    return values.length === 0 ? NaN : computeSpread(values).median;
  }

  /** Formats a figure of a group as "median (min to max)". */
  showRange(group: string, figure: string): string {
    const spread = computeSpread(this.values(group, figure));
    return showSpread(spread, decimalsFor(spread.median));
  }

  /** Divides a figure of one group by that of another, run by run, so that machine speed cancels out. */
  ratio(group: string, other: string, figure: string): Spread {
    const others = this.#groups.get(other) ?? [];
    const runs = this.#groups.get(group) ?? [];
    return computeSpread(runs.map((run, i) => (run[figure] ?? NaN) / (others[i]?.[figure] ?? NaN)));
  }

  /** Adds a line to the end of the report. */
  note(line: string): void {
    this.#notes.push(line);
  }

  /** Sets a text that is printed instead of the figures of each group. The JSON file still has them all. */
  summarize(text: string): void {
    this.#summary = text;
  }

  /** Prints the report and writes it as JSON to `file`, unless `file` is empty. */
  finish(file: string): void {
    if (this.#summary !== null)
      console.log(`\n${this.#workload}: median (min to max) of the rounds\n\n${this.#summary}`);
    for (const [group, runs] of this.#summary === null ? this.#groups : []) {
      console.log(`\n${this.#workload}, ${group}: median (min to max) over ${runs.length} runs`);
      for (const name of Object.keys(runs[0] ?? {})) console.log(`${name.padEnd(36)} ${this.showRange(group, name)}`);
    }
    if (this.#notes.length > 0) console.log(`\n${this.#notes.join('\n')}`);
    if (file === '') return;
    mkdirSync(dirname(file), { recursive: true });
    const load = { before: this.#loadBefore, after: loadavg()[0] };
    const workload = this.#workload;
    const options = this.#options;
    const notes = this.#notes;
    const groups = Object.fromEntries(this.#groups);
    const command = ['npm run bench --', ...process.argv.slice(2)].join(' ').replace(/ --json \S+/, '');
    const made = { commit: productCommit(), date: new Date().toISOString(), machine: describeMachine(), load, command };
    writeFileSync(
      file,
      `${JSON.stringify({ workload, version: packageVersion, ...made, options, groups, notes }, null, 2)}\n`,
    );
    console.log(`\nreport: ${file}`);
  }
}

function decimalsFor(value: number): number {
  const size = Math.abs(value);
  return size >= 100 || size === 0 ? 0 : size >= 10 ? 1 : size >= 0.1 ? 2 : 4;
}

/** Formats a figure with a precision that suits its magnitude. */
export function showFigure(value: number): string {
  return value.toLocaleString('en-US', { maximumFractionDigits: decimalsFor(value) });
}

/** Minimum, median and maximum of some runs. */
export interface Spread {
  readonly min: number;
  readonly median: number;
  readonly max: number;
}

export function computeSpread(values: readonly number[]): Spread {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const median =
    sorted.length % 2 === 1 ? (sorted[middle] ?? 0) : ((sorted[middle - 1] ?? 0) + (sorted[middle] ?? 0)) / 2;
  return { min: sorted[0] ?? 0, median, max: sorted[sorted.length - 1] ?? 0 };
}

/** Formats a spread as "median (min to max)" with the given number of decimals. */
export function showSpread(spread: Spread, decimals = 0): string {
  const show = (value: number): string =>
    value.toLocaleString('en-US', { minimumFractionDigits: decimals, maximumFractionDigits: decimals });
  return `${show(spread.median)} (${show(spread.min)} to ${show(spread.max)})`;
}

/** Formats rows of cells as aligned columns. */
export function formatTable(rows: readonly (readonly string[])[]): string {
  const width = (column: number): number => Math.max(...rows.map((row) => row[column]?.length ?? 0));
  const formatRow = (row: readonly string[]): string => row.map((cell, i) => cell.padEnd(width(i))).join('  ');
  return rows.map((row) => formatRow(row).trimEnd()).join('\n');
}

const product = ['src', 'store', 'placement', 'proto', 'bin', 'package-lock.json'];

/** Returns the last commit that changed the product, or '' outside a git repository. */
function productCommit(): string {
  const git = (...args: string[]): string =>
    execFileSync('git', [...args, '--', ...product], { cwd: packageRoot, encoding: 'utf8', stdio: 'pipe' }).trim();
  try {
    const changed = git('status', '--porcelain') !== '';
    return git('log', '-1', '--format=%h') + (changed ? ' with uncommitted changes' : '');
  } catch {
    return '';
  }
}
