import { join } from 'node:path';
import { must } from '../../base/assert.js';
import { silentLogger } from '../../base/logger.js';
import { errorMessage } from '../../base/thrown.js';
import type { LogEntry } from '../../raft/message.js';
import {
  decodeSegmentHeader,
  headerCopyOffset,
  parseSegmentName,
  segmentHeaderBytes,
} from '../../consensus/log/format.js';
import { NodeDisk, openReadOnly } from '../../consensus/log/node_disk.js';
import { scanLog, describeMissing } from '../../consensus/log/opening/log_scan.js';
import {
  EntryAccess,
  planReads,
  readRun,
  type SegmentedGroup,
  type EntryLocation,
} from '../../consensus/log/segmented_group.js';
import { Segment } from '../../consensus/log/segments/segment.js';
import { currentFormat, type DirectoryFormat } from './directory_format.js';
import { replayPageEntries } from './limits.js';

/** The position of a log entry. */
export interface StoppedLogPosition {
  readonly index: number;
  readonly term: number;
}

/** The log of one replica, from the position that its engine had applied. */
export interface ReplicaLog {
  /** False if the replica may have acknowledged entries that are no longer here. */
  readonly isIntact: boolean;
  readonly last: StoppedLogPosition;
  /** The highest index that the replica knew to be committed. */
  readonly commit: number;
  /** Returns null if the log does not have this entry. */
  termAt(index: number): number | null;
  /** Yields the entries from `first` to `last`, both included. Rejects at a corrupt entry. */
  entries(first: number, last: number): AsyncIterable<LogEntry> | Iterable<LogEntry>;
}

/** A log that has no entries after `applied`. */
export function emptyLog(applied: StoppedLogPosition, isIntact: boolean): ReplicaLog {
  const termAt = (index: number): number | null => (index === applied.index ? applied.term : null);
  return { isIntact, last: applied, commit: applied.index, termAt, entries: () => [] };
}

/** Reads the Raft log of a stopped server. Unlike a server, it also reads what remains of a broken log. */
export class StoppedLog {
  /** Describes the files that are missing or unreadable. */
  readonly problems: string[] = [];
  /** The format that its segments have, or the current one if none can be read. */
  format = currentFormat;
  readonly #access = new EntryAccess(0);
  readonly #segments: Segment[] = [];
  #groups: ReadonlyMap<number, SegmentedGroup> = new Map();
  /** False if a whole group may have vanished with a corrupt or missing part of the log. */
  #hasAllGroups = false;

  /** A segment that has none of the `formats` counts as corrupt. */
  static async open(directory: string, formats: readonly DirectoryFormat[]): Promise<StoppedLog> {
    const log = new StoppedLog();
    try {
      await log.#scan(directory, formats);
    } catch (error) {
      log.problems.push(`the Raft log cannot be read: ${errorMessage(error)}`);
    }
    return log;
  }

  /**
   * Returns the log of a replica whose engine is at `applied`. The cases are those of
   * src/consensus/host/replica/prepare_log.ts. `isNew` means that the replica may not have created its log
   * yet.
   */
  replicaLog(groupId: number, applied: StoppedLogPosition, isNew: boolean): ReplicaLog {
    const group = this.#groups.get(groupId);
    if (group === undefined) return emptyLog(applied, isNew && this.#hasAllGroups);
    if (group.damaged || applied.index < group.firstIndex() - 1) return emptyLog(applied, false);
    const isIntact = this.problems.length === 0;
    if (group.term(applied.index) !== applied.term) return emptyLog(applied, isIntact);
    const termAt = (index: number): number | null => {
      const term = group.term(index);
      return typeof term === 'number' ? term : null;
    };
    const index = group.lastIndex();
    return {
      isIntact,
      last: { index, term: must(termAt(index), 'the term of the last entry') },
      commit: Math.max(applied.index, Math.min(index, group.hardState?.commit ?? 0)),
      termAt,
      entries: (first, last) => this.#entries(group, first, last),
    };
  }

  /** The position before the first entry of a group, or null if the log has no such group. */
  startPosition(groupId: number): StoppedLogPosition | null {
    const group = this.#groups.get(groupId);
    return group === undefined ? null : { index: group.baseIndex, term: group.baseTerm };
  }

  async close(): Promise<void> {
    for (const segment of this.#segments) await segment.file?.close();
  }

  async #scan(directory: string, formats: readonly DirectoryFormat[]): Promise<void> {
    for (const name of await new NodeDisk().list(directory)) {
      if (parseSegmentName(name)?.kind === 'log') await this.#openSegment(directory, name, formats);
    }
    if (this.#segments.length === 0) throw new Error('it has no segments');
    const scanned = await scanLog(this.#segments, this.#access, silentLogger);
    scanned.replay.finish();
    const missing = describeMissing(scanned);
    if (missing !== null) this.problems.push(`the Raft log is incomplete: ${missing}`);
    this.#groups = scanned.replay.groups;
    this.#hasAllGroups = this.problems.length === 0 && scanned.replay.lossCount === 0;
  }

  async #openSegment(directory: string, name: string, formats: readonly DirectoryFormat[]): Promise<void> {
    const file = await openReadOnly(join(directory, name));
    const bytes = await file.read(0, headerCopyOffset + segmentHeaderBytes);
    const found = decodeSegmentHeader(bytes) ?? decodeSegmentHeader(bytes.subarray(headerCopyOffset));
    const format = formats.find(({ logVersion }) => logVersion === found?.version);
    if (found === null || format === undefined || (await file.size()) !== found.header.sizeBytes) {
      this.problems.push(`segment ${name} of the Raft log is corrupt or truncated`);
      await file.close();
      return;
    }
    this.format = format;
    const { logId, sequence, base, sizeBytes } = found.header;
    const segment = new Segment(sequence, base, sizeBytes, format.segmentSeed(logId, sequence));
    segment.file = file;
    this.#segments.push(segment);
  }

  async *#entries(group: SegmentedGroup, first: number, last: number): AsyncIterable<LogEntry> {
    const { table } = this.#access;
    for (let from = first; from <= last; from += replayPageEntries) {
      const requested: EntryLocation[] = [];
      for (let index = from; index <= Math.min(last, from + replayPageEntries - 1); index++) {
        const address = must(group.entryAddress(index), 'the address of an entry');
        requested.push({ group, index, address, length: group.dataLength(index) });
      }
      for (const run of planReads(requested, table)) {
        for (const { index, entry } of await readRun(run, table)) {
          if (entry === null) throw new Error(`entry ${index} of its Raft log is corrupt`);
          yield entry;
        }
      }
    }
  }
}
