import { must } from '../src/base/assert.js';
import type { Group } from '../src/multiraft/host.js';
import { HostTrio } from './support/parts/host_trio.js';
import { ownCpuMs } from './support/process_meters.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  clients: { kind: 'integer', about: 'proposals outstanding', default: 256, min: 1, max: 65_536 },
  groups: { kind: 'integer', about: 'groups that take them', default: 64, min: 1, max: 16_384 },
  idle: { kind: 'integer', about: 'groups without work; 0: leave them out', default: 10_000, min: 0, max: 16_384 },
  quiet: { kind: 'integer', about: 'ticks until those hibernate; 0: never', default: 5, min: 0, max: 1_000 },
  value: { kind: 'integer', about: 'bytes of a proposal', default: 256, min: 0, max: 1_048_576 },
  seconds: { kind: 'number', about: 'seconds of a run; 0: only idle groups', default: 2, min: 0, max: 3_600 },
  runs: { kind: 'integer', about: 'runs of each', default: 7, min: 1, max: 1_000 },
} as const;

/** Ticks of one run over idle groups. */
const ticks = 20;

/**
 * The multi-group host without disks and sockets: `npm run bench -- multiraft`.
 *
 * Three hosts share this process: real turns, transports, logs and codecs over links, disks and engines in
 * memory. `clients` proposals are outstanding over `groups` groups, a new one for each that is answered. CPU
 * is that of all three hosts. Then the same hosts with `idle` groups that have nothing to do: the ticker's
 * walk alone, a whole tick with all that follows from it, and, under node --expose-gc with --seconds 0, the
 * heap that a replica takes.
 */
export const run = workload('multiraft', specs, async (options, report) => {
  const { clients, groups, idle, runs, seconds } = options;
  if (seconds > 0) {
    const trio = await HostTrio.start(groups);
    const leaders = trio.leaders().map((leader) => must(leader, 'leader'));
    const propose = (): Promise<Figures> => proposals(trio, leaders, clients, Buffer.alloc(options.value, 7), seconds);
    await propose();
    for (let i = 0; i < runs; i++) report.add(`${clients} proposals over ${groups} groups`, await propose());
    await trio.close();
  }
  if (idle === 0) return;
  const heapBefore = heapBytes();
  const trio = await HostTrio.start(idle, { hibernateAfterTicks: options.quiet });
  for (let i = 0; i < ticks; i++) await trio.tick();
  for (let i = 0; i < runs; i++) report.add(`a tick of ${idle} idle groups, each host`, await idleTicks(trio));
  const heapPerReplica = (heapBytes() - heapBefore) / (idle * trio.hosts.length);
  report.add(`${idle} idle groups`, {
    'hibernating replicas': trio.hosts.reduce((sum, host) => sum + host.stats().hibernating, 0),
    'heap of a replica, bytes': heapPerReplica,
  });
  await trio.close();
});

async function proposals(
  trio: HostTrio,
  leaders: readonly Group[],
  clients: number,
  value: Buffer,
  seconds: number,
): Promise<Figures> {
  const entries = (): number => trio.hosts.reduce((sum, host) => sum + host.stats().entriesProposed, 0);
  const entriesBefore = entries();
  const cpuMs = ownCpuMs();
  const start = performance.now();
  const end = start + seconds * 1000;
  let done = 0;
  let outstanding = clients;
  const ended = new Promise<void>((resolve, reject) => {
    const propose = (leader: Group): void => {
      leader.propose({ kind: 'write', bytes: value }, (outcome) => {
        if (outcome.status !== 'applied') {
          reject(new Error(outcome.status));
          return;
        }
        done++;
        if (performance.now() < end) propose(leader);
        else if (--outstanding === 0) resolve();
      });
    };
    for (let i = 0; i < clients; i++) propose(must(leaders[i % leaders.length], 'leader'));
  });
  // The hosts' clocks go on under load, as they do on a store.
  const ticker = setInterval(() => trio.tickOnly(), 100);
  await ended;
  clearInterval(ticker);
  const usedMs = ownCpuMs() - cpuMs;
  return {
    'proposals/s': done / ((performance.now() - start) / 1000),
    'CPU us/proposal': (usedMs * 1e3) / done,
    'proposals per entry': done / (entries() - entriesBefore),
  };
}

async function idleTicks(trio: HostTrio): Promise<Figures> {
  let walkMs = 0;
  const cpuMs = ownCpuMs();
  for (let t = 0; t < ticks; t++) {
    walkMs += trio.tickOnly();
    await trio.settle();
  }
  const wholeMs = (ownCpuMs() - cpuMs) / trio.hosts.length;
  return { 'the walk, CPU ms': walkMs / ticks, 'with heartbeats, CPU ms': wholeMs / ticks };
}

/** NaN: run with --expose-gc to see it. */
function heapBytes(): number {
  if (globalThis.gc === undefined) return NaN;
  globalThis.gc();
  globalThis.gc();
  return process.memoryUsage().heapUsed;
}
