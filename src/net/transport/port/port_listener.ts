import { createServer as createHttp2Server, type ServerHttp2Stream } from 'node:http2';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import type { Identity } from '../../../model/identity.js';
import type { Logger } from '../../../base/logger.js';
import type { Runtime } from '../../../base/runtime.js';
import { isHostStream, preambleBytes, recognize, parseStreamKind } from '../frames/frame_format.js';
import { TcpStream } from '../frames/tcp_stream.js';
import { repeatedLogMs } from '../../../base/limits.js';
import { handshakeTimeoutMs, lingerMs, unknownConnectionsMax } from '../limits.js';
import { ConnectionGuard } from './connection_guard.js';
import { descriptorBounds, getDescriptor, openFilesMax } from './descriptors.js';
import { listenAt } from './host_port.js';
import { peekFirstBytes } from './socket_server.js';
import { getSocketIdentity, checkPeerCertificate, TlsAcceptor, type ServerTls } from './tls_acceptor.js';

/** Takes ownership of a frame protocol connection. The preamble is still unread in the socket. */
export type FramesAcceptor = (socket: Socket, preamble: Buffer, identity: Identity) => void;

export interface PortListenerOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** If absent, connections are unencrypted and carry no identity. */
  readonly tls?: ServerTls | null | undefined;
}

export interface Acceptors {
  readonly acceptFrames: FramesAcceptor;
  /** Takes ownership of all other connections. Their first bytes are still unread in the socket. */
  readonly acceptOther: (socket: Socket) => void;
}

/**
 * Multiplexes the frame protocol (for hosts and clients) and gRPC on one port. The dialling side always sends
 * first, and its first bytes identify the protocol. The listener closes a connection if:
 *
 * - its protocol is still unknown after handshakeTimeoutMs,
 * - it is the oldest of more than unknownConnectionsMax unidentified connections, or
 * - it would use a reserved file descriptor (descriptors.ts).
 *
 * With a certificate, the port accepts only TLS and inspects the first decrypted bytes. A peer that fails
 * authentication, including one without TLS, receives the reason in a frame or as the status of each gRPC
 * call.
 *
 * The port can be bound before its server is ready. Connections are closed until then, and clients retry.
 */
export class PortListener {
  readonly #options: PortListenerOptions;
  #acceptors: Acceptors | null = null;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  /** The connections whose protocol is not yet known, oldest first. */
  readonly #unidentified = new Set<Socket>();
  readonly #bounds = descriptorBounds(openFilesMax());
  #rejectionLoggedMs = -Infinity;
  readonly #tls: TlsAcceptor | null;
  readonly #guard: ConnectionGuard;

  constructor(options: PortListenerOptions) {
    this.#options = options;
    const { tls = null, runtime, logger } = options;
    this.#guard = new ConnectionGuard(logger);
    this.#tls = tls === null ? null : new TlsAcceptor(tls, runtime);
    this.#server = createServer({ noDelay: true }, (socket) => this.#accept(socket));
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  serve(acceptors: Acceptors): void {
    this.#acceptors = acceptors;
  }

  /** @throws AddressInUseError, BindError */
  async listen(address: string): Promise<this> {
    await listenAt(this.#server, address, this.#options.logger);
    return this;
  }

  /** Stops accepting and closes unidentified connections. Resolves once all connections have closed. */
  async close(): Promise<void> {
    this.#tls?.close();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    for (const socket of this.#unidentified) socket.destroy();
    await closed;
  }

  /** Destroys all connections, including those that were handed to an acceptor. */
  destroySockets(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  #reject(socket: Socket): void {
    socket.destroy();
    const { runtime, logger } = this.#options;
    if (runtime.nowMs() - this.#rejectionLoggedMs < repeatedLogMs) return;
    this.#rejectionLoggedMs = runtime.nowMs();
    logger.warn(
      { connections: this.#sockets.size },
      'rejecting connections: the remaining file descriptors are reserved for the disk; raise the limit (ulimit -n)',
    );
  }

  #accept(socket: Socket): void {
    if (this.#acceptors === null) {
      socket.destroy();
      return;
    }
    const descriptor = getDescriptor(socket);
    if (descriptor >= this.#bounds.hosts) {
      this.#reject(socket);
      return;
    }
    this.#sockets.add(socket);
    this.#unidentified.add(socket);
    const [oldest] = this.#unidentified;
    if (this.#unidentified.size > unknownConnectionsMax) oldest?.destroy();
    const timer = this.#options.runtime.after(handshakeTimeoutMs, () => socket.destroy());
    const onIdentified = (): void => {
      timer.cancel();
      this.#unidentified.delete(socket);
    };
    socket.once('close', () => {
      this.#sockets.delete(socket);
      onIdentified();
    });
    const tls = this.#tls;
    const detectProtocol = (stream: Socket, rejection: () => string | null): void =>
      this.#detectProtocol(stream, descriptor, onIdentified, rejection);
    if (tls === null) detectProtocol(socket, () => null);
    else {
      peekFirstBytes(
        socket,
        ([byte]) => byte ?? null,
        (byte) => {
          if (byte !== tlsHandshake) detectProtocol(socket, () => 'this port requires TLS: connect with `tls`');
          else tls.accept(socket, (stream) => detectProtocol(stream, () => checkPeerCertificate(stream, tls.settings)));
        },
      );
    }
  }

  /**
   * Detects the protocol, calls `onIdentified`, and hands the connection to an acceptor unless it must be
   * rejected.
   */
  #detectProtocol(socket: Socket, descriptor: number, onIdentified: () => void, rejection: () => string | null): void {
    peekFirstBytes(socket, recognize, (protocol, firstBytes) => {
      onIdentified();
      const isHost = isHostStream(firstBytes);
      if (descriptor >= this.#bounds.clients && !isHost) {
        this.#reject(socket);
        return;
      }
      const handOver = (): void => {
        const identity = getSocketIdentity(socket);
        const reason = rejection() ?? (isHost ? this.#checkHost(identity) : null);
        const preamble = firstBytes.subarray(0, preambleBytes);
        if (reason !== null) this.#rejectPeer(socket, protocol === 'frames' ? preamble : null, reason);
        else if (protocol === 'frames') this.#acceptors?.acceptFrames(socket, preamble, identity);
        else this.#acceptors?.acceptOther(socket);
      };
      if (!isHost) this.#guard.guardSocket(socket);
      this.#guard.run(socket, handOver);
    });
  }

  /** Sends the reason in the peer's protocol. `preamble` is null for gRPC. */
  #rejectPeer(socket: Socket, preamble: Buffer | null, reason: string): void {
    const { runtime, logger } = this.#options;
    logger.debug({ from: socket.remoteAddress, reason }, 'rejected a connection');
    if (preamble === null) rejectCalls(socket, reason, runtime, this.#guard);
    else new TcpStream(socket, parseStreamKind(preamble) ?? 'client', runtime).destroy(reason);
  }

  /** Returns why a peer may not connect as a host, or null if it may. Without TLS, any peer is accepted. */
  #checkHost(identity: Identity): string | null {
    if (this.#tls === null) return null;
    const { role } = this.#tls.settings;
    if (identity.kind === 'server' && identity.role === role) return null;
    return `only servers with the role ${role} in their certificate (skerry://${role}) may do this`;
  }
}

/** The first byte of a TLS connection. */
const tlsHandshake = 0x16;

/**
 * Fails every call on a gRPC connection with the rejection reason, so that clients in any language can
 * display it. The connection is closed after lingerMs.
 */
function rejectCalls(socket: Socket, reason: string, runtime: Runtime, guard: ConnectionGuard): void {
  const server = createHttp2Server();
  server.on('session', (session) => guard.guardSession(session));
  server.on('stream', (stream: ServerHttp2Stream) => {
    const response = { 'grpc-status': String(status.UNAUTHENTICATED), 'grpc-message': encodeURI(reason) };
    stream.respond({ ':status': 200, 'content-type': 'application/grpc', ...response }, { endStream: true });
  });
  server.on('sessionError', () => undefined);
  server.emit('connection', socket);
  const timer = runtime.after(lingerMs, () => socket.destroy());
  socket.once('close', () => timer.cancel());
}
