import type { IncomingHttpHeaders } from 'node:http';
import { createServer as createHttp2Server, type Http2Session, type ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import { libraryRuntime } from '../../../base/node_runtime.js';
import type { Runtime } from '../../../base/runtime.js';
import { receiveWindowBytes } from '../../rpc/limits.js';
import {
  httpCheckIntervalMs,
  httpRequestMsMax,
  httpSilentChecksBeforePing,
  httpSilentChecksMax,
  httpStreamsMax,
} from '../limits.js';
import { ConnectionGuard } from './connection_guard.js';
import { retireBeforeResetLimit, sessionOptions } from './session_watch.js';
import { peekFirstBytes, SocketServer } from './socket_server.js';
import { StreamLimits } from './stream_limits.js';
import { httpOverSockets, type HttpServerOptions } from './http_server.js';

/** A request and its response, independent of the HTTP version. */
export interface HttpExchange {
  readonly method: string;
  /** The path including the query string. */
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  readonly socket: Socket;
  readonly body: Readable;
  readonly hasResponded: () => boolean;
  /** Resolves when the response has been sent or the client has disconnected. */
  readonly closed: Promise<void>;
  /** Sends the status and the content type, and returns the stream for the body. */
  respond(status: number, type: string): Writable;
  /** Aborts the response in a way that the client can detect. */
  readonly cut: () => void;
  /** Declares that the response continues until the client cancels it. Call it before respond(). */
  readonly markLongLived: () => void;
}

/**
 * Serves HTTP/1.1 and HTTP/2 on one port. The client's first bytes identify the version.
 * @throws AddressInUseError, BindError
 */
export function startHttpExchanges(
  { address, tls, logger, stalledMsMax }: Pick<HttpServerOptions, 'address' | 'tls' | 'logger' | 'stalledMsMax'>,
  handle: (exchange: HttpExchange) => void,
): Promise<SocketServer> {
  const runtime = libraryRuntime();
  const guard = new ConnectionGuard(logger);
  const http1 = httpOverSockets(
    (request, response) => {
      const { method = '', url = '', headers, socket } = request;
      handle({
        ...{ method, url, headers, socket, body: request, closed: waitForClose(response) },
        hasResponded: () => response.headersSent,
        respond: (status, type) => response.writeHead(status, { 'content-type': type }),
        cut: () => void response.destroy(),
        // In HTTP/1.1, such a response has its own connection.
        markLongLived: () => undefined,
      });
    },
    guard,
    stalledMsMax,
  );
  const streamLimits = new StreamLimits();
  const http2 = createHttp2Server({
    ...sessionOptions,
    settings: { maxConcurrentStreams: httpStreamsMax, initialWindowSize: receiveWindowBytes },
  });
  http2.on('session', (session) => {
    guard.guardSession(session);
    session.setLocalWindowSize(receiveWindowBytes);
    retireBeforeResetLimit(session, runtime);
  });
  // The connection's 'close' event follows and does the cleanup.
  http2.on('sessionError', () => undefined);
  http2.on('stream', (stream: ServerHttp2Stream, headers) => {
    const { ':method': method = '', ':path': url = '' } = headers;
    const { session } = stream;
    // The client's cancellation can arrive together with its request.
    if (session === undefined || session.destroyed || stream.closed) return;
    handle({
      ...{ method, url, headers, socket: session.socket, body: stream, closed: waitForClose(stream) },
      hasResponded: () => stream.headersSent,
      respond: (status, type) => {
        stream.respond({ ':status': status, 'content-type': type });
        return stream;
      },
      cut: () => void stream.destroy(),
      markLongLived: () => streamLimits.addLongLived(stream),
    });
  });
  const accept = (socket: Socket): void => {
    socket.setTimeout(httpRequestMsMax, () => socket.destroy());
    peekFirstBytes(socket, detectHttpVersion, (version) => {
      socket.setTimeout(0);
      if (version === 2) {
        // The server creates the session within emit(), unless it rejects the connection.
        const follow = (session: Http2Session): void => superviseSession(socket, session, runtime);
        http2.once('session', follow).emit('connection', socket);
        http2.off('session', follow);
      } else {
        http1.emit('connection', socket);
        socket.resume();
      }
    });
  };
  return SocketServer.start({ address, tls, logger, protocols: ['h2', 'http/1.1'], accept });
}

/**
 * Destroys a socket that outlives its session, or whose client does not acknowledge a ping. Node.js can keep
 * the socket indefinitely when the connection ends during a write or after a GOAWAY, and emits no event in
 * that state, so the session is polled.
 */
export function superviseSession(socket: Socket, session: Http2Session, runtime: Pick<Runtime, 'every'>): void {
  let wasDestroyed = false;
  let { bytesRead } = socket;
  let silentChecks = 0;
  const timer = runtime.every(httpCheckIntervalMs, () => {
    silentChecks = socket.bytesRead === bytesRead ? silentChecks + 1 : 0;
    bytesRead = socket.bytesRead;
    if (wasDestroyed || silentChecks >= httpSilentChecksMax) socket.destroy();
    // The acknowledgement counts as bytes read, so its callback has nothing to do.
    else if (silentChecks === httpSilentChecksBeforePing && !session.destroyed) session.ping(() => undefined);
    wasDestroyed = session.destroyed;
  });
  socket.once('close', () => timer.cancel());
}

function waitForClose(response: Writable): Promise<void> {
  return new Promise((resolve) => response.once('close', resolve));
}

/** The start of the HTTP/2 connection preface (RFC 9113 §3.4). No HTTP/1.1 request starts this way. */
const preface = 'PRI * HTTP/2.0';

function detectHttpVersion(firstBytes: Buffer): 1 | 2 | null {
  const text = firstBytes.toString('latin1', 0, preface.length);
  if (!preface.startsWith(text)) return 1;
  return text.length === preface.length ? 2 : null;
}
