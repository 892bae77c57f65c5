import { crc32 } from 'node:zlib';
import { putU64 } from '../../consensus/log/format.js';
import type { Command } from '../../net/wire/entry_codec.js';
import { emptyBytes, Reader } from '../../net/wire/reader.js';

/** The encodings of directory format 1 that differ from the current ones. */

/** The version in the headers of its Raft log. The frames and records are the same as in version 2. */
export const format1LogVersion = 1;

export function format1SegmentSeed(logId: Buffer, sequence: number): number {
  const bytes = Buffer.alloc(16);
  logId.copy(bytes);
  putU64(bytes, 8, sequence);
  return crc32(bytes, format1LogVersion);
}

const varintField = (number: number): number => number << 3;
const bytesField = (number: number): number => (number << 3) | 2;

/** Calls the handler of each field, by its tag, and skips the other fields. */
function readFields(reader: Reader, handlers: Readonly<Record<number, (tag: number) => unknown>>): void {
  while (reader.more()) {
    const tag = reader.tag();
    const handler = handlers[tag];
    if (handler === undefined) reader.skip(tag);
    else handler(tag);
  }
}

/** Decodes the payload of a log entry, which has no stamp. Administrative commands have not changed. */
export function decodeFormat1Entry(data: Buffer): Command[] {
  const commands: Command[] = [];
  const reader = new Reader(data);
  readFields(reader, {
    [bytesField(1)]: () => commands.push({ kind: 'write', bytes: reader.bytes() }),
    [bytesField(2)]: () => commands.push({ kind: 'admin', bytes: reader.bytes() }),
  });
  return commands;
}

export interface Format1Mutation {
  key: Buffer;
  /** Null deletes the key. */
  value: Buffer | null;
  /** The value that a compare-and-swap requires, with null for an absent key. Other mutations have none. */
  expected?: Buffer | null;
}

export interface Format1Write {
  sessionId: number;
  sequence: number;
  ackedBelow: number;
  retry: boolean;
  readonly mutations: Format1Mutation[];
}

/** @throws WireError */
export function decodeFormat1Write(bytes: Buffer): Format1Write {
  const write: Format1Write = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, mutations: [] };
  const reader = new Reader(bytes);
  readFields(reader, {
    [varintField(1)]: () => (write.sessionId = reader.varint()),
    [varintField(2)]: () => (write.sequence = reader.varint()),
    [varintField(3)]: () => (write.ackedBelow = reader.varint()),
    [varintField(4)]: () => (write.retry = reader.bool()),
    [bytesField(5)]: () => write.mutations.push(reader.nested(readMutation)),
  });
  return write;
}

function readMutation(reader: Reader): Format1Mutation {
  const mutation: Format1Mutation = { key: emptyBytes, value: null };
  const readSwap = (): void => {
    mutation.expected = null;
    readFields(reader, {
      [bytesField(1)]: () => (mutation.expected = reader.bytes()),
      [bytesField(2)]: () => (mutation.value = reader.bytes()),
    });
  };
  readFields(reader, {
    [bytesField(1)]: () => (mutation.key = reader.bytes()),
    [bytesField(2)]: () => (mutation.value = reader.bytes()),
    [bytesField(4)]: () => reader.nested(readSwap),
  });
  return mutation;
}

/** After a merge, the higher low watermark of the two shards. It holds on one side of their boundary. */
export interface Format1SessionPart {
  boundary: Buffer;
  /** True if it holds for the keys at and above the boundary. */
  fromBoundary: boolean;
  ackedBelow: number;
  mergedAt: number;
}

export interface Format1Session {
  ackedBelow: number;
  applied: number[];
  refused: number[];
  lastIndex: number;
  part: Format1SessionPart | null;
  droppedBefore: boolean;
}

export function emptyFormat1Session(): Format1Session {
  return { ackedBelow: 0, applied: [], refused: [], lastIndex: 0, part: null, droppedBefore: false };
}

/** @throws WireError */
export function decodeFormat1Session(bytes: Buffer): Format1Session {
  const session = emptyFormat1Session();
  const reader = new Reader(bytes);
  readFields(reader, {
    [varintField(1)]: () => (session.ackedBelow = reader.varint()),
    [bytesField(2)]: () => (session.applied = readPacked(reader)),
    [varintField(3)]: () => (session.lastIndex = reader.varint()),
    [bytesField(4)]: () => (session.refused = readPacked(reader)),
    [bytesField(5)]: () => (session.part = reader.nested(readPart)),
    [varintField(6)]: () => (session.droppedBefore = reader.bool()),
  });
  return session;
}

function readPacked(outer: Reader): number[] {
  const reader = new Reader(outer.bytes());
  const numbers: number[] = [];
  while (reader.more()) numbers.push(reader.varint());
  return numbers;
}

function readPart(reader: Reader): Format1SessionPart {
  const part: Format1SessionPart = { boundary: emptyBytes, fromBoundary: false, ackedBelow: 0, mergedAt: 0 };
  readFields(reader, {
    [bytesField(1)]: () => (part.boundary = Buffer.from(reader.bytes())),
    [varintField(2)]: () => (part.fromBoundary = reader.bool()),
    [varintField(3)]: () => (part.ackedBelow = reader.varint()),
    [varintField(4)]: () => (part.mergedAt = reader.varint()),
  });
  return part;
}
