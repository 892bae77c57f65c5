import { mkdtemp, readdir, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../src/base/assert.js';
import { silentLogger } from '../src/base/logger.js';
import { nodeRuntime } from '../src/base/node_runtime.js';
import type { LogEntry } from '../src/raft/message.js';
import { NodeDisk } from '../src/consensus/log/node_disk.js';
import { type LogRecord, openRaftLog, type RaftLog } from '../src/consensus/log/raft_log.js';
import { repeat } from './support/drive.js';
import { type OptionsOf, workload } from './support/workload.js';
import { rawSyncsPerSecond, rocksdbSyncsPerSecond } from './support/raw_sync.js';
import { loopCpuMs, ownCpuMs } from './support/process_meters.js';
import type { Figures } from './support/report.js';

const specs = {
  groups: { kind: 'integer', about: 'groups that receive entries', default: 64, min: 1, max: 16_384 },
  value: { kind: 'integer', about: 'bytes per entry', default: 256, min: 0, max: 1_048_576 },
  batch: { kind: 'integer', about: 'entries per write() in batched runs', default: 256, min: 1, max: 65_536 },
  depth: { kind: 'integer', about: 'write() calls in flight in batched runs', default: 2, min: 1, max: 1_024 },
  seconds: { kind: 'number', about: 'seconds per run', default: 1, min: 0.1, max: 3_600 },
  runs: { kind: 'integer', about: 'runs', default: 9, min: 1, max: 1_000 },
  'open-mib': { kind: 'integer', about: 'MiB of the log to open; 0 skips this', default: 1_024, min: 0, max: 65_536 },
} as const;
type Options = OptionsOf<typeof specs>;

/** The bytes written before measuring, so that the log reuses recycled segments as it does on a store. */
const warmUpBytes = 256 * 2 ** 20;
const openGroups = 10_000;

/**
 * `npm run bench -- raftlog` measures the Raft log in isolation. Each run measures the log and its baselines
 * in sequence, so that machine noise affects all of them. `--open-mib 0` skips the measurement of opening a
 * log, and `--open-mib 64` makes it quick.
 */
export const run = workload('raftlog', specs, async (options, report) => {
  const directory = await mkdtemp(join(tmpdir(), 'raftlog-'));
  const log = await open(directory);
  const load = new Load(options);
  await log.write(load.create());
  while (log.stats().bytesWritten < warmUpBytes) {
    await log.write(load.turn(4096));
    await log.write(load.compactions(100));
  }
  const { batch, depth, value } = options;
  for (let i = 0; i < options.runs; i++) {
    report.add('one entry per write()', await measureWithBaselines(log, load, options, 1, 1, 4_096));
    report.add(`${batch} entries`, await measureWithBaselines(log, load, options, batch, depth, batch * (value + 17)));
  }
  await log.close();
  const bytes = options['open-mib'] * 2 ** 20;
  if (bytes > 0) await measureOpening(options, bytes, (figures) => report.add('opening', figures));
});

/** Generates log records and tracks the last index of each group. */
class Load {
  readonly #last = new Map<number, number>();
  readonly #data: Buffer;
  #next = 0;
  readonly #groups: number;

  constructor({ value, groups }: Pick<Options, 'value' | 'groups'>) {
    this.#groups = groups;
    this.#data = Buffer.alloc(value, 0x61);
  }

  create(): LogRecord[] {
    const records: LogRecord[] = [];
    for (let groupId = 1; groupId <= this.#groups; groupId++) {
      records.push({ kind: 'reset', groupId, index: 5, term: 5, hardState: { term: 5, vote: 0, commit: 5 } });
      this.#last.set(groupId, 5);
    }
    return records;
  }

  /** Returns the records of one turn: `count` entries spread over the groups, as on a busy store. */
  turn(count: number): LogRecord[] {
    const records: LogRecord[] = [];
    const perGroup = Math.ceil(count / this.#groups);
    for (let left = count; left > 0;) {
      const groupId = (this.#next++ % this.#groups) + 1;
      let index = must(this.#last.get(groupId), 'position');
      const entries: LogEntry[] = [];
      for (let n = Math.min(perGroup, left); n > 0; n--, left--) {
        entries.push({ term: 5, index: ++index, type: 0, data: this.#data });
      }
      this.#last.set(groupId, index);
      records.push({ kind: 'append', groupId, hardState: { term: 5, vote: 2, commit: index - 1 }, entries });
    }
    return records;
  }

  /** Returns compaction records that keep about `keep` entries of each group. */
  compactions(keep: number): LogRecord[] {
    const records: LogRecord[] = [];
    for (const [groupId, index] of this.#last) {
      if (index - keep > 5) records.push({ kind: 'compact', groupId, index: index - keep, term: 5 });
    }
    return records;
  }
}

/**
 * Compares the log with raw synced file writes and with RocksDB. The CPU figures are those of the log and
 * exclude generating the records.
 */
async function measureWithBaselines(
  log: RaftLog,
  load: Load,
  options: Options,
  count: number,
  depth: number,
  rawBytes: number,
): Promise<Figures> {
  const generationUs = generationUsPerEntry(options, count);
  const before = log.stats();
  const cpuMs = ownCpuMs();
  const loop = loopCpuMs();
  const start = performance.now();
  let calls = 0;
  const worker = async (): Promise<void> => {
    while (performance.now() - start < options.seconds * 1000) {
      await log.write(++calls % 256 === 0 ? load.compactions(1000) : load.turn(count));
    }
  };
  await repeat(depth, depth, worker);
  const seconds = (performance.now() - start) / 1000;
  const loopUs = (loopCpuMs() - loop) * 1000;
  const allUs = (ownCpuMs() - cpuMs) * 1000;
  const after = log.stats();
  const entries = after.entries - before.entries;
  const ms = options.seconds * 1000;
  const raw = await rawSyncsPerSecond(tmpdir(), ms, rawBytes);
  const peer = { ms, entryBytes: options.value, groups: options.groups, count };
  const rocksdb = await rocksdbSyncsPerSecond(tmpdir(), peer);
  return {
    'entries/s': entries / seconds,
    'synced batches/s': (after.syncs - before.syncs) / seconds,
    'raw synced writes of the same size/s': raw,
    'entries/s relative to raw writes': entries / seconds / (raw * count),
    'RocksDB, entries/s in synced batches': rocksdb * count,
    'entries/s relative to RocksDB': entries / seconds / (rocksdb * count),
    'sync p50 ms': after.syncMsP50,
    'CPU of the event loop us/entry': loopUs / entries - generationUs,
    'CPU of all threads us/entry': allUs / entries - generationUs,
  };
}

/** Returns the CPU time needed to generate the record of one entry, in microseconds. */
function generationUsPerEntry(options: Options, count: number): number {
  const load = new Load(options);
  load.create();
  const turns = Math.ceil(200_000 / count);
  const start = loopCpuMs();
  for (let i = 0; i < turns; i++) load.turn(count);
  return ((loopCpuMs() - start) * 1000) / (turns * count);
}

function open(directory: string): Promise<RaftLog> {
  return openRaftLog({
    disk: new NodeDisk(),
    directory,
    runtime: nodeRuntime(),
    logger: silentLogger,
    onFatal: (error) => {
      throw error;
    },
  });
}

/** Measures opening a log. The files may be in the page cache, so this reflects CPU work, not disk speed. */
async function measureOpening(options: Options, bytes: number, onFigures: (figures: Figures) => void): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'raftlog-'));
  const log = await open(directory);
  const load = new Load({ ...options, groups: openGroups });
  await log.write(load.create());
  while (log.stats().bytesWritten < bytes) await log.write(load.turn(4096));
  await log.close();
  for (let i = 0; i < options.runs; i++) {
    const startMs = performance.now();
    for (const name of await readdir(directory)) await readFile(join(directory, name));
    const readMs = performance.now() - startMs;
    const cpuMs = ownCpuMs();
    const reopened = await open(directory);
    const openMs = performance.now() - startMs - readMs;
    const openCpuMs = ownCpuMs() - cpuMs;
    if (reopened.stats().groups !== openGroups)
      throw new Error(`${reopened.stats().groups} groups were recovered instead of ${openGroups}`);
    await reopened.close();
    onFigures({
      seconds: openMs / 1e3,
      'reading the same files alone, seconds': readMs / 1e3,
      ratio: openMs / readMs,
      'CPU of all threads, seconds': openCpuMs / 1e3,
    });
  }
}
