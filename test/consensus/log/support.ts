import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { must } from '../../../src/base/assert.js';
import type { Runtime } from '../../../src/base/runtime.js';
import type { Disk } from '../../../src/base/disk.js';
import type { LogEntry } from '../../../src/raft/message.js';
import { type LogRecord, openRaftLog, type RaftLog } from '../../../src/consensus/log/raft_log.js';

export const directory = '/data/raftlog';

export interface OpenOptions {
  readonly runtime?: Runtime;
  readonly segmentBytes?: number;
  readonly cacheBytesMax?: number;
  readonly logBytesMax?: number;
  readonly onFatal?: (error: Error) => void;
}

/** Opens a log with small segments. By default, a fatal error fails the test. */
export function openLog(disk: Disk, options: OpenOptions = {}, where = directory): Promise<RaftLog> {
  return openRaftLog({
    disk,
    directory: where,
    runtime: nodeRuntime(),
    logger: silentLogger,
    segmentBytes: 8192,
    cacheBytesMax: 64 * 1024,
    onFatal: (error) => {
      throw error;
    },
    ...options,
  });
}

export function entry(index: number, term: number, data: string | Buffer): LogEntry {
  return { index, term, type: 0, data: Buffer.from(data) };
}

export function append(groupId: number, ...entries: LogEntry[]): LogRecord {
  return { kind: 'append', groupId, hardState: null, entries };
}

export function create(groupId: number, index = 0, term = 0): LogRecord {
  return { kind: 'reset', groupId, index, term, hardState: null };
}

/** All entries of a group, read from memory or disk, as `term:data`. */
export async function readAll(log: RaftLog, groupId: number): Promise<string[]> {
  const group = must(log.group(groupId), 'group');
  const out: string[] = [];
  for (let index = group.firstIndex(); index <= group.lastIndex();) {
    for (const e of await group.load(index, group.lastIndex() + 1, 1 << 20)) {
      if (e.index !== index) throw new Error(`entry ${e.index} in place of ${index}`);
      if (e.term !== group.term(index)) throw new Error(`entry ${e.index} has another term than the index says`);
      out.push(`${e.term}:${e.data.toString()}`);
      index++;
    }
  }
  return out;
}
