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
    await log.load(at, end, pageBytesMax);
    const entries = log.entries(at, end, pageBytesMax);
    if (typeof entries === 'string') return null;
    // The copy lets the page be freed.
    for (const { index, term, type, data } of entries.filter(isWanted))
      tail.push({ index, term, type, data: Buffer.from(data) });
    at += entries.length;
  }
  return tail;
}
