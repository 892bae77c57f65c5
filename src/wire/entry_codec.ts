import { added } from '../base/short_list.js';
import { Reader } from './reader.js';
import { bytesFieldSize, numberFieldSize, Writer } from './writer.js';

/** 1: a client's write; 2: an administrative command. */
type CommandKind = 1 | 2;

/** One command of a Raft entry, in order. bytes is a view into the entry. */
export interface Command {
  readonly kind: CommandKind;
  readonly bytes: Buffer;
  /** What a state machine has decoded from the bytes, so that it does so once. Never on the wire. */
  content?: unknown;
  /** The bytes of its entry that it takes at least, since applying it is so much work. Never on the wire. */
  readonly weight?: number;
  /** True: it must be in the same entry as the command before it. Never on the wire. */
  readonly isJoined?: boolean;
}

const stampTag = (1 << 3) | 0;
const commandTag = (2 << 3) | 2;
const adminCommandTag = (3 << 3) | 2;

/**
 * The EntryPayload of a normal Raft entry. Commands of both kinds keep their common order. `stampMs` is the
 * proposer's clock: milliseconds since the Unix epoch.
 */
export function encodeEntryPayload(commands: readonly Command[], stampMs: number): Buffer {
  let size = numberFieldSize(stampMs);
  for (const command of commands) size += bytesFieldSize(command.bytes.length);
  const writer = new Writer(size);
  writer.numberField(stampTag, stampMs);
  for (const { kind, bytes } of commands) writer.bytesField(kind === 1 ? commandTag : adminCommandTag, bytes);
  return writer.finish();
}

/** The proposer's clock on an entry; 0: none. It is the first field. @throws WireError */
export function entryStampMs(data: Buffer): number {
  if (data[0] !== stampTag) return 0;
  const reader = new Reader(data);
  reader.tag();
  return reader.varint();
}

/** Whether one of an entry's commands is administrative. @throws WireError */
export function hasAdminCommand(data: Buffer): boolean {
  const reader = new Reader(data);
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === adminCommandTag) return true;
    reader.skip(tag);
  }
  return false;
}

/** Views into the entry. An entry without data (a new leader's) has no commands. @throws WireError */
export function decodeEntryPayload(data: Buffer): Command[] {
  let commands: Command[] = [];
  const reader = new Reader(data);
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === commandTag || tag === adminCommandTag) {
      reader.countItem();
      commands = added(commands, {
        kind: tag === commandTag ? 1 : 2,
        bytes: reader.bytes(),
        content: undefined,
      });
    } else reader.skip(tag);
  }
  return commands;
}
