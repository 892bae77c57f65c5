import { randomBytes } from 'node:crypto';
import { Prng } from '../../../src/base/prng.js';
import { type LoadOutcome, keepOutstanding, measureLoad, repeat } from '../drive.js';
import { settleSeconds } from '../limits.js';
import { rawSyncsPerSecond } from '../raw_sync.js';
import { type Report, showFigure, showSpread } from '../report.js';
import { workload, type Workload } from '../workload.js';
import { checkWrites, countWrites, type IntendedWrites } from '../write_check.js';
import { startEtcdTarget } from './etcd_target.js';
import { startRevisionTarget } from './revision_target.js';
import { startSkerryTarget } from './skerry_target.js';
import { keyValueOptions, type KeyValueOptions, type Target } from './target.js';

type OperationKind = 'put' | 'get' | 'lease' | 'transaction';
type Work = (target: Target, key: string, value: Buffer) => Promise<unknown>;

/**
 * Runs one kind of operation against a cluster built from this tree and against the comparison targets. All
 * targets run at the same time and take the load alternately, so that machine noise affects them equally.
 */
export function comparison(what: OperationKind, work: Work): Workload {
  return workload(what, keyValueOptions, async (options, report) => {
    const { clients, shards, peer, against } = options;
    const cluster = { shards, clients: Math.max(...clients) };
    const targets: Target[] = [];
    try {
      // Start the other targets first, so that a missing prerequisite is reported early.
      if (against !== '') targets.push(await startRevisionTarget(against, cluster));
      if (peer === 'etcd') targets.push(await startEtcdTarget());
      if (peer === 'tls') targets.push(await startSkerryTarget(cluster, true));
      targets.unshift(await startSkerryTarget(cluster));
      await compareTargets(targets, what, options, work, report);
    } finally {
      for (const target of targets) await target.stop();
    }
  });
}

/** Runs an operation against each target in rotation, and compares the first target with the others. */
export async function compareTargets(
  targets: readonly Target[],
  what: OperationKind,
  options: KeyValueOptions,
  work: Work,
  report: Report,
): Promise<void> {
  const value = randomBytes(options.value);
  const describeWrites = (target: Target, order: IntendedWrites['order']): IntendedWrites => ({
    ...{ name: target.name, keys: options.keys, order, valueBytes: options.value },
    read: (number) => target.get(what === 'transaction' ? `{user${number}}` : `user${number}`),
  });
  const checked = new Set<Target>();
  const drive = (target: Target, clients: number, seconds: number): Promise<LoadOutcome> => {
    const prng = new Prng(Math.floor(performance.now()));
    const load = (): Promise<LoadOutcome> =>
      keepOutstanding(clients, seconds, () => work(target, formatKey(prng.int(0, options.keys - 1)), value));
    if (what === 'get' || checked.has(target)) return load();
    // The first load is never measured, and only it finds the keys without this value.
    checked.add(target);
    return checkWrites(describeWrites(target, 'random'), async () => countWrites(await load()));
  };
  const fill = (target: Target): Promise<unknown> =>
    checkWrites(describeWrites(target, 'sequential'), async () => {
      await repeat(options.keys, 256, (number) => target.put(formatKey(number), value));
      return { succeeded: options.keys, failed: 0 };
    });
  const measure = async (target: Target, clients: number): Promise<void> => {
    // Warm up again, because this target was idle while the others were measured.
    await drive(target, clients, settleSeconds);
    const load = (): Promise<LoadOutcome> => drive(target, clients, options.seconds);
    const { driven, before, after, figures } = await measureLoad(what, () => target.counters(), load);
    report.add(groupName(target, clients), { ...figures, ...target.figures(before, after, driven) });
  };
  for (const target of targets) {
    // Load the keys that gets will read, and warm up the code, caches and routes.
    if (what === 'get') await fill(target);
    if (options.warmup > 0) await drive(target, Math.max(...options.clients), options.warmup);
  }
  for (const clients of options.clients) {
    for (let run = 0; run < options.runs; run++) {
      // Reverse the order in every other run, so that no target benefits from its position.
      for (const target of run % 2 === 0 ? targets : [...targets].reverse()) await measure(target, clients);
    }
  }
  await addSummary(report, what, targets, options);
}

/** Returns the name of the report group for a target at a given concurrency. */
function groupName({ name }: Pick<Target, 'name'>, clients: number): string {
  return `${name}, ${clients} outstanding`;
}

async function addSummary(
  report: Report,
  what: OperationKind,
  targets: readonly Target[],
  options: KeyValueOptions,
): Promise<void> {
  const [own, ...others] = targets;
  if (own === undefined) return;
  const raw = await rawSyncsPerSecond(own.dataDir, 2000);
  report.note(`fdatasync of 4 KiB on the same disk: ${Math.round(raw).toLocaleString('en-US')}/s`);
  for (const clients of options.clients) {
    const group = groupName(own, clients);
    const busy = report.median(group, 'CPU all cores');
    report.note(`${group}: ${busy.toFixed(2)} cores used`);
    for (const other of others) {
      report.note(`${group}, and ${other.name}; ratio: median (min to max) of ${options.runs} pairs of runs`);
      for (const figure of comparedFigures(what))
        report.note(pairLine(report, group, groupName(other, clients), figure));
    }
  }
}

function pairLine(report: Report, group: string, other: string, figure: string): string {
  const medians = [group, other].map((of) => showFigure(report.median(of, figure)).padStart(10));
  return `  ${figure.padEnd(14)} ${medians.join('')}   ${showSpread(report.ratio(group, other, figure), 2)}`;
}

/** Returns the names of the figures to compare: throughput, total CPU time per operation, and latency. */
function comparedFigures(what: OperationKind): string[] {
  return [`${what}s/s`, `CPU all us/${what}`, 'p50 ms', 'p99 ms'];
}

function formatKey(number: number): string {
  return `user${number}`;
}
