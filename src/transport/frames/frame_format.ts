/**
 * The bytes around frames on a TCP connection between two hosts, or between a client and a store. Each end
 * begins with a preamble of eight bytes, without waiting for the other. Then come frames:
 *
 *     preamble:  'SKERRY'   version: u8   stream: u8 (1 exchange, 2 snapshot, 3 client)
 *     frame:     kind: u8   length: u32, big-endian   payload
 *
 * A frame has no checksum. TCP has one, and so have the chunks of a snapshot and the batches of the Raft log.
 */

/** Never the beginning of HTTP/2, which shares the port and begins with 'PRI'. */
const magic: Buffer = Buffer.from('SKERRY', 'latin1');
export const preambleBytes = magic.length + 2;
export const frameHeadBytes = 5;
/** Grows when the bytes around frames change. */
export const framingVersion = 1;

export type StreamKind = 'exchange' | 'snapshot' | 'client';
/** By number; there is no 0. */
const streamKinds: readonly (StreamKind | null)[] = Object.freeze([null, 'exchange', 'snapshot', 'client']);

/**
 * The payload of `data` is an Envelope, SnapshotFrame, BatchRequest or BatchResponse. `alive` has none.
 * `refusal` has a reason as UTF-8 text; its sender reads nothing more.
 */
export type FrameKind = 'data' | 'alive' | 'refusal';
const frameKinds: readonly FrameKind[] = Object.freeze(['data', 'alive', 'refusal']);

/** No host sends such bytes. The connection on which they came is closed. */
export class FramingError extends Error {
  override readonly name = 'FramingError';
  /** The other side speaks another version: asking again soon is useless. */
  readonly otherVersion: boolean;

  constructor(message: string, otherVersion = false) {
    super(message);
    this.otherVersion = otherVersion;
  }
}

export function encodePreamble(stream: StreamKind): Buffer {
  return Buffer.concat([magic, Buffer.of(framingVersion, streamKinds.indexOf(stream))]);
}

/** Whether a connection that begins with these bytes carries frames. Null: more bytes are needed. */
export function recognize(bytes: Buffer): 'frames' | 'other' | null {
  const length = Math.min(bytes.length, magic.length);
  if (bytes.compare(magic, 0, length, 0, length) !== 0) return 'other';
  return bytes.length < preambleBytes ? null : 'frames';
}

/** True if a connection that begins like this is from a host, and not from a client. */
export function isOfHost(bytes: Buffer): boolean {
  return recognize(bytes) === 'frames' && streamKinds[bytes[magic.length + 1] ?? 0] !== 'client';
}

/** What a preamble announces; null for a version or kind that this host does not know. */
export function streamKindOf(preamble: Buffer): StreamKind | null {
  const [version, kind = 0] = preamble.subarray(magic.length);
  return version === framingVersion ? (streamKinds[kind] ?? null) : null;
}

/** @throws FramingError */
export function decodePreamble(bytes: Buffer): StreamKind {
  if (recognize(bytes) !== 'frames') throw new FramingError('the other side does not speak the protocol of Skerry');
  const [version, number] = bytes.subarray(magic.length);
  if (version !== framingVersion) {
    const message = `the other side uses framing version ${String(version)}, this host version ${framingVersion}`;
    throw new FramingError(message, true);
  }
  const kind = streamKindOf(bytes);
  if (kind === null) throw new FramingError(`unknown kind of stream: ${String(number)}`);
  return kind;
}

export function encodeFrameHead(kind: FrameKind, lengthBytes: number): Buffer {
  const head = Buffer.allocUnsafe(frameHeadBytes);
  head[0] = frameKinds.indexOf(kind);
  head.writeUInt32BE(lengthBytes, 1);
  return head;
}

export interface FrameTaker {
  preamble(stream: StreamKind): void;
  frame(kind: FrameKind, payload: Buffer): void;
}

/**
 * Cuts the bytes of a socket into preamble and frames, wherever the reads begin and end. A frame within one
 * read is a view of it: who keeps parts beyond the turn copies them. One that spans reads is put together
 * once, when its last byte has come. Nothing is allocated for bytes that were only announced.
 */
export class FrameParser {
  private readonly taker: FrameTaker;
  private expected: 'preamble' | 'head' | FrameKind = 'preamble';
  /** Bytes of the part that is expected next. */
  private neededBytes = preambleBytes;
  /** The beginning of that part, as it was read. */
  private held: Buffer[] = [];
  private heldBytes = 0;
  /** Bytes of the largest frame that is accepted. Small until it is known who is speaking. */
  lengthBytesMax: number;
  private readonly unfinished: UnfinishedBytes | null;

  constructor(taker: FrameTaker, lengthBytesMax: number, unfinished: UnfinishedBytes | null = null) {
    this.taker = taker;
    this.unfinished = unfinished;
    this.lengthBytesMax = lengthBytesMax;
  }

  /** True when no frame is incomplete. */
  isBetweenFrames(): boolean {
    return this.heldBytes === 0 && this.expected === 'head';
  }

  /** @throws FramingError, after which the parser is of no use. */
  push(chunk: Buffer): void {
    let position = 0;
    for (;;) {
      const end = position + this.neededBytes - this.heldBytes;
      if (end > chunk.length) break;
      const unit = this.assemble(chunk.subarray(position, end));
      position = end;
      this.step(unit);
    }
    if (position === chunk.length) return;
    this.held.push(position === 0 ? chunk : chunk.subarray(position));
    this.heldBytes += chunk.length - position;
    this.unfinished?.add(chunk.length - position, this.heldBytes);
  }

  /** Forgets a frame that has begun: the rest will not come. */
  drop(): void {
    this.unfinished?.add(-this.heldBytes, 0);
    this.held = [];
    this.heldBytes = 0;
  }

  private assemble(last: Buffer): Buffer {
    if (this.heldBytes === 0) return last;
    this.held.push(last);
    const unit = Buffer.concat(this.held, this.neededBytes);
    this.drop();
    return unit;
  }

  private step(unit: Buffer): void {
    const { expected } = this;
    if (expected === 'head') {
      this.expectFrame(unit);
      return;
    }
    this.expected = 'head';
    this.neededBytes = frameHeadBytes;
    if (expected === 'preamble') this.taker.preamble(decodePreamble(unit));
    else this.taker.frame(expected, unit);
  }

  private expectFrame(head: Buffer): void {
    const kind = frameKinds[head[0] ?? -1];
    if (kind === undefined) throw new FramingError(`unknown kind of frame: ${String(head[0])}`);
    const neededBytes = head.readUInt32BE(1);
    if (neededBytes > this.lengthBytesMax) {
      throw new FramingError(`a frame of ${neededBytes} bytes exceeds the limit of ${this.lengthBytesMax}`);
    }
    this.expected = kind;
    this.neededBytes = neededBytes;
  }
}

/**
 * The bytes of frames that have begun on some connections and not ended, counted together. A connection may
 * have as many as are free: alone half of the limit, the next one half of the rest. So whoever begins frames
 * and never ends them takes a bounded part of memory, and those who send small frames go on.
 */
export class UnfinishedBytes {
  private readonly max: number;
  private total = 0;

  constructor(max: number) {
    this.max = max;
  }

  /**
   * Counts more bytes of a connection, which then has `ofConnection`. Below zero: its frame is complete.
   * @throws FramingError
   */
  add(bytes: number, ofConnection: number): void {
    this.total += bytes;
    if (bytes <= 0 || ofConnection <= this.max - this.total) return;
    throw new FramingError('too many clients are sending large frames concurrently: try again');
  }
}
