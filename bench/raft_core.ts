import { must } from '../src/base/assert.js';
import type { LogEntry } from '../src/raft/message.js';
import type { RawNode } from '../src/raft/raw_node.js';
import { allocatedBytes, ownCpuMs } from './support/process_meters.js';
import { electionTicks, heartbeatTicks, RaftGroup } from './support/parts/raft_group.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  value: { kind: 'integer', about: 'bytes per entry', default: 256, min: 0, max: 1_048_576 },
  groups: { kind: 'integer', about: 'idle groups', default: 10_000, min: 1, max: 100_000 },
  seconds: { kind: 'number', about: 'seconds per run', default: 1, min: 0.1, max: 3_600 },
  runs: { kind: 'integer', about: 'runs of each case', default: 7, min: 1, max: 1_000 },
} as const;

const batches = [1, 16, 256] as const;
const populations = ['leaders', 'followers', 'a third leaders'] as const;
type Population = (typeof populations)[number];

/**
 * `npm run bench -- raft-core` measures the Raft core in isolation.
 *
 * The entry benchmark runs three RawNodes in this process, with in-memory logs, a store's settings and send
 * policy, and asynchronous storage writes that complete immediately. A round makes N proposals on the leader,
 * then processes Readys and messages until none remain. As a baseline, the same run creates the same entries
 * and only appends them to three plain arrays.
 *
 * The tick benchmark uses idle groups of three replicas that do not hibernate, and ticks N replicas as the
 * host's ticker does. Ticks in which leaders send heartbeats (`due`) are reported separately. It measures CPU
 * time, because on a shared machine wall-clock time includes other processes.
 */
export const run = workload('raft-core', specs, ({ value, groups, seconds, runs }, report) => {
  const payloads = Array.from({ length: 1024 }, (_, i) => Buffer.alloc(value, i));
  const group = new RaftGroup(1);
  for (const batch of batches) runRounds(group, payloads, batch, seconds);
  for (let i = 0; i < runs; i++) {
    for (const batch of batches) report.add(`${batch} entries per Ready`, entryRun(group, payloads, batch, seconds));
  }
  const idle = new IdleGroups(groups);
  const ticks = electionTicks * heartbeatTicks * 2;
  for (const population of populations) idle.run(idle.replicas(population), ticks);
  for (let i = 0; i < runs; i++) {
    for (const population of populations) {
      report.add(`a tick of ${groups} idle replicas, ${population}`, idle.run(idle.replicas(population), ticks));
    }
  }
});

function entryRun(group: RaftGroup, payloads: readonly Buffer[], batch: number, seconds: number): Figures {
  const startMs = ownCpuMs();
  const { rounds, elapsedSeconds } = runRounds(group, payloads, batch, seconds);
  const cpuMs = ownCpuMs() - startMs;
  const entries = rounds * batch;
  const heapRounds = Math.ceil(200_000 / batch);
  const heapBytes = allocatedBytes(() => {
    for (let i = 0; i < heapRounds; i++) group.round(payloads, batch);
  });
  const rate = entries / elapsedSeconds;
  return {
    'entries/s': rate,
    'CPU of all replicas us/entry': (cpuMs * 1e3) / entries,
    'heap bytes allocated per entry': heapBytes / (heapRounds * batch),
    'relative to three plain arrays': rate / plainEntriesPerSecond(payloads, batch, seconds / 2),
  };
}

/** Runs rounds for `seconds`. The elapsed time includes applying all entries on all replicas. */
function runRounds(
  group: RaftGroup,
  payloads: readonly Buffer[],
  batch: number,
  seconds: number,
): { rounds: number; elapsedSeconds: number } {
  const before = group.finish();
  const roundsPerClockCheck = Math.ceil(4096 / batch);
  const start = performance.now();
  let rounds = 0;
  while (performance.now() - start < seconds * 1000) {
    for (let i = 0; i < roundsPerClockCheck; i++) group.round(payloads, batch);
    rounds += roundsPerClockCheck;
  }
  const entries = group.finish() - before;
  const elapsedSeconds = (performance.now() - start) / 1000;
  if (entries !== rounds * batch) throw new Error(`${entries} entries instead of ${rounds * batch}`);
  return { rounds, elapsedSeconds };
}

/** An upper bound for replication: appends entries to three arrays, which are truncated like logs. */
function plainEntriesPerSecond(payloads: readonly Buffer[], batch: number, seconds: number): number {
  const logs: LogEntry[][] = [[], [], []];
  const roundsPerClockCheck = Math.ceil(4096 / batch);
  const start = performance.now();
  let index = 0;
  while (performance.now() - start < seconds * 1000) {
    for (let i = 0; i < roundsPerClockCheck; i++) {
      const entries: LogEntry[] = [];
      for (let n = 0; n < batch; n++)
        entries.push({ term: 1, index: ++index, type: 0, data: must(payloads[n], 'data') });
      for (const log of logs) {
        for (const entry of entries) log.push(entry);
        if (log.length > 16384) log.splice(0, log.length - 8192);
      }
    }
  }
  return index / ((performance.now() - start) / 1000);
}

/** Idle groups whose heartbeats all fall on the same tick. */
class IdleGroups {
  readonly #groups: readonly RaftGroup[];
  readonly #every: readonly RawNode[];

  constructor(count: number) {
    this.#groups = Array.from({ length: count }, (_, i) => new RaftGroup(i));
    this.#every = this.#groups.flatMap((group) => group.nodes);
    // Spread the leaders' quorum checks over different ticks, as on a store, but keep all heartbeats on the
    // same tick.
    this.#groups.forEach((group, i) => {
      for (let n = i % (electionTicks / heartbeatTicks); n > 0; n--) {
        for (let t = 0; t < heartbeatTicks; t++) for (const node of group.nodes) node.tick();
        group.settle();
      }
    });
  }

  /** Returns one replica of each group. */
  replicas(population: Population): RawNode[] {
    return this.#groups.map((group, i) => {
      const leads = population === 'leaders' || (population === 'a third leaders' && i % 3 === 0);
      return must(group.nodes[leads ? 0 : 1 + (i % 2)], 'replica');
    });
  }

  /**
   * Ticks all replicas, but times only those in `timed`. Delivering heartbeats and responses is not timed.
   */
  run(timed: readonly RawNode[], ticks: number): Figures {
    const chosen = new Set(timed);
    const rest = this.#every.filter((node) => !chosen.has(node));
    let idleMs = 0;
    let dueMs = 0;
    for (let t = 1; t <= ticks; t++) {
      const startMs = ownCpuMs();
      tickAsHost(timed);
      const ms = ownCpuMs() - startMs;
      if (t % heartbeatTicks === 0) dueMs += ms;
      else idleMs += ms;
      tickAsHost(rest);
      for (const group of this.#groups) group.settle();
    }
    const each = ticks / heartbeatTicks;
    return { 'no heartbeat due, CPU ms': idleMs / each, 'heartbeats due, CPU ms': dueMs / each };
  }
}

/**
 * Ticks the nodes as src/consensus/host/multiraft.ts does. Returns the number of replicas with pending work.
 */
function tickAsHost(nodes: readonly RawNode[]): number {
  let dirty = 0;
  for (const node of nodes) if (node.tick() && node.hasReady()) dirty++;
  return dirty;
}
