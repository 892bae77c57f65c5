import { constants, type IncomingHttpHeaders, type ServerHttp2Session, type ServerHttp2Stream } from 'node:http2';
import { ServerInterceptingCall, type ServerInterceptor, type StatusObject } from '@grpc/grpc-js';
import { describeMemoryLack, type MemoryAccount } from '../../../base/memory_account.js';
import { realTimers } from '../../../base/real_time.js';
import { builtInRequestBytesMax } from '../limits.js';
import { findStream } from './http2_sessions.js';
import { describeExcess } from '../bounded_reader.js';
import { toTooLargeStatus } from './request_decoder.js';

/** A gRPC message starts with a flags byte and the length of its content. */
const headerBytes = 5;
const tooLargeEvent = Symbol('too large');

/** Sends the status for a message that boundCalls() finds too large. grpc-js then discards the message. */
export const rejectTooLarge: ServerInterceptor = (_method, call) => {
  findStream({ call })?.once(tooLargeEvent, (status: StatusObject) => call.sendStatus(status));
  return new ServerInterceptingCall(call);
};

/**
 * Counts the bytes of incomplete gRPC messages across all calls of a connection, because grpc-js buffers a
 * message until it is complete. A call that does not fit at present fails with RESOURCE_EXHAUSTED. One that
 * can never fit fails with INVALID_ARGUMENT as soon as its length is known.
 */
export function boundCalls(session: ServerHttp2Session, unfinished: MemoryAccount): void {
  // The account's large request is left out, so that the other calls of its connection can continue.
  let connectionBytes = 0;
  session.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
    const message = new MessageBytes();
    let sharedBytes = 0;
    const share = (bytes: number): void => {
      connectionBytes += bytes - sharedBytes;
      sharedBytes = bytes;
    };
    const release = (): void => {
      stream.off('data', onData).off('close', release);
      share(0);
      unfinished.add(-message.held);
      unfinished.dismiss(message);
    };
    const onData = (chunk: Buffer): void => {
      const bytes = message.push(chunk);
      unfinished.add(bytes);
      share(message.held);
      const hasCompleted = bytes < chunk.length;
      if (hasCompleted) unfinished.dismiss(message);
      const excess = findExcess(headers[':path'] ?? '', message.length, unfinished);
      const heldBytes = unfinished.isLarge(message) ? message.held : connectionBytes;
      if (excess !== null && stream.listenerCount(tooLargeEvent) > 0) {
        // After a response, the status may wait for the client to read, and grpc-js buffers until then.
        if (!stream.headersSent) release();
        stream.emit(tooLargeEvent, toTooLargeStatus(excess));
      } else if (bytes <= 0 || unfinished.admit(message, heldBytes)) {
        if (unfinished.isLarge(message)) share(0);
      } else {
        // The calls that compete with this one must not fail too while it is being closed.
        release();
        // Deferred, because Node.js may hang if a stream is closed during a read (nodejs/node#52952).
        realTimers.immediate(() => stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM));
      }
    };
    stream.on('data', onData).on('close', release);
  });
}

/** Returns why a message of this length can never be received, or null. */
function findExcess(path: string, length: number, { requestBytesMax }: MemoryAccount): string | null {
  if (length > builtInRequestBytesMax && path.startsWith('/grpc.')) {
    return describeExcess(`${builtInRequestBytesMax} bytes`);
  }
  return length > requestBytesMax ? describeMemoryLack(requestBytesMax) : null;
}

/** Tracks the message that a call is currently receiving. */
export class MessageBytes {
  /** The bytes of the message that have arrived so far. */
  held = 0;
  readonly #header = Buffer.alloc(headerBytes);
  readonly #onComplete: ((bytes: number) => void) | undefined;

  constructor(onComplete?: (bytes: number) => void) {
    this.#onComplete = onComplete;
  }

  /** The size that the message has announced, or 0 until its header has arrived. */
  get length(): number {
    return this.held < headerBytes ? 0 : this.#messageBytes();
  }

  /** Consumes a chunk and returns the change in `held`. */
  push(chunk: Buffer): number {
    const before = this.held;
    for (let at = 0; at < chunk.length;) {
      const isHead = this.held < headerBytes;
      const bytes = Math.min((isHead ? headerBytes : this.#messageBytes()) - this.held, chunk.length - at);
      if (isHead) chunk.copy(this.#header, this.held, at, at + bytes);
      this.held += bytes;
      at += bytes;
      if (this.held < headerBytes || this.held < this.#messageBytes()) continue;
      this.#onComplete?.(this.held);
      this.held = 0;
    }
    return this.held - before;
  }

  #messageBytes(): number {
    return headerBytes + this.#header.readUInt32BE(1);
  }
}
