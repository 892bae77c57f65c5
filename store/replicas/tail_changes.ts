import { ignoreCodes } from '../../src/base/thrown.js';
import type { GroupLog } from '../../src/consensus/log/segmented_group.js';
import { hasAdminCommand } from '../../src/net/wire/entry_codec.js';
import { EntryType, type LogEntry } from '../../src/raft/message.js';
import { pageBytesMax } from '../limits.js';

/** Returns the membership changes and administrative entries after an index, or null if unreadable. */
export function readTailChanges(log: GroupLog, afterIndex: number): Promise<LogEntry[] | null> {
  return readTail(log, afterIndex, ({ type, data }) => type !== EntryType.EntryNormal || hasAdminCommand(data));
}

/** Returns the entries after an index, or null if unreadable. */
export async function readTail(
  log: GroupLog,
  afterIndex: number,
  isWanted: (entry: LogEntry) => boolean = () => true,
): Promise<LogEntry[] | null> {
  const tail: LogEntry[] = [];
  const end = log.lastIndex() + 1;
  for (let at = afterIndex + 1; at < end;) {
    const entries = await log.load(at, end, pageBytesMax).catch(ignoreCodes('entriesGone'));
    if (entries === undefined) return null;
    for (const entry of entries) if (isWanted(entry)) tail.push(entry);
    at += entries.length;
  }
  return tail;
}
