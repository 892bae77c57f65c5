import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import { hasCode } from '../../../base/thrown.js';
import type { StoreIdentity } from '../../../../store/store_directory.js';
import { lockDirectory } from '../../../base/locks/directory_lock.js';
import { StoreDirectoryError } from '../../../../store/directory_errors.js';
import { readStoreIdentity } from '../../../../store/store_directory.js';
import { openReadOnly, NodeDisk } from '../../../consensus/log/node_disk.js';
import type { DecodedEntry, InspectedCommand, InspectedGroup } from '../../../consensus/log/opening/inspect_log.js';
import type { InspectedSegment, LogInspection, LogReport } from '../../../consensus/log/opening/inspect_log.js';
import { decodeInspected, inspectRaftLog } from '../../../consensus/log/opening/inspect_log.js';
import { RaftLogError } from '../../../consensus/log/log_error.js';
import { formatKey } from '../../../model/text_form/keys.js';
import { bytesToJson } from '../byte_text.js';
import { wholeNumber } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { keyPreviewBytesMax, damagedShardsShownMax } from '../limits.js';
import { type Column, printJson, tableLines, wantsJson, write, writeLines } from '../output.js';
import { formatSize } from '../../../base/format_size.js';
import { plural } from '../../../base/plural.js';

/** `skerry store inspect DIR` shows a stopped store's data directory without modifying it. */

interface Inspected {
  readonly directory: string;
  readonly identity: StoreIdentity | null;
  readonly raftLog: LogReport;
  readonly engine: ReturnType<typeof engineView>;
}

const disk = new NodeDisk();
const readOnlyFiles = { open: openReadOnly, list: (directory: string) => disk.list(directory) };

const segmentColumns: readonly Column<InspectedSegment>[] = [
  { title: 'SEGMENT', value: (s) => s.name },
  { title: 'STATE', value: (s) => s.state },
  { title: 'BYTES', value: (s) => s.bytes },
  { title: 'USED', value: (s) => s.usedBytes },
  { title: 'NEEDED', value: (s) => s.neededBytes },
  { title: 'BATCHES', value: (s) => s.batches },
  { title: 'SEQUENCES', value: (s) => (s.batches === 0 ? '-' : `${s.firstBatch}..${s.lastBatch}`) },
];

const shardColumns: readonly Column<InspectedGroup>[] = [
  { title: 'SHARD', value: (g) => g.groupId },
  { title: 'FIRST', value: (g) => g.firstIndex },
  { title: 'LAST', value: (g) => g.lastIndex },
  { title: 'LAST TERM', value: (g) => g.lastTerm },
  { title: 'TERM', value: (g) => g.hardState?.term ?? '-' },
  { title: 'VOTE', value: (g) => g.hardState?.vote ?? '-' },
  { title: 'COMMIT', value: (g) => g.hardState?.commit ?? '-' },
  { title: 'BYTES', value: (g) => formatSize(g.bytes) },
  { title: 'STATE', value: (g) => (g.damaged ? 'CORRUPT' : 'ok') },
];

/** A command as one line of text. */
function commandText(command: InspectedCommand): string {
  switch (command.kind) {
    case 'write': {
      const session = command.sessionId === 0 ? 'no session' : `session ${command.sessionId}/${command.sequence}`;
      const mutations = command.mutations.map((m) => {
        const value = m.valueBytes === null ? '' : ` (${m.valueBytes} B)`;
        const ttl = m.expireInMs === null ? '' : ` for ${m.expireInMs} ms`;
        return `${m.kind} ${preview(m.key)}${value}${ttl}`;
      });
      return `write [${session}] ${mutations.join(', ') || 'nothing'}`;
    }
    case 'split':
      return `split at ${preview(command.splitKey)}, new shard ${command.newShardId}`;
    case 'other':
      return `administrative command ${command.name}`;
    case 'checksum':
      return `checksum of the shard, check ${command.checkId}`;
    case 'merge': {
      const other = command.otherShardId === 0 ? '' : `, shard ${command.otherShardId}`;
      return `merge: ${command.step}${other}`;
    }
    case 'malformed':
      return `malformed, ${command.bytes} B: ${command.reason}`;
  }
}

function preview(key: Buffer): string {
  const cut = key.length > keyPreviewBytesMax;
  return cut ? `${formatKey(key.subarray(0, keyPreviewBytesMax))}...` : formatKey(key);
}

function contentLines({ content }: DecodedEntry): string[] {
  switch (content.kind) {
    case 'commands':
      return [`at ${new Date(content.stampMs).toISOString()}`, ...content.commands.map(commandText)];
    case 'confChange':
      return [content.changes.length === 0 ? 'leave the joint configuration' : content.changes.join(', ')];
    case 'malformed':
      return [`malformed: ${content.reason}`];
    case 'empty':
      return ['(a new leader)'];
    case 'damaged':
      return ['DAMAGED: checksum mismatch'];
  }
}

/** Converts an entry for JSON, with keys as text or as base64. */
function entryJson({ content, ...entry }: DecodedEntry): object {
  if (content.kind !== 'commands') return { ...entry, content };
  return { ...entry, content: { ...content, commands: content.commands.map(commandJson) } };
}

function commandJson(command: InspectedCommand): object {
  if (command.kind === 'split') return { ...command, ...bytesToJson({ splitKey: command.splitKey }) };
  if (command.kind !== 'write') return command;
  return { ...command, mutations: command.mutations.map((m) => ({ ...m, ...bytesToJson({ key: m.key }) })) };
}

function engineView(directory: string) {
  let files = 0;
  let bytes = 0;
  try {
    for (const name of readdirSync(directory)) {
      files++;
      bytes += statSync(join(directory, name)).size;
    }
  } catch (error) {
    if (!hasCode(error, 'ENOENT')) throw error;
  }
  // Rows are not read, because RocksDB writes to its directory whenever it opens it, even for reading.
  return { files, bytes, rowsRead: false };
}

/** Describes any corruption of the log as human-readable lines. */
function describeCorruption({ identityGood, tail, losses, damagedStretches, missing, groups }: LogReport): string[] {
  const lines: string[] = [];
  if (!identityGood) lines.push('the identity file of the Raft log is corrupt; the store rewrites it on startup');
  if (missing !== null) lines.push(`THE LOG CANNOT BE OPENED: ${missing}`);
  if (tail?.state === 'torn') {
    lines.push(
      `torn tail: segment ${tail.segment} at ${tail.offset}, ${tail.tornBytes} B; ` +
        'the store truncates it on startup (it was never acknowledged, or the disk lost it)',
    );
  }
  if (tail?.state === 'open') lines.push('the store did not close its log: it was killed, or the power failed');
  for (const { segment, offset, groupIds } of losses) {
    lines.push(
      `corruption: segment ${segment} at ${offset}, affects ${groupIds === null ? 'all shards' : shards(groupIds)}`,
    );
  }
  if (damagedStretches > losses.length) lines.push(`corruption: ${damagedStretches - losses.length} more regions`);
  const lost = groups.filter((g) => g.damaged).map((g) => g.groupId);
  if (lost.length > 0) lines.push(`cannot vote or lead until restored from other replicas: ${shards(lost)}`);
  return lines.length === 0 ? ['no corruption found'] : lines;
}

function shards(ids: readonly number[]): string {
  const shown = ids.slice(0, damagedShardsShownMax).join(', ');
  const rest = ids.length - damagedShardsShownMax;
  return `shard${ids.length === 1 ? '' : 's'} ${shown}${rest > 0 ? ` and ${rest} more` : ''}`;
}

async function printInspected({ directory, identity, raftLog, engine }: Inspected): Promise<void> {
  const who =
    identity === null
      ? 'no identity: no store ever started in it'
      : `cluster ${identity.clusterId}, store ${identity.storeId}, incarnation ${identity.incarnation}, ` +
        `format ${identity.formatVersion}, directory id ${identity.directoryId}`;
  await writeLines([directory, who, '', ...tableLines(raftLog.segments, segmentColumns), '']);
  await writeLines([...tableLines(raftLog.groups, shardColumns), '', ...describeCorruption(raftLog)]);
  if (raftLog.refusal !== null) await writeLines([`REFUSED AS AN OLD COPY OR A CLONE: ${raftLog.refusal}`]);
  await write(`engine: ${plural(engine.files, 'file')}, ${formatSize(engine.bytes)}; its rows are not read\n`);
}

async function printEntries(inspection: LogInspection, shardId: number, json: boolean): Promise<void> {
  let first = true;
  if (json) await write('[');
  for await (const page of inspection.entries(shardId)) {
    for (const found of page) {
      const entry = decodeInspected(found);
      if (json) {
        await write(`${first ? '\n' : ',\n'}${JSON.stringify(entryJson(entry))}`);
        first = false;
        continue;
      }
      const head = `${entry.index} @${entry.term} ${entry.content.kind} ${entry.bytes} B`;
      await writeLines([head, ...contentLines(entry).map((line) => `    ${line}`)]);
    }
  }
  if (json) await write('\n]\n');
}

/** Filters the report to one shard. @throws CommandError notFound if the log has no such shard */
function onlyShard(report: LogReport, shardId: number): LogReport {
  const groups = report.groups.filter((g) => g.groupId === shardId);
  if (groups.length === 0) throw new CommandError(exitCodes.notFound, `the Raft log has no shard ${shardId}`);
  return { ...report, groups };
}

interface InspectFlags {
  readonly shard?: number;
  readonly entries?: true;
}

async function inspect(path: string, flags: InspectFlags): Promise<void> {
  if (flags.entries === true && flags.shard === undefined) {
    throw new CommandError(exitCodes.usage, '--entries requires --shard');
  }
  if (!statSync(path, { throwIfNoEntry: false })?.isDirectory()) {
    throw new CommandError(exitCodes.notFound, `${path} is not a directory`);
  }
  const lock = lockDirectory(path, 'shared');
  try {
    await inspectLocked(path, flags);
  } finally {
    lock.release();
  }
}

async function inspectLocked(path: string, flags: InspectFlags): Promise<void> {
  const json = wantsJson();
  const identity = readStoreIdentity(path);
  const inspection = await inspectRaftLog(readOnlyFiles, join(path, 'raftlog'));
  try {
    const all = inspection.report;
    const raftLog = flags.shard === undefined ? all : onlyShard(all, flags.shard);
    if (flags.entries === true && flags.shard !== undefined) await printEntries(inspection, flags.shard, json);
    else {
      const inspected = { directory: path, identity, raftLog, engine: engineView(join(path, 'engine')) };
      if (json) await printJson(inspected);
      else await printInspected(inspected);
    }
    if (all.missing !== null || all.groups.some((g) => g.damaged)) process.exitCode = exitCodes.failure;
  } finally {
    await inspection.close();
  }
}

/** Maps directory and Raft log errors to their exit codes. */
function withExitCodes(error: unknown): unknown {
  if (error instanceof StoreDirectoryError) return new CommandError(exitCodes.failure, error.message);
  if (!(error instanceof RaftLogError)) return error;
  return new CommandError(
    error.code === 'noLog' ? exitCodes.notFound : exitCodes.failure,
    `${error.message} [${error.code}]`,
  );
}

export function storeInspectCommand(): Command {
  return new Command('inspect')
    .description("inspect a stopped store's data directory without modifying it")
    .argument('<directory>', 'data directory of the stopped store')
    .option('--shard <id>', 'only this shard', wholeNumber(1))
    .option('--entries', "show the shard's log entries")
    .addHelpText('after', '\nExit code 1: shards are corrupt, or the log cannot be opened; 6: the store is running.')
    .action(async (path: string, flags: InspectFlags) => {
      try {
        await inspect(path, flags);
      } catch (error) {
        throw withExitCodes(error);
      }
    });
}
