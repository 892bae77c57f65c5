import type { IncomingHttpHeaders, OutgoingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import { TLSSocket } from 'node:tls';
import { type Metadata, type MethodDefinition, type ServerUnaryCall, status, type StatusObject } from '@grpc/grpc-js';
import type { MemoryAccount } from '../../../base/memory_account.js';
import { realWallMs } from '../../../base/real_time.js';
import { frameMessage, unframeMessage } from '../../rpc/grpc_format.js';
import { smallResponseBytesMax } from '../limits.js';
import { droppedResponse, estimateSmallRequest } from './request_bounds.js';

/*
 * Serves small unary calls on node:http2, without the call objects, interceptors and timers of grpc-js. The
 * handlers and the memory accounts are the same. grpc-js still owns the connection, and gets every call that
 * is not ordinary: one with an unusual header, or whose request is not exactly one valid message in one
 * frame, or does not fit into memory. A frame has at most 16 KiB, which is below all bounds on a request.
 */

/** What the handler of a direct method may use of its call. It must enforce the deadline itself. */
export interface PlainUnaryCall<Request> extends Pick<
  ServerUnaryCall<Request, unknown>,
  'getAuthContext' | 'getDeadline' | 'getPeer'
> {
  readonly request: Request;
  readonly metadata: Pick<Metadata, 'get'>;
  readonly cancelled: boolean;
  /** The metadata must not change after its first use. */
  sendMetadata(metadata: Metadata): void;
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

interface SessionParts {
  readonly session: ServerHttp2Session;
  readonly memory: Readonly<Record<'requests' | 'responses', MemoryAccount>>;
  readonly onReset: () => void;
  /** Closes the connection after an exception. */
  readonly onError: (error: unknown) => void;
}

type AuthContext = ReturnType<PlainUnaryCall<unknown>['getAuthContext']>;

interface Connection extends SessionParts {
  readonly passOn: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void;
  /** Null until a call needs it. */
  authContext: AuthContext | null;
}

const unitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 };
const commonHeaders = { ':status': 200, 'content-type': 'application/grpc+proto', 'grpc-accept-encoding': 'identity' };
const beforeTrailers = { waitForTrailers: true, sendDate: false };
const withoutBody = { endStream: true, sendDate: false };
const succeeded = { 'grpc-status': '0' };
const noMessage = { code: status.UNIMPLEMENTED, details: 'the call has no request message' };
/** By metadata or status. The refusals of an overloaded server share one status. */
const convertedHeaders = new WeakMap<object, OutgoingHttpHeaders>();

/**
 * Takes the ordinary calls of `methods`, which are listed by path, before the listeners of a session see
 * them.
 */
export function serveDirectly(methods: ReadonlyMap<string, DirectMethod>, parts: SessionParts): void {
  const { session } = parts;
  const emit: (event: string | symbol, ...args: unknown[]) => boolean = session.emit.bind(session);
  const passOn: Connection['passOn'] = (stream, headers) => void emit('stream', stream, headers);
  const connection: Connection = { ...parts, passOn, authContext: null };
  session.emit = (event: string | symbol, ...args: unknown[]): boolean => {
    if (event !== 'stream') return emit(event, ...args);
    const [stream, headers] = args as [ServerHttp2Stream, IncomingHttpHeaders];
    const method = methods.get(headers[':path'] ?? '');
    const deadline = method !== undefined && isOrdinary(headers) ? parseDeadline(headers['grpc-timeout']) : null;
    if (method === undefined || deadline === null) return emit(event, ...args);
    new DirectCall(connection, method, stream, headers, deadline).listen();
    return true;
  };
}

function isOrdinary(headers: IncomingHttpHeaders): boolean {
  const isGrpc = headers[':method'] === 'POST' && headers['content-type']?.startsWith('application/grpc') === true;
  return isGrpc && headers['grpc-encoding'] === undefined;
}

/** Returns null if the header is malformed. */
function parseDeadline(timeout: string | string[] | undefined): number | null {
  if (timeout === undefined) return Infinity;
  if (typeof timeout !== 'string' || !/^\d{1,8}[HMSmun]$/.test(timeout)) return null;
  return realWallMs() + Math.floor(parseInt(timeout, 10) * (unitsMs[timeout.slice(-1)] ?? 0));
}

function toStatusHeaders(error: Partial<StatusObject>): OutgoingHttpHeaders {
  let headers = convertedHeaders.get(error);
  if (headers === undefined) {
    const { code = status.UNKNOWN, details = '', metadata } = error;
    headers = {
      ...commonHeaders,
      'grpc-status': code,
      'grpc-message': encodeURI(details),
      ...metadata?.toHttp2Headers(),
    };
    convertedHeaders.set(error, headers);
  }
  return headers;
}

/** The 'close' event follows an error, and does the cleanup. */
const awaitClose = (): void => undefined;

function sendTrailers(this: ServerHttp2Stream): void {
  if (!this.closed && !this.destroyed) this.sendTrailers(succeeded);
}

class DirectCall implements PlainUnaryCall<unknown> {
  request: unknown = null;
  readonly #connection: Connection;
  readonly #method: DirectMethod;
  readonly #stream: ServerHttp2Stream;
  readonly #headers: IncomingHttpHeaders;
  readonly #deadline: number;
  #chunk: Buffer | null = null;
  #responseHeaders: OutgoingHttpHeaders = commonHeaders;
  #requestBytes = 0;
  #responseBytes = 0;
  #onCancelled: (() => void) | null = null;

  constructor(
    connection: Connection,
    method: DirectMethod,
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    deadline: number,
  ) {
    this.#connection = connection;
    this.#method = method;
    this.#stream = stream;
    this.#headers = headers;
    this.#deadline = deadline;
  }

  listen(): void {
    this.#stream.on('error', awaitClose).on('aborted', this.#connection.onReset).on('close', this.#onClose);
    this.#stream.on('data', this.#onData).on('end', this.#onEnd);
  }

  readonly #onData = (chunk: Buffer): void => {
    const earlier = this.#chunk;
    if (this.cancelled || (earlier === null && this.#accept(chunk))) return;
    const stream = this.#stream.pause().off('data', this.#onData).off('end', this.#onEnd);
    stream.off('aborted', this.#connection.onReset).off('close', this.#onClose);
    this.#onClose();
    stream.unshift(earlier === null ? chunk : Buffer.concat([earlier, chunk]));
    this.#connection.passOn(stream, this.#headers);
  };

  #accept(chunk: Buffer): boolean {
    const message = unframeMessage(chunk);
    if (message === null) return false;
    const { requests } = this.#connection.memory;
    try {
      this.#requestBytes = estimateSmallRequest(message);
      requests.add(this.#requestBytes);
      this.request = this.#method.definition.requestDeserialize(message);
    } catch {
      // The other path finds the same error, and reports it.
      return false;
    }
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
      this.#stream.respond(toStatusHeaders(error ?? {}), withoutBody);
      return;
    }
    const { responses } = this.#connection.memory;
    const message = this.#method.definition.responseSerialize(response);
    if (message.length > smallResponseBytesMax && responses.freeBytes < 0) {
      this.#respond(droppedResponse);
      return;
    }
    responses.add((this.#responseBytes = message.length));
    this.#stream.respond(this.#responseHeaders, beforeTrailers);
    this.#stream.on('wantTrailers', sendTrailers).end(frameMessage(message));
  };

  get cancelled(): boolean {
    return this.#stream.closed || this.#stream.destroyed;
  }

  /** The call serves as its own metadata, which saves an object. */
  get metadata(): Pick<this, 'get'> {
    return this;
  }

  get(name: string): string[] {
    const value = this.#headers[name] ?? [];
    return typeof value === 'string' ? [value] : value;
  }

  sendMetadata(metadata: Metadata): void {
    let headers = convertedHeaders.get(metadata);
    if (headers === undefined) {
      convertedHeaders.set(metadata, (headers = { ...commonHeaders, ...metadata.toHttp2Headers() }));
    }
    this.#responseHeaders = headers;
  }

  once(_event: 'cancelled', listener: () => void): void {
    this.#onCancelled = listener;
  }

  off(): void {
    this.#onCancelled = null;
  }

  getDeadline(): number {
    return this.#deadline;
  }

  getPeer(): string {
    const { session } = this.#connection;
    return session.destroyed ? 'unknown' : `${session.socket.remoteAddress}:${session.socket.remotePort}`;
  }

  getAuthContext(): AuthContext {
    return (this.#connection.authContext ??= readAuthContext(this.#connection.session));
  }
}

function readAuthContext(session: ServerHttp2Session): AuthContext {
  if (session.destroyed || !(session.socket instanceof TLSSocket) || !session.socket.authorized) return {};
  const certificate = session.socket.getPeerCertificate();
  return 'raw' in certificate ? { sslPeerCertificate: certificate } : {};
}
