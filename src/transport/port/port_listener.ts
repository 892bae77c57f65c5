import { createServer as createHttp2Server } from 'node:http2';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import type { Identity } from '../../base/identity.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import { isOfHost, preambleBytes, recognize, streamKindOf } from '../frames/frame_format.js';
import { TcpStream } from '../frames/tcp_stream.js';
import { handshakeTimeoutMs, lingerMs, refusalLogMs, unknownConnectionsMax } from '../limits.js';
import { descriptorBounds, descriptorOf, openFilesMax } from './descriptors.js';
import { listenAt } from './host_port.js';
import { readBeginning } from './socket_server.js';
import { identityOfSocket, refusalOn, TlsAcceptor, type ServerTls } from './tls_acceptor.js';

/** Takes over a connection with frames, whose first bytes (`preamble`) are still to be read, too. */
export type FramesAcceptor = (socket: Socket, preamble: Buffer, identity: Identity) => void;

export interface PortListenerOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** Absent: connections are not encrypted, and nobody has to say who it is. */
  readonly tls?: ServerTls | null | undefined;
}

export interface Acceptors {
  readonly acceptFrames: FramesAcceptor;
  /** Takes over all other connections. Their first bytes are still to be read, too. */
  readonly acceptOther: (socket: Socket) => void;
}

/**
 * One port for frames, from hosts and clients, and for gRPC. The dialling side always speaks first, and its
 * first bytes tell which it is. These connections are closed: one that sends too little within
 * handshakeTimeoutMs; the oldest undecided one, past unknownConnectionsMax of them; and one for which no file
 * descriptor can be spared (descriptors.ts).
 *
 * With a certificate the port takes only TLS, and looks at the first bytes inside of it. Whom it turns away
 * it tells why, also without TLS: in a frame, or as the status of each gRPC call.
 *
 * The port can be reserved before there is a server for it. Connections that come until then are closed, and
 * their clients try again.
 */
export class PortListener {
  private readonly options: PortListenerOptions;
  private acceptors: Acceptors | null = null;
  private readonly server: Server;
  private readonly sockets = new Set<Socket>();
  /** Connections that have not sent enough yet, the oldest first. */
  private readonly unknown = new Set<Socket>();
  private readonly bounds = descriptorBounds(openFilesMax());
  private refusalLoggedMs = -Infinity;
  private readonly tls: TlsAcceptor | null;

  constructor(options: PortListenerOptions) {
    this.options = options;
    const { tls = null, runtime } = options;
    this.tls = tls === null ? null : new TlsAcceptor(tls, runtime);
    this.server = createServer({ noDelay: true }, (socket) => this.accept(socket));
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  serve(acceptors: Acceptors): void {
    this.acceptors = acceptors;
  }

  /** @throws AddressInUseError, BindError */
  async listen(address: string): Promise<this> {
    await listenAt(this.server, address, this.options.logger);
    return this;
  }

  /** Accepts no more, and closes what nobody has taken over. Resolves once all connections are closed. */
  async close(): Promise<void> {
    this.tls?.close();
    const closed = new Promise<void>((resolve) => this.server.close(() => resolve()));
    for (const socket of this.unknown) socket.destroy();
    await closed;
  }

  /** Destroys all connections, also those that were taken over. */
  destroySockets(): void {
    for (const socket of this.sockets) socket.destroy();
  }

  private refuse(socket: Socket): void {
    socket.destroy();
    const { runtime, logger } = this.options;
    if (runtime.nowMs() - this.refusalLoggedMs < refusalLogMs) return;
    this.refusalLoggedMs = runtime.nowMs();
    logger.warn(
      { connections: this.sockets.size },
      'connections are refused: the remaining file descriptors are kept for the disk; raise the limit (ulimit -n)',
    );
  }

  private accept(socket: Socket): void {
    if (this.acceptors === null) {
      socket.destroy();
      return;
    }
    const descriptor = descriptorOf(socket);
    if (descriptor >= this.bounds.hosts) {
      this.refuse(socket);
      return;
    }
    this.sockets.add(socket);
    this.unknown.add(socket);
    const [oldest] = this.unknown;
    if (this.unknown.size > unknownConnectionsMax) oldest?.destroy();
    const timer = this.options.runtime.after(handshakeTimeoutMs, () => socket.destroy());
    const known = (): void => {
      timer.cancel();
      this.unknown.delete(socket);
    };
    socket.once('close', () => {
      this.sockets.delete(socket);
      known();
    });
    const { tls } = this;
    const readKind = (safe: Socket, refusal: () => string | null): void =>
      this.readKind(safe, descriptor, known, refusal);
    if (tls === null) readKind(socket, () => null);
    else {
      readBeginning(
        socket,
        ([byte]) => byte ?? null,
        (byte) => {
          if (byte !== tlsHandshake) readKind(socket, () => 'this port requires TLS: connect with `tls`');
          else tls.accept(socket, (safe) => readKind(safe, () => refusalOn(safe, tls.settings)));
        },
      );
    }
  }

  /** Finds out what a connection is for, calls `known`, and hands it over unless there is a `refusal`. */
  private readKind(socket: Socket, descriptor: number, known: () => void, refusal: () => string | null): void {
    readBeginning(socket, recognize, (who, begun) => {
      known();
      const isHost = isOfHost(begun);
      if (descriptor >= this.bounds.clients && !isHost) {
        this.refuse(socket);
        return;
      }
      const preamble = begun.subarray(0, preambleBytes);
      const identity = identityOfSocket(socket);
      const reason = refusal() ?? (isHost ? this.refusalOfHost(identity) : null);
      if (reason === null) {
        if (who === 'frames') this.acceptors?.acceptFrames(socket, preamble, identity);
        else this.acceptors?.acceptOther(socket);
        return;
      }
      const { runtime, logger } = this.options;
      logger.debug({ from: socket.remoteAddress, reason }, 'a connection was refused');
      if (who === 'frames') new TcpStream(socket, streamKindOf(preamble) ?? 'client', runtime).destroy(reason);
      else refuseCalls(socket, reason, runtime);
    });
  }

  /** Without TLS whoever reaches the port may pass for a server. */
  private refusalOfHost(identity: Identity): string | null {
    if (this.tls === null) return null;
    const { role } = this.tls.settings;
    if (identity.kind === 'server' && identity.role === role) return null;
    return `only servers with the role ${role} in their certificate (skerry://${role}) may do this`;
  }
}

/** The first byte of a TLS connection. */
const tlsHandshake = 0x16;

/**
 * Answers every call on a gRPC connection with the reason why it is refused, so that clients in any language
 * can show it. Closes the connection soon.
 */
function refuseCalls(socket: Socket, reason: string, runtime: Runtime): void {
  const server = createHttp2Server();
  server.on('stream', (stream) => {
    stream.on('error', () => undefined);
    // The client's cancellation can arrive together with its request.
    if (stream.closed) return;
    const answer = { 'grpc-status': String(status.UNAUTHENTICATED), 'grpc-message': encodeURI(reason) };
    stream.respond({ ':status': 200, 'content-type': 'application/grpc', ...answer }, { endStream: true });
  });
  server.on('sessionError', () => undefined);
  server.emit('connection', socket);
  const timer = runtime.after(lingerMs, () => socket.destroy());
  socket.once('close', () => timer.cancel());
}
