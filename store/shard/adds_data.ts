import { type LogEntry, EntryType } from '../../src/raft/message.js';
import { decodeEntryPayload } from '../../src/net/wire/entry_codec.js';
import { decodeWriteCommand, type Mutation } from '../../src/net/wire/kv_codec.js';

/** Whether a write can increase the data on disk. A full disk accepts all other writes. */
export function addsData(mutations: readonly Mutation[]): boolean {
  return mutations.some(({ kind }) => kind !== 'delete' && kind !== 'deleteRange');
}

/** Whether a log entry has such a write. @throws WireError */
export function entryAddsData({ type, data }: LogEntry): boolean {
  if (type !== EntryType.EntryNormal) return false;
  const writes = decodeEntryPayload(data).filter(({ kind }) => kind === 'write');
  return writes.some(({ bytes }) => addsData(decodeWriteCommand(bytes).mutations));
}
