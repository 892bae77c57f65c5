import { must } from '../src/base/assert.js';
import type { Group } from '../src/consensus/host/host.js';
import { HostTrio } from './support/parts/host_trio.js';
import { ownCpuMs } from './support/process_meters.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  clients: { kind: 'integer', about: 'proposals in flight', default: 256, min: 1, max: 65_536 },
  groups: { kind: 'integer', about: 'groups that receive proposals', default: 64, min: 1, max: 16_384 },
  idle: { kind: 'integer', about: 'idle groups; 0 skips this phase', default: 10_000, min: 0, max: 16_384 },
  quiet: { kind: 'integer', about: 'ticks before hibernation; 0 disables it', default: 5, min: 0, max: 1_000 },
  value: { kind: 'integer', about: 'bytes per proposal', default: 256, min: 0, max: 1_048_576 },
  seconds: { kind: 'number', about: 'seconds per run; 0 skips the proposals', default: 2, min: 0, max: 3_600 },
  runs: { kind: 'integer', about: 'runs of each case', default: 7, min: 1, max: 1_000 },
} as const;

/** The number of ticks in one run with idle groups. */
const ticks = 20;

/**
 * `npm run bench -- multiraft` measures the Multi-Raft host without disk or network I/O.
 *
 * Three hosts run in this process. Their turns, transports, logs and codecs are real, but the network, disks
 * and engines are in memory. A closed loop keeps `clients` proposals in flight across `groups` groups. The
 * CPU time is the total of all three hosts.
 *
 * A second phase starts hosts with `idle` idle groups. It measures the ticker's pass over the groups, a
 * complete tick including the work it triggers, and the heap per replica. The heap figure needs `node
 * --expose-gc` and `--seconds 0`.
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
    'heap per replica, bytes': heapPerReplica,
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
  // Keep ticking under load, as a store does.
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
  return { 'ticker pass, CPU ms': walkMs / ticks, 'with heartbeats, CPU ms': wholeMs / ticks };
}

/** Returns the heap in use after garbage collection, or NaN without --expose-gc. */
function heapBytes(): number {
  if (globalThis.gc === undefined) return NaN;
  globalThis.gc();
  globalThis.gc();
  return process.memoryUsage().heapUsed;
}
