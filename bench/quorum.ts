import { packageRoot } from '../src/base/package_root.js';
import { pause } from './support/bench_cluster.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { ownCpuMs } from './support/process_meters.js';
import { type Contender, type FaultSignal, startEtcd, startSkerry, type Victim } from './support/quorum/contenders.js';
import type { Figures, Report } from './support/report.js';
import { type OptionsOf, parseSelection, workload } from './support/workload.js';

const partNames = ['get', 'idle', 'kill', 'freeze', 'calm'] as const;

const specs = {
  parts: { kind: 'text', about: `some of ${partNames.join(',')}`, default: 'get,idle,kill,freeze' },
  peers: { kind: 'text', about: 'also measure etcd, or Skerry with leases', default: 'etcd' },
  against: { kind: 'text', about: 'also measure this git revision or built checkout', default: '' },
  shards: { kind: 'integer', about: 'shards', default: 64, min: 3, max: 16_384 },
  callers: { kind: 'integers', about: 'numbers of concurrent callers', default: '256,16,1', max: 4_096 },
  keys: { kind: 'integer', about: 'distinct keys', default: 10_000, min: 1, max: 10_000_000 },
  rounds: { kind: 'integer', about: 'rounds of gets, and faults of each kind', default: 5, min: 1, max: 1_000 },
  seconds: { kind: 'number', about: 'seconds per round of gets', default: 1.5, min: 0.1, max: 3_600 },
  warmup: { kind: 'number', about: 'seconds of gets before the first round', default: 8, min: 0, max: 3_600 },
  calm: { kind: 'number', about: 'seconds of saturating puts', default: 600, min: 0.1, max: 86_400 },
} as const;
type Options = OptionsOf<typeof specs>;

const idleMs = 5_000;
/** Around a fault, 250 puts and 250 gets start per second. */
const callIntervalMs = 2;
const beforeFaultMs = 1_200;
const afterFaultMs = 1_600;

/**
 * `npm run bench -- quorum` measures what a quorum's confirmation costs a linearizable get, and the longest call
 * after a leader's server is killed or frozen. The systems take turns in each round, so that they meet the same
 * noise. `calm` counts the elections that saturating puts cause without any fault. It needs Linux.
 */
export const run = workload('quorum', specs, async (options, report) => {
  const { shards, against } = options;
  const peers = parseSelection('peers', options.peers, ['etcd', 'leases']);
  const parts = parseSelection('parts', options.parts, partNames);
  await using stack = new AsyncDisposableStack();
  const systems = [stack.use(await startSkerry('Skerry', packageRoot, shards, []))];
  if (peers.includes('leases'))
    systems.push(stack.use(await startSkerry('Skerry with leases', packageRoot, shards, ['--raft-leases=true'])));
  if (against !== '') systems.push(stack.use(await startSkerry('baseline', prepareCheckout(against), shards, [])));
  if (peers.includes('etcd')) systems.push(stack.use(await startEtcd()));
  for (const system of systems) {
    let next = 0;
    await inParallel(256, async () => {
      while (next < options.keys) await system.put(next++);
    });
  }
  for (const part of parts) {
    if (part === 'get') await measureGets(systems, options, report);
    else if (part === 'idle') await measureIdle(systems, report);
    else if (part === 'calm') await measureCalm(systems, options, report);
    else await measureFaults(systems, part === 'kill' ? 'SIGKILL' : 'SIGSTOP', options, report);
  }
});

function inParallel(callers: number, run: () => Promise<void>): Promise<unknown> {
  return Promise.all(Array.from({ length: callers }, run));
}

function chooseKey({ keys }: Options): number {
  return Math.floor(Math.random() * keys);
}

async function drive(
  system: Contender,
  callers: number,
  seconds: number,
  call: () => Promise<unknown>,
): Promise<Figures> {
  const [serversUs, clientMs, startMs] = [system.serverCpuUs(), ownCpuMs(), performance.now()];
  let calls = 0;
  await inParallel(callers, async () => {
    for (; performance.now() - startMs < seconds * 1_000; calls++) await call();
  });
  const [tookMs, clientUs] = [performance.now() - startMs, (ownCpuMs() - clientMs) * 1_000];
  const serverUs = system.serverCpuUs() - serversUs;
  return {
    'CPU per call µs': (serverUs + clientUs) / calls,
    'CPU of the servers per call µs': serverUs / calls,
    'calls/s': (calls * 1_000) / tookMs,
  };
}

async function measureGets(systems: readonly Contender[], options: Options, report: Report): Promise<void> {
  const driveGets = (system: Contender, callers: number, seconds: number): Promise<Figures> =>
    drive(system, callers, seconds, () => system.get(chooseKey(options)));
  for (const system of systems) for (const callers of [256, 4]) await driveGets(system, callers, options.warmup / 2);
  for (const callers of options.callers) {
    for (let round = 0; round < options.rounds; round++) {
      for (const system of round % 2 === 0 ? systems : systems.toReversed()) {
        // Shards with leases may have begun to hibernate during the turns of the others.
        await driveGets(system, 256, Math.min(0.4, options.seconds));
        report.add(`get, ${callers} callers, ${system.name}`, await driveGets(system, callers, options.seconds));
      }
    }
  }
}

async function measureIdle(systems: readonly Contender[], report: Report): Promise<void> {
  await pause(idleMs);
  const before = systems.map((system) => system.serverCpuUs());
  await pause(idleMs);
  for (const [at, system] of systems.entries()) {
    const usedMs = (system.serverCpuUs() - (before[at] ?? NaN)) / 1_000;
    report.add(`idle, ${system.name}`, { 'CPU of all servers % of a core': (100 * usedMs) / idleMs });
  }
}

async function measureCalm(systems: readonly Contender[], options: Options, report: Report): Promise<void> {
  for (const system of systems) {
    const before = await system.countElections();
    const figures = await drive(system, 256, options.calm, () => system.put(chooseKey(options)));
    report.add(`saturating puts, ${system.name}`, { elections: (await system.countElections()) - before, ...figures });
  }
}

async function measureFaults(
  systems: readonly Contender[],
  signal: FaultSignal,
  options: Options,
  report: Report,
): Promise<void> {
  for (let round = 0; round < options.rounds; round++) {
    for (const system of systems) {
      report.add(`${signal}, ${system.name}`, await measureFault(await system.prepareFault(round), signal, options));
    }
  }
}

/** A call that fails ends the benchmark. */
async function measureFault(victim: Victim, signal: FaultSignal, options: Options): Promise<Figures> {
  const calls: Promise<{ readonly fromMs: number; readonly toMs: number }>[] = [];
  const startMs = performance.now();
  const timer = setInterval(() => {
    while (calls.length < (performance.now() - startMs) / callIntervalMs) {
      const fromMs = performance.now();
      const call = calls.length % 2 === 0 ? victim.put(chooseKey(options)) : victim.get(chooseKey(options));
      calls.push(call.then(() => ({ fromMs, toMs: performance.now() })));
    }
  }, callIntervalMs);
  // The fault must not always meet the same phase of the heartbeats.
  await pause(beforeFaultMs + Math.random() * 200);
  const faultMs = performance.now();
  await Promise.all([victim.fail(signal), pause(afterFaultMs)]);
  clearInterval(timer);
  const done = await Promise.all(calls);
  await victim.recover(signal);
  const findLongestMs = (some: typeof done): number => Math.max(...some.map(({ fromMs, toMs }) => toMs - fromMs));
  return {
    'longest call ms': findLongestMs(done.filter(({ toMs }) => toMs >= faultMs)),
    'longest call before the fault ms': findLongestMs(
      done.filter(({ fromMs, toMs }) => fromMs > faultMs - beforeFaultMs / 2 && toMs < faultMs),
    ),
  };
}
