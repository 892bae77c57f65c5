import { join, resolve } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { hasPrivateNetwork, rerunInPrivateNetwork } from '../../bench/support/faults/packet_filter.js';
import { describeMachine } from '../../bench/support/process_meters.js';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { missingForNamespaces } from '../cluster/faults/namespace_network.js';
import { CaseRun } from './case_run.js';
import { cases } from './cases.js';
import { formatRows, type Row } from './table.js';

/*
 * The job `outages` keeps servers away under load for as long as reboots and network failures last, and checks that
 * callers do not notice their return. It judges time, so run it on an otherwise idle machine.
 *
 * Each case (cases.ts) has a cluster of its own (loaded_cluster.ts), whose load checks every result (load.ts).
 * outage.ts measures and judges a return. Everything runs on the loopback interface of a private network namespace.
 *
 * Long outages overlap to save time. Their servers return in turn, and thus stay away longer than requested.
 */

interface Run {
  readonly caseName: string;
  readonly seconds: number;
}

const options = new Command('outages')
  .addOption(new Option('--cases <name...>', 'the cases to run (default: all)').choices(Object.keys(cases)))
  .option('--seconds <number...>', "the durations of the outages (default: each case's own)", collectSeconds)
  .option('--overlap-from <seconds>', 'the duration from which outages overlap', parseSeconds, 300)
  .option('--checkout <directory>', 'the built checkout whose servers run', packageRoot)
  .option('--logs <directory>', 'where the logs are kept', join(packageRoot, '.build/outages'))
  .parse()
  .opts<{ cases?: string[]; seconds?: number[]; overlapFrom: number; checkout: string; logs: string }>();

const rows: Row[] = [];
const failures: string[] = [];

function parseSeconds(text: string): number {
  if (!(Number(text) >= 10 && Number(text) <= 86_400)) throw new InvalidArgumentError('It must be from 10 to 86400.');
  return Number(text);
}

function collectSeconds(text: string, earlier: readonly number[] = []): number[] {
  return [...earlier, parseSeconds(text)];
}

/** Runs cases whose outages overlap, or a single case. */
async function runGroup(group: readonly Run[]): Promise<void> {
  await using resources = new AsyncDisposableStack();
  const runs: CaseRun[] = [];
  for (const { caseName, seconds } of group) {
    const name = `${caseName}-${seconds}`;
    const run = resources.use(new CaseRun(name, resolve(options.logs, name)));
    runs.push(run);
    console.log(`${name} starts`);
    await run.begin(must(cases[caseName], 'a case'), seconds, resolve(options.checkout), group.length);
  }
  await Promise.all(runs.map((run) => run.waitForWindow()));
  // A return is measured while the other clusters are idle. It would otherwise compete with them for the CPU.
  for (const run of runs.slice(1)) run.pause();
  for (const run of runs) {
    await run.end();
    rows.push(...run.rows);
    if (run.failure !== null) failures.push(run.failure);
    console.log(run.failure ?? `${run.name} passed`);
  }
}

async function runJob(): Promise<void> {
  console.log(`machine: ${describeMachine()}`);
  const probe = new URL('server_probe.js', import.meta.url);
  process.env['NODE_OPTIONS'] = `${process.env['NODE_OPTIONS'] ?? ''} --import ${probe.href}`;
  const runs = Object.entries(cases)
    .filter(([caseName]) => options.cases?.includes(caseName) ?? true)
    .flatMap(([caseName, own]) => (options.seconds ?? own.seconds).map((seconds) => ({ caseName, seconds })));
  for (const [seconds, group] of [...Map.groupBy(runs, (run) => run.seconds)].sort(([a], [b]) => a - b)) {
    if (seconds >= options.overlapFrom) await runGroup(group);
    else for (const run of group) await runGroup([run]);
  }
  console.log(`\n${formatRows(rows)}\n\n${failures.length === 0 ? 'All cases passed.' : failures.join('\n')}`);
  process.exitCode = failures.length === 0 ? 0 : 1;
}

// The handlers of an exit kill the servers. A frozen one would not notice that this process has ended.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

if (hasPrivateNetwork()) {
  await runJob();
} else {
  const missing = missingForNamespaces();
  if (missing !== null) throw new Error(`the job cannot run here: ${missing}`);
  await rerunInPrivateNetwork();
}
