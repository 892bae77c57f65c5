import { constants, type X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type Server, TLSSocket, type TlsOptions } from 'node:tls';
import type { Metadata, ServerUnaryCall } from '@grpc/grpc-js';
import { authorizationKey, parseBearerToken, hashOfToken } from '../../access/token.js';
import { anonymous, identityOfNames, type Identity, type ServerRole } from '../../base/identity.js';
import type { Runtime, TimerHandle } from '../../base/runtime.js';
import { certificatesIn } from '../../tls/revoked_keys.js';
import type { TlsFiles, TlsMaterial } from '../../tls/tls_files.js';
import { certificateChainMax, handshakeWaitMsMax, revocationCheckMs } from '../limits.js';

/** How a server proves who it is, and whom it believes. */
export interface ServerTls {
  /** Its certificate, and the authorities that vouch for other servers. */
  readonly files: TlsFiles;
  /** The authorities that vouch for clients; null: the same. */
  readonly clients: TlsFiles | null;
  /** Its role. Only servers of the same role may speak Raft with it. */
  readonly role: ServerRole;
  /** False: clients may come without a certificate. */
  readonly certificateRequired: boolean;
}

/** Options for a server of node:tls or node:https that follows the files. */
function tlsOptions({ files, clients }: ServerTls): TlsOptions {
  const { options } = files.current();
  const authorities = clients === null ? options.ca : [options.ca, clients.current().options.ca];
  return {
    ...options,
    ca: authorities as TlsOptions['ca'],
    requestCert: true,
    // No session is resumed. So it counts at once when an authority is replaced.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}

/** Who opened a connection. Only a certificate that an authority of this server vouches for counts. */
export function identityOfSocket(socket: Socket): Identity {
  if (!(socket instanceof TLSSocket) || !socket.authorized) return anonymous;
  return identityOfNames(socket.getPeerX509Certificate()?.subjectAltName);
}

/** Who makes a gRPC call of any kind. */
export function identityOfCall(call: Pick<ServerUnaryCall<unknown, unknown>, 'getAuthContext'>): Identity {
  return identityOfNames(call.getAuthContext().sslPeerCertificate?.subjectaltname);
}

/** SHA-256 of the token that came with a gRPC call; null: none did. */
export function tokenHashOf(metadata: Metadata): Buffer | null {
  const [authorization] = metadata.get(authorizationKey);
  const token = authorization === undefined ? null : parseBearerToken(authorization.toString());
  return token === null ? null : hashOfToken(token);
}

/** Why the other end of a connection is not believed; null: it is. Without TLS it need not be. */
export function refusalOn(socket: Socket, tls: ServerTls | null): string | null {
  if (tls === null || !(socket instanceof TLSSocket)) return null;
  const { files, clients, certificateRequired } = tls;
  const certificate = socket.getPeerX509Certificate();
  if (certificate === undefined) {
    return certificateRequired ? 'this server requires a client certificate: connect with `cert` and `key`' : null;
  }
  if (files.revoked.has(certificate)) return 'the key of this certificate was revoked';
  if (!socket.authorized) {
    const why = String(socket.authorizationError);
    return `this server does not accept the certificate (${why}): it has expired or was issued by an untrusted CA`;
  }
  if (clients === null || identityOfSocket(socket).kind !== 'server') return null;
  return isIssuedBy(certificate, files.current()) ? null : 'a server certificate cannot be issued by the client CA';
}

/**
 * Whether one of the authorities vouches for a certificate. What Node says of the chain is only who claims to
 * have issued it, so each signature is checked.
 */
function isIssuedBy(certificate: X509Certificate, { options }: TlsMaterial): boolean {
  const authorities = certificatesIn(String(options.ca));
  const signed = (by: X509Certificate): boolean => certificate.checkIssued(by) && certificate.verify(by.publicKey);
  for (let length = 0; length < certificateChainMax; length++) {
    if (authorities.some(signed)) return true;
    const issuer = certificate.issuerCertificate;
    if (issuer === undefined || !issuer.ca || !signed(issuer)) return false;
    certificate = issuer;
  }
  return false;
}

/** A server that follows the files. It refuses nobody: who takes a connection judges it, and can say why. */
export function newTlsServer(tls: ServerTls, options: TlsOptions): Server {
  const server = createServer({ ...tlsOptions(tls), rejectUnauthorized: false, ...options });
  const present = (): (TlsMaterial | undefined)[] => [tls.files.current(), tls.clients?.current()];
  let known = present();
  // Existing connections stay.
  server.prependListener('connection', () => {
    const now = present();
    if (now.every((material, i) => material === known[i])) return;
    known = now;
    server.setSecureContext(tlsOptions(tls));
  });
  server.on('secureConnection', (socket) => tls.files.revoked.watch(socket));
  // The other side gets an alert, which says more than we know.
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  return server;
}

/**
 * Does the handshakes of a port, over sockets that others have accepted. One takes some milliseconds of the
 * event loop. So one begins per turn: when very many clients come at once, they wait, and not those that are
 * there already. Who has waited so long that the rest of its time may not suffice is closed, and comes again.
 */
export class TlsAcceptor {
  readonly settings: ServerTls;
  private readonly server: Server;
  private readonly runtime: Runtime;
  /** Those whose handshake has not begun, since when, the oldest first. */
  private readonly queue = new Map<Socket, number>();
  /** What is to be done once a handshake is over, by the connection. */
  private readonly waiting = new Map<string, (socket: TLSSocket) => void>();
  private readonly looking: TimerHandle;

  constructor(tls: ServerTls, runtime: Runtime) {
    this.settings = tls;
    this.runtime = runtime;
    // Connections are ended when their keys are revoked, also while no new ones are made.
    this.looking = runtime.every(revocationCheckMs, () => tls.files.current());
    this.server = newTlsServer(tls, { ALPNProtocols: ['h2'] });
    this.server.on('secureConnection', (socket) => {
      const name = nameOf(socket);
      const secured = this.waiting.get(name);
      this.waiting.delete(name);
      if (secured === undefined) socket.destroy();
      else secured(socket);
    });
  }

  close(): void {
    this.looking.cancel();
  }

  accept(socket: Socket, secured: (socket: TLSSocket) => void): void {
    const name = nameOf(socket);
    this.waiting.set(name, secured);
    // What is wrong with the connection is told to the socket on top of it.
    socket.on('error', () => undefined);
    socket.once('close', () => {
      if (this.waiting.get(name) === secured) this.waiting.delete(name);
    });
    this.queue.set(socket, this.runtime.nowMs());
    if (this.queue.size === 1) this.runtime.nextTurn(() => this.beginOne());
  }

  private beginOne(): void {
    for (const [socket, sinceMs] of this.queue) {
      this.queue.delete(socket);
      if (socket.destroyed) continue;
      if (this.runtime.nowMs() - sinceMs > handshakeWaitMsMax) {
        socket.destroy();
        continue;
      }
      this.server.emit('connection', socket);
      break;
    }
    if (this.queue.size > 0) this.runtime.nextTurn(() => this.beginOne());
  }
}

/** At one port no two connections have this in common. */
function nameOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return [remoteAddress, remotePort, localAddress].join(' ');
}
