import type { Socket } from 'node:net';
import type { MemoryAccount } from '../../../base/memory_account.js';
import { frameBytesMax } from '../../../base/limits.js';
import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import { describeError } from '../../tls/tls_dialler.js';
import {
  encodeFrameHeader,
  encodePreamble,
  FrameParser,
  FramingError,
  type FrameKind,
  type FrameHandler,
  type StreamKind,
} from './frame_format.js';
import type { FrameListener, FrameStream, StreamClose } from './frame_stream.js';
import {
  failureTextMax,
  hostKeepalive,
  lingerMs,
  type KeepaliveSettings,
  unauthenticatedKeepalive,
  streamBytesInFlightMax,
} from '../limits.js';

const keepaliveFrame = encodeFrameHeader('alive', 0);
/** Up to this size, copying a frame behind its header costs less than a vectored write. */
const copiedFrameBytesMax = 2_048;

/**
 * One end of a frame stream on a dedicated TCP connection.
 *
 * Backpressure: bytes that the kernel has not accepted wait in the socket's unbounded queue. Once that
 * exceeds streamBytesInFlightMax, write() returns false, and drained() is called when the queue is empty.
 *
 * Failure detection: each end sends data at least every two intervals, using an empty frame if necessary. An
 * end that receives nothing for silentIntervalsMax intervals closes the connection. It counts timer ticks
 * instead of elapsed time, so that a local stall is not mistaken for a failure of the peer. Any received byte
 * counts, so a long frame does not cause a timeout. While this end has paused reading, it considers the peer
 * alive as long as the peer keeps reading.
 */
export class TcpStream implements FrameStream {
  readonly #socket: Socket;
  readonly #keepalive: KeepaliveSettings;
  readonly #runtime: Runtime;
  readonly #parser: FrameParser;
  readonly #ticker: TimerHandle;
  #linger: TimerHandle | null = null;
  #listener: FrameListener | null = null;
  #isClosed = false;
  #ended = false;
  #blocked = false;
  /** `wrote` and `receivedThisInterval` record whether data was sent and received since the last tick. */
  #wrote = true;
  #receivedThisInterval = false;
  #silentIntervals = 0;
  #hasReceived = false;
  /** How many of the written bytes the kernel had accepted at the last tick. */
  #flushedBytes = 0;

  /** Takes ownership of a connected or connecting socket. Any bytes already read must have been put back. */
  constructor(
    socket: Socket,
    kind: StreamKind,
    runtime: Runtime,
    keepalive = hostKeepalive,
    unfinished: MemoryAccount | null = null,
  ) {
    this.#socket = socket;
    this.#runtime = runtime;
    this.#keepalive = keepalive;
    const handler: FrameHandler = {
      preamble: (stream) => {
        if (stream !== kind) throw new FramingError(`expected a stream of kind ${kind}, but received ${stream}`);
        this.#listener?.opened?.();
      },
      frame: (frameKind, payload) => this.#handleFrame(frameKind, payload),
    };
    this.#parser = new FrameParser(handler, keepalive.firstFrameBytesMax, unfinished);
    socket.on('data', (chunk: Buffer) => this.#handleData(chunk));
    socket.on('drain', () => this.#handleDrain());
    socket.on('end', () => this.#handleEnd());
    socket.on('error', (error) => this.#handleClose({ kind: 'failed', reason: describeError(error) }));
    socket.on('close', () => this.#handleSocketClose());
    socket.write(encodePreamble(kind));
    socket.resume();
    this.#ticker = runtime.every(keepalive.intervalMs, () => this.#tick());
  }

  listen(listener: FrameListener): void {
    if (!this.#isClosed) this.#listener = listener;
  }

  write(frame: Buffer, tail: readonly Buffer[] = []): boolean {
    if (this.#isClosed || this.#ended) return true;
    this.#send('data', frame, tail);
    this.#blocked = this.#socket.writableLength > streamBytesInFlightMax;
    return !this.#blocked;
  }

  /**
   * Raises the frame size limit to frameBytesMax. The owner must call this when an anonymous client has
   * authenticated. For all other peers it happens on the first data frame.
   */
  allowLargeFrames(): void {
    this.#parser.lengthBytesMax = frameBytesMax;
  }

  /** Stops reading until resume(). Frames that were already read are still delivered. */
  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    if (this.#isClosed || this.#ended) return;
    this.#ended = true;
    this.#socket.end();
  }

  destroy(rejection?: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#listener = null;
    if (rejection === undefined) this.#socket.destroy();
    else {
      this.#send('rejection', Buffer.from(rejection.slice(0, failureTextMax)));
      this.#finish();
    }
  }

  /** Aborts the stream and notifies its listener. */
  cut(reason: string): void {
    this.#socket.destroy(new Error(reason));
  }

  /** Sends all parts in one system call. */
  #send(kind: FrameKind, payload: Buffer, tail: readonly Buffer[] = []): void {
    const socket = this.#socket;
    const bytes = tail.reduce((sum, piece) => sum + piece.length, payload.length);
    const header = encodeFrameHeader(kind, bytes);
    this.#wrote = true;
    if (bytes <= copiedFrameBytesMax) {
      socket.write(Buffer.concat([header, payload, ...tail]));
      return;
    }
    socket.cork();
    socket.write(header);
    socket.write(payload);
    for (const piece of tail) socket.write(piece);
    socket.uncork();
  }

  #handleData(chunk: Buffer): void {
    this.#receivedThisInterval = true;
    // A closed stream keeps reading, so that a TCP reset does not discard the last bytes that it sent.
    if (this.#isClosed) return;
    try {
      this.#parser.push(chunk);
      if (!this.#parser.isBetweenFrames()) this.#listener?.progressed?.();
    } catch (error) {
      if (!(error instanceof FramingError)) throw error;
      // The client's token may have expired or been revoked, so explain why the frame limit is so low.
      if (this.#keepalive === unauthenticatedKeepalive)
        this.#send('rejection', Buffer.from(`${error.message}: the client has not presented a valid token`));
      this.#handleClose({ kind: error.otherVersion ? 'refused' : 'failed', reason: error.message });
      this.#finish();
    }
  }

  #handleFrame(kind: FrameKind, payload: Buffer): void {
    if (kind === 'data') {
      if (this.#keepalive !== unauthenticatedKeepalive) this.allowLargeFrames();
      this.#listener?.frame(payload);
    } else if (kind === 'rejection') {
      this.#handleClose({ kind: 'refused', reason: payload.subarray(0, failureTextMax).toString() });
      this.#finish();
    }
  }

  #handleEnd(): void {
    if (this.#parser.isBetweenFrames())
      this.#handleClose({ kind: 'ended', reason: 'the other side closed the stream' });
    else this.#handleClose({ kind: 'failed', reason: 'the connection closed in the middle of a frame' });
    this.#finish();
  }

  #handleDrain(): void {
    if (!this.#blocked || this.#isClosed) return;
    this.#blocked = false;
    this.#listener?.drained();
  }

  #handleClose(close: StreamClose): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const listener = this.#listener;
    this.#listener = null;
    listener?.closed(close);
  }

  #handleSocketClose(): void {
    this.#parser.drop();
    this.#ticker.cancel();
    this.#linger?.cancel();
    this.#handleClose({ kind: 'failed', reason: 'the connection was closed' });
  }

  /** Gives pending bytes time to be sent, then destroys the socket. */
  #finish(): void {
    this.#socket.end();
    this.#linger ??= this.#runtime.after(lingerMs, () => this.#socket.destroy());
  }

  #tick(): void {
    const socket = this.#socket;
    if (socket.connecting) return;
    if (!this.#wrote && !this.#isClosed && !this.#ended && socket.writableLength === 0) socket.write(keepaliveFrame);
    this.#wrote = false;
    this.#hasReceived ||= this.#receivedThisInterval;
    const flushedBytes = socket.bytesWritten - socket.writableLength;
    const isAlive = this.#receivedThisInterval || (socket.isPaused() && flushedBytes !== this.#flushedBytes);
    this.#flushedBytes = flushedBytes;
    this.#silentIntervals = isAlive ? 0 : this.#silentIntervals + 1;
    this.#receivedThisInterval = false;
    const { silentIntervalsMax, intervalMs } = this.#keepalive;
    // Until the peer first responds, the owner's timeout applies instead. After end(), the owner has no
    // timeout.
    if ((this.#hasReceived || this.#ended) && this.#silentIntervals >= silentIntervalsMax) {
      this.cut(`received no data for ${silentIntervalsMax * intervalMs} ms`);
    }
  }
}
