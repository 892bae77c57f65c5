import { GoneReplica, Hello as HelloMessage } from '../../gen/skerry/v1/raft.js';
import { encodeHeartbeatBatch, readHeartbeatBatch, type HeartbeatBatch } from './heartbeat_codec.js';
import { raftMessageSize, readRaftMessage, writeRaftMessage, type GroupMessage } from './raft_message_codec.js';
import { decodeGenerated, encodeGenerated } from './generated_messages.js';
import { emptyBytes, Reader } from './reader.js';
import { readTermCheck, termCheckSize, writeTermCheck, type TermCheck } from './term_check_codec.js';
import { bytesFieldSize, numberFieldSize, optionalBytesFieldSize, plainBytesFieldSize, Writer } from './writer.js';

/** Envelope: one frame between two hosts with the messages of all groups. */

/** The handshake that opens every stream between two hosts. */
export type Hello = Readonly<HelloMessage>;

/** A forwarded request or the response to one. */
export interface Forwarded {
  readonly id: number;
  /** A BatchOp in a request, or a BatchResult in a response. It is a view of the frame. */
  readonly payload: Buffer;
}

/** The receiver of a message, or its sender, is no longer a member of the group as of this epoch. */
export interface RemovalNotice {
  readonly groupId: number;
  readonly replicaId: number;
  readonly confVer: number;
  readonly version: number;
}

export interface Envelope {
  readonly hello: Hello | null;
  readonly messages: readonly GroupMessage[];
  readonly beat: HeartbeatBatch | null;
  readonly forwards: readonly Forwarded[];
  readonly forwardResponses: readonly Forwarded[];
  readonly removalNotices: readonly RemovalNotice[];
  readonly termChecks: readonly TermCheck[];
  readonly termCheckReplies: readonly TermCheck[];
  /** How far the sender's Raft log has come. It is absent instead of 0. */
  readonly logSequence?: number;
  /** Whether the sender has anchored its run at the receiver. It is absent instead of false. */
  readonly anchored?: boolean;
}

const helloTag = (1 << 3) | 2;
const messagesTag = (2 << 3) | 2;
const heartbeatBatchTag = (3 << 3) | 2;
const forwardsTag = (4 << 3) | 2;
const forwardResponsesTag = (5 << 3) | 2;
/** The field is named `gone` in raft.proto. */
const removalNoticeTag = (6 << 3) | 2;
const logSequenceTag = (7 << 3) | 0;
const anchoredTag = (8 << 3) | 0;
const termChecksTag = (9 << 3) | 2;
const termCheckRepliesTag = (10 << 3) | 2;

export function encodeEnvelope(envelope: Envelope): Buffer {
  const { messages, forwards, forwardResponses, termChecks, termCheckReplies, logSequence = 0 } = envelope;
  const anchored = envelope.anchored === true ? 1 : 0;
  const hello = envelope.hello === null ? null : encodeGenerated(HelloMessage, envelope.hello);
  const messageSizes = messages.map(({ groupId, message }) => raftMessageSize(groupId, message));
  const beat = envelope.beat === null ? null : encodeHeartbeatBatch(envelope.beat);
  const removalNotices = envelope.removalNotices.map(({ groupId: shardId, replicaId, confVer, version }) =>
    encodeGenerated(GoneReplica, { shardId, replicaId, epoch: { confVer, version } }),
  );
  let size = optionalBytesFieldSize(hello) + optionalBytesFieldSize(beat) + numberFieldSize(logSequence);
  size += numberFieldSize(anchored);
  for (const messageSize of messageSizes) size += bytesFieldSize(messageSize);
  for (const forward of forwards) size += bytesFieldSize(forwardSize(forward));
  for (const response of forwardResponses) size += bytesFieldSize(forwardSize(response));
  for (const notice of removalNotices) size += bytesFieldSize(notice.length);
  for (const check of termChecks) size += bytesFieldSize(termCheckSize(check));
  for (const reply of termCheckReplies) size += bytesFieldSize(termCheckSize(reply));
  const writer = new Writer(size);
  writer.optionalBytesField(helloTag, hello);
  for (const [i, { groupId, message }] of messages.entries()) {
    writer.messageHeader(messagesTag, messageSizes[i] ?? 0);
    writeRaftMessage(writer, groupId, message);
  }
  writer.optionalBytesField(heartbeatBatchTag, beat);
  writeForwards(writer, forwardsTag, forwards);
  writeForwards(writer, forwardResponsesTag, forwardResponses);
  for (const notice of removalNotices) writer.bytesField(removalNoticeTag, notice);
  writer.numberField(logSequenceTag, logSequence);
  writer.numberField(anchoredTag, anchored);
  writeTermChecks(writer, termChecksTag, termChecks);
  writeTermChecks(writer, termCheckRepliesTag, termCheckReplies);
  return writer.finish();
}

function writeTermChecks(writer: Writer, tag: number, checks: readonly TermCheck[]): void {
  for (const check of checks) {
    writer.messageHeader(tag, termCheckSize(check));
    writeTermCheck(writer, check);
  }
}

/** @throws WireError */
export function decodeEnvelope(frame: Buffer): Envelope {
  const reader = new Reader(frame);
  let hello: Hello | null = null;
  let beat: HeartbeatBatch | null = null;
  const messages: GroupMessage[] = [];
  const forwards: Forwarded[] = [];
  const forwardResponses: Forwarded[] = [];
  const removalNotices: RemovalNotice[] = [];
  const termChecks: TermCheck[] = [];
  const termCheckReplies: TermCheck[] = [];
  let logSequence = 0;
  let anchored = false;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === helloTag) hello = decodeGenerated(HelloMessage, reader.bytes());
    else if (tag === messagesTag) messages.push(reader.nested(readRaftMessage));
    else if (tag === heartbeatBatchTag) beat = reader.nested(readHeartbeatBatch);
    else if (tag === forwardsTag) forwards.push(reader.nested(readForward));
    else if (tag === forwardResponsesTag) forwardResponses.push(reader.nested(readForward));
    else if (tag === removalNoticeTag) removalNotices.push(decodeRemovalNotice(reader.bytes()));
    else if (tag === logSequenceTag) logSequence = reader.varint();
    else if (tag === anchoredTag) anchored = reader.varint() !== 0;
    else if (tag === termChecksTag) termChecks.push(reader.nested(readTermCheck));
    else if (tag === termCheckRepliesTag) termCheckReplies.push(reader.nested(readTermCheck));
    else reader.skip(tag);
  }
  // Nearly every frame has both fields.
  if (anchored && logSequence !== 0)
    return {
      hello,
      messages,
      beat,
      forwards,
      forwardResponses,
      removalNotices,
      termChecks,
      termCheckReplies,
      logSequence,
      anchored,
    };
  const position = { ...(logSequence !== 0 && { logSequence }), ...(anchored && { anchored }) };
  return {
    hello,
    messages,
    beat,
    forwards,
    forwardResponses,
    removalNotices,
    termChecks,
    termCheckReplies,
    ...position,
  };
}

function decodeRemovalNotice(bytes: Buffer): RemovalNotice {
  const { shardId: groupId, replicaId, epoch } = decodeGenerated(GoneReplica, bytes);
  return { groupId, replicaId, confVer: epoch?.confVer ?? 0, version: epoch?.version ?? 0 };
}

const forwardIdTag = (1 << 3) | 0;
const forwardPayloadTag = (2 << 3) | 2;

/** Bytes of a forwarded request or response without the tag and length in front. */
export function forwardSize(forward: Forwarded): number {
  return numberFieldSize(forward.id) + plainBytesFieldSize(forward.payload);
}

function writeForwards(writer: Writer, tag: number, forwards: readonly Forwarded[]): void {
  for (const forward of forwards) {
    writer.messageHeader(tag, forwardSize(forward));
    writer.numberField(forwardIdTag, forward.id);
    writer.plainBytesField(forwardPayloadTag, forward.payload);
  }
}

function readForward(reader: Reader): Forwarded {
  let id = 0;
  let payload = emptyBytes;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === forwardIdTag) id = reader.varint();
    else if (tag === forwardPayloadTag) payload = reader.bytes();
    else reader.skip(tag);
  }
  return { id, payload };
}
