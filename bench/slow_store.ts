import { randomBytes, randomInt } from 'node:crypto';
import { pause } from './support/bench_cluster.js';
import { keepOutstanding, keepRate, type LoadOutcome, repeat } from './support/drive.js';
import { limitCpu } from './support/faults/cpu_limit.js';
import { cutOff, hasPrivateNetwork, losePackets, rerunInPrivateNetwork } from './support/faults/packet_filter.js';
import { type DiskDelays, SlowDisk } from './support/faults/slow_disk.js';
import { startEtcdSubject, startSkerrySubject, type Subject } from './support/faults/subjects.js';
import { failoverPollMs, slowMarkPollMs } from './support/limits.js';
import type { Target } from './support/peers/target.js';
import { type OptionsOf, parseSelection, type Workload, workload } from './support/workload.js';

interface Fault {
  /** The time that the system gets to react. The p99 is measured after it. */
  readonly graceSeconds: number;
  readonly measuredSeconds: number;
  /** Whether the victim loses its leaderships to elections, whose duration is then the baseline. */
  readonly isFailover: boolean;
  /** Injects the fault, and returns a function that ends it. */
  begin(subject: Subject, disk: SlowDisk): () => void;
}

function slowDown(delays: DiskDelays): Fault['begin'] {
  return ({ victim }, disk) => {
    disk.set({ pid: victim.pid, ...delays });
    return () => disk.set({});
  };
}

function sendSignal(signal: NodeJS.Signals): Fault['begin'] {
  return ({ victim }) => {
    process.kill(victim.pid, signal);
    // The cluster is killed after each fault, so the process does not have to resume.
    return () => undefined;
  };
}

const immediate = { graceSeconds: 0, measuredSeconds: 8, isFailover: false };
const afterEviction = { graceSeconds: 10, measuredSeconds: 5, isFailover: false };
const failover = { graceSeconds: 0, measuredSeconds: 4, isFailover: true };

const faults = {
  'slow-syncs': { ...immediate, begin: slowDown({ syncMs: 300 }) },
  'hung-disk': { ...immediate, begin: slowDown({ syncMs: Infinity }) },
  'packet-loss': { ...afterEviction, begin: ({ victim }) => losePackets(victim, 10) },
  'slow-reads': { ...afterEviction, begin: slowDown({ readMs: 10 }) },
  'slow-cpu': { ...afterEviction, begin: ({ victim }) => limitCpu(victim.pid, 0.2) },
  'cut-off': { ...failover, begin: ({ victim, peers }) => cutOff(victim, peers) },
  frozen: { ...failover, begin: sendSignal('SIGSTOP') },
  killed: { ...failover, begin: sendSignal('SIGKILL') },
} satisfies Record<string, Fault>;
const faultNames = Object.keys(faults) as (keyof typeof faults)[];
const systemNames = ['skerry', 'etcd'] as const;

const specs = {
  faults: { kind: 'text', about: 'faults to inject', default: faultNames.join(',') },
  systems: { kind: 'text', about: 'systems to measure', default: systemNames.join(',') },
  runs: { kind: 'integer', about: 'runs of each fault and system', default: 1, min: 1, max: 100 },
  warmup: { kind: 'number', about: 'seconds before the capacity is measured', default: 4, min: 0, max: 600 },
  calm: { kind: 'number', about: 'seconds of the calm phase', default: 4, min: 1, max: 600 },
  healthy: { kind: 'number', about: 'minutes of full load without a fault', default: 0, min: 0, max: 1_440 },
} as const;

const keys = 10_000;
const value = Buffer.alloc(256, 'v');
const outstanding = 256;

/** Gets read other keys than puts write, so that they are not served from memtables. */
function load(target: Pick<Target, 'put'>, loaded = value): Promise<void> {
  return repeat(keys, outstanding, (number) => target.put(`read/${number}`, loaded));
}

/** With these values, the data does not fit in the smallest block cache. */
const loadCold = (target: Pick<Target, 'put'>): Promise<void> => load(target, randomBytes(4_096));

const measure = workload('slow-store', specs, async (options, report) => {
  const disk = new SlowDisk();
  const systems = parseSelection('systems', options.systems, systemNames);
  const names = parseSelection('faults', options.faults, faultNames);
  for (let run = 0; run < options.runs; run++) {
    for (const name of names) {
      for (const system of run % 2 === 0 ? systems : systems.toReversed()) {
        const isCold = name === 'slow-reads';
        if (system === 'etcd' && isCold) {
          report.note('etcd is not measured with slow reads, because it maps its file into memory.');
          continue;
        }
        await using subject = await (system === 'etcd'
          ? startEtcdSubject(disk, load)
          : startSkerrySubject(disk, isCold ? loadCold : load, isCold));
        report.add(`${name}, ${system}`, await measureFault(subject, faults[name], disk, options));
      }
    }
  }
  if (options.healthy === 0) return;
  await using subject = await startSkerrySubject(disk, load, false);
  report.add('no fault, skerry', await measureHealthy(subject, options.healthy * 60));
});

/**
 * `npm run bench -- slow-store` injects a fault into one of three stores, and into the leader of three etcd
 * members. Half of the calls are puts and half are gets, in an open loop at half of the measured capacity.
 * Each fault gets a new cluster, whose calm phase is the baseline. `--healthy 15` also counts how often a
 * store is marked as slow in 15 minutes without a fault.
 */
export const run: Workload = (args) => (hasPrivateNetwork() ? measure(args) : rerunInPrivateNetwork());

function putOrGet(subject: Subject): Promise<unknown> {
  const number = randomInt(keys);
  return number % 2 === 0 ? subject.put(`written/${number}`, value) : subject.get(`read/${randomInt(keys)}`);
}

async function measureFault(
  subject: Subject,
  fault: Fault,
  disk: SlowDisk,
  options: OptionsOf<typeof specs>,
): Promise<Record<string, number>> {
  const call = (): Promise<unknown> => putOrGet(subject);
  const hasReacted = fault.isFailover
    ? (): Promise<boolean> => subject.hasFailedOver()
    : async (): Promise<boolean> => (await subject.slowCauses()).length > 0;
  // The polls are warmed up too, because the first ones deoptimize the socket code of every process.
  await Promise.all([
    keepOutstanding(outstanding, options.warmup, call),
    timeUntil(hasReacted, slowMarkPollMs, options.warmup * 1_000),
  ]);
  const full = await keepOutstanding(outstanding, 2, call);
  const rate = full.done / full.seconds / 2;
  const calm = await keepRate(rate, options.calm, call);
  const causes = await subject.slowCauses();
  if (causes.length > 0) throw new Error(`the run is invalid: a store was marked before the fault (${causes.join()})`);

  const end = fault.begin(subject, disk);
  const { graceSeconds, measuredSeconds, isFailover } = fault;
  const totalMs = (graceSeconds + measuredSeconds) * 1_000;
  // The second phase starts on time, even if calls of the first are still waiting.
  const phases = Promise.all([
    keepRate(rate, graceSeconds, call),
    pause(graceSeconds * 1_000).then(() => keepRate(rate, measuredSeconds, call)),
  ]);
  const reactionMs = await timeUntil(hasReacted, isFailover ? failoverPollMs : slowMarkPollMs, totalMs);
  const [grace, measured] = await phases;
  end();

  const p99Ms = ({ latency }: LoadOutcome): number => latency.percentile(99) / 1_000;
  const longestMs = Math.max(grace.latency.max, measured.latency.max) / 1_000;
  const firstError = grace.firstError ?? measured.firstError;
  if (firstError !== null) console.log(`a call failed: ${firstError}`);
  return {
    ...(isFailover
      ? { 'longest call to election': longestMs / reactionMs, 'election ms': reactionMs }
      : { 'p99 to calm p99': p99Ms(measured) / p99Ms(calm), 'marked as slow after ms': reactionMs }),
    'calls/s': rate,
    'calm p99 ms': p99Ms(calm),
    'p99 ms': p99Ms(measured),
    'longest call ms': longestMs,
    'failed calls': countFailed(grace) + countFailed(measured),
  };
}

async function measureHealthy(subject: Subject, seconds: number): Promise<Record<string, number>> {
  const running = keepOutstanding(outstanding, seconds, () => putOrGet(subject));
  let [polls, marked] = [0, 0];
  for (const endMs = performance.now() + seconds * 1_000; performance.now() < endMs; polls++) {
    const causes = await subject.slowCauses();
    if (causes.length > 0 && marked++ === 0) console.log(`a store was marked as slow: ${causes.join(', ')}`);
    await pause(slowMarkPollMs);
  }
  const outcome = await running;
  const rate = outcome.done / outcome.seconds;
  return { 'polls with a slow store': marked, polls, 'calls/s': rate, 'failed calls': countFailed(outcome) };
}

function countFailed({ errors, skipped }: LoadOutcome): number {
  return [...errors.values()].reduce((sum, count) => sum + count, skipped);
}

/** Returns when the first poll began that found the condition true, or NaN if none did within the limit. */
async function timeUntil(condition: () => Promise<boolean>, pollMs: number, limitMs: number): Promise<number> {
  const startMs = performance.now();
  for (let elapsedMs = 0; elapsedMs < limitMs; elapsedMs = performance.now() - startMs) {
    if (await condition()) return elapsedMs;
    await pause(pollMs);
  }
  return NaN;
}
