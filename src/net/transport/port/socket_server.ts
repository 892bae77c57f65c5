import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import type { Logger } from '../../../base/logger.js';
import { realTimers } from '../../../base/real_time.js';
import { clientKeepaliveMs, httpRequestMsMax, lostWriteCheckMs } from '../limits.js';
import { ConnectionGuard } from './connection_guard.js';
import { descriptorBounds, getDescriptor, isDisconnected, openFilesMax } from './descriptors.js';
import { listenAt, withPort } from './host_port.js';
import { newTlsServer, type ServerTls } from './tls_acceptor.js';

export interface SocketServerOptions {
  /** The host:port to bind. Port 0 selects a free port. */
  readonly address: string;
  readonly tls: ServerTls | null;
  readonly logger: Logger;
  /** The ALPN protocols that a TLS client may choose from. */
  readonly protocols?: readonly string[];
  /** Connections above this limit are rejected. By default, only the file descriptor limit applies. */
  readonly connectionsMax?: number | undefined;
  /** Takes ownership of a connection. It must check the client certificate with checkPeerCertificate(). */
  readonly accept: (socket: Socket) => void;
}

/** A TCP or TLS listener for protocols that have their own port, such as Redis and HTTP. */
export class SocketServer {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  port = 0;
  /** host:port */
  address = '';

  private constructor(options: SocketServerOptions) {
    const { tls, protocols, connectionsMax, accept, logger } = options;
    const guard = new ConnectionGuard(logger);
    const onConnection = (socket: Socket): void => {
      // The server has closed during the handshake.
      if (!this.#server.listening) {
        socket.destroy();
        return;
      }
      // Node.js leaves a socket open after a TLS error. Its native code may still be reading during the event.
      socket.on('error', () => realTimers.immediate(() => socket.destroy()));
      if (tls !== null) destroyWhenWriteIsLost(socket);
      guard.guardSocket(socket);
      guard.run(socket, () => accept(socket));
    };
    const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: clientKeepaliveMs };
    if (tls === null) this.#server = createServer(socketOptions, onConnection);
    else {
      const tlsSettings = { handshakeTimeout: httpRequestMsMax, ALPNProtocols: protocols && [...protocols] };
      this.#server = newTlsServer(tls, { ...socketOptions, ...tlsSettings }).on('secureConnection', onConnection);
    }
    if (connectionsMax !== undefined) this.#server.maxConnections = connectionsMax;
    const { clients } = descriptorBounds(openFilesMax());
    // With TLS these are the underlying sockets, so close() also reaches unfinished handshakes.
    this.#server.on('connection', (socket) => {
      this.#sockets.add(socket);
      socket.once('close', () => this.#sockets.delete(socket));
      if (getDescriptor(socket) >= clients) socket.destroy();
    });
  }

  /** @throws AddressInUseError, BindError */
  static async start(options: SocketServerOptions): Promise<SocketServer> {
    const one = new SocketServer(options);
    await listenAt(one.#server, options.address, options.logger);
    one.port = (one.#server.address() as AddressInfo).port;
    one.address = withPort(options.address, one.port);
    return one;
  }

  /** Stops accepting connections. Resolves once the owners of all open connections have closed them. */
  stopAccepting(): Promise<void> {
    return new Promise((resolve) => void this.#server.close(() => resolve()));
  }

  async close(): Promise<void> {
    const closed = this.stopAccepting();
    for (const socket of this.#sockets) socket.destroy();
    await closed;
  }
}

/**
 * If a reset fails a write of the TLS layer itself, such as the session tickets after the handshake, Node.js
 * reports no error and never completes a later write. The reset then looks like a half-close, after which the
 * owner would wait indefinitely for its last bytes to be sent. No event marks that state, so it is polled.
 */
function destroyWhenWriteIsLost(socket: Socket): void {
  const timer = realTimers.interval(lostWriteCheckMs, () => {
    if (socket.writableLength > 0 && isDisconnected(socket)) socket.destroy();
  });
  socket.once('close', () => timer.cancel());
}

/** Reads from the socket until `classify` returns a result, then puts the bytes back for the next reader. */
export function peekFirstBytes<T>(
  socket: Socket,
  classify: (firstBytes: Buffer) => T | null,
  onClassified: (result: T, firstBytes: Buffer) => void,
): void {
  let firstBytes: Buffer = Buffer.alloc(0);
  const handleData = (chunk: Buffer): void => {
    firstBytes = firstBytes.length === 0 ? chunk : Buffer.concat([firstBytes, chunk]);
    const result = classify(firstBytes);
    if (result === null) return;
    socket.off('data', handleData);
    socket.off('end', handleEnd);
    socket.pause();
    socket.unshift(firstBytes);
    onClassified(result, firstBytes);
  };
  const handleEnd = (): void => void socket.destroy();
  socket.on('data', handleData);
  socket.on('end', handleEnd);
  // The owner of the port closes a failed socket. This listener stays, because the next owner may not add one.
  socket.on('error', () => undefined);
  socket.resume();
}
