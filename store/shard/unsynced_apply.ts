import type { LogEntry } from '../../src/raft/message.js';
import { decodeEntryPayload, hasAdminCommand } from '../../src/net/wire/entry_codec.js';
import { decodeAdmin } from './own_proposals.js';

/**
 * Whether the leader may apply an entry before its own log has synced it (INV-28). Splits, merges and time
 * repairs wait, because they involve other replicas of the store or work outside the log.
 */
export function mayApplyUnsynced({ data }: LogEntry): boolean {
  if (!hasAdminCommand(data)) return true;
  return decodeEntryPayload(data).every(({ kind, bytes }) => kind === 'write' || isSelfContained(bytes));
}

function isSelfContained(adminCommand: Buffer): boolean {
  switch (decodeAdmin(adminCommand).$case) {
    case 'checksum':
    case 'archiveSessions':
    case 'expireEntries':
    case 'expireSessions':
    case 'ageEvictions':
    case 'history':
    case 'mirror':
    case 'timeline':
    case 'addGuard':
    case 'liftGuard':
      return true;
    case 'split':
    case 'prepareMerge':
    case 'commitMerge':
    case 'forbidMerge':
    case 'rollbackMerge':
    case 'renew':
    case 'repairTime':
      return false;
  }
}
