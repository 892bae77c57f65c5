import { constants, type Http2Session, type ServerHttp2Stream } from 'node:http2';
import { ServerInterceptingCall, type ServerInterceptor } from '@grpc/grpc-js';
import { Fifo } from '../../../base/fifo.js';
import type { MemoryAccount } from '../../../base/memory_account.js';
import { realTimers } from '../../../base/real_time.js';
import { retainBytes } from '../../../base/retain_bytes.js';
import { streamRequestLimits as limits } from '../limits.js';
import { DeferredRequest, UndecodableRequest } from './deferred_request.js';
import { findStream } from './http2_sessions.js';
import { MessageBytes } from './incoming_messages.js';
import { type RequestHolder, RequestLedger } from './request_ledger.js';

/*
 * Bounds the memory of the requests of streaming calls. Each request is charged until it has been handled:
 *
 *     HTTP/2 buffer ─▶ incomplete ─▶ queue of grpc-js ─▶ decoded, at the handler ─▶ handled
 *        (unread)     (`incoming`)       (unread)
 *
 * A stream is read only while its handler asks for a request, which also says that the previous one has been
 * handled. That request is never held back for memory, so a stream can always receive the one that ends it.
 * Whatever a caller sends ahead stays undecoded, and flow control stops it after one window.
 *
 * Windows add up, and Node.js can set only those of a whole connection. Once the unread requests pass a share
 * of the account, the connections that hold requests therefore get narrow windows. Callers can still exceed the
 * account, with credit that they already have or with very many streams. The connection that holds the most then
 * loses its largest streams, until all streams together hold no more than they leave free.
 */

type InnerCall = Parameters<ServerInterceptor>[1];
type Listener = Parameters<ServerInterceptingCall['start']>[0];

const streams = new WeakMap<ServerHttp2Stream, HeldRequests>();

/** Releases the request that a handler has read last, because another account has taken over its data. */
export function markHandled(call: object): void {
  const stream = findStream(call);
  if (stream !== null) streams.get(stream)?.setHandling(0);
}

/** Returns the function that intercepts a streaming call, decodes its requests and charges them to `account`. */
export function limitStreamRequests(account: MemoryAccount): (call: InnerCall) => ServerInterceptingCall {
  const ledger = new RequestLedger(account);
  return (call) => {
    const stream = findStream({ call });
    const session = stream?.session;
    const held = stream === null || session === undefined ? null : new HeldRequests(ledger, stream, session);
    return new StreamingCall(call, held);
  };
}

class StreamingCall extends ServerInterceptingCall {
  /** Null if the stream is gone, or the internals of grpc-js have changed. */
  readonly #held: HeldRequests | null;

  constructor(call: InnerCall, held: HeldRequests | null) {
    super(call);
    this.#held = held;
  }

  override startRead(): void {
    if (this.#held === null) super.startRead();
    else this.#held.read(() => super.startRead());
  }

  override start(listener: Listener): void {
    // A client may leave its stream open after the call has finished, and the listener retains requests.
    let handler: Listener | null = listener;
    super.start({
      onReceiveMetadata: (metadata) => handler?.onReceiveMetadata(metadata),
      onReceiveMessage: (message: object) => {
        const request = this.#take(message);
        if (request instanceof UndecodableRequest) this.sendStatus(request.status);
        else handler?.onReceiveMessage(request);
      },
      onReceiveHalfClose: () => handler?.onReceiveHalfClose(),
      onCancel: () => {
        this.#held?.close();
        handler?.onCancel();
        handler = null;
      },
    });
  }

  /** Returns a message in the form that its handler expects. */
  #take(message: object): object {
    if (message instanceof DeferredRequest && message.isDecodedByHandler) {
      if (this.#held !== null) message.onDecode = this.#held.lendNext();
      return message;
    }
    const bytes = this.#held?.takeNext() ?? 0;
    // Reflection has a decoder of its own.
    const decoded = message instanceof DeferredRequest ? message.tryDecode() : { request: message, memoryBytes: 0 };
    if (decoded instanceof UndecodableRequest) return decoded;
    this.#held?.setHandling(Math.max(bytes, decoded.memoryBytes - limits.unchargedObjectBytes));
    return decoded.request;
  }
}

/** The requests that one stream holds. */
class HeldRequests implements RequestHolder {
  readonly session: Http2Session;
  unreadBytes = 0;
  #handlingBytes = 0;
  /** The unread bytes that wait in the handler's own queue. */
  #lentBytes = 0;
  #postponedRead: (() => void) | null = null;
  #isClosed = false;
  readonly #ledger: RequestLedger;
  readonly #stream: ServerHttp2Stream;
  /** The sizes of the complete messages in the queue of grpc-js. */
  readonly #queued = new Fifo<number>();

  constructor(ledger: RequestLedger, stream: ServerHttp2Stream, session: Http2Session) {
    this.#ledger = ledger;
    this.#stream = stream;
    this.session = session;
    streams.set(stream, this);
    const message = new MessageBytes((bytes) => {
      this.#queued.push(bytes);
      this.#addUnread(bytes + limits.bufferOverheadBytes);
    });
    // A paused stream has no event for the data that it buffers.
    const push = stream.push.bind(stream);
    stream.push = (chunk: Buffer | null): boolean => {
      // After a reset without an error code, Node.js closes a stream only once it has been read to its end.
      if (chunk === null && stream.closed) stream.resume();
      if (chunk === null || chunk.length === 0) return push(chunk);
      this.#addUnread(chunk.length + limits.bufferOverheadBytes);
      return push(stream.isPaused() ? detach(chunk) : chunk);
    };
    stream.on('close', () => this.close());
    stream.on('data', (chunk: Buffer) => {
      if (this.#isClosed) return;
      this.#addUnread(-chunk.length - limits.bufferOverheadBytes);
      message.push(chunk);
    });
  }

  get bytes(): number {
    return this.unreadBytes + this.#handlingBytes;
  }

  /** A handler that queues requests by itself gets no further one under pressure, until it has caught up. */
  read(startRead: () => void): void {
    this.setHandling(0);
    if (this.#lentBytes > 0 && this.#ledger.isUnderPressure) this.#postponedRead = startRead;
    else startRead();
  }

  /** Releases the next complete message, and returns its size. */
  takeNext(): number {
    const bytes = this.#queued.shift() ?? 0;
    this.#addUnread(-bytes - limits.bufferOverheadBytes);
    return bytes;
  }

  /** Keeps the next complete message charged until the returned function is called. */
  lendNext(): () => void {
    const bytes = (this.#queued.shift() ?? 0) + limits.bufferOverheadBytes;
    this.#lentBytes += bytes;
    return () => {
      this.#lentBytes -= bytes;
      this.#addUnread(-bytes);
      const startRead = this.#postponedRead;
      if (startRead === null || this.#lentBytes > 0) return;
      this.#postponedRead = null;
      // The handler must not get the next request while it decodes this one.
      realTimers.immediate(startRead);
    };
  }

  setHandling(bytes: number): void {
    const growth = bytes - this.#handlingBytes;
    if (growth === 0 || this.#isClosed) return;
    this.#handlingBytes = bytes;
    this.#ledger.record(this, 0, growth);
  }

  /** A status could wait behind responses, and could not say whether the earlier requests were applied. */
  reset(): void {
    this.close();
    this.#stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    this.#stream.resume();
  }

  close(): void {
    this.setHandling(0);
    this.#addUnread(-this.unreadBytes);
    this.#isClosed = true;
  }

  #addUnread(bytes: number): void {
    if (bytes === 0 || this.#isClosed) return;
    this.unreadBytes += bytes;
    this.#ledger.record(this, bytes, 0);
  }
}

/** A chunk is a view of a whole read from the socket, which it would keep in memory. */
function detach(chunk: Buffer): Buffer {
  if (2 * chunk.length >= chunk.buffer.byteLength || chunk.buffer.byteLength <= limits.bufferOverheadBytes)
    return chunk;
  return retainBytes(chunk);
}
