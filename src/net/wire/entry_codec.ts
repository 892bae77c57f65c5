import { appendCompact } from '../../base/short_list.js';
import { Reader } from './reader.js';
import { WireError } from './wire_error.js';
import { bytesFieldSize, numberFieldSize, Writer } from './writer.js';

type CommandKind = 'write' | 'admin';

/** One command of a Raft entry, in order. bytes is a view into the entry. */
export interface Command {
  readonly kind: CommandKind;
  readonly bytes: Buffer;
  /** A cache for the state machine's decoded form of the bytes. It is not encoded. */
  content?: unknown;
  /** The minimum size that it counts toward its entry, because it is costly to apply. It is not encoded. */
  readonly weight?: number | undefined;
  /** True if it must be in the same entry as the previous command. It is not encoded. */
  readonly isJoined?: boolean;
}

/** Gives all proposed commands one shape, because a rare second one would deoptimize the write path. */
export function createCommand(
  kind: Command['kind'],
  bytes: Buffer,
  content?: Command['content'],
  weight?: number,
  isJoined = false,
): Command {
  return { kind, bytes, content, weight, isJoined };
}

/** What the leader adds to the commands of an entry: the fields of EntryPayload in kv.proto. */
export interface EntryStamp {
  /** The cluster time in milliseconds since the Unix epoch, or 0 if the leader does not know it. */
  readonly timeMs: number;
  /** The cluster version whose rules apply to the entry. */
  readonly clusterVersion: number;
  /** The shard's own time if it is ahead of `timeMs`; otherwise 0. */
  readonly shardTimeMs: number;
  /** The number of time repairs that the shard had when the leader computed `shardTimeMs`. */
  readonly timeEpoch: number;
}

/** A stamp that has only a time, as in cluster version 1. */
export function plainStamp(timeMs: number): EntryStamp {
  return { timeMs, clusterVersion: 1, shardTimeMs: 0, timeEpoch: 0 };
}

export const noStamp: EntryStamp = Object.freeze(plainStamp(0));

const stampTag = (1 << 3) | 0;
const commandTag = (2 << 3) | 2;
const adminCommandTag = (3 << 3) | 2;
const clusterVersionTag = (4 << 3) | 0;
const shardTimeTag = (5 << 3) | 0;
const timeEpochTag = (6 << 3) | 0;
const stampTags: ReadonlySet<number> = new Set([stampTag, clusterVersionTag, shardTimeTag, timeEpochTag]);

/** The EntryPayload of a normal Raft entry. The stamp comes first, and the commands keep their order. */
export function encodeEntryPayload(commands: readonly Command[], stamp: EntryStamp): Buffer {
  const { timeMs, shardTimeMs, timeEpoch } = stamp;
  const version = stamp.clusterVersion === 1 ? 0 : stamp.clusterVersion;
  let size =
    numberFieldSize(timeMs) + numberFieldSize(version) + numberFieldSize(shardTimeMs) + numberFieldSize(timeEpoch);
  for (const command of commands) size += bytesFieldSize(command.bytes.length);
  const writer = new Writer(size);
  writer.numberField(stampTag, timeMs);
  writer.numberField(clusterVersionTag, version);
  writer.numberField(shardTimeTag, shardTimeMs);
  writer.numberField(timeEpochTag, timeEpoch);
  for (const { kind, bytes } of commands) writer.bytesField(kind === 'write' ? commandTag : adminCommandTag, bytes);
  return writer.finish();
}

/** Reads the fields before the first command. @throws WireError */
export function decodeEntryStamp(data: Buffer): EntryStamp {
  const stamp = { timeMs: 0, clusterVersion: 1, shardTimeMs: 0, timeEpoch: 0 };
  const reader = new Reader(data);
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === stampTag) stamp.timeMs = reader.varint();
    else if (tag === clusterVersionTag) stamp.clusterVersion = reader.uint32();
    else if (tag === shardTimeTag) stamp.shardTimeMs = reader.varint();
    else if (tag === timeEpochTag) stamp.timeEpoch = reader.uint32();
    else break;
  }
  return stamp;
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

/**
 * Returns views into the entry. An entry without data (a new leader's) has no commands.
 * @throws WireError also for an unknown field, because a replica that skipped it could diverge.
 */
export function decodeEntryPayload(data: Buffer): Command[] {
  let commands: Command[] = [];
  const reader = new Reader(data);
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === commandTag || tag === adminCommandTag) {
      reader.countItem();
      commands = appendCompact(commands, {
        kind: tag === commandTag ? 'write' : 'admin',
        bytes: reader.bytes(),
        content: undefined,
      });
    } else if (stampTags.has(tag)) reader.skip(tag);
    else throw new WireError(`a log entry has the unknown field ${tag >>> 3}: upgrade this server`);
  }
  return commands;
}
