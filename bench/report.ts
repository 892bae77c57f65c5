import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { format, resolveConfig } from 'prettier';
import { packageRoot } from '../src/base/package_root.js';
import { drawChart, type Panel } from './support/chart.js';
import { pageLinesMax } from './support/limits.js';
import { parseSelection, readOptions, UsageError } from './support/workload.js';
import { findFigures, fillPage, result, type Result } from './support/page.js';
import { computeSpread } from './support/report.js';

/**
 * `npm run bench -- report` regenerates docs/benchmarks.md. It runs the workloads below in sequence and
 * inserts their results into the template bench/report.md, which holds the page's text.
 *
 * `--measure puts,gets` reruns only those workloads and reuses the previous results of the others. `--measure
 * none` only fills in the template. The page is written only if this version has a result for every figure.
 */
const workloads: Readonly<Record<string, string>> = {
  rebalance: 'rebalance --drain no',
  pauses: 'pauses',
  puts:
    'compare --operations put --callers 256 --clients json,go,gateway --peers etcd ' +
    '--warmup 30 --rounds 3 --seconds 3',
  gets:
    'compare --operations get --callers 256 --clients json,go,gateway --peers etcd --uncached no ' +
    '--warmup 20 --rounds 3 --seconds 2',
  compaction:
    'compare --operations put,get --callers 256 --clients go --peers etcd --uncached no --leases no ' +
    '--keys 200000 --value 4096 --warmup 20 --rounds 3 --seconds 10 --compaction yes',
  transactions:
    'compare --operations update,transaction --callers 64 --clients go --peers etcd ' +
    '--warmup 20 --rounds 3 --seconds 3',
  redis: 'redis --clients 50 --warmup 8 --rounds 3 --seconds 2',
  overload: 'overload --through node,go,python --loads get,put,transaction --warmup 14 --peak 3 --seconds 4 --lock 15',
  slowStore: 'slow-store',
  quorum: 'quorum --peers etcd,leases',
  failover: 'failover --shards 10000 --runs 1',
  idle: 'groups --active= --idle 16,10000 --warmup 15 --seconds 10 --runs 1',
  embedded: 'embedded --runs 1',
};

const specs = {
  measure: { kind: 'text', about: `"all", "none", or some of ${Object.keys(workloads).join(',')}`, default: 'all' },
  write: { kind: 'text', about: 'write the page, or only check the results', default: 'yes', among: ['yes', 'no'] },
} as const;

const resultsDirectory = join(packageRoot, 'bench-results', 'report');
const template = join(packageRoot, 'bench', 'report.md');
const page = join(packageRoot, 'docs', 'benchmarks.md');
const chart = join(packageRoot, 'docs', 'images', 'comparison.svg');

/** The labels of the chart's bars, by the name of the system in `compare`. */
const chartLabels = {
  'Skerry JSON': 'Skerry, connect()',
  'Skerry Go': 'Skerry, Go client',
  'Skerry leases Go': 'Skerry, Go, leases',
  'Skerry gateway': 'Skerry, gateway',
  'etcd*': 'etcd, Go client',
};

export async function run(args: string[]): Promise<void> {
  const { measure: selection, write } = readOptions(args, specs);
  const all = Object.keys(workloads);
  const names = selection === 'all' ? all : parseSelection('measure', selection === 'none' ? '' : selection, all);
  mkdirSync(resultsDirectory, { recursive: true });
  for (const name of names) await measure(name, workloads[name] ?? '');
  const results = readResults();
  const text = fillPage(readFileSync(template, 'utf8'), results);
  const formatted = await format(text, { ...(await resolveConfig(page)), filepath: page });
  const lines = formatted.split('\n').length - 1;
  if (lines > pageLinesMax)
    throw new UsageError(`${template} produces ${lines} lines, but the limit is ${pageLinesMax}`);
  if (write === 'no') {
    console.log('\nThe results are complete. To publish them, run: npm run bench -- report --measure none');
    return;
  }
  writeFileSync(page, formatted);
  const panels = [
    toPanel('Durable puts', 'put', results.get('puts')),
    toPanel('Linearizable gets', 'get', results.get('gets')),
  ];
  writeFileSync(chart, drawChart(panels));
  console.log(`\nwrote ${page}`);
}

function toPanel(title: string, operation: string, run: Result | undefined): Panel {
  const bars = Object.entries(chartLabels).flatMap(([system, label]) => {
    const rates = findFigures(run, `${operation}, 256 callers, ${system}`, 'calls/s');
    return rates.length === 0 ? [] : [{ label, isOwn: system.startsWith('Skerry'), ...computeSpread(rates) }];
  });
  return { title: `${title} per second, 256 callers`, bars };
}

/** Runs a workload in its own process. If it fails, the others still run. */
async function measure(name: string, workload: string): Promise<void> {
  const file = resultFile(name);
  rmSync(file, { force: true });
  console.log(`\n--- npm run bench -- ${workload}`);
  const main = fileURLToPath(new URL('./main.js', import.meta.url));
  const child = spawn(process.execPath, [main, ...workload.split(' '), '--json', file], { stdio: 'inherit' });
  const stop = (): boolean => child.kill();
  process.once('exit', stop);
  const code = await new Promise((resolve, reject) => child.once('error', reject).once('close', resolve));
  process.removeListener('exit', stop);
  if (code !== 0) console.log(`--- ${name} failed`);
}

function readResults(): Map<string, Result> {
  const names = Object.keys(workloads).filter((name) => existsSync(resultFile(name)));
  return new Map(names.map((name) => [name, result.parse(JSON.parse(readFileSync(resultFile(name), 'utf8')))]));
}

function resultFile(name: string): string {
  return join(resultsDirectory, `${name}.json`);
}
