import { newMessage, MsgType, type Message } from '../../raft/message.js';
import { Hello as HelloMessage, SnapshotAck, SnapshotEnd } from '../../gen/skerry/v1/raft.js';
import type { Hello } from './raft_codec.js';
import { raftMessageSize, readRaftMessage, writeRaftMessage } from './raft_message_codec.js';
import { decodeGenerated, encodeGenerated } from './generated_messages.js';
import { emptyBytes, Reader } from './reader.js';
import { bytesFieldSize, numberFieldSize, optionalBytesFieldSize, plainBytesFieldSize, Writer } from './writer.js';
import { WireError } from './wire_error.js';

/** The header of a snapshot, which precedes its rows. */
export interface SnapshotHeadInfo {
  readonly groupId: number;
  /** MsgSnap with the snapshot's real index, term and configuration. */
  readonly message: Message;
  /** The encoded Shard at that index; empty for placement. */
  readonly descriptor: Buffer;
  readonly formatVersion: number;
  /** Set if the snapshot begins by yielding to callers, and so may take long. */
  readonly yields?: true;
}

/** SnapshotFrame: the frames of a stream that carries one snapshot. */
export type SnapshotFrame =
  | {
      readonly kind: 'head';
      readonly hello: Hello | null;
      readonly snapshotId: number;
      readonly head: SnapshotHeadInfo;
    }
  | {
      readonly kind: 'chunk';
      readonly sequence: number;
      readonly crc32: number;
      readonly data: Buffer;
      readonly yields?: true;
    }
  | { readonly kind: 'end'; readonly chunks: number; readonly bytes: number }
  | { readonly kind: 'ack'; readonly chunks: number; readonly done: boolean; readonly failure: string };

type FrameOf<Kind extends SnapshotFrame['kind']> = Extract<SnapshotFrame, { kind: Kind }>;

const headTag = (1 << 3) | 2;
const chunkTag = (2 << 3) | 2;
const endTag = (3 << 3) | 2;
const ackTag = (4 << 3) | 2;

export function encodeSnapshotFrame(frame: SnapshotFrame): Buffer {
  switch (frame.kind) {
    case 'head':
      return encodeHead(frame);
    case 'chunk':
      return Buffer.concat([encodeChunkHeader(frame), frame.data]);
    case 'end':
      return oneField(endTag, encodeGenerated<SnapshotEnd>(SnapshotEnd, frame));
    case 'ack':
      return oneField(ackTag, encodeGenerated<SnapshotAck>(SnapshotAck, frame));
  }
}

function oneField(tag: number, bytes: Buffer): Buffer {
  const writer = new Writer(bytesFieldSize(bytes.length));
  writer.bytesField(tag, bytes);
  return writer.finish();
}

/** @throws WireError */
export function decodeSnapshotFrame(bytes: Buffer): SnapshotFrame {
  const reader = new Reader(bytes);
  let frame: SnapshotFrame | null = null;
  while (reader.more()) {
    const tag = reader.tag();
    const decode = decoders[tag];
    if (decode === undefined) reader.skip(tag);
    else frame = decode(reader.bytes());
  }
  if (frame === null) throw new WireError('a snapshot frame has no content');
  return frame;
}

const decoders: Readonly<Record<number, (bytes: Buffer) => SnapshotFrame>> = {
  [headTag]: decodeHead,
  [chunkTag]: decodeChunk,
  [endTag]: (bytes) => ({ kind: 'end', ...decodeGenerated(SnapshotEnd, bytes) }),
  [ackTag]: (bytes) => ({ kind: 'ack', ...decodeGenerated(SnapshotAck, bytes) }),
};

const headHelloTag = (1 << 3) | 2;
const headIdTag = (2 << 3) | 0;
const headMessageTag = (3 << 3) | 2;
const headShardTag = (4 << 3) | 2;
const headFormatTag = (5 << 3) | 0;
const headYieldsTag = (6 << 3) | 0;

function encodeHead({ hello, snapshotId, head }: FrameOf<'head'>): Buffer {
  const helloBytes = hello === null ? null : encodeGenerated(HelloMessage, hello);
  const messageSize = raftMessageSize(head.groupId, head.message);
  const size =
    optionalBytesFieldSize(helloBytes) +
    numberFieldSize(snapshotId) +
    bytesFieldSize(messageSize) +
    plainBytesFieldSize(head.descriptor) +
    numberFieldSize(head.formatVersion) +
    numberFieldSize(head.yields ? 1 : 0);
  const writer = new Writer(bytesFieldSize(size));
  writer.messageHeader(headTag, size);
  writer.optionalBytesField(headHelloTag, helloBytes);
  writer.numberField(headIdTag, snapshotId);
  writer.messageHeader(headMessageTag, messageSize);
  writeRaftMessage(writer, head.groupId, head.message);
  writer.plainBytesField(headShardTag, head.descriptor);
  writer.numberField(headFormatTag, head.formatVersion);
  writer.numberField(headYieldsTag, head.yields ? 1 : 0);
  return writer.finish();
}

function decodeHead(bytes: Buffer): FrameOf<'head'> {
  const reader = new Reader(bytes);
  let hello: Hello | null = null;
  let snapshotId = 0;
  let groupId = 0;
  let message = newMessage(MsgType.MsgHup, 0, 0);
  let descriptor = emptyBytes;
  let formatVersion = 0;
  let yields = false;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === headHelloTag) hello = decodeGenerated(HelloMessage, reader.bytes());
    else if (tag === headIdTag) snapshotId = reader.varint();
    else if (tag === headMessageTag) {
      ({ groupId, message } = reader.nested(readRaftMessage));
    } else if (tag === headShardTag) descriptor = reader.bytes();
    else if (tag === headFormatTag) formatVersion = reader.uint32();
    else if (tag === headYieldsTag) yields = reader.bool();
    else reader.skip(tag);
  }
  if (message.type !== MsgType.MsgSnap || message.snapshot === null) {
    throw new WireError('a snapshot header has no MsgSnap');
  }
  return {
    kind: 'head',
    hello,
    snapshotId,
    head: { groupId, message, descriptor, formatVersion, ...(yields && { yields }) },
  };
}

const chunkSequenceTag = (1 << 3) | 0;
const chunkCrcTag = (2 << 3) | 0;
const chunkDataTag = (3 << 3) | 2;
const chunkYieldsTag = (4 << 3) | 0;

/** Encodes a chunk's frame up to its data, which the caller appends. */
export function encodeChunkHeader({ sequence, crc32, data, yields }: FrameOf<'chunk'>): Buffer {
  const size =
    numberFieldSize(sequence) + numberFieldSize(crc32) + numberFieldSize(yields ? 1 : 0) + plainBytesFieldSize(data);
  const writer = new Writer(bytesFieldSize(size) - data.length);
  writer.messageHeader(chunkTag, size);
  writer.numberField(chunkSequenceTag, sequence);
  writer.numberField(chunkCrcTag, crc32);
  writer.numberField(chunkYieldsTag, yields ? 1 : 0);
  if (data.length > 0) writer.messageHeader(chunkDataTag, data.length);
  return writer.finish();
}

function decodeChunk(bytes: Buffer): FrameOf<'chunk'> {
  const reader = new Reader(bytes);
  let sequence = 0;
  let crc32 = 0;
  let data = emptyBytes;
  let yields = false;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === chunkSequenceTag) sequence = reader.varint();
    else if (tag === chunkCrcTag) crc32 = reader.uint32();
    else if (tag === chunkDataTag) data = reader.bytes();
    else if (tag === chunkYieldsTag) yields = reader.bool();
    else reader.skip(tag);
  }
  return { kind: 'chunk', sequence, crc32, data, ...(yields && { yields }) };
}
