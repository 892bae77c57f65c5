import { EntryType, MsgType, emptyBuffer, isLocal, newMessage } from '../../raft/message.js';
import { emptyConfState } from '../../raft/confchange/conf_state.js';
import { SnapshotMeta as SnapshotMetaMessage } from '../../gen/skerry/v1/raft.js';
import type { LogEntry, Message, SnapshotMeta } from '../../raft/message.js';
import { assert } from '../../base/assert.js';
import { appendCompact } from '../../base/short_list.js';
import { decodeGenerated, encodeGenerated } from './generated_messages.js';
import type { Reader } from './reader.js';
import { bytesFieldSize, numberFieldSize, plainBytesFieldSize, type Writer } from './writer.js';
import { WireError } from './wire_error.js';

/**
 * The codec of RaftMessage, one message of one group. Entry data is copied once into the frame, and the
 * receiver gets a view of the frame.
 */

const messageTypeTag = (1 << 3) | 0;
const messageShardTag = (2 << 3) | 0;
const messageFromTag = (3 << 3) | 0;
const messageToTag = (4 << 3) | 0;
const messageTermTag = (5 << 3) | 0;
const messageLogTermTag = (6 << 3) | 0;
const messageIndexTag = (7 << 3) | 0;
const messageEntriesTag = (8 << 3) | 2;
const messageCommitTag = (9 << 3) | 0;
const messageVoteTag = (10 << 3) | 0;
const messageRejectTag = (11 << 3) | 0;
const messageRejectHintTag = (12 << 3) | 0;
const messageContextTag = (13 << 3) | 0;
const messageSnapshotTag = (14 << 3) | 2;

const wireTypes: ReadonlySet<number> = new Set(Object.values(MsgType).filter((type) => !isLocal(type)));

function isWireType(type: number): type is MsgType {
  return wireTypes.has(type);
}

function isEntryType(type: number): type is EntryType {
  return type <= EntryType.EntryConfChangeV2;
}

/** Bytes of a message without the tag and length in front of it. */
export function raftMessageSize(groupId: number, message: Message): number {
  let size =
    numberFieldSize(message.type) +
    numberFieldSize(groupId) +
    numberFieldSize(message.from) +
    numberFieldSize(message.to) +
    numberFieldSize(message.term) +
    numberFieldSize(message.logTerm) +
    numberFieldSize(message.index) +
    numberFieldSize(message.commit) +
    numberFieldSize(message.vote) +
    (message.reject ? 2 : 0) +
    numberFieldSize(message.rejectHint) +
    numberFieldSize(message.context);
  for (const entry of message.entries) size += bytesFieldSize(entrySize(entry));
  if (message.snapshot !== null) size += bytesFieldSize(encodeMeta(message.snapshot).length);
  return size;
}

export function writeRaftMessage(writer: Writer, groupId: number, message: Message): void {
  assert(isWireType(message.type), () => `message type ${message.type} is local and cannot be sent`);
  writer.numberField(messageTypeTag, message.type);
  writer.numberField(messageShardTag, groupId);
  writer.numberField(messageFromTag, message.from);
  writer.numberField(messageToTag, message.to);
  writer.numberField(messageTermTag, message.term);
  writer.numberField(messageLogTermTag, message.logTerm);
  writer.numberField(messageIndexTag, message.index);
  for (const entry of message.entries) {
    writer.messageHeader(messageEntriesTag, entrySize(entry));
    writeEntry(writer, entry);
  }
  writer.numberField(messageCommitTag, message.commit);
  writer.numberField(messageVoteTag, message.vote);
  writer.boolField(messageRejectTag, message.reject);
  writer.numberField(messageRejectHintTag, message.rejectHint);
  writer.numberField(messageContextTag, message.context);
  if (message.snapshot !== null) writer.bytesField(messageSnapshotTag, encodeMeta(message.snapshot));
}

/** A message and the group that it belongs to. */
export interface GroupMessage {
  readonly groupId: number;
  readonly message: Message;
}

/** Reads up to the reader's current end. */
export function readRaftMessage(reader: Reader): GroupMessage {
  const message = newMessage(MsgType.MsgHup, 0, 0);
  let entries: LogEntry[] | null = null;
  let groupId = 0;
  let type = 0;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === messageTypeTag) type = reader.uint32();
    else if (tag === messageShardTag) groupId = reader.varint();
    else if (tag === messageEntriesTag) entries = appendCompact(entries ?? [], reader.nested(readEntry));
    else if (tag === messageSnapshotTag) message.snapshot = decodeMeta(reader.bytes());
    else if (tag === messageFromTag) message.from = reader.varint();
    else if (tag === messageToTag) message.to = reader.varint();
    else if (tag === messageTermTag) message.term = reader.varint();
    else if (tag === messageLogTermTag) message.logTerm = reader.varint();
    else if (tag === messageIndexTag) message.index = reader.varint();
    else if (tag === messageCommitTag) message.commit = reader.varint();
    else if (tag === messageVoteTag) message.vote = reader.varint();
    else if (tag === messageRejectTag) message.reject = reader.bool();
    else if (tag === messageRejectHintTag) message.rejectHint = reader.varint();
    else if (tag === messageContextTag) message.context = reader.varint();
    else reader.skip(tag);
  }
  if (!isWireType(type)) throw new WireError(`message type ${type} is not valid on the wire`);
  message.type = type;
  if (entries !== null) message.entries = entries;
  return { groupId, message };
}

const entryTermTag = (1 << 3) | 0;
const entryIndexTag = (2 << 3) | 0;
const entryTypeTag = (3 << 3) | 0;
const entryDataTag = (4 << 3) | 2;

function entrySize(entry: LogEntry): number {
  return (
    numberFieldSize(entry.term) +
    numberFieldSize(entry.index) +
    numberFieldSize(entry.type) +
    plainBytesFieldSize(entry.data)
  );
}

function writeEntry(writer: Writer, entry: LogEntry): void {
  writer.numberField(entryTermTag, entry.term);
  writer.numberField(entryIndexTag, entry.index);
  writer.numberField(entryTypeTag, entry.type);
  writer.plainBytesField(entryDataTag, entry.data);
}

function readEntry(reader: Reader): LogEntry {
  let term = 0;
  let index = 0;
  let type = 0;
  let data = emptyBuffer;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === entryTermTag) term = reader.varint();
    else if (tag === entryIndexTag) index = reader.varint();
    else if (tag === entryTypeTag) type = reader.uint32();
    else if (tag === entryDataTag) data = reader.bytes();
    else reader.skip(tag);
  }
  if (!isEntryType(type)) throw new WireError(`unknown entry type ${type}`);
  return { term, index, type, data };
}

/** Snapshot metadata is rare, so it uses the generated code. */
function encodeMeta({ index, term, confState }: SnapshotMeta): Buffer {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = confState;
  const lists = {
    voters: [...voters],
    votersOutgoing: [...votersOutgoing],
    learners: [...learners],
    learnersNext: [...learnersNext],
  };
  return encodeGenerated(SnapshotMetaMessage, { index, term, confState: { ...lists, autoLeave } });
}

function decodeMeta(bytes: Buffer): SnapshotMeta {
  const { index, term, confState = emptyConfState } = decodeGenerated(SnapshotMetaMessage, bytes);
  return { index, term, confState };
}
