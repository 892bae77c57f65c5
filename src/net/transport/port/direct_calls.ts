import type { IncomingHttpHeaders, OutgoingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import { TLSSocket } from 'node:tls';
import { type Metadata, type MethodDefinition, type ServerUnaryCall, status, type StatusObject } from '@grpc/grpc-js';
import type { MemoryAccount } from '../../../base/memory_account.js';
import { realWallMs } from '../../../base/real_time.js';
import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import { frameMessage, unframeMessage } from '../../rpc/grpc_format.js';
import { smallResponseBytesMax, usualRequestBounds } from '../limits.js';
import { UndecodableRequest } from './deferred_request.js';
import { toStatusHeaders } from './error_status.js';
import { droppedResponse } from './request_bounds.js';
import { decodeRequest } from './request_decoder.js';

/*
 * Serves small unary calls on node:http2, without the call objects and interceptors of grpc-js. The checks of
 * the headers (call_gate.ts), the handlers and the memory accounts are the same. grpc-js still owns the
 * connection, and gets every call whose request is not exactly one valid message in one frame, or does not
 * fit into memory. A frame has at most 16 KiB, which is below all bounds on a request.
 */

/** What the handler of a direct method may use of its call. */
export interface PlainUnaryCall<Request> extends Pick<
  ServerUnaryCall<Request, unknown>,
  'getAuthContext' | 'getDeadline' | 'getPeer'
> {
  readonly request: Request;
  readonly metadata: Pick<Metadata, 'get'>;
  readonly cancelled: boolean;
  /** A call can have one listener. */
  once(event: 'cancelled', listener: () => void): unknown;
  off(event: 'cancelled', listener: () => void): unknown;
}

/** A status must not change after its first use. */
type Respond = (error: Partial<StatusObject> | null, response?: object) => void;

export interface DirectMethod {
  readonly definition: MethodDefinition<unknown, object>;
  readonly handle: (call: PlainUnaryCall<unknown>, respond: Respond) => void;
}

type AuthContext = ReturnType<PlainUnaryCall<unknown>['getAuthContext']>;

export interface DirectConnection {
  readonly runtime: Pick<Runtime, 'after'>;
  readonly session: ServerHttp2Session;
  readonly memory: Readonly<Record<'requests' | 'responses', MemoryAccount>>;
  readonly onReset: () => void;
  /** Closes the connection after an exception. */
  readonly onError: (error: unknown) => void;
  /** Null until a call needs it. */
  authContext: AuthContext | null;
}

/** A call whose headers have been checked. */
interface CheckedCall {
  readonly stream: ServerHttp2Stream;
  readonly headers: IncomingHttpHeaders;
  /** The time on the wall clock, or Infinity. */
  readonly deadline: number;
  readonly responseHeaders: OutgoingHttpHeaders;
  /** Gives the call to grpc-js. */
  readonly passOn: () => void;
}

const beforeTrailers = { waitForTrailers: true, sendDate: false };
const withoutBody = { endStream: true, sendDate: false };
const succeeded = { 'grpc-status': '0' };
const noMessage = { code: status.UNIMPLEMENTED, details: 'the call has no request message' };
const deadlineExceeded = { code: status.DEADLINE_EXCEEDED, details: 'Deadline exceeded' };

/** The 'close' event follows an error, and does the cleanup. */
const awaitClose = (): void => undefined;

function sendTrailers(this: ServerHttp2Stream): void {
  if (!this.closed && !this.destroyed) this.sendTrailers(succeeded);
}

export class DirectCall implements PlainUnaryCall<unknown> {
  request: unknown = null;
  readonly #connection: DirectConnection;
  readonly #method: DirectMethod;
  readonly #stream: ServerHttp2Stream;
  readonly #call: CheckedCall;
  #chunk: Buffer | null = null;
  #timer: TimerHandle | null = null;
  #hasExpired = false;
  #requestBytes = 0;
  #responseBytes = 0;
  #onCancelled: (() => void) | null = null;

  constructor(connection: DirectConnection, method: DirectMethod, call: CheckedCall) {
    this.#connection = connection;
    this.#method = method;
    this.#stream = call.stream;
    this.#call = call;
  }

  listen(): void {
    this.#stream.on('error', awaitClose).on('aborted', this.#connection.onReset).on('close', this.#onClose);
    this.#stream.on('data', this.#onData).on('end', this.#onEnd);
    const leftMs = this.#call.deadline - realWallMs();
    if (leftMs !== Infinity) this.#timer = this.#connection.runtime.after(Math.max(0, leftMs), this.#onDeadline);
  }

  /** The client may leave its side of the stream open, so this does not wait for the 'close' event. */
  readonly #onDeadline = (): void => {
    if (this.cancelled || this.#stream.headersSent) return;
    this.#respond(deadlineExceeded);
    this.#hasExpired = true;
    if (!this.#stream.readableEnded) this.request = this.#chunk = null;
    this.#stream.off('close', this.#onClose);
    this.#onClose();
    // The client resets the stream at its own deadline.
    this.#connection.onReset();
  };

  readonly #onData = (chunk: Buffer): void => {
    const earlier = this.#chunk;
    if (this.cancelled || (earlier === null && this.#accept(chunk))) return;
    const stream = this.#stream.pause().off('data', this.#onData).off('end', this.#onEnd);
    stream.off('aborted', this.#connection.onReset).off('close', this.#onClose);
    this.#onClose();
    stream.unshift(earlier === null ? chunk : Buffer.concat([earlier, chunk]));
    this.#call.passOn();
  };

  #accept(chunk: Buffer): boolean {
    const message = unframeMessage(chunk);
    if (message === null) return false;
    const { requests } = this.#connection.memory;
    const decoded = decodeRequest(this.#method.definition, message, usualRequestBounds.single, Infinity);
    // The other path finds the same error, and reports it.
    if (decoded instanceof UndecodableRequest) return false;
    requests.add((this.#requestBytes = decoded.memoryBytes));
    this.request = decoded.request;
    this.#chunk = chunk;
    return requests.isFairShare(this.#requestBytes);
  }

  readonly #onEnd = (): void => {
    if (this.cancelled) return;
    try {
      if (this.#chunk === null) this.#respond(noMessage);
      else this.#method.handle(this, this.#respond);
    } catch (error) {
      this.#connection.onError(error);
    }
  };

  readonly #onClose = (): void => {
    const { memory, onError } = this.#connection;
    this.#timer?.cancel();
    memory.requests.add(-this.#requestBytes);
    memory.responses.add(-this.#responseBytes);
    try {
      this.#onCancelled?.();
    } catch (error) {
      onError(error);
    }
  };

  readonly #respond: Respond = (error, response) => {
    if (this.cancelled || this.#stream.headersSent) return;
    if (error !== null || response === undefined) {
      this.#stream.respond({ ...this.#call.responseHeaders, ...toStatusHeaders(error ?? {}) }, withoutBody);
      return;
    }
    const { responses } = this.#connection.memory;
    const message = this.#method.definition.responseSerialize(response);
    if (message.length > smallResponseBytesMax && responses.freeBytes < 0) {
      this.#respond(droppedResponse);
      return;
    }
    responses.add((this.#responseBytes = message.length));
    this.#stream.respond(this.#call.responseHeaders, beforeTrailers);
    this.#stream.on('wantTrailers', sendTrailers).end(frameMessage(message));
  };

  get cancelled(): boolean {
    return this.#hasExpired || this.#stream.closed || this.#stream.destroyed;
  }

  /** The call serves as its own metadata, which saves an object. */
  get metadata(): Pick<this, 'get'> {
    return this;
  }

  get(name: string): string[] {
    const value = this.#call.headers[name] ?? [];
    return typeof value === 'string' ? [value] : value;
  }

  once(_event: 'cancelled', listener: () => void): void {
    this.#onCancelled = listener;
  }

  off(): void {
    this.#onCancelled = null;
  }

  getDeadline(): number {
    return this.#call.deadline;
  }

  getPeer(): string {
    const { session } = this.#connection;
    return session.destroyed ? 'unknown' : `${session.socket.remoteAddress}:${session.socket.remotePort}`;
  }

  getAuthContext(): AuthContext {
    return getAuthContext(this.#connection);
  }
}

export function getAuthContext(connection: DirectConnection): AuthContext {
  return (connection.authContext ??= readAuthContext(connection.session));
}

function readAuthContext(session: ServerHttp2Session): AuthContext {
  if (session.destroyed || !(session.socket instanceof TLSSocket) || !session.socket.authorized) return {};
  const certificate = session.socket.getPeerCertificate();
  return 'raw' in certificate ? { sslPeerCertificate: certificate } : {};
}
