import type { Runtime } from '../../../base/runtime.js';
import {
  decodeSnapshotFrame,
  encodeChunkHeader,
  encodeSnapshotFrame,
  type SnapshotFrame,
} from '../../wire/snapshot_codec.js';
import { WireError } from '../../wire/wire_error.js';
import type { FrameStream } from '../frames/frame_stream.js';
import { failureTextMax, snapshotChunkBytesMax, snapshotIdleTimeoutMs, snapshotWindowBytes } from '../limits.js';

/**
 * The reason why a snapshot transfer failed:
 *
 * - `unreachable`: the receiver is not connected.
 * - `refused`: the receiver rejected the snapshot or failed. The message contains its reason.
 * - `broken`: the stream closed early or violated the protocol.
 * - `timeout`: the transfer made no progress.
 * - `source`: the sender could not read the snapshot.
 * - `lost`: after an interruption the receiver no longer has its chunks, so a new snapshot is needed.
 * - `closed`: the transport was closed.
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

/** The stream was interrupted although neither side failed, so the transfer can resume on another stream. */
export class SnapshotInterruptedError extends SnapshotError {
  constructor(message: string) {
    super('broken', message);
  }
}

/** The limit on received but unread bytes. A sender that respects the window stays below it. */
const receivedBytesMax = snapshotWindowBytes + snapshotChunkBytesMax + 64 * 1024;

/** What a caller is waiting for: a frame, capacity to write, or the end of a delay. */
type WaitReason = 'frame' | 'capacity' | 'time';

/** A promise-based wrapper for a snapshot stream. All pending waits reject when the stream fails or times out. */
export class SnapshotChannel {
  readonly #stream: FrameStream;
  readonly #runtime: Runtime;
  readonly #received: { frame: SnapshotFrame; bytes: number }[] = [];
  #receivedBytes = 0;
  #blocked = false;
  #failure: SnapshotError | null = null;
  #ended = false;
  readonly #waiting = new Map<WaitReason, { resolve: () => void; reject: (error: SnapshotError) => void }>();

  constructor(stream: FrameStream, runtime: Runtime) {
    this.#stream = stream;
    this.#runtime = runtime;
    stream.listen({
      frame: (bytes) => this.#handleFrame(bytes),
      drained: () => {
        this.#blocked = false;
        this.#waiting.get('capacity')?.resolve();
      },
      closed: (close) => {
        const message = `the snapshot stream ${close.kind}: ${close.reason}`;
        // A network failure can look like a normal close, so both count as an interruption. A peer that
        // aborts deliberately sends its reason first.
        if (close.kind === 'refused') this.#fail(new SnapshotError('refused', message));
        else this.#fail(new SnapshotInterruptedError(message));
      },
    });
  }

  /** @throws SnapshotError if the stream has closed, even if it still has unread frames. */
  check(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  /** True when next() would not wait. */
  hasFrame(): boolean {
    return this.#received.length > 0;
  }

  /** Returns the next frame. @throws SnapshotError if the stream closes or no frame arrives within `limitMs` */
  async next(limitMs = snapshotIdleTimeoutMs): Promise<SnapshotFrame> {
    if (this.#received.length === 0) await this.#waitAtMost('frame', limitMs, 'the other side sent nothing');
    const item = this.#received.shift();
    if (item === undefined) throw this.#failure ?? new SnapshotError('broken', 'the snapshot stream is closed');
    this.#receivedBytes -= item.bytes;
    return item.frame;
  }

  /** Sends a frame, then waits while the stream applies backpressure. @throws SnapshotError */
  async write(frame: SnapshotFrame): Promise<void> {
    this.check();
    const hasCapacity =
      frame.kind === 'chunk'
        ? this.#stream.write(encodeChunkHeader(frame), [frame.data])
        : this.#stream.write(encodeSnapshotFrame(frame));
    if (!hasCapacity) this.#blocked = true;
    if (this.#blocked) await this.#waitAtMost('capacity', snapshotIdleTimeoutMs, 'the other side read nothing');
  }

  /** Waits for the delay, or rejects earlier if the stream fails. */
  async pause(delayMs: number): Promise<void> {
    if (delayMs > 0) await this.#wait('time', delayMs, () => this.#waiting.get('time')?.resolve());
  }

  /** Closes the stream gracefully. Frames that were already written are still delivered. */
  end(): void {
    if (this.#failure !== null) return;
    this.#ended = true;
    this.#stream.end();
  }

  /** Aborts the transfer by sending the reason, ignoring backpressure, and then closing the stream. */
  leave(chunks: number, reason: string): void {
    if (this.#failure !== null) return;
    const failure = reason.slice(0, failureTextMax);
    this.#stream.write(encodeSnapshotFrame({ kind: 'ack', chunks, done: false, failure }));
    this.end();
  }

  /** Rejects the stream and sends the reason to the peer. */
  reject(reason: string): void {
    this.#stream.destroy(reason);
    this.#fail(new SnapshotError('refused', reason));
  }

  /** Destroys the stream unless end() was called, and rejects all pending waits with `error`. */
  destroy(error: SnapshotError): void {
    if (!this.#ended) this.#stream.destroy();
    this.#fail(error);
  }

  #handleFrame(bytes: Buffer): void {
    if (this.#failure !== null) return;
    let frame: SnapshotFrame;
    try {
      frame = decodeSnapshotFrame(bytes);
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      this.destroy(new SnapshotError('broken', `malformed snapshot frame: ${error.message}`));
      return;
    }
    this.#received.push({ frame, bytes: bytes.length });
    this.#receivedBytes += bytes.length;
    if (this.#receivedBytes > receivedBytesMax) {
      this.#received.length = 0;
      this.destroy(new SnapshotError('broken', 'the sender exceeded the flow control window'));
      return;
    }
    this.#waiting.get('frame')?.resolve();
  }

  #fail(error: SnapshotError): void {
    if (this.#failure !== null) return;
    this.#failure = error;
    for (const { reject } of this.#waiting.values()) reject(error);
  }

  #waitAtMost(awaited: WaitReason, limitMs: number, what: string): Promise<void> {
    return this.#wait(awaited, limitMs, () => this.destroy(new SnapshotError('timeout', `${what} for ${limitMs} ms`)));
  }

  /** Waits for the event or for a failure. Calls `onTimeout` if neither occurs within `limitMs`. */
  async #wait(awaited: WaitReason, limitMs: number, onTimeout: () => void): Promise<void> {
    this.check();
    const timer = this.#runtime.after(limitMs, onTimeout);
    try {
      await new Promise<void>((resolve, reject) => this.#waiting.set(awaited, { resolve, reject }));
    } finally {
      timer.cancel();
    }
  }
}
