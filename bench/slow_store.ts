import { pause } from './support/bench_cluster.js';
import { limitCpu } from './support/faults/cpu_limit.js';
import { cutOff, hasPrivateNetwork, losePackets, rerunInPrivateNetwork } from './support/faults/packet_filter.js';
import { type DiskDelays, SlowDisk } from './support/faults/slow_disk.js';
import { startEtcdSubject, startSkerrySubject, type Subject } from './support/faults/subjects.js';
import { slowMarkPollMs } from './support/limits.js';
import { buildGoPrograms } from './support/load/systems.js';
import { requireEtcd } from './support/peers/etcd_target.js';
import { type OptionsOf, parseSelection, readWorkloadOptions, type Workload, workload } from './support/workload.js';

interface Fault {
  /** How long the load is measured, from the moment of the fault. */
  readonly seconds: number;
  /** The time after which etcd's client repeats a call. */
  readonly attemptMs: number;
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

/** A slow server still answers, so a short attempt would only add load. */
const slow = { seconds: 10, attemptMs: 2_000 };
/** A stopped server never answers, and a short attempt finds its successor soonest. */
const stopped = { seconds: 5, attemptMs: 250 };

const faults = {
  'slow-syncs': { ...slow, begin: slowDown({ syncMs: 300 }) },
  'packet-loss': { ...slow, begin: ({ victim }) => losePackets(victim, 10) },
  'slow-reads': { ...slow, begin: slowDown({ readMs: 10 }) },
  'slow-cpu': { ...slow, begin: ({ victim }) => limitCpu(victim.pid, 0.2) },
  'hung-disk': { ...stopped, begin: slowDown({ syncMs: Infinity }) },
  'cut-off': { ...stopped, begin: ({ victim, peers }) => cutOff(victim, peers) },
  frozen: { ...stopped, begin: sendSignal('SIGSTOP') },
  killed: { ...stopped, begin: sendSignal('SIGKILL') },
} satisfies Record<string, Fault>;
const faultNames = Object.keys(faults) as (keyof typeof faults)[];
const systemNames = ['skerry', 'etcd'] as const;

const specs = {
  faults: { kind: 'text', about: 'faults to inject', default: faultNames.join(',') },
  systems: { kind: 'text', about: 'systems to measure', default: systemNames.join(',') },
  runs: { kind: 'integer', about: 'runs of each fault and system', default: 1, min: 1, max: 100 },
  rate: { kind: 'integer', about: 'calls per second', default: 500, min: 1, max: 100_000 },
  warmup: { kind: 'number', about: "seconds of full load that compile Skerry's code", default: 4, min: 0, max: 600 },
  calm: { kind: 'number', about: 'seconds of the calm phase', default: 3, min: 1, max: 600 },
  healthy: { kind: 'number', about: 'minutes of full load without a fault', default: 0, min: 0, max: 1_440 },
} as const;

const data = { keys: 10_000, valueBytes: 256 };
/** With these values, the data does not fit in the smallest block cache. */
const coldData = { ...data, valueBytes: 4_096 };
const load = { ...data, operation: 'put or get', callers: 256, settleSeconds: 0 };

const measure = workload('slow-store', specs, async (options, report) => {
  const disk = new SlowDisk();
  const systems = parseSelection('systems', options.systems, systemNames);
  const names = parseSelection('faults', options.faults, faultNames);
  for (const name of names) {
    for (let run = 0; run < options.runs; run++) {
      for (const system of run % 2 === 0 ? systems : systems.toReversed()) {
        const isCold = name === 'slow-reads';
        if (system === 'etcd' && isCold) {
          report.note('etcd is not measured with slow reads, because it maps its file into memory.');
          continue;
        }
        await using subject = await (system === 'etcd'
          ? startEtcdSubject(disk, data)
          : startSkerrySubject(disk, isCold ? coldData : data, isCold));
        if (system === 'skerry') await subject.generator.run({ ...load, callers: 16, seconds: options.warmup });
        report.add(`${name}, ${system}`, await measureFault(subject, faults[name], disk, options));
      }
    }
  }
  if (options.healthy === 0) return;
  await using subject = await startSkerrySubject(disk, data, false);
  report.add('no fault, skerry', await measureHealthy(subject, options.healthy * 60));
});

/**
 * `npm run bench -- slow-store` injects a fault into one of three stores, and into the leader of three etcd
 * members. Each system's own Go client makes puts and gets at the same fixed rate. Each fault gets a new
 * cluster. `--healthy 15` also counts how often a store is marked as slow in 15 minutes without a fault.
 */
export const run: Workload = async (args) => {
  if (hasPrivateNetwork()) return measure(args);
  // The first build downloads modules, which is impossible in the private network.
  const { systems } = readWorkloadOptions('slow-store', specs, args);
  if (parseSelection('systems', systems, systemNames).includes('etcd')) requireEtcd();
  buildGoPrograms('load');
  return rerunInPrivateNetwork();
};

async function measureFault(
  subject: Subject,
  fault: Fault,
  disk: SlowDisk,
  options: OptionsOf<typeof specs>,
): Promise<Record<string, number>> {
  const steady = { ...load, rate: options.rate, attemptMs: fault.attemptMs };
  const calm = await subject.generator.runChecked({ ...steady, settleSeconds: 2, seconds: options.calm });
  const causes = await subject.slowCauses();
  if (causes.length > 0) throw new Error(`the run is invalid: a store was marked before the fault (${causes.join()})`);
  if (calm.failed > 0) throw new Error(`the run is invalid: a call failed before the fault (${calm.firstError})`);

  const end = fault.begin(subject, disk);
  const measured = await subject.generator.run({ ...steady, seconds: fault.seconds });
  end();

  if (measured.failed > 0) console.log(`a call failed: ${measured.firstError}`);
  return {
    'calm p50 ms': calm.p50Ms,
    'calm p99 ms': calm.p99Ms,
    'p50 ms': measured.p50Ms,
    'p99 ms': measured.p99Ms,
    'longest call ms': measured.longestMs ?? NaN,
    'failed calls': measured.failed,
  };
}

async function measureHealthy(subject: Subject, seconds: number): Promise<Record<string, number>> {
  const running = subject.generator.run({ ...load, seconds });
  let [polls, marked] = [0, 0];
  for (const endMs = performance.now() + seconds * 1_000; performance.now() < endMs; polls++) {
    const causes = await subject.slowCauses();
    if (causes.length > 0 && marked++ === 0) console.log(`a store was marked as slow: ${causes.join(', ')}`);
    await pause(slowMarkPollMs);
  }
  const { measured, failed } = await running;
  return { 'polls with a slow store': marked, polls, 'calls/s': measured / seconds, 'failed calls': failed };
}
