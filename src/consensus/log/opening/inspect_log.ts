import { must } from '../../../base/assert.js';
import { silentLogger } from '../../../base/logger.js';
import { errorMessage } from '../../../base/thrown.js';
import { AdminCommand } from '../../../gen/skerry/v1/kv.js';
import { ConfChangeType, decodeConfChange } from '../../../raft/confchange/conf_change.js';
import { type LogEntry, EntryType } from '../../../raft/message.js';
import { type Command, decodeEntryPayload, decodeEntryStamp } from '../../../net/wire/entry_codec.js';
import { decodeWriteCommand } from '../../../net/wire/write_codec.js';
import { formatVersion, identityName, parseSegmentName, segmentName } from '../format.js';
import { inspectEntriesMax } from '../limits.js';
import { isAncestryFile, readOwnAncestry } from '../ancestry/ancestry_tracker.js';
import { RaftLogError } from '../log_error.js';
import type { FoundEntry, SegmentedGroup, EntryLocation } from '../segmented_group.js';
import { EntryAccess, planReads, readRun } from '../segmented_group.js';
import type { Segment, SegmentTable } from '../segments/segment.js';
import { type LogSource, openSegments, scanLog, type ScannedLog, describeMissing } from './log_scan.js';

/** Scans the log of a stopped store as recovery would, and reports the result without changing anything. */

/** The role of a file in the log. */
type InspectedState =
  | 'sealed' // full; the next segment follows
  | 'current' // the log ends here
  | 'ahead' // preallocated and empty
  | 'givenUp' // obsolete, but not recycled yet
  | 'spare' // waiting for reuse
  | 'unfinished' // being created when the process exited; recovery deletes it
  | 'unknown'; // not a file of a Raft log

export type InspectedSegment = ReturnType<typeof segmentReports>[number];
export type InspectedGroup = ReturnType<typeof groupReports>[number];
export type LogInspection = Awaited<ReturnType<typeof inspectRaftLog>>;
export type LogReport = LogInspection['report'];

/**
 * Returns a report and a way to read the log's entries. The files stay open until close().
 * @throws RaftLogError `noLog`; or `segmentForeign`, `segmentHeaderDamaged` or `formatVersion` if the files
 * do not form a valid log
 */
export async function inspectRaftLog(source: LogSource, directory: string) {
  const names = await source.list(directory);
  const { hasIdentity, identityGood, segments } = await openSegments(source, directory, names);
  if (!hasIdentity && segments.length === 0) throw new RaftLogError('noLog', `${directory} holds no Raft log`);
  const host = new EntryAccess(0);
  const others = await otherFiles(source, directory, names);
  const scanned = segments.length === 0 ? null : await scanLog(segments, host, silentLogger);
  const { refusal } = await readOwnAncestry({ disk: source, directory, logger: silentLogger });
  const report = {
    formatVersion,
    directory,
    /** False if the identity file is corrupt. Recovery rewrites it. */
    identityGood,
    // Count the live bytes before damaged groups discard their entries, to reflect the files' contents.
    segments: [...(scanned === null ? [] : segmentReports(scanned)), ...others],
    groups: scanned === null ? [] : groupReports(scanned),
    tail: scanned === null ? null : tailReport(scanned),
    /** The first corrupt regions before the tail. `damagedStretches` is the total number. */
    losses: scanned?.replay.losses ?? [],
    damagedStretches: scanned?.replay.lossCount ?? 0,
    /** Why the directory was refused as an old copy or a clone, or null. */
    refusal: refusal === '' ? null : refusal,
    /** Why the log cannot be opened, or null. */
    missing:
      scanned === null ? 'the directory held a Raft log, but none of its segments exists' : describeMissing(scanned),
  };
  return {
    report,
    /** Yields all retained entries of a group, in pages of bounded size. A damaged group has none. */
    entries: (groupId: number) => readPages(groupId, scanned?.replay.groups.get(groupId), host.table),
    close: async () => {
      for (const segment of host.table.list) await segment.file?.close();
    },
  };
}

async function otherFiles(source: LogSource, directory: string, names: readonly string[]): Promise<InspectedSegment[]> {
  const found: InspectedSegment[] = [];
  for (const name of names) {
    const kind = parseSegmentName(name)?.kind;
    if (kind === 'log' || name === identityName || isAncestryFile(name)) continue;
    const state =
      kind === 'spare' ? 'spare' : kind === 'new' || name === `${identityName}.new` ? 'unfinished' : 'unknown';
    const file = await source.open(`${directory}/${name}`, { create: false });
    const bytes = await file.size();
    await file.close();
    found.push({ name, bytes, state, batches: 0, firstBatch: 0, lastBatch: 0, usedBytes: 0, neededBytes: 0 });
  }
  return found;
}

async function* readPages(groupId: number, group: SegmentedGroup | undefined, table: SegmentTable) {
  if (group === undefined) throw new RaftLogError('entriesGone', `the log has no record of group ${groupId}`);
  for (let index = group.firstIndex(); index <= group.lastIndex(); index += inspectEntriesMax) {
    const requested: EntryLocation[] = [];
    const end = Math.min(index + inspectEntriesMax, group.lastIndex() + 1);
    for (let i = index; i < end; i++) {
      const address = must(group.entryAddress(i), 'address of an entry');
      requested.push({ group, index: i, address, length: group.dataLength(i) });
    }
    for (const run of planReads(requested, table)) yield await readRun(run, table);
  }
}

function classifySegment(segment: Segment, { tail, replay }: ScannedLog): InspectedState {
  if (segment === tail.segment) return 'current';
  if (segment.sequence > tail.segment.sequence) return 'ahead';
  return segment.sequence < replay.firstSegment && !segment.needed ? 'givenUp' : 'sealed';
}

function segmentReports(scanned: ScannedLog) {
  return scanned.scans.map(({ segment, batches, firstBatch, lastBatch, end }) => {
    const state = classifySegment(segment, scanned);
    return {
      name: segmentName(segment.sequence, 'log'),
      bytes: segment.sizeBytes,
      state,
      batches,
      firstBatch,
      lastBatch,
      /** The offset at which the last valid frame ends. */
      usedBytes: state === 'ahead' ? 0 : end,
      /** The bytes of live entries in the segment. */
      neededBytes: segment.liveBytes,
    };
  });
}

function groupReports({ replay }: ScannedLog) {
  replay.finish();
  const groups = [...replay.groups.values()].sort((a, b) => a.groupId - b.groupId);
  return groups.map((group) => {
    const lastTerm = group.term(group.lastIndex());
    return {
      groupId: group.groupId,
      firstIndex: group.firstIndex(),
      /** Equal to firstIndex - 1 if the group has no entries. */
      lastIndex: group.lastIndex(),
      /** The term of the last entry, or the base term if there are no entries. */
      lastTerm: typeof lastTerm === 'number' ? lastTerm : 0,
      /** Null if the group never stored a hard state. */
      hardState: group.hardState,
      bytes: group.bytes(),
      /** Whether the group lost data to corruption, now or earlier. It then cannot vote or lead. */
      damaged: group.damaged,
    };
  });
}

function tailReport({ tail }: ScannedLog) {
  const { segment, end, closed, tornBytes } = tail;
  // `closed` is a clean shutdown, `open` is a crash without a torn batch, and `torn` is a crash with one.
  const state = tornBytes > 0 ? 'torn' : closed ? 'closed' : 'open';
  return { segment: segment.sequence, offset: end, state, tornBytes } as const;
}

export type DecodedEntry = ReturnType<typeof decodeInspected>;
export type InspectedCommand = ReturnType<typeof describeCommand>;

/** Decodes an entry of a store's log. Malformed bytes produce a description instead of an exception. */
export function decodeInspected({ index, entry }: Pick<FoundEntry, 'index' | 'entry'>) {
  if (entry === null) return { index, term: 0, bytes: 0, content: { kind: 'damaged' } } as const;
  return { index, term: entry.term, bytes: entry.data.length, content: describeContent(entry) };
}

function describeContent(entry: LogEntry) {
  if (entry.type !== EntryType.EntryNormal) return describeConfChange(entry);
  // A new leader appends an empty entry.
  if (entry.data.length === 0) return { kind: 'empty' } as const;
  try {
    const commands = decodeEntryPayload(entry.data).map(({ kind, bytes }) => describeCommand(kind, bytes));
    // The leader's clock in milliseconds since the Unix epoch. The entry's revisions are no earlier.
    const stampMs = decodeEntryStamp(entry.data).timeMs;
    return { kind: 'commands', stampMs, commands } as const;
  } catch (error) {
    return { kind: 'malformed', reason: errorMessage(error) } as const;
  }
}

/** Describes each change as text, such as "AddNode 4". An empty list leaves the joint configuration. */
function describeConfChange(entry: LogEntry) {
  const change = decodeConfChange(entry.data);
  if (change === null) return { kind: 'malformed', reason: 'not a membership change' } as const;
  const enumName = (type: ConfChangeType): string =>
    Object.entries(ConfChangeType).find(([, value]) => value === type)?.[0] ?? String(type);
  return { kind: 'confChange', changes: change.changes.map((c) => `${enumName(c.type)} ${c.replicaId}`) } as const;
}

/** Describes a command. The result is `malformed` if the state machine would also reject the bytes. */
function describeCommand(kind: Command['kind'], bytes: Buffer) {
  try {
    return kind === 'write' ? describeWrite(bytes) : describeAdminCommand(bytes);
  } catch (error) {
    return { kind: 'malformed', bytes: bytes.length, reason: errorMessage(error) } as const;
  }
}

function describeWrite(bytes: Buffer) {
  const { sessionId, sequence, mutations } = decodeWriteCommand(bytes);
  return {
    kind: 'write',
    /** 0 if the write has no session. */
    sessionId,
    sequence,
    mutations: mutations.map((m) => ({
      kind: m.kind,
      key: m.key,
      /** Null if the mutation has no value, as with a delete. */
      valueBytes: 'value' in m ? (m.value?.length ?? null) : null,
      /** Null if the mutation has no TTL. */
      expireInMs: ('expireInMs' in m && m.expireInMs) || null,
    })),
  } as const;
}

function describeAdminCommand(bytes: Buffer) {
  const { command } = AdminCommand.decode(bytes);
  if (command === undefined) return { kind: 'malformed', bytes: bytes.length, reason: 'an unknown command' } as const;
  if (command.$case === 'checksum') return { kind: 'checksum', checkId: command.value.checkId } as const;
  if (command.$case === 'split') {
    const { splitKey, newShard } = command.value;
    return { kind: 'split', splitKey: Buffer.from(splitKey), newShardId: newShard?.shardId ?? 0 } as const;
  }
  // `otherShardId` is 0 if the command does not name the other shard.
  if (command.$case === 'prepareMerge') {
    return { kind: 'merge', step: 'prepare', otherShardId: command.value.target?.shardId ?? 0 } as const;
  }
  if (command.$case === 'commitMerge') {
    return { kind: 'merge', step: 'commit', otherShardId: command.value.source?.shardId ?? 0 } as const;
  }
  if (command.$case !== 'forbidMerge' && command.$case !== 'rollbackMerge')
    return { kind: 'other', name: command.$case } as const;
  return { kind: 'merge', step: command.$case === 'forbidMerge' ? 'forbid' : 'rollback', otherShardId: 0 } as const;
}
