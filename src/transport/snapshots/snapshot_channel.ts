import type { Runtime } from '../../base/runtime.js';
import { decodeSnapshotFrame, encodeSnapshotFrame, type SnapshotFrame } from '../../wire/snapshot_codec.js';
import { WireError } from '../../wire/wire_error.js';
import type { FrameStream } from '../frames/frame_stream.js';
import { failureTextMax, snapshotChunkBytesMax, snapshotIdleTimeoutMs, snapshotWindowBytes } from '../limits.js';

/**
 * Why a snapshot did not get through. `unreachable`: not connected. `refused`: the receiver said no or
 * failed; its words are in the message. `broken`: the stream ended early, or broke its rules. `timeout`: no
 * progress. `source`: the sender could not read it. `lost`: the stream broke and the receiver does not have
 * what it had taken any more; a new snapshot is needed. `closed`: the transport was closed.
 */
type SnapshotErrorCode = 'unreachable' | 'refused' | 'broken' | 'timeout' | 'source' | 'lost' | 'closed';

export class SnapshotError extends Error {
  override readonly name = 'SnapshotError';
  readonly code: SnapshotErrorCode;

  constructor(code: SnapshotErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** The stream ended early, through no fault of either side: the rest may go over another one. */
export class SnapshotInterruptedError extends SnapshotError {
  constructor(message: string) {
    super('broken', message);
  }
}

/** Bytes received and not yet read. A sender that keeps to the window stays below it. */
const receivedBytesMax = snapshotWindowBytes + snapshotChunkBytesMax + 64 * 1024;

/** What somebody waits for: a frame, room to write, or the end of a pause. */
type Awaited = 'frame' | 'room' | 'time';

/** A snapshot stream to await. All waiting ends when it breaks or stands still. */
export class SnapshotChannel {
  private readonly stream: FrameStream;
  private readonly runtime: Runtime;
  private readonly received: { frame: SnapshotFrame; bytes: number }[] = [];
  private receivedBytes = 0;
  private blocked = false;
  private failure: SnapshotError | null = null;
  private ended = false;
  private readonly waiting = new Map<Awaited, { resolve: () => void; reject: (error: SnapshotError) => void }>();

  constructor(stream: FrameStream, runtime: Runtime) {
    this.stream = stream;
    this.runtime = runtime;
    stream.listen({
      frame: (bytes) => this.handleFrame(bytes),
      drained: () => {
        this.blocked = false;
        this.waiting.get('room')?.resolve();
      },
      closed: (close) => {
        const message = `the snapshot stream ${close.kind}: ${close.reason}`;
        // A broken stream may look like one that the other side ended. A side that gives up says so before.
        if (close.kind === 'refused') this.fail(new SnapshotError('refused', message));
        else this.fail(new SnapshotInterruptedError(message));
      },
    });
  }

  /** @throws SnapshotError when the stream has ended, even if frames of it still wait to be read. */
  check(): void {
    if (this.failure !== null) throw this.failure;
  }

  /** True when next() would not wait. */
  hasFrame(): boolean {
    return this.received.length > 0;
  }

  /** The next frame. @throws SnapshotError when the stream is over or nothing came for `limitMs` */
  async next(limitMs = snapshotIdleTimeoutMs): Promise<SnapshotFrame> {
    if (this.received.length === 0) await this.waitAtMost('frame', limitMs, 'the other side sent nothing');
    const item = this.received.shift();
    if (item === undefined) throw this.failure ?? new SnapshotError('broken', 'the snapshot stream is closed');
    this.receivedBytes -= item.bytes;
    return item.frame;
  }

  /** Sends a frame, then waits while the stream pushes back. @throws SnapshotError */
  async write(frame: SnapshotFrame): Promise<void> {
    this.check();
    if (!this.stream.write(encodeSnapshotFrame(frame))) this.blocked = true;
    if (this.blocked) await this.waitAtMost('room', snapshotIdleTimeoutMs, 'the other side read nothing');
  }

  /** Waits; ends early, with an error, when the stream breaks. */
  async pause(delayMs: number): Promise<void> {
    if (delayMs > 0) await this.wait('time', delayMs, () => this.waiting.get('time')?.resolve());
  }

  /** Ends the stream after the last frame, which still arrives. */
  end(): void {
    if (this.failure !== null) return;
    this.ended = true;
    this.stream.end();
  }

  /** Says why this side gives up, without waiting for room, and ends the stream. */
  leave(chunks: number, reason: string): void {
    if (this.failure !== null) return;
    const failure = reason.slice(0, failureTextMax);
    this.stream.write(encodeSnapshotFrame({ kind: 'ack', chunks, done: false, failure }));
    this.end();
  }

  /** Refuses the stream, and tells the other side the reason. */
  refuse(reason: string): void {
    this.stream.destroy(reason);
    this.fail(new SnapshotError('refused', reason));
  }

  /** Breaks the stream unless it was ended; everything that waits fails with `error`. */
  destroy(error: SnapshotError): void {
    if (!this.ended) this.stream.destroy();
    this.fail(error);
  }

  private handleFrame(bytes: Buffer): void {
    if (this.failure !== null) return;
    let frame: SnapshotFrame;
    try {
      frame = decodeSnapshotFrame(bytes);
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      this.destroy(new SnapshotError('broken', `malformed snapshot frame: ${error.message}`));
      return;
    }
    this.received.push({ frame, bytes: bytes.length });
    this.receivedBytes += bytes.length;
    if (this.receivedBytes > receivedBytesMax) {
      this.received.length = 0;
      this.destroy(new SnapshotError('broken', 'the sender exceeded the flow control window'));
      return;
    }
    this.waiting.get('frame')?.resolve();
  }

  private fail(error: SnapshotError): void {
    if (this.failure !== null) return;
    this.failure = error;
    for (const { reject } of this.waiting.values()) reject(error);
  }

  private waitAtMost(awaited: Awaited, limitMs: number, what: string): Promise<void> {
    return this.wait(awaited, limitMs, () => this.destroy(new SnapshotError('timeout', `${what} for ${limitMs} ms`)));
  }

  /** Waits until it is there, or for a failure. `over` is called after `limitMs`. */
  private async wait(awaited: Awaited, limitMs: number, over: () => void): Promise<void> {
    this.check();
    const timer = this.runtime.after(limitMs, over);
    try {
      await new Promise<void>((resolve, reject) => this.waiting.set(awaited, { resolve, reject }));
    } finally {
      timer.cancel();
    }
  }
}
