import { createServer, type RequestListener, type Server } from 'node:http';
import { TLSSocket } from 'node:tls';
import { httpRequestMsMax, httpStalledMsMax } from '../limits.js';
import { ConnectionGuard } from './connection_guard.js';
import { SocketServer, type SocketServerOptions } from './socket_server.js';
import { checkPeerCertificate } from './tls_acceptor.js';

export interface HttpServerOptions extends Omit<SocketServerOptions, 'accept' | 'protocols'> {
  readonly onRequest: RequestListener;
  /**
   * If true, `onRequest` must check certificates itself with checkPeerCertificate(). Otherwise, TLS
   * connections without a valid certificate are closed.
   */
  readonly verifiesCertificates?: boolean;
  readonly stalledMsMax?: number;
}

/** Serves HTTP, or HTTPS if `tls` is set. @throws AddressInUseError, BindError */
export function startHttpServer(options: HttpServerOptions): Promise<SocketServer> {
  const { tls, onRequest, verifiesCertificates = false, stalledMsMax } = options;
  const http = httpOverSockets(onRequest, new ConnectionGuard(options.logger), stalledMsMax);
  return SocketServer.start({
    ...options,
    protocols: ['http/1.1'],
    accept: (socket) => {
      const isGood =
        !(socket instanceof TLSSocket) || (socket.authorized && checkPeerCertificate(socket, tls) === null);
      if (isGood || verifiesCertificates) http.emit('connection', socket);
      else socket.destroy();
    },
  });
}

/** Creates an HTTP/1.1 server for sockets that are accepted elsewhere. Emit 'connection' for each socket. */
export function httpOverSockets(
  onRequest: RequestListener,
  guard: ConnectionGuard,
  stalledMsMax = httpStalledMsMax,
): Server {
  const server = createServer(
    {
      headersTimeout: httpRequestMsMax,
      requestTimeout: httpRequestMsMax,
      connectionsCheckingInterval: httpRequestMsMax / 5,
    },
    (request, response) => {
      const { socket } = request;
      for (const emitter of [request, response]) guard.guardSocket(socket, emitter);
      guard.run(socket, () => onRequest(request, response));
    },
  );
  // The request timeouts end with the request, and the keep-alive timeout begins only after the response.
  server.timeout = stalledMsMax;
  // Node.js enforces the request timeouts only after this event, and this server never calls listen().
  server.emit('listening');
  return server;
}
