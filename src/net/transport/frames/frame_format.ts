/**
 * The framing of a TCP connection between two hosts, or between a client and a store. Each side sends an
 * eight-byte preamble without waiting for the other, followed by frames:
 *
 *     preamble:  'SKERRY'   version: u8   stream: u8 (1 exchange, 2 snapshot, 3 client)
 *     frame:     kind: u8   length: u32, big-endian   payload
 *
 * Frames have no checksum of their own. TCP, snapshot chunks and Raft log batches each have one.
 */

import type { MemoryAccount } from '../../../base/memory_account.js';

/** Distinguishes frames from HTTP/2, which shares the port and starts with 'PRI'. */
const magic: Buffer = Buffer.from('SKERRY', 'latin1');
export const preambleBytes = magic.length + 2;
export const frameHeaderBytes = 5;
/** Incremented when the framing changes. */
export const framingVersion = 1;

export type StreamKind = 'exchange' | 'snapshot' | 'client';
/** The stream kinds, indexed by their number in the preamble. 0 is unused. */
const streamKinds: readonly (StreamKind | null)[] = Object.freeze([null, 'exchange', 'snapshot', 'client']);

/**
 * The payload of `data` is an Envelope, SnapshotFrame, BatchRequest or BatchResponse. `alive` is a keepalive
 * without a payload. `rejection` carries a reason as UTF-8 text, and its sender processes no further frames.
 */
export type FrameKind = 'data' | 'alive' | 'rejection';
const frameKinds: readonly FrameKind[] = Object.freeze(['data', 'alive', 'rejection']);

/** Reports a violation of the framing protocol or its limits. The connection is closed. */
export class FramingError extends Error {
  override readonly name = 'FramingError';
  /** True if the peer uses another framing version, in which case an early retry is pointless. */
  readonly otherVersion: boolean;

  constructor(message: string, otherVersion = false) {
    super(message);
    this.otherVersion = otherVersion;
  }
}

export function encodePreamble(stream: StreamKind): Buffer {
  return Buffer.concat([magic, Buffer.of(framingVersion, streamKinds.indexOf(stream))]);
}

/** Identifies the protocol from the first bytes of a connection. Returns null if it needs more bytes. */
export function recognize(bytes: Buffer): 'frames' | 'other' | null {
  const length = Math.min(bytes.length, magic.length);
  if (bytes.compare(magic, 0, length, 0, length) !== 0) return 'other';
  return bytes.length < preambleBytes ? null : 'frames';
}

/** Returns whether the first bytes of a connection are the preamble of a host rather than a client. */
export function isHostStream(bytes: Buffer): boolean {
  return recognize(bytes) === 'frames' && streamKinds[bytes[magic.length + 1] ?? 0] !== 'client';
}

/** Returns the stream kind in a preamble, or null if the version or the kind is unknown. */
export function parseStreamKind(preamble: Buffer): StreamKind | null {
  const [version, kind = 0] = preamble.subarray(magic.length);
  return version === framingVersion ? (streamKinds[kind] ?? null) : null;
}

/** @throws FramingError */
export function decodePreamble(bytes: Buffer): StreamKind {
  if (recognize(bytes) !== 'frames') throw new FramingError('the other side does not use the Skerry protocol');
  const [version, number] = bytes.subarray(magic.length);
  if (version !== framingVersion) {
    const message = `the other side uses framing version ${String(version)}, this host version ${framingVersion}`;
    throw new FramingError(message, true);
  }
  const kind = parseStreamKind(bytes);
  if (kind === null) throw new FramingError(`unknown kind of stream: ${String(number)}`);
  return kind;
}

export function encodeFrameHeader(kind: FrameKind, lengthBytes: number): Buffer {
  const head = Buffer.allocUnsafe(frameHeaderBytes);
  head[0] = frameKinds.indexOf(kind);
  head.writeUInt32BE(lengthBytes, 1);
  return head;
}

export interface FrameHandler {
  preamble(stream: StreamKind): void;
  frame(kind: FrameKind, payload: Buffer): void;
}

/**
 * Splits the bytes from a socket into the preamble and frames, regardless of read boundaries. A frame within
 * a single read is a view of that buffer, so a consumer must copy any part that it keeps beyond the current
 * turn. A frame that spans reads is concatenated once, when its last byte arrives. No memory is allocated on
 * the basis of the announced length alone.
 */
export class FrameParser {
  readonly #handler: FrameHandler;
  #expected: 'preamble' | 'head' | FrameKind = 'preamble';
  /** The size of the next expected unit: the preamble, a frame header or a payload. */
  #neededBytes = preambleBytes;
  /** The chunks of that unit that have arrived so far. */
  #held: Buffer[] = [];
  #heldBytes = 0;
  /** The maximum accepted frame size in bytes. It is small until the peer has been identified. */
  lengthBytesMax: number;
  /** Shared by all clients, so that those that never complete their frames use bounded memory. */
  readonly #unfinished: MemoryAccount | null;

  constructor(handler: FrameHandler, lengthBytesMax: number, unfinished: MemoryAccount | null = null) {
    this.#handler = handler;
    this.#unfinished = unfinished;
    this.lengthBytesMax = lengthBytesMax;
  }

  /** True when no frame is incomplete. */
  isBetweenFrames(): boolean {
    return this.#heldBytes === 0 && this.#expected === 'head';
  }

  /** @throws FramingError, after which the parser must not be used again. */
  push(chunk: Buffer): void {
    let position = 0;
    for (;;) {
      const end = position + this.#neededBytes - this.#heldBytes;
      if (end > chunk.length) break;
      const unit = this.#assemble(chunk.subarray(position, end));
      position = end;
      this.#step(unit);
    }
    if (position === chunk.length) return;
    this.#held.push(position === 0 ? chunk : chunk.subarray(position));
    this.#heldBytes += chunk.length - position;
    this.#unfinished?.add(chunk.length - position);
    if (this.#unfinished?.isFairShare(this.#heldBytes) === false) {
      throw new FramingError('too many clients are sending large frames concurrently: try again');
    }
  }

  /** Discards an incomplete frame and releases its share of the memory budget. */
  drop(): void {
    this.#unfinished?.add(-this.#heldBytes);
    this.#held = [];
    this.#heldBytes = 0;
  }

  #assemble(last: Buffer): Buffer {
    if (this.#heldBytes === 0) return last;
    this.#held.push(last);
    const unit = Buffer.concat(this.#held, this.#neededBytes);
    this.drop();
    return unit;
  }

  #step(unit: Buffer): void {
    const expected = this.#expected;
    if (expected === 'head') {
      this.#expectFrame(unit);
      return;
    }
    this.#expected = 'head';
    this.#neededBytes = frameHeaderBytes;
    if (expected === 'preamble') this.#handler.preamble(decodePreamble(unit));
    else this.#handler.frame(expected, unit);
  }

  #expectFrame(head: Buffer): void {
    const kind = frameKinds[head[0] ?? -1];
    if (kind === undefined) throw new FramingError(`unknown kind of frame: ${String(head[0])}`);
    const neededBytes = head.readUInt32BE(1);
    if (neededBytes > this.lengthBytesMax) {
      throw new FramingError(`a frame of ${neededBytes} bytes exceeds the limit of ${this.lengthBytesMax}`);
    }
    this.#expected = kind;
    this.#neededBytes = neededBytes;
  }
}
