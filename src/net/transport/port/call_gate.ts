import type { IncomingHttpHeaders, OutgoingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import { status, type StatusObject } from '@grpc/grpc-js';
import type { Credentials } from '../../../access/authenticator.js';
import { authorizationKey, hashToken, parseBearerToken } from '../../../access/token.js';
import { timerDelayMsMax } from '../../../base/limits.js';
import { realWallMs } from '../../../base/real_time.js';
import { type CallerRules, checkCaller, clusterIdKey } from './caller_check.js';
import { DirectCall, type DirectConnection, type DirectMethod, getAuthContext } from './direct_calls.js';
import { toStatusHeaders } from './error_status.js';
import { getCallIdentity } from './tls_acceptor.js';

/*
 * Checks the headers of every gRPC call once, before any of its request is read, and then chooses its path:
 *
 *     content type ─▶ timeout ─▶ cluster and token ─┬─▶ direct call (direct_calls.ts)
 *                                                   │        ▼ if its request is not small
 *                                                   └─▶ grpc-js
 *
 * The cluster and the token are checked for services with CallerRules. The others name their cluster in the
 * request and report errors in the response, so their handlers authenticate, after request_bounds.ts.
 */

export interface CallRoute {
  readonly hasResponseStream: boolean;
  readonly callers: CallerRules | undefined;
  /** The headers of every response, including errors. */
  readonly responseHeaders: OutgoingHttpHeaders;
  readonly direct: DirectMethod | null;
}

export function createResponseHeaders(callers?: CallerRules): OutgoingHttpHeaders {
  const common = { ':status': 200, 'content-type': 'application/grpc+proto', 'grpc-accept-encoding': 'identity' };
  return callers === undefined ? common : { ...common, [clusterIdKey]: String(callers.clusterId) };
}

/** Health, reflection and unknown methods. */
const otherRoute: CallRoute = {
  hasResponseStream: false,
  callers: undefined,
  responseHeaders: createResponseHeaders(),
  direct: null,
};
const unitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 };
/** The header has at most eight digits. */
const timeoutAmountMax = 99_999_999;
const malformedTimeout = { code: status.INTERNAL, details: 'grpc-timeout must be an integer and a unit, as in 500m' };
const unsupportedMediaType = { ':status': 415 };

/** Takes the calls of a session before its listeners see them. `routes` are listed by path. */
export function gateCalls(routes: ReadonlyMap<string, CallRoute>, connection: DirectConnection): void {
  const { session } = connection;
  const emit: (event: string | symbol, ...args: unknown[]) => boolean = session.emit.bind(session);
  const gate = new CallGate(connection, (stream, headers) => void emit('stream', stream, headers));
  session.emit = (event: string | symbol, ...args: unknown[]): boolean => {
    if (event !== 'stream') return emit(event, ...args);
    const [stream, headers] = args as [ServerHttp2Stream, IncomingHttpHeaders];
    try {
      gate.enter(routes.get(headers[':path'] ?? '') ?? otherRoute, stream, headers);
    } catch (error) {
      connection.onError(error);
    }
    return true;
  };
}

type StreamListener = (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void;

class CallGate {
  readonly #connection: DirectConnection;
  readonly #toGrpcJs: StreamListener;
  /** The calls of a connection usually have the same token, which is then hashed only once. */
  #lastCaller: { readonly authorization: string; readonly credentials: Credentials } | null = null;

  constructor(connection: DirectConnection, toGrpcJs: StreamListener) {
    this.#connection = connection;
    this.#toGrpcJs = toGrpcJs;
  }

  enter(route: CallRoute, stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    // This excludes gRPC-Web, whose clients could not read the status of a write that was applied.
    if (!/^application\/grpc(?:$|[+;\s])/.test(headers['content-type'] ?? '')) {
      this.#reject(stream, unsupportedMediaType);
      return;
    }
    // grpc-js drops a header with other characters, so the certificate's user would replace a wrong token.
    const authorization = headers[authorizationKey];
    if (authorization !== undefined) headers[authorizationKey] = authorization.replace(/[^ -~]/g, '?');
    const deadline = parseDeadline(headers['grpc-timeout'], route);
    const rejection = this.#checkCaller(route, headers);
    if (deadline === null || rejection !== null) {
      this.#reject(stream, { ...route.responseHeaders, ...toStatusHeaders(rejection ?? malformedTimeout) });
      return;
    }
    const { direct, responseHeaders } = route;
    const passOn = (): void => {
      writeTimeout(headers, deadline);
      const respond = stream.respond.bind(stream);
      // grpc-js passes an object, never the array form of headers.
      stream.respond = (sent, options) =>
        respond({ ...(sent as OutgoingHttpHeaders | undefined), ...responseHeaders }, options);
      this.#toGrpcJs(stream, headers);
    };
    if (direct === null || headers[':method'] !== 'POST' || headers['grpc-encoding'] !== undefined) passOn();
    else new DirectCall(this.#connection, direct, { stream, headers, deadline, responseHeaders, passOn }).listen();
  }

  #checkCaller({ callers }: CallRoute, headers: IncomingHttpHeaders): StatusObject | null {
    if (callers === undefined) return null;
    const authorization = headers[authorizationKey] ?? '';
    if (this.#lastCaller?.authorization !== authorization) {
      const token = parseBearerToken(authorization);
      const identity = getCallIdentity({ getAuthContext: () => getAuthContext(this.#connection) });
      const credentials = { identity, tokenHash: token === null ? null : hashToken(token) };
      this.#lastCaller = { authorization, credentials };
    }
    return checkCaller(callers, headers[clusterIdKey], this.#lastCaller.credentials);
  }

  /** The request is discarded as it arrives. */
  #reject(stream: ServerHttp2Stream, headers: OutgoingHttpHeaders): void {
    // The stream closes after an error, and holds nothing that must be released.
    stream.on('error', () => undefined).resume();
    if (!stream.closed && !stream.destroyed) stream.respond(headers, { endStream: true });
    // A client that is still sending resets its stream.
    this.#connection.onReset();
  }
}

/** Returns the deadline on the wall clock, Infinity if there is none, or null if the header is malformed. */
function parseDeadline(timeout: string | string[] | undefined, { hasResponseStream }: CallRoute): number | null {
  if (timeout === undefined) return Infinity;
  if (typeof timeout !== 'string' || !/^\d+ *[HMSmun]$/.test(timeout)) return null;
  const timeoutMs = Math.floor(parseInt(timeout, 10) * (unitsMs[timeout.slice(-1)] ?? 0));
  // A stream could outlast the longest timer, so such a deadline is left to the client.
  if (timeoutMs > timerDelayMsMax && hasResponseStream) return Infinity;
  return realWallMs() + Math.min(timeoutMs, timerDelayMsMax);
}

/** grpc-js starts its timer when it gets the call, so it is given the time that is left. */
function writeTimeout(headers: IncomingHttpHeaders, deadline: number): void {
  const leftMs = Math.max(0, Math.ceil(deadline - realWallMs()));
  if (leftMs === Infinity) delete headers['grpc-timeout'];
  else headers['grpc-timeout'] = leftMs > timeoutAmountMax ? `${Math.floor(leftMs / 1000)}S` : `${leftMs}m`;
}
